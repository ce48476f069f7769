sites: [{name: north}, {name: south}, {name: west}]
devices:
- {name: bmc-gw1, driver: ipmi, settings: {address: 10.0.1.121, user: fence, password: change-me}}
- {name: bmc-gw2, driver: ipmi, settings: {address: 10.0.2.121, user: fence, password: change-me}}
hosts:
- {name: gw1, site: north, addresses: [10.0.1.21], fence: [{level: 1, device: bmc-gw1}]}
- {name: gw2, site: south, addresses: [10.0.2.21], fence: [{level: 1, device: bmc-gw2}]}
clusters:
- name: files
  kind: lease
  members: [{name: gw1, host: gw1}, {name: gw2, host: gw2}]
