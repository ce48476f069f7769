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

checks:
  - {name: demo-write, driver: postgres, cluster: demo, interval: 2s, settings: {database: postgres, password: change me}}
  - {name: demo-lag, driver: lag, cluster: demo, settings: {max_lag: "16000000", max_lag_time: 1m}}
  - {name: website, driver: http, settings: {url: "https://shop.example.org/health", body_contains: ok}}
  - {name: website-cert, driver: tls, settings: {address: "shop.example.org:443", warn_days: "21"}}
  - {name: broker, driver: tcp, settings: {address: "10.0.1.7:5672"}}
