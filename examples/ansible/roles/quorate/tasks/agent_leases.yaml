- name: Read the witnesses and the accounts
  ansible.builtin.command: witnessctl {{ item }} list --consistent -o json
  delegate_to: "{{ quorate_admin_host }}"
  loop: [witness, access]
  register: quorate_lists
  changed_when: false

- name: Allow the agent to act as its own members
  ansible.builtin.command:
    argv: [witnessctl, access, grant, "{{ quorate_account }}", "cluster:{{ item.name }}", --member, "{{ item.member }}", --reason, Ansible]
  delegate_to: "{{ quorate_admin_host }}"
  loop: "{{ quorate_agent_leases }}"
  loop_control: {label: "{{ item.name }}"}
  vars:
    accounts: "{{ (quorate_lists.results[1].stdout | from_json).principals | selectattr('name', 'eq', quorate_account) }}"
  when: "{'role': 'cluster:' ~ item.name, 'member': item.member} not in accounts | map(attribute='roles', default=[]) | flatten"

- name: Check whether the agent has a certificate
  ansible.builtin.stat:
    path: /etc/quorate/{{ quorate_account }}.pem
  register: quorate_certificate

- name: Issue a certificate
  ansible.builtin.include_tasks: agent_certificate.yaml
  when: not quorate_certificate.stat.exists

- name: Write the agent's configuration
  ansible.builtin.copy:
    content: "{{ generated | combine(quorate_agent_settings) | to_nice_yaml(indent=2) }}"
    dest: /etc/quorate/agent.yaml
    mode: "0600"
    validate: /usr/sbin/witness-agent run --check --config %s
  diff: false
  vars:
    generated:
      witnesses: "{{ (quorate_lists.results[0].stdout | from_json).witnesses | map(attribute='api') | sort }}"
      ca: /etc/quorate/ca.pem
      cert: /etc/quorate/{{ quorate_account }}.pem
      key: /etc/quorate/{{ quorate_account }}.key
      leases: "{{ quorate_agent_leases }}"

- name: Start the agent
  ansible.builtin.systemd:
    name: witness-agent
    enabled: true
    state: started

- name: Find the files that have changed since the agent started
  ansible.builtin.shell: |
    started=$(systemctl show --property ExecMainStartTimestamp --timestamp us+utc --value witness-agent) || exit
    find /etc/quorate/agent.yaml /etc/quorate/{{ quorate_account }}.pem -newermt "$started"
  register: quorate_changed_files
  changed_when: false

# A restart of the agent demotes a primary, so the operator must run a switchover first.
- name: Restart an outdated agent
  when: quorate_process.stdout == 'outdated' or quorate_changed_files.stdout != ''
  vars:
    clusters: "{{ (quorate_clusters.stdout | from_json).clusters }}"
    own_clusters: "{{ clusters | selectattr('name', 'in', quorate_agent_leases | map(attribute='name') | list) }}"
    # The local state also covers a lease that was just removed from the inventory.
    holds_lease: "{{ quorate_local.stdout_lines | map('from_json') | map(attribute='holds', default=false) is any }}"
    # During a failover or a switchover (the field run), any member can be promoted.
    may_accept_writes: >-
      {% for cluster in own_clusters -%}
      {% set member = (quorate_agent_leases | selectattr('name', 'eq', cluster.name) | first).member -%}
      {% set is_primary = cluster.primary | default('') == member or cluster.multi_primary | default(false) -%}
      {{ cluster.name if is_primary or cluster.run is defined else '' }}
      {%- endfor %}
  block:
    - name: Find the current primaries
      ansible.builtin.command: witnessctl cluster list --consistent -o json
      delegate_to: "{{ quorate_admin_host }}"
      register: quorate_clusters
      changed_when: false

    - name: Find the leases that this host holds
      ansible.builtin.command: /usr/sbin/witness-agent status -o json
      register: quorate_local
      changed_when: false
      failed_when: quorate_local.rc not in [0, 2]

    - name: Restart the agent of a replica
      ansible.builtin.systemd:
        name: witness-agent
        state: restarted
      register: quorate_restart
      when: not holds_lease and may_accept_writes == ''

    - name: Report that the agent of a primary was not restarted
      ansible.builtin.debug:
        msg: "{{ inventory_hostname }} may be a primary, so its agent was not restarted. Run a switchover, and run this playbook again."
      when: quorate_restart is skipped

- name: Wait until the agent is connected to the witnesses
  ansible.builtin.command: witnessctl cluster list --consistent -o json
  delegate_to: "{{ quorate_admin_host }}"
  loop: "{{ quorate_agent_leases }}"
  loop_control: {label: "{{ item.name }}"}
  register: quorate_clusters
  changed_when: false
  until:
    - quorate_clusters.rc == 0
    - >-
      item.member in (quorate_clusters.stdout | from_json).clusters | selectattr('name', 'eq', item.name)
      | map(attribute='members') | flatten | rejectattr('role', 'eq', 'absent') | map(attribute='name')
  retries: "{{ quorate_wait_retries }}"
  delay: 2
