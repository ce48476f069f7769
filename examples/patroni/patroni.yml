scope: demo
name: db1
restapi:
  listen: 10.0.1.21:8008
  connect_address: 10.0.1.21:8008
  authentication: {username: patroni, password: change-me-1}
bootstrap:
  dcs:
    ttl: 20
    loop_wait: 5
    retry_timeout: 5
  initdb:
  - encoding: UTF8
  - data-checksums
postgresql:
  listen: 10.0.1.21:5432
  connect_address: 10.0.1.21:5432
  data_dir: /var/lib/postgresql/demo
  bin_dir: /usr/lib/postgresql/15/bin
  pgpass: /var/lib/postgresql/demo.pgpass
  pg_hba:
  - local all all peer
  - host all all 10.0.0.0/16 scram-sha-256
  - host replication replicator 10.0.0.0/16 scram-sha-256
  authentication:
    superuser: {username: postgres, password: change-me-2}
    replication: {username: replicator, password: change-me-3}
  parameters:
    unix_socket_directories: /var/run/postgresql
