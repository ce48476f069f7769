witnesses: [https://10.0.1.11:8080, https://10.0.2.11:8080, https://10.0.3.11:8080]
ca: /etc/quorate/ca.pem
cert: /etc/quorate/disk-a.pem
key: /etc/quorate/disk-a.key
leases:
  - name: disk
    member: a
    script: {command: [/usr/local/bin/disk-ha]}
virtual_ips:
  - cluster: disk
    member: a
    addresses: [10.0.1.100]
