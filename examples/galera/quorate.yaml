sites:
- name: north
- name: south
- name: west
hosts:
- name: db1
  site: north
  addresses: [10.0.1.21]
- name: db2
  site: south
  addresses: [10.0.2.21]
clusters:
- name: shop
  kind: lease
  fencing: self
  ttl: 5s
  members:
  - {name: a, host: db1, port: 3306}
  - {name: b, host: db2, port: 3306}
