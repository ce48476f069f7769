sites:
  - name: north
    regoin: eu-1
devices:
  - name: bmc1
    driver: redfish
    settings: [address, "https://10.0.9.1"]
  - name: bmc2
    driver: telepathy
hosts:
  - name: db1
    site: nroth
    addresses: [10.0.0.1]
    fence: [{level: one, device: bmc1}]
  - name: db2
    addresses: 10.0.0.2
    fence: [{level: 1, device: bmc2}]
  - name: db3
    addresses: [10.0.0.1, not-an-address]
    addresses: [10.0.0.9]
zones:
  - name: example.org
    ns: [{name: w1, address: 10.0.1.1}]
  - name: db.example.org
    ttl: -5
    ns: [{name: w1, address: 10.0.1.1}]
clusters:
  - name: demo
    kind: patroni
    zone: db.example.com
    fencing: required
    self_fencing_margin: 90
    members:
      - {name: pg1, host: db1}
      - {name: pg2, host: db7}
      - {name: pg3, host: db3, port: 99999}
  - name: other
    kind: patroni
    fast_failover: true
    members:
      - {name: pg1, host: db1}
gremlins: []
