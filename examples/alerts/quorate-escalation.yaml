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

receivers:
  - name: anna
    driver: ntfy
    min_severity: critical
    settings: {url: "https://ntfy.example.com/anna"}
  - name: bob
    driver: ntfy
    min_severity: critical
    escalation_delay: 10m
    settings: {url: "https://ntfy.example.com/bob"}

drills:
  - {name: pager, kind: alert}

alerts:
  severities:                # the first matching rule applies
    - {clusters: [demo], kinds: [unprotected, failover], severity: critical}
  maintenance_windows:
    - {name: patching, clusters: [demo], during: ["Sat 22:00-02:00 Europe/Dublin"]}
