sites:
  - name: eu-west-1a
  - name: eu-west-1b

devices:
  - name: ec2-db1
    driver: ec2
    settings:
      region: eu-west-1
      instance_id: i-0123456789abcdef0
      access_key: AKIAIOSFODNN7EXAMPLE
      secret: change-me
  - name: ec2-db2
    driver: ec2
    settings:
      region: eu-west-1
      instance_id: i-0fedcba9876543210
      access_key: AKIAIOSFODNN7EXAMPLE
      secret: change-me

hosts:
  - name: db1
    site: eu-west-1a
    addresses: [10.0.1.21]
    fence: [{level: 1, device: ec2-db1}]
  - name: db2
    site: eu-west-1b
    addresses: [10.0.2.21]
    fence: [{level: 1, device: ec2-db2}]
