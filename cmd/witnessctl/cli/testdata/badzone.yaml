hosts:
- name: db1
  addresses: [10.0.0.1]
clusters:
- name: demo
  kind: patroni
  fencing: none
  zone: db.example.org
  members:
  - {name: pg1, host: db1}
zones:
- name: db.example.org
  ns:
  - {name: w1, address: 10.1.0.1}
  records: |
    ; the web
    www  A 192.0.2.800
    www  CNAME web
    demo NS ns.example.org.
- name: example.com
  ns:
  - {name: w1, address: 10.1.0.1}
  records: "www MX mail"
