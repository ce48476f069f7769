- name: Read the CPU architecture
  ansible.builtin.command: dpkg --print-architecture
  register: quorate_architecture
  changed_when: false

- name: Install the package
  vars:
    pattern: "{{ quorate_package_dir }}/{{ quorate_package }}_*_{{ quorate_architecture.stdout }}.deb"
    files: "{{ query('ansible.builtin.fileglob', pattern) }}"
  block:
    - name: Find the package
      ansible.builtin.assert:
        that: files | length == 1
        fail_msg: "Exactly one file must match {{ pattern }}. Run `make release`, or set quorate_package_dir."
        quiet: true

    - name: Upload the package
      ansible.builtin.copy:
        src: "{{ files | first }}"
        dest: /var/cache/{{ quorate_package }}.deb
        mode: "0644"

    - name: Install the uploaded package
      ansible.builtin.apt:
        deb: /var/cache/{{ quorate_package }}.deb

# A handler would be lost if the playbook stopped before the restart. This check lets the next run
# finish an interrupted upgrade.
- name: Check whether the service runs a program that has been replaced
  ansible.builtin.shell: |
    pid=$(systemctl show --property MainPID --value {{ quorate_unit }}) || exit
    [ "$pid" = 0 ] || [ "/proc/$pid/exe" -ef {{ quorate_program }} ] || echo outdated
  register: quorate_process
  changed_when: false
