# The sites, devices, hosts and clusters only make this file complete. Do not apply them to an existing cluster.
sites: [{name: north}, {name: south}]
devices:
  - {name: bmc-db1, driver: ipmi, settings: {address: 10.0.1.121, user: fence, password: change-me}}
  - {name: bmc-db2, driver: ipmi, settings: {address: 10.0.2.121, user: fence, password: change-me}}
hosts:
  - {name: db1, site: north, addresses: [10.0.1.21], fence: [{level: 1, device: bmc-db1}]}
  - {name: db2, site: south, addresses: [10.0.2.21], fence: [{level: 1, device: bmc-db2}]}
clusters:
  - name: cache
    kind: lease
    members: [{name: a, host: db1, port: 6379}, {name: b, host: db2, port: 6379}]

endpoints:
  - {name: cache-client, driver: redis, cluster: cache, settings: {password: change-me, tls: "off"}}
