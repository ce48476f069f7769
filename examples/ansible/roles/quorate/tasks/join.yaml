# These tasks are not logged, because a join token lets any machine become a witness.
- name: Add the witness
  block:
    - name: Create a join token
      ansible.builtin.command: witnessctl witness invite {{ quorate_name | quote }} --ttl 5m --reason Ansible -o json
      delegate_to: "{{ quorate_admin_host }}"
      register: quorate_invitation
      # A new witness cluster can issue certificates only after it has stored its CA key.
      until: quorate_invitation.rc == 0
      retries: 5
      delay: 2
      no_log: true

    - name: Join the witness cluster
      ansible.builtin.command:
        argv: "{{ ['witnessctl', 'join', token, '--no-start'] + quorate_identity_flags }}"
        creates: /etc/quorate/witnessd.yaml
      vars:
        token: "{{ (quorate_invitation.stdout | from_json).token }}"
      no_log: true
  rescue:
    - name: Report why the witness has not joined
      ansible.builtin.fail:
        msg: "{{ ansible_failed_result.stderr | default(ansible_failed_result.msg) }}"
