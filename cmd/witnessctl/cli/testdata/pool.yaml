sites:
  - {name: north}
  - {name: south}
devices:
  - {name: bmc1, driver: redfish, settings: {url: "https://10.0.9.1", user: quorate, password: hunter2}}
  - {name: bmc2, driver: redfish, settings: {url: "https://10.0.9.2", user: quorate, password: hunter2}}
  - {name: bmc3, driver: redfish, settings: {url: "https://10.0.9.3", user: quorate, password: hunter2}}
hosts:
  - {name: db1, site: north, addresses: [10.0.0.1], fence: [{level: 1, device: bmc1}]}
  - {name: db2, site: south, addresses: [10.0.0.2], fence: [{level: 1, device: bmc2}]}
  - {name: db3, site: south, addresses: [10.0.0.3], fence: [{level: 1, device: bmc3}]}
zones:
  - name: db.example.org
    ns: [{name: w1, address: 10.1.0.1}]
    records: |
      app CNAME primary.demo
clusters:
  - name: demo
    kind: patroni
    zone: db.example.org
    members:
      - {name: pg1, host: db1}
      - {name: pg2, host: db2}
      - {name: pg3, host: db3}
pools:
  - name: web
    zone: db.example.org
    record: www
    check: {port: 443}
    targets:
      - {name: north, addresses: [192.0.2.1], priority: 1}
      - {name: south, addresses: [192.0.2.2], priority: 2}
