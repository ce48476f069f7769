sites:
  - name: north
  - name: south

devices:
  - name: bmc-db1
    driver: redfish
    settings:
      url: https://10.0.1.121
      user: fence
      password: change-me
      cert_sha256: 4f0c6d1e8a7b42c39d5e0f1a2b3c4d5e6f708192a3b4c5d6e7f8091a2b3c4d5e
  - name: bmc-db2
    driver: redfish
    settings:
      url: https://10.0.2.121
      user: fence
      password: change-me
      cert_sha256: 9a1b7c2d3e4f5061728394a5b6c7d8e9f00112233445566778899aabbccddeef
  - name: pdu-db1
    driver: pdu
    settings:
      address: 10.0.1.131
      model: apc-rpdu2
      outlets: "3,5"              # every outlet that feeds db1
      user: fence
      auth_password: change-me
      priv_password: change-me
  - name: pdu-db2
    driver: pdu
    settings:
      address: 10.0.2.131
      model: apc-rpdu2
      outlets: "3,5"
      user: fence
      auth_password: change-me
      priv_password: change-me

hosts:
  - name: db1
    site: north
    addresses: [10.0.1.21]
    fence:
      - {level: 1, device: bmc-db1}
      - {level: 2, device: pdu-db1}
  - name: db2
    site: south
    addresses: [10.0.2.21]
    fence:
      - {level: 1, device: bmc-db2}
      - {level: 2, device: pdu-db2}
