# The cluster app stands for any cluster that uses the storage. Replace it and its hosts with your own.
clusters:
  - {name: app, kind: lease, fencing: self, members: [{name: a, host: app1}, {name: b, host: app2}]}

sites: [{name: north}, {name: south}, {name: west}]
hosts:
  - {name: app1, site: north, addresses: [10.0.1.21]}
  - {name: app2, site: south, addresses: [10.0.2.21]}
  - {name: ceph1, site: north, addresses: [10.0.1.41]}
  - {name: ceph2, site: north, addresses: [10.0.1.42]}
  - {name: ceph3, site: south, addresses: [10.0.2.41]}
  - {name: ceph4, site: south, addresses: [10.0.2.42]}
  - {name: ceph5, site: west, addresses: [10.0.3.41]}
checks:
  - name: blocks
    driver: ceph
    interval: 30s
    settings: {hosts: "ceph1, ceph2, ceph3, ceph4, ceph5"}
third_parties:
  - {name: blocks, kind: storage, check: blocks}
services:
  - {name: documents, depends_on: [cluster:app, third-party:blocks]}
  - {name: archive, depends_on: [third-party:blocks]}
rules:
  - {name: storage-ready, clusters: [app], precondition: storage-healthy, check: blocks}
