- ansible.builtin.import_tasks: package.yaml

- name: Configure and start the agent
  ansible.builtin.include_tasks: agent_leases.yaml
  when: quorate_agent_leases | length > 0
  vars:
    quorate_account: agent-{{ quorate_name }}

- name: Report an upgrade of an agent that this role does not configure
  ansible.builtin.debug:
    msg: witness-agent still runs the previous version. Restart it while this host is not a primary.
  when: quorate_agent_leases | length == 0 and quorate_process.stdout == 'outdated'
