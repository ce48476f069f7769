sites:
  - name: north
    region: eu-1
  - name: south
devices:
  - name: bmc1
    driver: redfish
    settings: {address: "https://10.0.9.1", user: quorate, password: hunter2}
  - name: bmc2
    driver: redfish
    settings: {address: "https://10.0.9.2", user: quorate, password: hunter2, insecure: true, port: 0443}
hosts:
  - name: db1
    site: north
    addresses: [10.0.0.1]
    fence: [{level: 1, device: bmc1}]
  - name: db2
    site: south
    addresses: [10.0.0.2, "fd00::2"]
    fence: [{level: 1, device: bmc2}]
zones:
  - name: db.example.org
    ns:
      - {name: w1, address: 10.0.1.1}
      - {name: w1, address: 10.0.1.2}
clusters:
  - name: demo
    kind: patroni
    zone: db.example.org
    fast_failover: on
    on_unconfirmed_fencing: lease-expiry
    self_fencing_margin: 90s
    members:
      - {name: pg1, host: db1}
      - {name: pg2, host: db2, port: 5433}
