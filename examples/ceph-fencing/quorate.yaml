sites:
- name: north
devices:
- name: ceph-gw1
  driver: ceph
  settings:
    fsid: 5f1c0a52-7d3e-4b86-9a41-c2e8d60b7f13
    monitors: 10.0.1.41, 10.0.1.42, 10.0.1.43
    user: quorate
    secret: CHANGE-ME
    addresses: 10.0.1.21
    clients: disk-a
- name: ceph-gw2
  driver: ceph
  settings:
    fsid: 5f1c0a52-7d3e-4b86-9a41-c2e8d60b7f13
    monitors: 10.0.1.41, 10.0.1.42, 10.0.1.43
    user: quorate
    secret: CHANGE-ME
    addresses: 10.0.1.22
    clients: disk-b
hosts:
- name: gw1
  site: north
  addresses: [10.0.1.21]
  fence: [{level: 1, device: ceph-gw1}]
- name: gw2
  site: north
  addresses: [10.0.1.22]
  fence: [{level: 1, device: ceph-gw2}]
clusters:
- name: disk
  kind: lease
  data_on_ceph: 5f1c0a52-7d3e-4b86-9a41-c2e8d60b7f13
  members:
  - {name: a, host: gw1}
  - {name: b, host: gw2}
