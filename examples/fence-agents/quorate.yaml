# One device for each cloud. A real configuration needs only the devices of its own cloud.
devices:
  - name: azure-db1
    driver: agent
    settings:
      agent: fence_azure_arm
      plug: db1                   # the name of the VM
      option.resourceGroup: databases
      option.subscriptionId: 11111111-1111-1111-1111-111111111111
      option.tenantId: 22222222-2222-2222-2222-222222222222
      option.username: 33333333-3333-3333-3333-333333333333   # the application ID
      option.password: change-me  # the client secret
      status_timeout: 15s
      attempt_timeout: 60s
  - name: gce-db2
    driver: agent
    settings:
      agent: fence_gce
      plug: db2                   # the name of the instance
      option.project: example-project
      option.zone: europe-west1-b
      option.serviceaccount: /etc/quorate/gce-fence.json
      status_timeout: 15s
      attempt_timeout: 60s
  - name: openstack-db3
    driver: agent
    settings:
      agent: fence_openstack
      plug: 44444444-4444-4444-4444-444444444444   # the ID of the server
      option.auth_url: https://keystone.example.org:5000/v3
      option.project_name: databases
      option.project_domain_name: Default
      option.user_domain_name: Default
      option.username: fence
      option.password: change-me
      status_timeout: 15s
      attempt_timeout: 60s

hosts:
  - name: db1
    addresses: [10.0.1.21]
    fence: [{level: 1, device: azure-db1}]
  - name: db2
    addresses: [10.0.2.21]
    fence: [{level: 1, device: gce-db2}]
  - name: db3
    addresses: [10.0.3.21]
    fence: [{level: 1, device: openstack-db3}]
