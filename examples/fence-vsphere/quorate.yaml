sites:
  - name: north
  - name: south

devices:
  - name: vm-db1
    driver: vsphere
    settings:
      url: https://vcenter.example.org
      user: fence@vsphere.local
      password: change-me
      uuid: 5012a3b4-c5d6-e7f8-0912-a3b4c5d6e7f8
      cert_sha256: 4f0c6d1e8a7b42c39d5e0f1a2b3c4d5e6f708192a3b4c5d6e7f8091a2b3c4d5e
  - name: vm-db2
    driver: vsphere
    settings:
      url: https://vcenter.example.org
      user: fence@vsphere.local
      password: change-me
      uuid: 50127c1d-9e20-4b36-8a45-0f6e1d2c3b4a
      cert_sha256: 4f0c6d1e8a7b42c39d5e0f1a2b3c4d5e6f708192a3b4c5d6e7f8091a2b3c4d5e

hosts:
  - name: db1
    site: north
    addresses: [10.0.1.21]
    fence:
      - {level: 1, device: vm-db1}
  - name: db2
    site: south
    addresses: [10.0.2.21]
    fence:
      - {level: 1, device: vm-db2}
