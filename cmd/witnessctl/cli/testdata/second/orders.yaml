hosts:
  - {name: o1, site: north, addresses: [10.7.0.1]}
clusters:
  - name: orders
    kind: patroni
    fencing: none
    zone: db.example.org
    members: [{name: o1, host: o1}]
