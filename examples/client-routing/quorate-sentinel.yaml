clusters:
- name: cache
  kind: lease
  sentinel_name: mymaster
  members:
  - {name: a, host: db1, port: 6379}
  - {name: b, host: db2, port: 6379}
