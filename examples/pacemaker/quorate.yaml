sites: [{name: north}, {name: south}, {name: west}]
devices:
- {name: bmc-db1, driver: ipmi, settings: {address: 10.0.1.121, user: fence, password: change-me}}
- {name: bmc-db2, driver: ipmi, settings: {address: 10.0.2.121, user: fence, password: change-me}}
hosts:
- {name: db1, site: north, addresses: [10.0.1.21], fence: [{level: 1, device: bmc-db1}]}
- {name: db2, site: south, addresses: [10.0.2.21], fence: [{level: 1, device: bmc-db2}]}
clusters:
- name: hacluster
  kind: corosync
  members: [{name: db1, host: db1, node_id: 1}, {name: db2, host: db2, node_id: 2}]
