sites:
- name: north   # on premises
- name: south   # the cloud region
- name: west    # the third witness
devices:
- name: fence-gw1
  driver: redfish
  settings:
    url: https://10.0.1.121
    user: fence
    password: CHANGE-ME
    cert_sha256: 4f0c9a1e7b3d52c86e41a0f9d27b8c3513e6fa70b94d28c15a7e03f6c8d1b942
- name: fence-gw2
  driver: ec2
  settings:
    region: eu-west-1
    instance_id: i-0123456789abcdef0
    access_key: AKIAIOSFODNN7EXAMPLE
    secret: CHANGE-ME
hosts:
- name: gw1
  site: north
  addresses: [10.0.1.21]
  fence: [{level: 1, device: fence-gw1}]
- name: gw2
  site: south
  addresses: [10.0.2.21]
  fence: [{level: 1, device: fence-gw2}]
zones:
- name: ha.example.org
  ns:
  - {name: w1.example.org., address: 10.0.1.11}
  - {name: w2.example.org., address: 10.0.2.11}
  - {name: w3.example.org., address: 10.0.3.11}
clusters:
- name: files
  kind: lease
  zone: ha.example.org
  max_lag_time: 1h   # the same as MAX_AGE in files-data
  members:
  - {name: premises, host: gw1, port: 445}
  - {name: cloud, host: gw2, port: 445}
checks:
- {name: files-lag, driver: lag, cluster: files, settings: {max_lag_time: 20m}}
- {name: gw1-ssh, driver: tcp, settings: {address: "10.0.1.21:22"}}
- {name: gw2-ssh, driver: tcp, settings: {address: "10.0.2.21:22"}}
plans:
- name: files-to-cloud
  clusters: [files]
  steps:
  - {id: preflight, kind: hook, cluster: files, host: gw2, command: preflight, when: [planned]}
  - {id: verify, kind: hook, cluster: files, host: gw2, command: verify, timeout: 1h, when: [planned]}
  - {id: freeze, kind: hook, cluster: files, host: gw1, command: freeze, timeout: 1h, when: [planned]}
  - {id: verify-final, kind: hook, cluster: files, host: gw2, command: release-final,
     action: prepare-target, timeout: 1h, when: [planned]}
  - {id: switchover, kind: switchover, cluster: files, to: cloud, when: [planned]}
  - {id: verify-copy, kind: hook, cluster: files, host: gw2, command: release,
     action: prepare-target, timeout: 1h, when: [failover]}
  - {id: failover, kind: failover, cluster: files, to: cloud, when: [failover]}
- name: files-to-premises
  clusters: [files]
  steps:
  - {id: preflight, kind: hook, cluster: files, host: gw1, command: preflight, when: [planned]}
  - {id: verify, kind: hook, cluster: files, host: gw1, command: verify, timeout: 1h, when: [planned]}
  - {id: freeze, kind: hook, cluster: files, host: gw2, command: freeze, timeout: 1h, when: [planned]}
  - {id: verify-final, kind: hook, cluster: files, host: gw1, command: release-final,
     action: prepare-target, timeout: 1h, when: [planned]}
  - {id: switchover, kind: switchover, cluster: files, to: premises, when: [planned]}
  - {id: verify-copy, kind: hook, cluster: files, host: gw1, command: release,
     action: prepare-target, timeout: 1h, when: [failover]}
  - {id: failover, kind: failover, cluster: files, to: premises, when: [failover]}
- name: files-resume
  clusters: [files]
  steps:
  - {id: revoke-gw1, kind: hook, cluster: files, host: gw1, command: revoke, timeout: 30s, on_failure: continue}
  - {id: revoke-gw2, kind: hook, cluster: files, host: gw2, command: revoke, timeout: 30s, on_failure: continue}
  - {id: resume, kind: hook, cluster: files, command: resume}
