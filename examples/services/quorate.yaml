# The sites, devices, hosts and clusters only make this file complete. Do not apply them to an existing cluster.
sites: [{name: dublin, jurisdiction: IE}, {name: frankfurt, jurisdiction: DE}]
devices:
  - {name: bmc-db1, driver: ipmi, settings: {address: 10.0.1.121, user: fence, password: change-me}}
  - {name: bmc-db2, driver: ipmi, settings: {address: 10.0.2.121, user: fence, password: change-me}}
hosts:
  - {name: db1, site: dublin, addresses: [10.0.1.21], fence: [{level: 1, device: bmc-db1}]}
  - {name: db2, site: frankfurt, addresses: [10.0.2.21], fence: [{level: 1, device: bmc-db2}]}
clusters:
  - name: demo
    kind: patroni
    members: [{name: db1, host: db1}, {name: db2, host: db2}]

tiers:
  - name: gold
    rto: 1m
    rpo: 1s
    approval: overrides
    alert_severity: critical
    drill_interval: 90d
    max_backup_age: 24h
    backup_retention: 35d

third_parties:
  - {name: sso, kind: identity, rto: 4h, contact: support@example.com, check: sso-login}
checks:
  - {name: sso-login, driver: http, settings: {url: "https://sso.example.com/health"}}

services:
  - name: catalog
    tier: gold
    depends_on: [cluster:demo]
  - name: checkout
    owner: payments-team
    tier: gold
    depends_on: [cluster:demo, service:catalog, third-party:sso]
    rpo: 0s
    availability_target: 99.95
    objectives_agreed: {by: Head of Payments, on: 2026-11-02}
    impact:
      cost_per_hour: 50000
      currency: EUR
      operational: Customers cannot pay.
      regulatory: A major incident must be reported to the regulator.
    outage_declared_by: [alice, bob]
    escalation:
      - {contact: Payments on-call, after: 0s}
      - {contact: Head of Payments, after: 30m}
    residency: {primary: [IE, DE], replicas: [IE, DE]}
