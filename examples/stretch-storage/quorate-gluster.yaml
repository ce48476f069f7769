# The cluster app stands for any cluster that uses the storage. Replace it and its hosts with your own.
clusters:
  - {name: app, kind: lease, fencing: self, members: [{name: a, host: app1}, {name: b, host: app2}]}

sites: [{name: north}, {name: south}, {name: west}]
hosts:
  - {name: app1, site: north, addresses: [10.0.1.21]}
  - {name: app2, site: south, addresses: [10.0.2.21]}
  - {name: gfs1, site: north, addresses: [10.0.1.31]}
  - {name: gfs2, site: south, addresses: [10.0.2.31]}
  - {name: gfs3, site: west, addresses: [10.0.3.31]}
checks:
  - name: files
    driver: gluster
    settings: {hosts: "gfs1, gfs2, gfs3"}
third_parties:
  - {name: files, kind: storage, check: files}
services:
  - {name: documents, depends_on: [cluster:app, third-party:files]}
  - {name: archive, depends_on: [third-party:files]}
rules:
  - {name: storage-ready, clusters: [app], precondition: storage-healthy, check: files}
