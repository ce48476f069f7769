sites: [{name: north}, {name: south}]
devices:
  - {name: bmc1, driver: redfish, settings: {url: "https://10.0.9.1", user: quorate, password: hunter2}}
  - {name: bmc2, driver: redfish, settings: {url: "https://10.0.9.2", user: quorate, password: hunter2}}
hosts:
  - {name: n1, site: north, addresses: [10.0.0.1], fence: [{level: 1, device: bmc1}]}
  - {name: n2, site: south, addresses: [10.0.0.2], fence: [{level: 1, device: bmc2}]}
clusters:
  - name: pair
    kind: corosync
    fence_limit: 50
    members: [{name: n1, host: n1, node_id: 1}, {name: n2, host: n2, node_id: 2}]
