witnesses: [https://10.0.1.11:8080, https://10.0.2.11:8080, https://10.0.3.11:8080]
ca: /etc/quorate/ca.pem
token_file: /etc/quorate/agent.token
virtual_ips:
  - cluster: shop
    member: a
    addresses: [10.0.1.100, "2001:db8:1::100"]
    patroni: {url: "http://10.0.1.21:8008"}
