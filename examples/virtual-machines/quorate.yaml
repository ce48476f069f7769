# This file describes a complete deployment. Do not apply it to an existing cluster.
sites:
  - name: north
  - name: south

devices:
  - name: vm-db1
    driver: proxmox
    settings:
      url: https://10.0.1.151, https://10.0.2.151, https://10.0.3.151
      ca_file: /etc/quorate/pve-root-ca.pem
      token_id: quorate@pve!fence
      token: change-me
      vmid: "101"
      uuid: 5c1f0a52-7e0b-4c55-9a41-0d6f3b8e2a17
  - name: vm-db2
    driver: proxmox
    settings:
      url: https://10.0.1.151, https://10.0.2.151, https://10.0.3.151
      ca_file: /etc/quorate/pve-root-ca.pem
      token_id: quorate@pve!fence
      token: change-me
      vmid: "102"
      uuid: b83d94e6-21c7-4f0a-8d35-6e9a7c104f52
  - name: bmc-pve1
    driver: ipmi
    hypervisor: pve1
    site: north
    settings: {address: 10.0.1.251, user: fence, password: change-me}
  - name: bmc-pve2
    driver: ipmi
    hypervisor: pve2
    site: south
    settings: {address: 10.0.2.251, user: fence, password: change-me}

hosts:
  - name: db1
    site: north
    addresses: [10.0.1.21]
    fence:
      - {level: 1, device: vm-db1}
      - {level: 2, device: bmc-pve1}
      - {level: 3, device: bmc-pve2}
  - name: db2
    site: south
    addresses: [10.0.2.21]
    fence:
      - {level: 1, device: vm-db2}
      - {level: 2, device: bmc-pve1}
      - {level: 3, device: bmc-pve2}

clusters:
  - name: orders
    kind: patroni
    members:
      - {name: pg1, host: db1}
      - {name: pg2, host: db2}
