bgp:
  local_as: 65100
  dns_anycast: [10.100.0.53, "2001:db8:100::53"]
routers:
- name: north-1
  as: 65000
  addresses: [10.0.1.1, "2001:db8:1::1"]
  settings: {password: CHANGE-ME}
- name: south-1
  as: 65000
  addresses: [10.0.2.1, "2001:db8:2::1"]
  settings: {password: CHANGE-ME}
zones:
- name: db.example.org
  ns:
  - {name: ns, address: 10.100.0.53}
  - {name: ns, address: "2001:db8:100::53"}
  - {name: ns1, address: 10.0.1.11}
