package patroni

import (
	"cmp"
	"strconv"
	"strings"
)

// These are Patroni's ttl, loop_wait and retry_timeout. They are the same for etcd and for the
// witnesses, so that the results can be compared.
const (
	ttlSeconds   = 20
	loopSeconds  = 5
	retrySeconds = 5
)

// defaultTags are the tags in Patroni's own example configuration.
const defaultTags = "{nofailover: false, noloadbalance: false, clonefrom: false, nosync: false}"

// configTemplate is Patroni's configuration. Only the store's endpoints differ between etcd and the
// witnesses. Neither initdb nor PostgreSQL syncs its files, because a test host loses only its
// processes, and never its page cache.
const configTemplate = `
scope: SCOPE
namespace: /NAMESPACE/
name: NAME
restapi:
  listen: IP:8008
  connect_address: IP:8008
etcd3:
  hosts: ENDPOINTS
bootstrap:
  dcs:
    ttl: TTL
    loop_wait: LOOP
    retry_timeout: RETRY
    maximum_lag_on_failover: 1048576
    failsafe_mode: FAILSAFE
    synchronous_mode: SYNCHRONOUS
    postgresql:
      use_pg_rewind: true
      use_slots: true
      parameters:
        wal_level: LEVEL
        hot_standby: "on"
        max_connections: 50
        max_wal_senders: 8
        max_replication_slots: 8
        wal_keep_size: KEEP
        wal_log_hints: "on"
  initdb:
  - encoding: UTF8
  - data-checksums
  - no-sync
  - wal-segsize: SEGMENT
  - auth: trust
postgresql:
  listen: LISTEN:5432
  connect_address: IP:5432
  use_unix_socket: true
  data_dir: DIR/data
  bin_dir: BIN
  pgpass: DIR/pgpass
  basebackup:
  - checkpoint: fast
  - no-sync
  pg_hba:
  - local all all trustPASSWORDS
  - host all all 10.0.0.0/8 trust
  - host replication replicator 10.77.0.0/24 trust
  authentication:
    superuser: {username: postgres, password: pgpass}
    replication: {username: replicator, password: replpass}
    rewind: {username: rewinder, password: rewpass}
  parameters:
    unix_socket_directories: DIR/sock
    shared_buffers: 32MB
    fsync: "off"
tags: TAGS
watchdog: WATCHDOG
`

// storeTLSTemplate continues the etcd3 section of configTemplate.
const storeTLSTemplate = `
  protocol: https
  cacert: DIR/ca.pem
  cert: DIR/client.pem
  key: DIR/client.key`

// renderConfig returns the content of the member's patroni.yml.
func (m *Member) renderConfig(s Settings) string {
	watchdog := `{mode: "off"}`
	if m.Watchdog != nil {
		watchdog = "{mode: required, driver: testing, device: " + m.Watchdog.Device + "}"
	}
	keep, segment := "128MB", `"16"`
	if s.SmallWAL {
		keep, segment = "16MB", `"1"`
	}
	walLevel := "replica"
	if s.LogicalWAL {
		walLevel = "logical"
	}
	endpoints := yamlList(s.Endpoints)
	if s.Identity != nil {
		endpoints += strings.ReplaceAll(storeTLSTemplate, "DIR", m.dir)
	}
	listen := m.Host.IP()
	if s.ExtraListenAddress != "" {
		listen += "," + s.ExtraListenAddress
	}
	passwords := ""
	if s.PasswordRole != "" {
		passwords = "\n  - host all " + s.PasswordRole + " 10.0.0.0/8 scram-sha-256"
	}
	loopWait := cmp.Or(s.LoopWait, loopSeconds)
	return strings.NewReplacer(
		"KEEP", keep, "SEGMENT", segment, "LEVEL", walLevel, "LISTEN", listen, "PASSWORDS", passwords,
		"WATCHDOG", watchdog, "SYNCHRONOUS", cmp.Or(s.Synchronous, "false"),
		"SCOPE", cmp.Or(s.Scope, scope), "NAMESPACE", namespace, "NAME", m.Name,
		"IP", m.Host.IP(), "BIN", m.binDir, "TAGS", m.tags, "DIR", m.dir, "ENDPOINTS", endpoints,
		"FAILSAFE", strconv.FormatBool(s.Failsafe),
		"TTL", strconv.Itoa(cmp.Or(s.TTL, ttlSeconds)), "LOOP", strconv.Itoa(loopWait),
		"RETRY", strconv.Itoa(cmp.Or(s.RetryTimeout, retrySeconds)),
	).Replace(configTemplate)
}
