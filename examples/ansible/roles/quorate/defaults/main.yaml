# docs/guides/ansible.md describes these variables.
quorate_package_dir: "{{ playbook_dir }}/../../out/release"
quorate_name: "{{ inventory_hostname_short }}"
quorate_address: "{{ hostvars[inventory_hostname].ansible_host | default(inventory_hostname) }}"
quorate_admin_host: "{{ groups.quorate_witnesses | first }}"
quorate_init_flags: []
quorate_config_file: ""
quorate_agent_leases: []
quorate_agent_settings: {}
quorate_wait_retries: 60
