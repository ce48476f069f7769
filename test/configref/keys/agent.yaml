# Descriptions for the configuration reference. The type description in keys_test.go explains the fields.
# After a change, run: go test ./test/configref -update
- key: witnesses
  text: The HTTP API URLs of all witnesses.
  required: true
  example: ["https://10.0.1.11:8080", "https://10.0.2.11:8080", "https://10.0.3.11:8080"]
- key: ca
  text: A PEM file with the CA of the witnesses.
  default_text: the system's CAs
  example: /etc/quorate/ca.pem
- key: cert
  text: A PEM file with the agent's client certificate. It can be renewed without a restart.
  example: /etc/quorate/agent.pem
- key: key
  text: A PEM file with the private key of `cert`.
  example: /etc/quorate/agent.key
- key: token_file
  text: A file with an access token, as an alternative to `cert` and `key`.
  example: /etc/quorate/agent.token
- key: state_dir
  text: The directory for the agent's state, on persistent storage. Do not copy the directory, because it identifies this machine to the witnesses. Stop the agent before you move the directory.
  default: /var/lib/witness-agent
  example: /srv/witness-agent
- key: watchdog
  text: The watchdog device for self-fencing. If the agent's host hangs while it runs the primary, the watchdog resets the host. No other process may use this device. A hardware watchdog allows a safe failover even if no fence device is reachable.
  example: /dev/watchdog0
- key: watchdog_timeout
  text: The timeout that the agent sets on the watchdog, from 1s to 10m. It must be at least `stop_timeout`. A failover that relies on the watchdog waits for twice this timeout.
  default_text: "`stop_timeout` plus 1s, but at least `4s`"
  example: 10s
- key: stop_timeout
  text: How long the database or other service may take to stop after it loses its lease (its permission to be the primary). The range is 1s to 10m.
  default: 3s
  example: 5s
- key: reset
  text: What happens if the service has not stopped after `stop_timeout`. With `sysrq`, the agent **resets the machine** immediately. With `none`, it keeps trying to stop the service. Containers require `none`.
  values: [sysrq, none]
  default: sysrq
  example: none
- key: failsafe
  text: Whether the primary keeps running while the witnesses are unreachable. With `on`, it keeps running as long as the agents of all replicas confirm that they will not take over. With `off`, the primary stops when its lease expires.
  values: ["on", "off"]
  default: "on"
  example: "off"
- key: failsafe_port
  text: The UDP port on which the agents contact each other while the witnesses are unreachable (see `failsafe`). Allow this port between the members in your firewall. If the port is in use, the agent picks a random port, which your firewall may block.
  default: 7402
  example: 7412

- key: leases
  text: "The services that this agent manages. Each entry needs exactly one driver: `mariadb`, `galera`, `valkey`, `redis`, `pacemaker`, `ctdb` or `script`. `agent.yaml` must have at least one entry in `leases`, `virtual_ips`, `storage_checks` or `tasks`."
- key: leases[].name
  text: "The name of the cluster to which this service belongs. The cluster must have `kind: lease`."
  required: true
  example: shop
- key: leases[].member
  text: The name under which this host appears in the cluster's `members`.
  required: true
  example: db1
- key: leases[].timeout
  text: The timeout for starting the service, promoting it, or making it a replica. The minimum is 1s.
  default: 10m
  example: 30m
- key: leases[].busy_timeout
  text: How long the agent waits for a busy primary to respond, for example during a long Redis script. After this time, another member can take over. The minimum is 1s.
  default: 1m
  example: 5m
- key: leases[].hooks
  text: Shell commands that run after a role change, for example to notify another service.
- key: leases[].hooks.promoted
  text: A shell command that runs after this host has been promoted. If the command fails, the primary steps down.
  typical: true
  example: systemctl start shop-jobs.timer
- key: leases[].hooks.demoted
  text: A shell command that runs each time the agent demotes or stops the service. It can run twice for the same demotion. If the command fails, the failover still proceeds, so do not rely on this hook to prevent split-brain.
  typical: true
  example: systemctl stop shop-jobs.timer
- key: leases[].galera
  text: The driver for a MariaDB Galera cluster with two data nodes. All paths must be absolute.
- key: leases[].galera.socket
  text: The Unix socket of the local server.
  default: /run/mysqld/mysqld.sock
  example: /run/mariadb/mariadb.sock
- key: leases[].galera.user
  text: The account that the agent uses on the local server. It needs all privileges.
  default: root
  example: quorate
- key: leases[].galera.password_file
  text: A file with the password of `user`.
  default_text: socket authentication
  example: /etc/quorate/mariadb.password
- key: leases[].galera.datadir
  text: The data directory of the server.
  default: /var/lib/mysql
  example: /srv/mysql
- key: leases[].galera.defaults_file
  text: The option file, if the server is started with `--defaults-file`.
  example: /etc/mysql/shop.cnf
- key: leases[].galera.start
  text: A command, with its arguments, that starts the server so that it joins the other node. The command must exit when the server is ready. It must never bootstrap the cluster, even after the `bootstrap` command was killed. If you use `galera_new_cluster`, first run `systemctl unset-environment _WSREP_NEW_CLUSTER`, and remove `/run/mariadb-wsrep-new-cluster` and `/run/mysqld/wsrep-new-cluster`. If you set this key, also set `bootstrap`.
  typical: true
  default_text: starts the systemd unit `mariadb`
  example: [/usr/local/bin/start-shop]
- key: leases[].galera.bootstrap
  text: A command, with its arguments, that bootstraps the Galera cluster from this server. The command must first recover the server's last committed position, as `galera_new_cluster` does. It must exit when the server is ready. If you set this key, also set `start`.
  typical: true
  default_text: "`galera_new_cluster`"
  example: [/usr/local/bin/bootstrap-shop]
- key: leases[].mariadb
  text: The driver for MariaDB 10.11 and later with GTID replication. All paths must be absolute.
  typical: true
- key: leases[].mariadb.socket
  text: The Unix socket of the local server.
  default: /run/mysqld/mysqld.sock
  example: /run/mariadb/mariadb.sock
- key: leases[].mariadb.user
  text: The account that the agent uses on the local server. It needs all privileges.
  default: root
  example: quorate
- key: leases[].mariadb.password_file
  text: A file with the password of `user`.
  default_text: socket authentication
  example: /etc/quorate/mariadb.password
- key: leases[].mariadb.datadir
  text: The data directory of the server.
  default: /var/lib/mysql
  example: /srv/mysql
- key: leases[].mariadb.defaults_file
  text: The option file, if the server is started with `--defaults-file`.
  example: /etc/mysql/shop.cnf
- key: leases[].mariadb.start
  text: A command, with its arguments, that starts the server and then exits.
  default: [systemctl, start, mariadb]
  example: [systemctl, start, mariadb@shop]
- key: leases[].mariadb.synchronous
  text: Makes each commit wait until a replica has received it. Without this setting, a failover can lose acknowledged commits. Use the same value on all members.
  example: true
- key: leases[].mariadb.synchronous_timeout
  text: How long commits wait for an unresponsive replica. The primary then asks the witnesses for permission to commit without a replica. The minimum is 100ms.
  default: 3s
  example: 10s
- key: leases[].mariadb.event_scheduler
  text: Runs the event scheduler on the primary.
  example: true
- key: leases[].mariadb.replica_clients
  text: The client addresses and networks that may connect to the local MariaDB server while it is a replica. Other clients are rejected.
  example: [10.0.5.0/24]
- key: leases[].mariadb.replication
  text: The MariaDB account that replicas and agents use to connect to the cluster's other servers.
  required: true
- key: leases[].mariadb.replication.user
  text: The name of the replication account.
  required: true
  example: replica
- key: leases[].mariadb.replication.password_file
  text: A file with the password of the replication account.
  required: true
  example: /etc/quorate/replication.password
- key: leases[].mariadb.replication.ca
  text: A PEM file with the CA that verifies the other members. Setting this key turns on TLS. Each member's certificate must then contain that member's address. The user `mysql` must be able to read the TLS files.
  example: /etc/mysql/ca.pem
- key: leases[].mariadb.replication.cert
  text: A PEM file with a client certificate, for an account with `REQUIRE X509`. It requires `ca` and `key`.
  example: /etc/mysql/client.pem
- key: leases[].mariadb.replication.key
  text: A PEM file with the private key of `cert`.
  example: /etc/mysql/client.key
- key: leases[].valkey
  text: The driver for Valkey. Set `socket` or `address`, so that the agent can connect to the local server.
- key: leases[].valkey.socket
  text: The server's `unixsocket`, spelled exactly as in its configuration.
  typical: true
  example: /run/valkey/valkey-server.sock
- key: leases[].valkey.address
  text: The local IP address and port of a server that has no Unix socket.
  example: "127.0.0.1:6379"
- key: leases[].valkey.start
  text: A command, with its arguments, that starts the server and then exits. Give the server the option `--replicaof 127.0.0.1 0`, so that it never starts as a primary.
  required: true
  example: [systemctl, start, valkey-server]
- key: leases[].valkey.user
  text: The ACL user with which the agent logs in. Create this user on all members. This key requires `password_file`.
  default_text: the user `default`
  example: quorate
- key: leases[].valkey.password_file
  text: A file with the password of `user`.
  default_text: no login
  example: /etc/quorate/cache.password
- key: leases[].valkey.rename_commands
  text: The new name of each command that you renamed with `rename-command`. Use the same names on all members.
  example: {CONFIG: ADMINCONFIG}
- key: leases[].valkey.synchronous
  text: Limits data loss by making the primary refuse writes when its last replica disconnects. Writes resume once the witnesses have marked that replica as down, so that it cannot be promoted without the new writes.
  example: true
- key: leases[].valkey.discard_diverged_data
  text: Lets a former primary rejoin as a replica without saving its unreplicated writes. Those writes are lost, so use this setting only for caches.
  example: true
- key: leases[].redis
  text: The driver for Redis. It has the same keys as `valkey`.
- key: leases[].redis.socket
  like: leases[].valkey.socket
  example: /run/redis/redis-server.sock
- key: leases[].redis.address
  like: leases[].valkey.address
- key: leases[].redis.start
  like: leases[].valkey.start
  example: [systemctl, start, redis-server]
- key: leases[].redis.user
  like: leases[].valkey.user
- key: leases[].redis.password_file
  like: leases[].valkey.password_file
- key: leases[].redis.rename_commands
  like: leases[].valkey.rename_commands
- key: leases[].redis.synchronous
  like: leases[].valkey.synchronous
- key: leases[].redis.discard_diverged_data
  like: leases[].valkey.discard_diverged_data
- key: leases[].pacemaker
  text: Runs a Pacemaker resource group on only one node at a time. The witnesses give the lease to one node, and the group can start only there. The group's first resource must be of the type `ocf:quorate:lease`.
- key: leases[].pacemaker.ticket
  text: The name of a Pacemaker ticket, for failover between two Pacemaker clusters (as with booth). With this key, the witnesses choose the node that runs the resource group. The agent on that node grants the ticket to its own Pacemaker cluster. Without this key, Pacemaker chooses the node.
  typical: true
  example: shop
- key: leases[].ctdb
  text: The driver for a node of a Samba CTDB cluster. The node that gets the lease from the witnesses becomes the CTDB leader. The agents make sure that no CTDB public IP address is active on two nodes at once. On each host, only one entry in `leases` can use this driver.
- key: leases[].ctdb.start
  text: A command, with its arguments, that starts ctdbd and then exits.
  default_text: "`[systemctl, start, ctdb]`"
  typical: true
  example: [service, ctdb, start]
- key: leases[].ctdb.socket
  text: The absolute path of ctdbd's Unix socket.
  default_text: "`/run/ctdb/ctdbd.socket`"
  example: /usr/local/var/run/ctdb/ctdbd.socket
- key: leases[].ctdb.config_dir
  text: The absolute path of the directory that contains `ctdb.conf`. The agent checks the files in this directory for unsafe settings.
  default_text: "`/etc/ctdb`"
  example: /usr/local/etc/ctdb
- key: leases[].script
  text: The driver for a custom service that your own program controls.
- key: leases[].script.command
  text: The absolute path of your program, and its first arguments. The agent appends an action such as `monitor`, `promote` or `stop`. For the action `stop`, your program must report success only if the service can no longer write.
  required: true
  example: [/usr/local/bin/shop-service]

- key: virtual_ips
  text: The virtual IP addresses (VIPs) that follow the primary of a cluster. VIPs work for Patroni clusters, corosync clusters, and the clusters that are listed under `leases`. If `agent.yaml` has no `leases` section, the agent needs no watchdog, and its Quorate account needs only the role `viewer`.
- key: virtual_ips[].cluster
  text: The name of the cluster.
  required: true
  example: demo
- key: virtual_ips[].member
  text: The name under which this host appears in the cluster's `members`.
  required: true
  example: db1
- key: virtual_ips[].addresses
  text: The virtual IPv4 or IPv6 addresses, without a prefix length. They must not already be in use. The agent never changes an address that another program has added.
  required: true
  example: [10.0.1.100, "2001:db8:1::100"]
- key: virtual_ips[].interface
  text: The network interface for the addresses. The agent adds no routes, so the host must already have a route to the clients.
  default_text: the interface that has another address in the same subnet
  example: bond0
- key: virtual_ips[].patroni
  text: The REST API of the Patroni on this host. A Patroni cluster requires this section. Patroni's `ttl` must exceed the sum of `loop_wait` and `retry_timeout` by at least 5 seconds.
- key: virtual_ips[].patroni.url
  text: The URL of the REST API, without a path.
  required: true
  example: http://127.0.0.1:8008
- key: virtual_ips[].patroni.ca
  text: A PEM file with the CA of the REST API.
  default_text: the system's CAs
  example: /etc/patroni/ca.pem
- key: virtual_ips[].patroni.cert
  text: A PEM file with a client certificate, if the REST API requires one.
  example: /etc/patroni/client.pem
- key: virtual_ips[].patroni.key
  text: A PEM file with the private key of `cert`.
  example: /etc/patroni/client.key

- key: storage_checks
  text: The GlusterFS volumes and Ceph clusters whose state this host reports. Each entry needs either `gluster` or `ceph`.
- key: storage_checks[].name
  text: The name of the matching entry under `checks` in the cluster configuration.
  required: true
  example: files
- key: storage_checks[].host
  text: The name of this host in the cluster configuration.
  default_text: the host name up to the first dot
  example: store1
- key: storage_checks[].gluster
  text: Checks a replicated volume with the `gluster` command.
  typical: true
- key: storage_checks[].gluster.volume
  text: The name of the volume.
  required: true
  example: files
- key: storage_checks[].ceph
  text: Checks a cluster with the `ceph` command.
- key: storage_checks[].ceph.config
  text: The configuration file of Ceph.
  default_text: Ceph's default
  example: /etc/ceph/stretch.conf
- key: storage_checks[].ceph.user
  typical: true
  text: The Ceph user, without the prefix `client.`. It needs the capability `mon 'allow r'`.
  default_text: Ceph's default
  example: quorate

- key: tasks
  text: The actions that recovery plans may run on this host. The agent runs only commands that this file defines. Each entry needs at least one of the keys `commands`, `pacemaker`, `pgbackrest`, `barman`, `network_drills` and `drift`.
- key: tasks[].cluster
  text: The name of the cluster. Each cluster can have only one entry.
  required: true
  example: shop
- key: tasks[].host
  text: The name of this host in the cluster configuration.
  default_text: the host name up to the first dot
  example: db1
- key: tasks[].commands
  text: The commands that a recovery plan's `hook` steps can run. Each entry maps a name to an absolute path and arguments. If you name a command `backup`, the agent runs it instead of the built-in pgBackRest backup. Likewise, a command named `restore` replaces the built-in restore test.
  typical: true
  example: {flush-cache: [/usr/local/bin/flush-cache, --all]}
- key: tasks[].confirm
  text: Maps the name of a command in `commands` to a program that verifies the command's result. The program runs after the command has succeeded, and the step fails if the program fails.
  example: {flush-cache: [/usr/local/bin/cache-is-empty]}
- key: tasks[].network_drills
  text: Allows `partition` and `delay` drills to drop or delay this host's traffic to the witnesses and to the other members of its clusters. Set it only on non-production hosts.
  default: false
  example: true
- key: tasks[].pacemaker
  text: Lets this agent move Pacemaker resources when a recovery plan runs a switchover.
- key: tasks[].pacemaker.resources
  text: The IDs of the primitives, groups or promotable clones to move. Colocated resources follow them.
  required: true
  example: [shop-group]
- key: tasks[].pgbackrest
  text: Lets this agent use pgBackRest to take backups, to test that they can be restored, and to report their age. A task cannot have both `pgbackrest` and `barman`.
- key: tasks[].pgbackrest.stanza
  text: The name of the stanza.
  required: true
  example: shop
- key: tasks[].pgbackrest.config
  text: The configuration file of pgBackRest.
  default_text: pgBackRest's default
  example: /etc/pgbackrest/shop.conf
- key: tasks[].pgbackrest.repo
  text: The number of the pgBackRest repository, as in pgBackRest's `--repo` option.
  default: 1
  example: 2
- key: tasks[].pgbackrest.user
  text: The operating system user that runs pgBackRest. It must also be a PostgreSQL superuser.
  default: postgres
  example: pgsql
- key: tasks[].pgbackrest.scratch_dir
  text: A directory with enough space for a copy of the database. Restore tests require it.
  example: /srv/restore-test
- key: tasks[].pgbackrest.bin_dir
  text: The directory with the PostgreSQL programs.
  default_text: the Debian or PGDG directory for the backup's version
  example: /usr/lib/postgresql/17/bin
- key: tasks[].pgbackrest.database
  text: The database in which `check_query` runs.
  default: postgres
  example: shop
- key: tasks[].pgbackrest.check_query
  text: An SQL query that must return true in the restored database for a restore test to pass.
  example: select count(*) > 0 from orders
- key: tasks[].pgbackrest.settings
  text: PostgreSQL settings for the database copy in a restore test. The copy does not inherit the production settings. Settings that could connect the copy to production are rejected.
  example: {shared_buffers: 1GB}
- key: tasks[].barman
  text: Reports the age of Barman's backups. The agent does not take or restore backups with Barman.
- key: tasks[].barman.server
  text: The name of the server in Barman.
  required: true
  example: shop
- key: tasks[].barman.config
  text: The configuration file of Barman.
  default_text: Barman's default
  example: /etc/barman/shop.conf
- key: tasks[].drift
  text: The parts of this host's configuration that the witnesses compare with the other members. Select at least one part, and use the same selection on all members.
  example: {nftables: true}
- key: tasks[].drift.key_file
  text: A file that contains a key of at least 32 random characters. The agent hashes secrets with this key before it reports them for comparison. All members need the same key, and the file must be accessible only to its owner.
  default: /etc/quorate/drift.key
  example: /etc/quorate/shop-drift.key
- key: tasks[].drift.postgresql
  text: Reports the version, the settings and the logical replication slots of PostgreSQL. The agent runs `psql`, and connects to the database `postgres`. Write `{}` to use the defaults.
  example: {port: 5433}
- key: tasks[].drift.postgresql.socket_dir
  text: The directory of the server's Unix socket.
  default: /var/run/postgresql
  example: /tmp
- key: tasks[].drift.postgresql.port
  text: The server's port.
  default: 5432
  example: 5433
- key: tasks[].drift.postgresql.user
  text: The operating system user that runs `psql`. The database role of the same name must be a superuser or have `pg_read_all_settings`.
  default: postgres
  example: pgsql
- key: tasks[].drift.mariadb
  text: Reports the version and the global variables of MariaDB. Write `{}` to use the defaults.
  example: {user: quorate}
- key: tasks[].drift.mariadb.socket
  text: The server's Unix socket.
  default: /run/mysqld/mysqld.sock
  example: /var/lib/mysql/mysql.sock
- key: tasks[].drift.mariadb.user
  text: The account with which the agent logs in.
  default: root
  example: quorate
- key: tasks[].drift.mariadb.password_file
  text: A file with the account's password.
  default_text: authentication through the Unix socket
  example: /etc/quorate/mariadb.password
- key: tasks[].drift.redis
  text: Reports the version and the settings of Redis or Valkey. Write `{}` to use the defaults.
  example: {socket: /run/redis/redis-server.sock}
- key: tasks[].drift.redis.socket
  text: The server's Unix socket.
  example: /run/redis/redis-server.sock
- key: tasks[].drift.redis.address
  text: The server's local address and port. It is used if `socket` is not set.
  default: "127.0.0.1:6379"
  example: "127.0.0.1:6380"
- key: tasks[].drift.redis.user
  text: The user with which the agent logs in. The user must be allowed to run `CONFIG GET` and `INFO`.
  default_text: the user `default`
  example: quorate
- key: tasks[].drift.redis.password_file
  text: A file with the user's password.
  default_text: no authentication
  example: /etc/quorate/redis.password
- key: tasks[].drift.redis.rename_commands
  text: The new name of each command that you renamed with `rename-command`.
  example: {CONFIG: ADMIN-CONFIG}
- key: tasks[].drift.corosync
  text: The path of `corosync.conf`, whose settings are compared.
  example: /etc/corosync/corosync.conf
- key: tasks[].drift.nftables
  text: Reports the nftables ruleset. The agent runs `nft`, which requires root privileges.
  default: false
  example: true
- key: tasks[].drift.files
  text: Up to 50 files whose permissions and content are compared. Only a keyed hash of the content leaves the host.
- key: tasks[].drift.files[].path
  text: The absolute path of a regular file of at most 4 MiB.
  required: true
  example: /etc/patroni/config.yml
- key: tasks[].drift.files[].name
  text: A label that identifies the same file on all members. Set it if the file's path differs between members.
  default_text: the path
  example: patroni.yml
- key: tasks[].drift.files[].ignore_lines
  text: Regular expressions. A line that matches any of them is not compared.
  example: ["^name:"]
