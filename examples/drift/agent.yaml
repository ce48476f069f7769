witnesses: [https://10.0.1.11:8080, https://10.0.2.11:8080, https://10.0.3.11:8080]
ca: /etc/quorate/ca.pem
cert: /etc/quorate/tasks-db1.pem
key: /etc/quorate/tasks-db1.key
tasks:
  - cluster: demo
    host: db1
    drift:
      postgresql: {socket_dir: /var/run/postgresql}
      nftables: true
      files:
        - path: /var/lib/postgresql/demo/pg_hba.conf
        - path: /etc/patroni/config.yml
          ignore_lines: ['^name:', 'listen:', 'connect_address:']
