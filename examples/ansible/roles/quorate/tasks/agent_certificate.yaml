- name: Create a temporary directory for the certificate
  ansible.builtin.tempfile:
    state: directory
  delegate_to: "{{ quorate_admin_host }}"
  register: quorate_temporary

- name: Transfer a new certificate
  block:
    - name: Create the key and the certificate
      ansible.builtin.command:
        argv: [witnessctl, cert, issue, "{{ quorate_account }}", --out, "{{ quorate_temporary.path }}", --reason, Ansible]
      delegate_to: "{{ quorate_admin_host }}"

    # The certificate comes last, because its presence shows that the transfer is complete.
    - name: Read the files
      ansible.builtin.slurp:
        src: "{{ quorate_temporary.path }}/{{ item }}"
      delegate_to: "{{ quorate_admin_host }}"
      loop: [ca.pem, "{{ quorate_account }}.key", "{{ quorate_account }}.pem"]
      register: quorate_credentials
      no_log: true

    - name: Create the configuration directory
      ansible.builtin.file:
        path: /etc/quorate
        state: directory
        mode: "0755"

    - name: Write the files
      ansible.builtin.copy:
        content: "{{ item.content | b64decode }}"
        dest: /etc/quorate/{{ item.item }}
        mode: "{{ '0600' if item.item.endswith('.key') else '0644' }}"
      loop: "{{ quorate_credentials.results }}"
      no_log: true
  always:
    - name: Delete the key from the witness
      ansible.builtin.file:
        path: "{{ quorate_temporary.path }}"
        state: absent
      delegate_to: "{{ quorate_admin_host }}"
