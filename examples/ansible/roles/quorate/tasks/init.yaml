- name: Look for an existing witness cluster
  ansible.builtin.stat:
    path: /etc/quorate/{{ 'witnessd' if item in groups.quorate_witnesses else 'agent' }}.yaml
  delegate_to: "{{ item }}"
  loop: "{{ groups.quorate_witnesses | union(groups.quorate_agents | default([])) }}"
  register: quorate_existing

# Two witness clusters could each promote a different primary.
- name: Check that no other host is configured
  ansible.builtin.assert:
    that: quorate_existing.results | selectattr('stat.exists') | list == []
    fail_msg: >-
      {{ inventory_hostname }} was not set up, because it would start a second witness cluster.
      Set quorate_admin_host to an existing witness that has admin credentials.
      If all witnesses are lost, restore them from a backup.
    quiet: true

- name: Create the witness cluster
  ansible.builtin.command:
    argv: "{{ ['witnessctl', 'init', '--no-start'] + quorate_identity_flags + quorate_init_flags }}"
    creates: /etc/quorate/witnessd.yaml
