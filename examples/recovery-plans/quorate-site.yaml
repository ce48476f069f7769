# The sites, devices, hosts and clusters only make this file complete. Do not apply them to an existing cluster.
sites: [{name: north}, {name: south}]
devices:
  - {name: bmc-db1, driver: ipmi, settings: {address: 10.0.1.121, user: fence, password: change-me}}
  - {name: bmc-db2, driver: ipmi, settings: {address: 10.0.2.121, user: fence, password: change-me}}
hosts:
  - {name: db1, site: north, addresses: [10.0.1.21], fence: [{level: 1, device: bmc-db1}]}
  - {name: db2, site: south, addresses: [10.0.2.21], fence: [{level: 1, device: bmc-db2}]}
  - {name: db3, site: north, addresses: [10.0.1.22]}
  - {name: db4, site: south, addresses: [10.0.2.22]}
clusters:
  - name: demo
    kind: patroni
    members: [{name: db1, host: db1}, {name: db2, host: db2}]
  - name: billing
    kind: patroni
    fencing: self
    members: [{name: db3, host: db3}, {name: db4, host: db4}]

plans:
  - name: site
    clusters: [demo, billing]

freezes:
  - {name: year-end, clusters: [demo], during: ["2030-12-20..2031-01-05"], reason: holidays}
rules:
  - {name: caught-up, clusters: [demo], precondition: low-lag, max_lag: 1048576}
  - {name: one-stays, clusters: [demo, billing], invariant: at-site, site: north, at_least: 1}
