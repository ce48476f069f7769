# The service checkout depends on a cluster of each kind. It does not depend on payroll.
sites: [{name: north}, {name: south}, {name: west}]
witnesses: [{name: w1, site: north}, {name: w2, site: south}, {name: w3, site: west}]
devices:
  - {name: bmc1, driver: redfish, settings: {password: first-secret}}
  - {name: bmc2, driver: redfish}
  - {name: bmc3, driver: redfish}
  - {name: bmc4, driver: redfish}
hosts:
  - {name: db1, site: north, addresses: [10.0.0.1], fence: [{level: 1, device: bmc1}]}
  - {name: db2, site: south, addresses: [10.0.0.2], fence: [{level: 1, device: bmc2}]}
  - {name: nfs1, site: north, addresses: [10.0.0.3], fence: [{level: 1, device: bmc3}]}
  - {name: nfs2, site: south, addresses: [10.0.0.4], fence: [{level: 1, device: bmc4}]}
  - {name: kv1, site: north, addresses: [10.0.0.5]}
  - {name: kv2, site: south, addresses: [10.0.0.6]}
  - {name: pay1, site: south, addresses: [10.0.0.7]}
clusters:
  - {name: orders, kind: patroni, depends_on: [files], members: [{name: pg1, host: db1}, {name: pg2, host: db2}]}
  - {name: files, kind: corosync, members: [{name: n1, host: nfs1, node_id: 1}, {name: n2, host: nfs2, node_id: 2}]}
  - {name: cache, kind: lease, fencing: self, members: [{name: a, host: kv1}, {name: b, host: kv2}]}
  - {name: payroll, kind: patroni, fencing: none, depends_on: [orders], members: [{name: p1, host: pay1}]}
plans: [{name: everything, clusters: [orders, payroll]}]
tiers: [{name: gold, rto: 1m, rpo: 1s, approval: overrides, drill_interval: 90d}]
third_parties: [{name: sso, rto: 4h, contact: support@example.com}]
services:
  - name: checkout
    owner: payments-team
    tier: gold
    depends_on: [cluster:orders, service:login]
    outage_declared_by: [alice, bob]
    escalation: [{contact: Payments on-call}, {contact: Head of Payments, after: 30m}]
    impact: {cost_per_hour: 50000, currency: EUR, operational: Customers cannot pay.}
  - {name: login, depends_on: [cluster:cache, third-party:sso]}
  - {name: portal, depends_on: [third-party:sso]}
  - {name: reports, depends_on: [cluster:orders]}
