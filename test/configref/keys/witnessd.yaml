# Descriptions for the configuration reference. The type description in keys_test.go explains the fields.
# After a change, run: go test ./test/configref -update
- key: name
  text: The name of this witness. It cannot be changed later.
  required: true
  example: w1
- key: cluster
  text: The name of the witness cluster. It must be the same on all witnesses, and must match their certificates.
  default: quorate
  example: prod
- key: site
  text: The site of this witness. If the cluster configuration sets `witnesses[].site` for this witness, that value takes precedence.
  example: north
- key: data_dir
  text: The directory for the Raft log. It must be on persistent storage, and is created if it is missing.
  required: true
  example: /var/lib/quorate
- key: join
  text: Makes a new witness wait to be added to an existing witness cluster, instead of forming a new cluster.
  example: true
- key: peers
  text: The name and Raft address (`peer` port) of each initial witness, including this one. The list must be identical on all initial witnesses. This key is required unless `join` is set.
  typical: true
  example: {w1: "10.0.1.11:7400", w2: "10.0.2.11:7400", w3: "10.0.3.11:7400"}
- key: plaintext_ports
  text: The ports that run without TLS. Anyone on the network can read and forge their traffic, so use this only in a test environment or on an isolated network.
  values: [peer, http, etcd, sentinel]
  example: [etcd]

- key: peer
  text: The port on which the witnesses communicate with each other.
  required: true
- key: peer.listen
  text: The listen address, as `HOST:PORT`.
  required: true
  example: "10.0.1.11:7400"
- key: peer.advertise
  text: The address at which the other witnesses reach this witness.
  default_text: this witness's entry in `peers`
  example: "192.0.2.11:7400"
- key: peer.gossip
  text: The listen address for the gossip protocol, with which the witnesses notice each other's failures sooner. Failover decisions do not depend on gossip.
  example: "10.0.1.11:7401"

- key: http
  text: The port for the HTTP API, the web UI and the metrics.
  required: true
- key: http.listen
  text: The listen address, as `HOST:PORT`.
  required: true
  example: "10.0.1.11:8080"
- key: http.advertise
  text: The URL of this witness's HTTP API, as clients should use it.
  default_text: derived from `listen`
  example: https://w1.example.org:8080
- key: http.cors_origins
  text: The origins whose web pages can read from the API (CORS).
  example: ["https://status.example.org"]

- key: etcd
  text: The etcd v3 API, which Patroni uses.
- key: etcd.listen
  text: The listen address, as `HOST:PORT`.
  typical: true
  default_text: "off"
  example: "10.0.1.11:2379"
- key: etcd.advertise
  text: The URL at which Patroni reaches this witness's etcd API. The witness publishes this URL in the etcd member list.
  default_text: derived from `listen`
  example: https://w1.example.org:2379
- key: etcd.max_connections
  text: The maximum number of authenticated etcd connections. Each Patroni member uses two connections. Set this key in a container with a memory limit, because the default is based on the whole machine's memory.
  default_text: derived from the open file limit and the memory
  example: 5000
- key: etcd.tls
  text: A separate certificate for the etcd port.
  default_text: the certificate of the witness
- key: etcd.tls.cert
  text: A PEM file with the server certificate and its intermediate certificates.
  required: true
  example: /etc/quorate/etcd.pem
- key: etcd.tls.key
  text: A PEM file with the private key.
  required: true
  example: /etc/quorate/etcd.key
- key: etcd.tls.client_ca
  text: A PEM file with the CA that verifies client certificates (mTLS).
  example: /etc/quorate/etcd-ca.pem
- key: etcd.tls.client_cert
  text: Whether clients must present a certificate. Use `optional` for clients that log in with a password.
  values: [required, optional]
  default_text: "`required` if `client_ca` is set"
  example: optional

- key: qnetd
  text: The port on which the witness acts as a quorum device for corosync clusters, in place of corosync-qnetd.
- key: qnetd.listen
  text: The listen address, as `HOST:PORT`.
  typical: true
  default_text: "off"
  example: "10.0.1.11:5403"
- key: qnetd.tls
  text: Whether clients must use TLS. The value `on` offers TLS, but also accepts unencrypted connections. With `on` or `off`, a client without a certificate can claim to be a node of any cluster.
  values: [required, "on", "off"]
  default: required
  example: "on"
- key: qnetd.cert
  text: A PEM file with the server certificate, which must be valid for the name `Qnetd Server`.
  default_text: "`qnetd/server.crt` if it exists, otherwise issued by the witnesses' CA"
  example: /etc/quorate/qnetd.pem
- key: qnetd.key
  text: A PEM file with the private key of `cert`.
  default_text: "`qnetd/server.key` if it exists"
  example: /etc/quorate/qnetd.key
- key: qnetd.client_ca
  text: A PEM file with the CA that verifies the client certificates of corosync nodes. The common name of each certificate must be the corosync `cluster_name`.
  default_text: "`qnetd/ca.crt` if it exists, otherwise the witnesses' CA"
  example: /etc/quorate/qnetd-ca.pem
- key: qnetd.client_cert
  text: Whether clients must present a certificate. With `off`, any client can claim to be a node of any cluster.
  values: [required, "off"]
  default: required
  example: "off"

- key: sentinel
  text: The read-only [Sentinel port](sentinel.md), on which Redis and Valkey clients find the primary. It serves only clusters with a `sentinel_name`.
- key: sentinel.listen
  text: The listen address, as `HOST:PORT`.
  typical: true
  default_text: "off"
  example: "10.0.1.11:26379"
- key: sentinel.advertise
  text: The `HOST:PORT` under which this witness appears in replies to `SENTINEL SENTINELS`. If `listen` is a wildcard address such as `0.0.0.0`, the default uses the host from `http.advertise`, or else from `peer.advertise`.
  default_text: the value of `listen`
  example: w1.example.org:26379
- key: sentinel.anonymous
  text: Lets clients without credentials see all clusters that have a `sentinel_name`. This applies even if access control is enabled.
  example: true
- key: sentinel.password_file
  text: A file with a shared password, such as the `requirepass` value of your former Sentinels. A client with this password sees all clusters that have a `sentinel_name`. The file is read when the witness starts.
  example: /etc/quorate/sentinel.password
- key: sentinel.user
  text: The user name that clients send together with the password from `password_file`.
  default_text: "`default`"
  example: app
- key: sentinel.max_connections
  text: The maximum number of authenticated connections. If anonymous clients are allowed, their connections also count toward this limit.
  default_text: derived from the open file limit and the memory, at most 10,000
  example: 5000
- key: sentinel.tls
  text: A separate certificate for the Sentinel port.
  default_text: the certificate of the witness
- key: sentinel.tls.cert
  text: A PEM file with the server certificate and its intermediate certificates.
  required: true
  example: /etc/quorate/sentinel.pem
- key: sentinel.tls.key
  text: A PEM file with the private key.
  required: true
  example: /etc/quorate/sentinel.key
- key: sentinel.tls.client_ca
  text: A PEM file with the CA that verifies client certificates (mTLS). A client with a certificate still needs its password or token.
  example: /etc/quorate/sentinel-ca.pem
- key: sentinel.tls.client_cert
  text: Whether clients must present a certificate.
  values: [required, optional]
  default_text: "`required` if `client_ca` is set"
  example: optional

- key: dns
  text: The authoritative DNS server.
- key: dns.listen
  text: The listen address for UDP and TCP, as `HOST:PORT`.
  typical: true
  default_text: "off"
  example: "10.0.1.11:53"
- key: dns.advertise
  text: This key is accepted, but has no effect. To publish the addresses of your name servers, set `zones[].ns` in the cluster configuration.
  example: "10.0.1.11:53"
- key: dns.rate_limit
  text: The maximum rate of UDP responses, counted per DNS name and client network (/24 for IPv4, /56 for IPv6). TCP clients and clients with a DNS cookie are exempt. The value 0 turns the limit off.
  unit: responses per second
  default: 200
  example: 1000
- key: dns.tls
  text: DNS over TLS. The certificate and key can be renewed without a restart.
- key: dns.tls.listen
  text: The listen address, as `HOST:PORT`.
  required: true
  example: "10.0.1.11:853"
- key: dns.tls.cert
  text: A PEM file with the server certificate.
  required: true
  example: /etc/quorate/dns.pem
- key: dns.tls.key
  text: A PEM file with the private key.
  required: true
  example: /etc/quorate/dns.key
- key: dns.keys
  text: DNSSEC keys that are stored in files. All witnesses need the same keys.
- key: dns.keys[].zone
  text: The zone that the key signs.
  required: true
  example: db.example.org
- key: dns.keys[].file
  text: The private key file, as created by `witnessctl dns key generate`.
  required: true
  example: /etc/quorate/db.example.org.key
- key: dns.keys[].ksk
  text: Marks the key as the key-signing key, to which the DS record in the parent zone refers.
  typical: true
  example: true
- key: dns.keys[].publish_only
  text: Publishes the key in the DNSKEY set, but signs nothing with it. Use this during a key rollover.
  example: true
- key: dns.transfer
  text: Zone transfers (AXFR and IXFR) to secondary name servers. Transfers are refused unless `keys` or `allow` is set.
- key: dns.transfer.allow
  text: The addresses and networks that can transfer zones.
  typical: true
  default_text: any address, if the request is signed with a TSIG key
  example: [10.0.9.0/24]
- key: dns.transfer.catalog
  text: The name of a catalog zone (RFC 9432) that lists all zones.
  example: catalog.example.org
- key: dns.transfer.keys
  text: The TSIG keys with which secondary name servers can sign zone transfer requests. If you configure any key, unsigned transfer requests are refused.
- key: dns.transfer.keys[].name
  text: The name of the TSIG key.
  required: true
  example: transfer-key
- key: dns.transfer.keys[].algorithm
  text: The algorithm of the TSIG key.
  values: [hmac-sha224, hmac-sha256, hmac-sha384, hmac-sha512]
  default: hmac-sha256
  example: hmac-sha512
- key: dns.transfer.keys[].secret
  text: The secret of the TSIG key, with at least 16 bytes in base64.
  required: true
  example: Q0hBTkdFLU1FLUNIQU5HRS1NRQ==
- key: dns.transfer.notify
  text: The secondary name servers that get a NOTIFY message after each change.
- key: dns.transfer.notify[].address
  text: The address of the secondary, as `IP` or `IP:PORT`.
  required: true
  example: 10.0.9.53
- key: dns.transfer.notify[].key
  text: The entry in `dns.transfer.keys` that signs the NOTIFY message.
  example: transfer-key
- key: dns.update
  text: Dynamic updates (RFC 2136) from clients.
- key: dns.update.keys
  text: The TSIG keys with which clients can sign dynamic updates to DNS records. All witnesses need the same keys.
  typical: true
- key: dns.update.keys[].name
  text: The name of the TSIG key.
  required: true
  example: update-key
- key: dns.update.keys[].algorithm
  like: dns.transfer.keys[].algorithm
- key: dns.update.keys[].secret
  like: dns.transfer.keys[].secret
- key: dns.update.keys[].zones
  text: The zones in which the key can write records.
  default_text: all zones
  example: [db.example.org]

- key: tls
  text: Makes this witness use a TLS certificate from your own CA. By default, the witness uses the certificate in the directory `identity`, which `witnessctl init` or `witnessctl join` creates next to `witnessd.yaml`.
  default_text: the files in `identity/`
- key: tls.ca
  text: A PEM file with the CA that verifies witnesses and clients.
  required: true
  example: /etc/quorate/ca.pem
- key: tls.cert
  text: A PEM file with the certificate of this witness.
  required: true
  example: /etc/quorate/w1.pem
- key: tls.key
  text: A PEM file with the private key.
  required: true
  example: /etc/quorate/w1.key

- key: access
  text: Authentication and request limits for the HTTP API.
- key: access.role_checks
  text: Who can query the health check URLs that load balancers use to find the primary. With `public`, these URLs require no credentials.
  typical: true
  values: [public, authenticated]
  default: public
  example: authenticated
- key: access.rate_limit
  text: The maximum rate of requests that one user or service account can send to this witness.
  unit: requests per second
  default: 200
  example: 500
- key: access.oidc
  text: Single sign-on (SSO) with an OpenID Connect provider. Use the same settings on all witnesses.
- key: access.oidc.issuer
  text: The HTTPS URL of the issuer, exactly as it appears in the `iss` claim of its tokens.
  required: true
  example: https://login.example.org/realms/ops
- key: access.oidc.client_id
  text: The client ID of Quorate at the identity provider. Tokens must have this ID as their audience (`aud` claim).
  required: true
  example: quorate
- key: access.oidc.client_secret
  text: The client secret, if the provider requires one for signing in to the web UI.
  example: CHANGE-ME
- key: access.oidc.username_claim
  text: The claim that contains the user name. If the claim is an email address, Quorate accepts it only if the identity provider has verified the address.
  default: email
  example: preferred_username
- key: access.oidc.groups_claim
  text: The claim that lists the user's groups.
  default: groups
  example: roles
- key: access.oidc.roles
  text: The Quorate roles for each SSO group. To limit a role to one cluster, site or tier, append `cluster=NAME`, `site=NAME` or `tier=NAME`.
  typical: true
  example: {dba: [operator, fencer site=north]}

- key: timing
  text: The Raft timeouts. Use the same values on all witnesses.
- key: timing.heartbeat
  text: How long a witness waits for a heartbeat from the Raft leader before it starts an election. Use at least four times the longest round trip between witnesses.
  typical: true
  default: 1s
  example: 300ms
- key: timing.election
  text: How long a Raft leader election can take before the witnesses start a new election.
  default_text: "`heartbeat`"
  example: 1s

- key: probe
  text: Settings for the probes with which this witness detects that a host is down. Use the same values on all witnesses.
- key: probe.interval
  text: The time between probes of a host.
  default: 500ms
  example: 1s
- key: probe.timeout
  text: The timeout for one connection attempt.
  default: 1s
  example: 2s
- key: probe.down_after
  text: How long a host must fail to respond before it counts as unreachable. On a slow or lossy network link, the witness automatically waits longer. A lower value detects failures sooner, but lets a short network outage cause a failover.
  typical: true
  default: 1.5s
  example: 3s
- key: probe.fall
  text: The number of consecutive probes that a host must refuse, on every probed port, before it counts as down.
  default: 3
  example: 5
- key: probe.clusters_per_second
  text: The maximum number of healthy clusters that this witness probes each second.
  default: 32
  example: 64

- key: fencing
  text: Settings that control how this witness checks and operates fence devices.
- key: fencing.check_interval
  text: How often the witness checks that each fence device responds. This check does not power anything off.
  typical: true
  default: 5m
  example: 1m
- key: fencing.allow_local
  text: By default, the witness refuses to connect to a fence device, alert receiver or other service on its own machine. It also refuses loopback, link-local and cloud metadata addresses. This key allows those connections. Set it only for tests, or if a device or service really has one of those addresses.
  example: true

- key: audit
  text: The archive of the audit log on this witness.
- key: audit.max_mib
  text: The size limit of the archive. The oldest events are deleted first.
  unit: MiB
  typical: true
  default_text: 1024, or a quarter of the disk if that is less
  example: 4096
- key: audit.max_age
  text: The age after which events are deleted. The value `0s` means no limit.
  default_text: no limit
  example: 8760h
- key: audit.checkpoint_events
  text: How many audit events are recorded before the witness signs the audit log again.
  default: 256
  example: 64

- key: backup
  text: Where this witness stores its scheduled backups.
- key: backup.dir
  text: The directory for the backups. Put it on a different disk from `data_dir`, so that one disk failure cannot destroy both the data and its backups.
  typical: true
  default_text: "`backups` in `data_dir`"
  example: /mnt/backup/quorate

- key: proxy
  text: The proxy through which this witness connects to external services, such as alert receivers and DNS providers.
- key: proxy.url
  text: The proxy, as `http://HOST:PORT` or `socks5://HOST:PORT`. The URL can contain a user name and a password.
  typical: true
  default_text: "`HTTPS_PROXY` and `HTTP_PROXY`"
  example: http://proxy.example.org:3128
- key: proxy.no_proxy
  text: The hosts, domains and networks that are reached directly, in addition to `NO_PROXY`.
  example: [.example.org, 10.0.0.0/8]

- key: hardware
  text: Settings for this witness's watchdog, status LED and VM snapshot detection.
- key: hardware.watchdog_timeout
  text: Arms the machine's watchdog, which reboots the machine if the witness hangs. The minimum is 6s. Omit this key if systemd or the appliance controls the watchdog.
  typical: true
  default_text: "off"
  example: 30s
- key: hardware.led
  text: The LED that shows the state of the witness. Use a name from `/sys/class/leds`, or `auto`.
  example: auto
- key: hardware.ignore_vm_generation_id
  text: Makes the witness ignore the VM generation ID, which it normally uses to detect a restored VM snapshot. Set this key only if your hypervisor changes the ID even when the VM starts normally, or to silence the warning that the VM has no generation ID.
  example: true

- key: log
  text: Logging to standard error.
- key: log.level
  text: The lowest level that is logged. An unknown value is treated as `info`.
  typical: true
  unchecked: true
  values: [debug, info, warn, error]
  default: info
  example: debug
- key: log.json
  text: Writes each log line as JSON.
  example: true
