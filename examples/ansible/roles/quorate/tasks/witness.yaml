- name: Check that the witness has a site
  ansible.builtin.assert:
    that: quorate_site is defined
    fail_msg: "{{ inventory_hostname }} has no site. Set quorate_site in the inventory."
    quiet: true

- ansible.builtin.import_tasks: package.yaml

- name: Check whether the witness is configured
  ansible.builtin.stat:
    path: /etc/quorate/witnessd.yaml
  register: quorate_witness_file

# The address cannot be corrected in the inventory after the setup.
- name: Check that quorate_address is an address of this host
  ansible.builtin.shell: |
    for address in $(getent ahosts {{ quorate_address | quote }} | cut -d' ' -f1); do
      hostname -I | tr ' ' '\n' | grep -qxF "$address" && exit
    done
    echo "The witness could not listen on its address. Set quorate_address to one of: $(hostname -I)" >&2
    exit 1
  when: not quorate_witness_file.stat.exists
  changed_when: false

- name: Create or join the witness cluster
  ansible.builtin.include_tasks:
    file: "{{ 'init' if inventory_hostname == quorate_admin_host else 'join' }}.yaml"
  when: not quorate_witness_file.stat.exists
  vars:
    quorate_identity_flags: [--name, "{{ quorate_name }}", --address, "{{ quorate_address }}", --site, "{{ quorate_site }}"]

- name: Start the witness
  ansible.builtin.systemd:
    name: witnessd
    enabled: true
    state: started

- name: Check that the witness can be restarted
  when: quorate_process.stdout == 'outdated'
  block:
    - name: Wait until the other witnesses can keep the quorum
      ansible.builtin.command: witnessctl witness list --consistent -o json
      register: quorate_list
      changed_when: false
      until:
        - quorate_list.rc == 0
        - (quorate_list.stdout | from_json).witnesses | length >= 3
        - (quorate_list.stdout | from_json).witnesses | rejectattr('alive') | list == []
        - (quorate_list.stdout | from_json).witnesses | rejectattr('voter') | list == []
        - (quorate_list.stdout | from_json).witnesses | selectattr('impaired', 'defined') | list == []
      retries: "{{ quorate_wait_retries }}"
      delay: 2

    # A witness that has just failed is still listed as alive for a few seconds.
    - name: Check that each witness responds and has caught up
      ansible.builtin.command: witnessctl witness list --consistent --server {{ item | quote }}
      loop: "{{ (quorate_list.stdout | from_json).witnesses | map(attribute='api') | list }}"
      changed_when: false
  rescue:
    - name: Stop the upgrade
      ansible.builtin.fail:
        msg: >-
          {{ inventory_hostname }} was not restarted, because not all witnesses are healthy.
          Run `witnessctl status`, repair the witness that it names, and run this playbook again.

- name: Restart the upgraded witness
  ansible.builtin.systemd:
    name: witnessd
    state: restarted
  when: quorate_process.stdout == 'outdated'

# A consistent read from this witness succeeds only after it has caught up with the Raft leader.
- name: Wait until the witness votes
  ansible.builtin.command: witnessctl witness list --consistent -o json --server https://{{ url_host }}:8080
  vars:
    url_host: "{{ '[%s]' % quorate_address if ':' in quorate_address else quorate_address }}"
  register: quorate_list
  changed_when: false
  until:
    - quorate_list.rc == 0
    - quorate_name in (quorate_list.stdout | from_json).witnesses | selectattr('voter') | map(attribute='name')
  retries: "{{ quorate_wait_retries }}"
  delay: 2

# This command also saves the addresses of all witnesses in the admin's client.yaml.
- name: Read the status
  ansible.builtin.command: witnessctl status
  delegate_to: "{{ quorate_admin_host }}"
  changed_when: false

# The file contains passwords, so it is passed on standard input and is not logged.
- name: Configure the clusters
  when: quorate_config_file | length > 0 and inventory_hostname == ansible_play_hosts_all | last
  block:
    - name: Apply the configuration
      ansible.builtin.command:
        cmd: witnessctl apply -f - --reason Ansible -o json
        stdin: "{{ lookup('ansible.builtin.template', quorate_config_file, convert_data=false) }}"
      delegate_to: "{{ quorate_admin_host }}"
      register: quorate_apply
      changed_when: quorate_apply.rc == 0 and (quorate_apply.stdout | from_json).applied
      no_log: true
  rescue:
    - name: Report why the configuration was not applied
      ansible.builtin.fail:
        msg: "{{ quorate_apply.stderr | default(ansible_failed_result.msg) }}"
