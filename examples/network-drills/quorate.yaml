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

services:
  - name: staging
    environment: non-production
    depends_on: [cluster:demo]
drills:
  - name: isolate-primary
    kind: partition
    cluster: demo
    duration: 2m
  - name: slow-south
    kind: delay
    site: south
    delay: 200ms
    duration: 1m
