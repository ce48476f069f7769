//go:build integration

package patronistack

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// layout describes how Patroni and the programs around it are installed. In its texts, {NAME}, {IP}
// and {HOST} stand for the member. The other placeholders are defined in stack.expandPlaceholders.
type layout struct {
	name string

	files    map[string]string // These are written to each database host, by path.
	setup    string            // This shell command runs on each database host after that.
	patroni  string            // This is Patroni's service.
	services []string          // These services start when the cluster is running.

	config       string   // This is the file or directory that Patroni is started with.
	restURL      string   // This is the URL of Patroni's REST API.
	adoptSources []string // These are the arguments that tell `cluster adopt` about the cluster.

	// haproxy is the configuration of a separate load balancer. It is empty if HAProxy and
	// PgBouncer run on the database hosts.
	haproxy string
	// entry is the address of the HAProxy that leads to the primary.
	entry string
}

// hasMemberPoolers reports whether HAProxy and PgBouncer run on the database hosts.
func (l *layout) hasMemberPoolers() bool { return l.haproxy == "" }

// entryDatabase returns the name of the database at the entry.
func (l *layout) entryDatabase() string {
	if l.hasMemberPoolers() {
		return "shop"
	}
	return "postgres"
}

const bootstrapSection = `
bootstrap:
  dcs:
    ttl: 30
    loop_wait: 2
    retry_timeout: 10
    postgresql:
      use_pg_rewind: true
      parameters: {wal_keep_size: 256MB}
  initdb: [data-checksums, no-sync, {encoding: UTF8}, {locale: C}]
watchdog:
  mode: "off"
`

// postgresqlSection ends inside the section, so that a layout can add keys to it.
const postgresqlSection = `
postgresql:
  listen: 0.0.0.0:5432
  use_unix_socket: true
  data_dir: /var/lib/postgresql/data
  bin_dir: {BIN}
  pgpass: /var/lib/postgresql/pgpass
  basebackup: [{checkpoint: fast}, no-sync]
  pg_hba: [local all all trust, host all all all scram-sha-256, host replication all all scram-sha-256]
  authentication:
    superuser: {username: postgres, password: secret}
    replication: {username: replicator, password: secret}
  parameters: {unix_socket_directories: /var/lib/postgresql, shared_buffers: 16MB, fsync: "off"}
`

// patroniUnit returns a systemd unit that starts Patroni with the given configuration path. more
// contains additional lines for the Service section.
func patroniUnit(config, more string) string {
	return "[Service]\nUser=postgres\nExecStart=/usr/bin/patroni " + config + "\nKillMode=process\n" + more +
		"[Install]\nWantedBy=multi-user.target\n"
}

// pgbouncerUnit is a template, so that a host can run several processes.
const pgbouncerUnit = `[Service]
User=postgres
RuntimeDirectory=pgbouncer-%i
ExecStart=/usr/sbin/pgbouncer /etc/pgbouncer/%i.ini
`

const pgbouncerUsers = `"app" "secret"` + "\n" + `"quorate" "secret"` + "\n"

// pgbouncerConfig returns a PgBouncer configuration with the database shop in transaction pooling
// mode, and shop_session in session pooling mode.
func pgbouncerConfig(instance, server, more string) string {
	return strings.NewReplacer("{INSTANCE}", instance, "{SERVER}", server).Replace(`[databases]
shop = {SERVER}
shop_session = {SERVER} pool_mode=session
[pgbouncer]
listen_addr = *
listen_port = 6432
unix_socket_dir = /run/pgbouncer-{INSTANCE}
auth_type = scram-sha-256
auth_file = /etc/pgbouncer/users
admin_users = quorate
pool_mode = transaction
`) + more
}

// haproxyConfig returns an HAProxy configuration with health checks like those of Autobase, Pigsty
// and Percona's guide. The checks close all sessions of a server whose REST API is unavailable for
// two seconds.
func haproxyConfig(port, serverPort, checkOptions string) string {
	return `global
  stats socket ipv4@*:9999 level admin
defaults
  mode tcp
  timeout connect 5s
  timeout client 1h
  timeout server 1h
  timeout check 5s
listen primary
  bind *:` + port + `
  option httpchk OPTIONS /primary
  http-check expect status 200
  default-server inter 3s fastinter 1s fall 3 rise 2 on-marked-down shutdown-sessions
  server pg1 {IP1}:` + serverPort + ` check port 8008 ` + checkOptions + `
  server pg2 {IP2}:` + serverPort + ` check port 8008 ` + checkOptions + "\n"
}

// autobase runs everything on the database hosts. Clients reach HAProxy at the virtual IP, and
// HAProxy leads to the primary's PgBouncer. Stopping vip-manager removes the address.
var autobase = &layout{
	name: "autobase",
	files: map[string]string{
		"etc/patroni/patroni.yml": `---
scope: shop
name: {NAME}
namespace: /service
restapi:
  listen: {IP}:8008
  connect_address: {IP}:8008
  authentication: {username: patroni, password: secret}
etcd3:
  hosts: {ETCD}:2379
` + bootstrapSection + postgresqlSection + "  connect_address: {IP}:5432\n",
		"etc/systemd/system/patroni.service": patroniUnit("/etc/patroni/patroni.yml", "Restart=on-failure\n"),
		"etc/patroni/vip-manager.yml": `trigger-key: /service/shop/leader
trigger-value: {NAME}
ip: {VIP}
netmask: 24
interface: eth0
dcs-type: etcd
dcs-endpoints:
  - http://{ETCD}:2379
`,
		"etc/systemd/system/vip-manager.service": `[Service]
ExecStart=/usr/local/bin/vip-manager --config=/etc/patroni/vip-manager.yml
ExecStopPost=-/usr/sbin/ip address delete {VIP}/24 dev eth0
`,
		"etc/pgbouncer/1.ini":     pgbouncerConfig("1", "host=/var/lib/postgresql port=5432 dbname=postgres", ""),
		"etc/haproxy/haproxy.cfg": haproxyConfig("5000", "6432", ""),
	},
	patroni:      "patroni",
	services:     []string{"pgbouncer@1", "haproxy", "vip-manager"},
	config:       "/etc/patroni/patroni.yml",
	restURL:      "http://{IP}:8008",
	adoptSources: []string{"{ROOT1}/etc/patroni/patroni.yml", "{ROOT2}/etc/patroni/patroni.yml"},
	entry:        "{VIP}:5000",
}

// pigsty routes clients as autobase does. Patroni's file is a symbolic link and has its own
// namespace, and the REST API requires mTLS with a private CA. vip-manager is configured by flags.
var pigsty = &layout{
	name: "pigsty",
	files: map[string]string{
		"pg/conf/{NAME}.yml": `---
namespace: /pg
scope: shop
name: {NAME}
etcd3:
  hosts: '{ETCD}:2379'
restapi:
  listen: 0.0.0.0:8008
  connect_address: {IP}:8008
  certfile: /pg/cert/server.pem
  keyfile: /pg/cert/server.key
  cafile: /pg/cert/ca.pem
  verify_client: required
ctl:
  cacert: /pg/cert/ca.pem
  certfile: /pg/cert/server.pem
  keyfile: /pg/cert/server.key
` + bootstrapSection + postgresqlSection + "  connect_address: {IP}:5432\n...\n",
		"etc/systemd/system/patroni.service": patroniUnit("/pg/bin/patroni.yml", ""),
		"etc/default/vip-manager":            "VIP_KEY=/pg/shop/leader\nVIP_ENDPOINT=\"http://{ETCD}:2379\"\n",
		"etc/systemd/system/vip-manager.service": `[Service]
EnvironmentFile=/etc/default/vip-manager
ExecStart=/usr/local/bin/vip-manager --ip={VIP} --netmask=32 --interface=eth0 \
  --trigger-key="${VIP_KEY}" --trigger-value {NAME} --dcs-endpoints="${VIP_ENDPOINT}"
`,
		"etc/pgbouncer/1.ini": pgbouncerConfig("1", "host=/var/lib/postgresql port=5432 dbname=postgres", ""),
		"etc/haproxy/haproxy.cfg": haproxyConfig("5433", "6432",
			"check-ssl ca-file /pg/cert/ca.pem crt /pg/cert/both.pem"),
	},
	setup:    "mkdir /pg/bin && ln -s /pg/conf/{NAME}.yml /pg/bin/patroni.yml && chown -Rh postgres /pg",
	patroni:  "patroni",
	services: []string{"pgbouncer@1", "haproxy", "vip-manager"},
	config:   "/pg/bin/patroni.yml",
	restURL:  "https://{IP}:8008",
	adoptSources: []string{
		"https://{IP2}:8008", "--namespace", "/pg", "--patroni-ca", "{ROOT1}/pg/cert/ca.pem",
		"--patroni-cert", "{ROOT1}/pg/cert/server.pem", "--patroni-key", "{ROOT1}/pg/cert/server.key",
	},
	entry: "{VIP}:5433",
}

// percona has a separate load balancer and uses host names. Patroni reads a directory, and its DCS
// is set in the environment. vip-manager polls Patroni's REST API, and serves direct connections.
var percona = &layout{
	name: "percona",
	files: map[string]string{
		"etc/patroni/conf.d/10-cluster.yml": "scope: shop\nnamespace: /db/\nrestapi:\n  listen: '[::]:8008'\n" +
			bootstrapSection + postgresqlSection,
		"etc/patroni/conf.d/20-member.yaml": `restapi:
  connect_address: {HOST}.example.test:8008
postgresql:
  name: {NAME}
  connect_address: {HOST}.example.test:5432
`,
		"etc/patroni/environment": "PATRONI_ETCD3_HOSTS={ETCD}:2379\n",
		"etc/systemd/system/percona-patroni.service": patroniUnit("/etc/patroni/conf.d",
			"EnvironmentFile=/etc/patroni/environment\n"),
		"etc/systemd/system/vip-manager.service": `[Service]
Environment=VIP_IP={VIP} VIP_NETMASK=24 VIP_INTERFACE=eth0 VIP_DCS_TYPE=patroni
Environment=VIP_DCS_ENDPOINTS=http://127.0.0.1:8008 VIP_TRIGGER_KEY=/leader VIP_TRIGGER_VALUE=200
ExecStart=/usr/local/bin/vip-manager
`,
	},
	patroni:  "percona-patroni",
	services: []string{"vip-manager"},
	config:   "/etc/patroni/conf.d",
	restURL:  "http://{IP}:8008",
	adoptSources: []string{
		"{ROOT1}/etc/patroni/conf.d", "{ROOT2}/etc/patroni/conf.d", "--host-address", "db1={IP1},db2={IP2}",
	},
	haproxy: haproxyConfig("5000", "5432", ""),
	entry:   "{PROXY}:5000",
}

// writeCertificates gives each database host the same certificate of a private CA.
func (s *stack) writeCertificates(t *testing.T) {
	const create = `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes`
	s.Client.Run(t, "sh", "-ec", s.expandPlaceholders(nil, `mkdir cert; cd cert
`+create+` -subj /CN=ca -keyout ca.key -out ca.pem -addext keyUsage=keyCertSign
`+create+` -subj /CN=patroni -keyout server.key -out server.pem -CA ca.pem -CAkey ca.key \
  -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{IP1},IP:{IP2}
cat server.pem server.key > both.pem`))
	for _, m := range s.members {
		for _, name := range []string{"ca.pem", "server.pem", "server.key", "both.pem"} {
			lab.WriteFile(t, m.RootDir(), "pg/cert/"+name, lab.ReadFile(t, s.Lab.DataDir(), "cert", name))
		}
	}
}
