sites:
  - {name: ireland, region: eu-west-1}
  - {name: frankfurt, region: eu-central-1}
  - {name: paris, region: eu-west-3}

witnesses:
  - {name: w1, site: ireland}
  - {name: w2, site: frankfurt}
  - {name: w3, site: paris}

devices:
  - name: ec2-db1
    driver: ec2
    settings: {region: eu-west-1, instance_id: i-0123456789abcdef0, instance_role: "true"}
  - name: ec2-db2
    driver: ec2
    settings: {region: eu-central-1, instance_id: i-0fedcba9876543210, instance_role: "true"}

hosts:
  - {name: db1, site: ireland, addresses: [10.0.1.21], fence: [{level: 1, device: ec2-db1}]}
  - {name: db2, site: frankfurt, addresses: [10.0.2.21], fence: [{level: 1, device: ec2-db2}]}

zones:
  - name: db.example.org
    ns:
      - {name: w1.example.org., address: 10.0.1.11}
      - {name: w2.example.org., address: 10.0.2.11}
      - {name: w3.example.org., address: 10.0.3.11}

clusters:
  - name: demo
    kind: patroni
    scope: demo
    namespace: service
    zone: db.example.org
    fencing: required
    accepted_evidence: [observed-off, sync-replication, confirmed-by-operator]
    members: [{name: db1, host: db1}, {name: db2, host: db2}]
