witnesses: [https://10.0.1.11:8080, https://10.0.2.11:8080, https://10.0.3.11:8080]
ca: /etc/quorate/ca.pem
cert: /etc/quorate/shop-a.pem
key: /etc/quorate/shop-a.key
watchdog: /dev/watchdog0
leases:
  - name: shop
    member: a
    mariadb:
      synchronous: true
      replication: {user: replica, password_file: /etc/quorate/replica.password}
virtual_ips:
  - cluster: shop
    member: a
    addresses: [10.0.1.100, "2001:db8:1::100"]
