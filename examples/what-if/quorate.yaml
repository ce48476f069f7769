# This file describes a complete deployment. Do not apply it to an existing cluster.
sites: [{name: dublin}, {name: frankfurt}, {name: paris}]

witnesses:
  - {name: w1, site: dublin, uplink: dublin-wan, power_feed: dublin-a}
  - {name: w2, site: frankfurt}
  - {name: w3, site: paris}
hosts:
  - name: db1
    site: dublin
    addresses: [10.0.1.21]
    power_feeds: [dublin-a, dublin-b]
    uplinks: [dublin-wan]
    fence: [{level: 1, device: bmc-db1}]
  - {name: db2, site: frankfurt, addresses: [10.0.2.21], fence: [{level: 1, device: bmc-db2}]}
  - {name: cache1, site: dublin, addresses: [10.0.1.22], hypervisor: kvm1}
  - {name: cache2, site: frankfurt, addresses: [10.0.2.22], hypervisor: kvm2}

devices:
  - {name: bmc-db1, driver: ipmi, settings: {address: 10.0.1.121, user: fence, password: change-me}}
  - {name: bmc-db2, driver: ipmi, settings: {address: 10.0.2.121, user: fence, password: change-me}}
clusters:
  - {name: orders, kind: patroni, members: [{name: pg1, host: db1}, {name: pg2, host: db2}]}
  - name: cache
    kind: lease
    fencing: self
    self_fencing: software
    members: [{name: cache1, host: cache1, port: 6379}, {name: cache2, host: cache2, port: 6379}]
tiers: [{name: gold, rto: 10s}]
services:
  - {name: billing, tier: gold, rpo: 0s, depends_on: [cluster:orders]}
  - {name: shop, tier: gold, depends_on: [cluster:cache, service:billing]}
