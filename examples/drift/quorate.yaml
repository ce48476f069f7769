sites:
  - {name: north, egress_price: {per_gib: 0.02, currency: EUR}}
  - {name: south}
hosts:
  - {name: db1, site: north, addresses: [10.0.1.21]}
  - {name: db2, site: south, addresses: [10.0.2.21]}
clusters:
  - name: demo
    kind: patroni
    fencing: self
    members: [{name: pg1, host: db1}, {name: pg2, host: db2}]
    drift:
      enabled: true
      expected:
        - {item: "postgresql:random_page_cost", members: [pg2], reason: slower disks}
        - {item: "nftables:inet f2b-table*", reason: fail2ban creates its table on demand}
