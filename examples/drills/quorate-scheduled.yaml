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

drills:
  - name: demo-switchover
    kind: switchover
    cluster: demo
    interval: 30d
    windows: ["Tue-Thu 09:00-16:00 Europe/Dublin"]
    blackout_windows: ["2027-12-18..2028-01-05"]
    announce_before: 24h   # records an event before the drill starts
    # The following texts appear in the report.
    scenario: Site north is shut down for power maintenance.
    objectives: [Customers see no errors.]
    assumptions: [Clients find the database through DNS.]
    third_parties: [The hosting provider at site south]
