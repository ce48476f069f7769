# The sites, devices, hosts and clusters only make this file complete. Do not apply them to an existing cluster.
sites: [{name: north}, {name: south}]
devices:
  - {name: bmc-db1, driver: ipmi, settings: {address: 10.0.1.121, user: fence, password: change-me}}
  - {name: bmc-db2, driver: ipmi, settings: {address: 10.0.2.121, user: fence, password: change-me}}
hosts:
  - {name: db1, site: north, addresses: [10.0.1.21], fence: [{level: 1, device: bmc-db1}]}
  - {name: db2, site: south, addresses: [10.0.2.21], fence: [{level: 1, device: bmc-db2}]}
clusters:
  - name: demo
    kind: patroni
    members: [{name: db1, host: db1}, {name: db2, host: db2}]

endpoints:
  - name: demo-sql
    driver: postgres
    cluster: demo
    settings: {database: postgres, interval: 100ms, password: change me}
services:
  - name: checkout
    owner: payments-team
    depends_on: [cluster:demo]
    rto: 1m
    rpo: 1s
    availability_target: 99.95
