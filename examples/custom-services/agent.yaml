witnesses: [https://10.0.1.11:8080, https://10.0.2.11:8080, https://10.0.3.11:8080]
ca: /etc/quorate/ca.pem
cert: /etc/quorate/billing-a.pem
key: /etc/quorate/billing-a.key
watchdog: /dev/watchdog0
leases:
  - name: billing
    member: a
    script: {command: [/usr/local/bin/billing-ha]}
