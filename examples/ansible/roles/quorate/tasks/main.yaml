- name: Check that the play changes one host at a time
  ansible.builtin.assert:
    that: ansible_play_batch | length == 1
    fail_msg: "Restarting several witnesses at once would lose the quorum. Set `serial: 1` in the play."
    quiet: true

- name: Check the inventory
  ansible.builtin.assert:
    that:
      - groups.quorate_witnesses | length >= 3
      - names | unique | length == names | length
    fail_msg: The inventory must list at least three witnesses, and each host needs a different quorate_name.
    quiet: true
  vars:
    joined_names: >-
      {% for host in groups.quorate_witnesses | union(groups.quorate_agents | default([])) %}
      {{ hostvars[host].quorate_name | default(host.split('.') | first) }}
      {% endfor %}
    names: "{{ joined_names.split() }}"

- name: Set up the witness
  ansible.builtin.include_tasks: witness.yaml
  when: "'quorate_witnesses' in group_names"
  vars: {quorate_package: quorate, quorate_unit: witnessd, quorate_program: /usr/bin/witnessd}

- name: Set up the agent
  ansible.builtin.include_tasks: agent.yaml
  when: "'quorate_agents' in group_names"
  vars: {quorate_package: quorate-agent, quorate_unit: witness-agent, quorate_program: /usr/sbin/witness-agent}
