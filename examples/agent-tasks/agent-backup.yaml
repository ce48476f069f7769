witnesses: [https://10.0.1.11:8080, https://10.0.2.11:8080, https://10.0.3.11:8080]
ca: /etc/quorate/ca.pem
cert: /etc/quorate/tasks-db2.pem
key: /etc/quorate/tasks-db2.key
tasks:
  - cluster: demo
    host: db2
    pgbackrest:
      stanza: demo
      scratch_dir: /srv/scratch   # only for restore drills; needs space for a full copy
      check_query: select count(*) > 0 from orders   # optional; must return true in the copy
