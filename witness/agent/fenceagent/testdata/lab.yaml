sites: [{name: north}, {name: south}]
devices:
  - {name: bmc1, driver: redfish, settings: {url: "https://10.0.9.1", user: quorate, password: hunter2}}
  - {name: bmc2, driver: redfish, settings: {url: "https://10.0.9.2", user: quorate, password: hunter2}}
hosts:
  - {name: db1, site: north, addresses: [10.0.0.1], fence: [{level: 1, device: bmc1}]}
  - {name: db2, site: south, addresses: [10.0.0.2], fence: [{level: 1, device: bmc2}]}
  - {name: db3, site: south, addresses: [10.0.0.3]}
clusters:
  - name: demo
    kind: patroni
    fence_limit: 50
    members: [{name: pg1, host: db1}, {name: pg2, host: db2}]
