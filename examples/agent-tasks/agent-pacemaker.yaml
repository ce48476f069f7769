witnesses: [https://10.0.1.11:8080, https://10.0.2.11:8080, https://10.0.3.11:8080]
ca: /etc/quorate/ca.pem
cert: /etc/quorate/tasks-db2.pem
key: /etc/quorate/tasks-db2.key
tasks:
  - cluster: web
    pacemaker: {resources: [web-group, db-clone]}
