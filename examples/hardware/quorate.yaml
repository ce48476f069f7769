# Each host also needs a redfish fence device before its hardware can be read.
hosts:
  - {name: db1, addresses: [10.0.1.21]}
  - {name: db2, addresses: [10.0.2.22]}

hardware_health:
  interval: 5m

contracts:
  - name: db-warranty
    kind: warranty
    vendor: Dell
    reference: 7XK4Q93
    covers: ["host:db1", "host:db2"]
    ends: 2029-03-31
    cost: 2400
    currency: EUR
  - {name: postgres-support, kind: support, ends: 2028-12-31, warn_before: 180d}
