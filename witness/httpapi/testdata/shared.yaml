# The leases cache and orders share three hosts.
devices:
  - {name: bmc1, driver: redfish, settings: {address: "https://10.0.9.1"}}
  - {name: bmc2, driver: redfish, settings: {address: "https://10.0.9.2"}}
  - {name: bmc3, driver: redfish, settings: {address: "https://10.0.9.3"}}
hosts:
  - {name: db1, addresses: [10.0.0.1], fence: [{level: 1, device: bmc1}]}
  - {name: db2, addresses: [10.0.0.2], fence: [{level: 1, device: bmc2}]}
  - {name: db3, addresses: [10.0.0.3], fence: [{level: 1, device: bmc3}]}
clusters:
  - name: cache
    kind: lease
    members: [{name: db1, host: db1}, {name: db2, host: db2}, {name: db3, host: db3}]
  - name: orders
    kind: lease
    members: [{name: db1, host: db1}, {name: db2, host: db2}, {name: db3, host: db3}]
plans:
  - name: repair
    clusters: [cache]
    steps: [{id: power-off, kind: fence, host: db3, action: "off"}]
  - name: rescue
    clusters: [cache]
    steps: [{id: agree, kind: approve}, {id: move, kind: failover, cluster: cache}]
drills:
  - {name: spare, kind: fence-test, cluster: cache, host: db3}
