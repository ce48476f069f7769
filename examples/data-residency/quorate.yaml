sites:
  - {name: dublin, jurisdiction: IE}
  - {name: cork, jurisdiction: IE}
  - {name: frankfurt, jurisdiction: DE}
services:
  - name: checkout
    depends_on: [cluster:demo]
    residency: {primary: [IE], replicas: [IE, DE]}

# The devices, hosts and clusters only make this file complete. Do not apply them to an existing cluster.
devices:
  - {name: bmc-db1, driver: ipmi, settings: {address: 10.0.1.121, user: fence, password: change-me}}
  - {name: bmc-db2, driver: ipmi, settings: {address: 10.0.2.121, user: fence, password: change-me}}
  - {name: bmc-db3, driver: ipmi, settings: {address: 10.0.3.121, user: fence, password: change-me}}
hosts:
  - {name: db1, site: dublin, addresses: [10.0.1.21], fence: [{level: 1, device: bmc-db1}]}
  - {name: db2, site: cork, addresses: [10.0.2.21], fence: [{level: 1, device: bmc-db2}]}
  - {name: db3, site: frankfurt, addresses: [10.0.3.21], fence: [{level: 1, device: bmc-db3}]}
clusters:
  - name: demo
    kind: patroni
    members: [{name: pg1, host: db1}, {name: pg2, host: db2}, {name: pg3, host: db3}]
