witnesses: [https://10.0.1.11:8080, https://10.0.2.11:8080, https://10.0.3.11:8080]
ca: /etc/quorate/ca.pem
cert: /etc/quorate/ceph1.pem
key: /etc/quorate/ceph1.key
storage_checks:
  - name: blocks
    host: ceph1
    ceph: {user: quorate}
