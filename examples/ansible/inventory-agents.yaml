quorate_agents:
  hosts:
    db1: {ansible_host: 10.0.1.21, member: a}
    db2: {ansible_host: 10.0.2.21, member: b}
  vars:
    quorate_agent_settings:
      watchdog: /dev/watchdog0
    quorate_agent_leases:
      - name: billing
        member: "{{ member }}"
        script: {command: [/usr/local/bin/billing-ha]}
