sites:
- name: north
- name: south
- name: west
devices:
- name: bmc-db1
  driver: redfish
  settings:
    url: https://10.0.1.121
    user: fence
    password: CHANGE-ME
    cert_sha256: 4f0c9a1e7b3d52c86e41a0f9d27b8c3513e6fa70b94d28c15a7e03f6c8d1b942
- name: bmc-db2
  driver: redfish
  settings:
    url: https://10.0.2.121
    user: fence
    password: CHANGE-ME
    cert_sha256: b7e25d90c4a1f8366d0e92c7a53f14b8e09c6d21f7a48b35c2e1d06f9a7c3e58
hosts:
- name: db1
  site: north
  addresses: [10.0.1.21]
  fence: [{level: 1, device: bmc-db1}]
- name: db2
  site: south
  addresses: [10.0.2.21]
  fence: [{level: 1, device: bmc-db2}]
clusters:
- name: cache
  kind: lease
  sentinel_name: mymaster
  members:
  - {name: a, host: db1, port: 6379}
  - {name: b, host: db2, port: 6379}
