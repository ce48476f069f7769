//go:build integration

package moving

import (
	"fmt"
	"strings"
	"testing"

	"quorate/test/lab"
)

// patroniConf is the configuration of a member as somebody writes it who follows
// Patroni's manual, with the etcd that was there before.
const patroniConf = `scope: demo
name: NAME
restapi:
  listen: IP:8008
  connect_address: IP:8008
etcd:
  hosts: 10.0.9.1:2379
bootstrap:
  dcs:
    ttl: 30
    loop_wait: 10
    retry_timeout: 10
    failsafe_mode: true
    postgresql:
      use_pg_rewind: true
  initdb:
  - encoding: UTF8
  - data-checksums
  - no-sync
postgresql:
  listen: IP:5432
  connect_address: IP:5432
  data_dir: /var/lib/postgresql/data
  bin_dir: BIN
  pgpass: /var/lib/postgresql/pgpass
  pg_hba:
  - local all all trust
  - host all all 10.0.0.0/16 trust
  - host replication replicator 10.0.0.0/16 trust
  authentication:
    superuser: {username: postgres, password: secret}
    replication: {username: replicator, password: secret}
  parameters:
    unix_socket_directories: /tmp
    shared_buffers: 32MB
`

// databases prepares the hosts of a Patroni cluster that has never run, and their BMCs.
func (s *setup) databases() {
	s.t.Helper()
	s.reach("db1", "db2")
	for i, name := range []string{"db1", "db2"} {
		h := s.hosts[name]
		s.exec(name, "mkdir -p /etc/patroni && useradd --system --home-dir /var/lib/postgresql --create-home postgres && chown postgres /etc/patroni")
		text := strings.NewReplacer("IP", h.IP(), "BIN", lab.PostgreSQL(s.t), "NAME", fmt.Sprintf("pg%d", i+1)).Replace(patroniConf)
		lab.Write(s.t, h.Root(), "etc/patroni/config.yml", text)
		s.lab.AddRouted(s.t, "bmc"+name, fmt.Sprintf("10.0.%d.121", i+1)).ServeBMC(s.t, h, "-user", "fence", "-password", "secret-"+name)
	}
}

// TestPatroniInEightCommands begins with nothing but machines on which Patroni is
// installed and configured. The commands of docs/install.md and docs/patroni.md, typed
// word by word, end with a cluster whose lost primary is powered off and replaced.
func TestPatroniInEightCommands(t *testing.T) {
	s := newSetup(t, map[string]string{"w1": "10.0.1.11", "w2": "10.0.2.11", "w3": "10.0.3.11", "db1": "10.0.1.21", "db2": "10.0.2.21"})
	s.databases()
	s.witnesses()
	for _, line := range lab.PageCommands(t, "patroni.md", "## There in five commands") {
		if strings.Contains(line, " adopt ") {
			said := s.refuses("w1", "cd /root && printf 'secret-db1\nwrong\n' | "+line, "the BMC of pg2 cannot power it off")
			if strings.Contains(said, "BMC of pg1 cannot") {
				t.Errorf("a wrong password of one BMC: %s", said)
			}
			s.answers = "secret-db1\nsecret-db2\n"
		}
		s.types("w1", line)
	}
	if len(s.typed) > 8 {
		t.Errorf("it took %d commands:\n%s", len(s.typed), strings.Join(s.typed, "\n"))
	}
	s.shows("w2", "witnessctl cluster list", `demo *\| pg1 *\| 1 *\| protected `)
	if text := s.exec("db1", "cat /etc/patroni/config.yml"); strings.Contains(text, "etcd:") || !strings.Contains(text, "unix_socket_directories") {
		t.Errorf("Patroni's configuration is\n%s", text)
	}

	// A Patroni that runs is pointed at them only in pause, and PostgreSQL runs on.
	again := "ssh root@10.0.1.21 python3 - < demo.py"
	s.refuses("w1", "cd /root && "+again, "pause the cluster first")
	s.exec("db1", "patronictl -c /etc/patroni/config.yml pause --wait")
	if out := s.exec("w1", "cd /root && "+again); !strings.Contains(out, "PostgreSQL ran on") {
		t.Errorf("in pause: %s", out)
	}
	s.exec("db1", "patronictl -c /etc/patroni/config.yml resume --wait")

	s.shows("w2", "witnessctl cluster list", `demo *\| pg1 *\| 1 *\| protected `)
	s.lab.Isolate(t, s.hosts["db1"])
	s.shows("w2", "witnessctl cluster list", `demo *\| pg2 *\| 2 `)
	if _, err := s.try("db1", "true"); err == nil {
		t.Error("pg2 leads, and the host of pg1 has its power")
	}
}
