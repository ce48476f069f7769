# The picture of docs/concepts/site-failures.md.
sites:
- {name: north, networks: [10.1.0.0/16]}
- {name: south, networks: [10.2.0.0/16]}
- {name: cloud}
witnesses:
- {name: w1, site: north, power_feed: north-a, uplink: isp-1}
- {name: w2, site: south, power_feed: south-a, uplink: isp-1}
- {name: w3, site: cloud, hypervisor: vm-7}
devices:
- {name: bmc1, driver: redfish}
- {name: bmc2, driver: redfish}
- {name: bmc3, driver: redfish}
- {name: pdu1-a, driver: pdu, power_feed: north-a}
- {name: pdu1-b, driver: pdu, power_feed: north-b}
- {name: pdu2, driver: pdu, power_feed: south-a}
hosts:
- {name: db1, site: north, addresses: [10.1.0.11], power_feeds: [north-a, north-b], uplinks: [isp-1], fence: [{level: 1, device: bmc1}, {level: 2, device: pdu1-a}, {level: 2, device: pdu1-b}]}
- {name: db2, site: south, addresses: [10.2.0.11], power_feeds: [south-a], uplinks: [isp-1, isp-2], fence: [{level: 1, device: bmc2}, {level: 2, device: pdu2}]}
- {name: app1, site: north, addresses: [10.1.0.21], power_feeds: [north-b], fence: [{level: 1, device: bmc3}]}
- {name: app2, site: north, addresses: [10.1.0.22], power_feeds: [north-b]}
- {name: web1, site: south, addresses: [10.2.0.31], uplinks: [isp-2]}
- {name: web2, site: cloud, addresses: [10.3.0.31]}
clusters:
- {name: shop, kind: lease, fencing: none, depends_on: [orders, queue], members: [{name: a, host: web1}, {name: b, host: web2}]}
- {name: orders, kind: patroni, members: [{name: pg1, host: db1}, {name: pg2, host: db2}]}
- {name: queue, kind: lease, fencing: none, members: [{name: q1, host: app1}, {name: q2, host: app2}]}
