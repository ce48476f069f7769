witnesses: [https://10.0.1.11:8080, https://10.0.2.11:8080, https://10.0.3.11:8080]
ca: /etc/quorate/ca.pem
cert: /etc/quorate/files-gw1.pem
key: /etc/quorate/files-gw1.key
watchdog: /dev/watchdog0
leases:
- name: files
  member: gw1
  ctdb: {}
