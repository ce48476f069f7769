witnesses: [https://10.0.1.11:8080, https://10.0.2.11:8080, https://10.0.3.11:8080]
ca: /etc/quorate/ca.pem
cert: /etc/quorate/gfs1.pem
key: /etc/quorate/gfs1.key
storage_checks:
  - name: files
    host: gfs1
    gluster: {volume: files}
