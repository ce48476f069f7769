# Each play changes one host at a time, and the first failure stops the playbook.
- name: Install or upgrade the witnesses
  hosts: quorate_witnesses
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  roles: [quorate]

- name: Install or upgrade the agents
  hosts: quorate_agents
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  roles: [quorate]
