# The service depends on a cluster of each kind. Some names look like flags.
sites: [{name: east}, {name: -west}]
devices:
  - {name: rb1, driver: redfish, settings: {url: "https://10.9.1.1", user: fence, password: x}}
  - {name: rb2, driver: redfish, settings: {url: "https://10.9.1.2", user: fence, password: x}}
  - {name: rb3, driver: redfish, settings: {url: "https://10.9.1.3", user: fence, password: x}}
  - {name: rb4, driver: redfish, settings: {url: "https://10.9.1.4", user: fence, password: x}}
  - {name: rb5, driver: redfish, settings: {url: "https://10.9.1.5", user: fence, password: x}}
  - {name: rb6, driver: redfish, settings: {url: "https://10.9.1.6", user: fence, password: x}}
  - {name: rb7, driver: redfish, settings: {url: "https://10.9.1.7", user: fence, password: x}}
hosts:
  - {name: n1, site: east, addresses: [10.9.0.1], fence: [{level: 1, device: rb1}]}
  - {name: n2, site: -west, addresses: [10.9.0.2], fence: [{level: 1, device: rb2}]}
  - {name: m1, addresses: [10.9.0.3], fence: [{level: 1, device: rb3}]}
  - {name: m2, addresses: [10.9.0.4], fence: [{level: 1, device: rb4}]}
  - {name: m3, addresses: [10.9.0.5], fence: [{level: 1, device: rb5}]}
  - {name: --dry-run, addresses: [10.9.0.6], fence: [{level: 1, device: rb6}]}
  - {name: k2, addresses: [10.9.0.7], fence: [{level: 1, device: rb7}]}
clusters:
  - {name: pair, kind: corosync, members: [{name: n1, host: n1, node_id: 1}, {name: n2, host: n2, node_id: 2}]}
  - name: triple
    kind: corosync
    members: [{name: m1, host: m1, node_id: 1}, {name: m2, host: m2, node_id: 2}, {name: m3, host: m3, node_id: 3}]
  - {name: --yes, kind: lease, approval: two-person, members: [{name: -a, host: --dry-run}, {name: b, host: k2}]}
plans: [{name: move, clusters: [pair]}]
services: [{name: shop, depends_on: [cluster:demo, cluster:pair, cluster:triple, cluster:--yes]}]
