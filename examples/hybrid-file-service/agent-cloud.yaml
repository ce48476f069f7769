witnesses: [https://10.0.1.11:8080, https://10.0.2.11:8080, https://10.0.3.11:8080]
ca: /etc/quorate/ca.pem
cert: /etc/quorate/files-cloud.pem
key: /etc/quorate/files-cloud.key
leases:
  - name: files
    member: cloud
    script: {command: [/usr/local/bin/files-ha]}
tasks:
  - cluster: files
    host: gw2
    commands:
      preflight: [/usr/local/bin/files-data, preflight]
      verify: [/usr/local/bin/files-data, verify]
      freeze: [/usr/local/bin/files-data, freeze]
      resume: [/usr/local/bin/files-data, resume]
      release: [/usr/local/bin/files-data, release]
      release-final: [/usr/local/bin/files-data, release-final]
      revoke: [/usr/local/bin/files-data, revoke]
