witnesses: [https://10.0.1.11:8080, https://10.0.2.11:8080, https://10.0.3.11:8080]
ca: /etc/quorate/ca.pem
cert: /etc/quorate/store-db1.pem
key: /etc/quorate/store-db1.key
watchdog: /dev/watchdog0
leases:
- name: store
  member: db1
  script: {command: [/usr/share/quorate-agent/storage/head, /etc/quorate/nfs.conf]}
