witnesses: [https://10.0.1.11:8080, https://10.0.2.11:8080, https://10.0.3.11:8080]
ca: /etc/quorate/ca.pem
cert: /etc/quorate/shop-a.pem
key: /etc/quorate/shop-a.key
reset: none
leases:
  - name: shop
    member: a
    galera: {}
