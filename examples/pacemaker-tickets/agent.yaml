witnesses: [https://10.0.1.11:8080, https://10.0.2.11:8080, https://10.0.3.11:8080]
ca: /etc/quorate/ca.pem
cert: /etc/quorate/shop-db1.pem
key: /etc/quorate/shop-db1.key
watchdog: /dev/watchdog0
stop_timeout: 60s
leases:
- name: shop
  member: db1
  pacemaker: {}
