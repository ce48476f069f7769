//go:build integration

package moving

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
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
	bmc := filepath.Join(s.programs, "labbmc")
	build := exec.CommandContext(s.t.Context(), "go", "build", "-o", bmc, "../cmd/labbmc")
	if out, err := build.CombinedOutput(); err != nil {
		s.t.Fatalf("build labbmc: %v\n%s", err, out)
	}
	programs, err := lab.PostgreSQL()
	if err != nil {
		s.t.Fatal(err)
	}
	s.reach("db1", "db2")
	for i, name := range []string{"db1", "db2"} {
		h := s.hosts[name]
		s.exec(h, "mkdir -p /etc/patroni && useradd --system --home-dir /var/lib/postgresql --create-home postgres && chown postgres /etc/patroni")
		text := strings.NewReplacer("IP", h.IP(), "BIN", programs, "NAME", fmt.Sprintf("pg%d", i+1)).Replace(patroniConf)
		if err := os.WriteFile(filepath.Join(h.Root(), "etc/patroni/config.yml"), []byte(text), 0o644); err != nil {
			s.t.Fatal(err)
		}
		b, err := s.lab.Host(s.t.Context(), "bmc"+name, fmt.Sprintf("10.0.%d.121", i+1))
		if err != nil {
			s.t.Fatal(err)
		}
		s.exec(b, "ip route add 10.0.0.0/16 dev eth0")
		p, err := b.Start(lab.Command{Argv: []string{bmc, "-namespace", h.Namespace(), "-listen", b.IP() + ":443", "-user", "fence", "-password", "secret-" + name}})
		if err != nil {
			s.t.Fatal(err)
		}
		s.until("the BMC of "+name, func(context.Context) error {
			if raw, err := os.ReadFile(p.Log); err != nil || !strings.Contains(string(raw), "ready") {
				return errors.Join(errors.New("it does not serve yet"), err)
			}
			return nil
		})
	}
}

func (s *setup) until(what string, check func(context.Context) error) {
	s.t.Helper()
	if err := lab.Until(s.t.Context(), setupBound, what, check); err != nil {
		s.t.Fatal(err)
	}
}

// shows waits until `witnessctl cluster list` on w2 says this of the cluster demo.
func (s *setup) shows(pattern string) {
	s.t.Helper()
	s.until("the cluster is "+pattern, func(ctx context.Context) error {
		out, err := s.hosts["w2"].Exec(ctx, lab.Command{Dir: "/", Argv: []string{"/usr/local/bin/witnessctl", "cluster", "list"}})
		if !regexp.MustCompile(pattern).MatchString(out) {
			return errors.Join(errors.New(out), err)
		}
		return nil
	})
}

// TestPatroniInEightCommands begins with nothing but machines on which Patroni is
// installed and configured. The commands of docs/install.md and docs/patroni.md, typed
// word by word, end with a cluster whose lost primary is powered off and replaced.
func TestPatroniInEightCommands(t *testing.T) {
	s := newSetup(t, map[string]string{"w1": "10.0.1.11", "w2": "10.0.2.11", "w3": "10.0.3.11", "db1": "10.0.1.21", "db2": "10.0.2.21"})
	s.databases()
	s.witnesses()
	lines, err := lab.PageCommands("../../docs/patroni.md", "## There in five commands")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range lines {
		if strings.Contains(line, " adopt ") {
			_, err := s.hosts["w1"].Exec(t.Context(), lab.Command{Dir: "/", Argv: []string{"sh", "-c", "cd /root && printf 'secret-db1\nwrong\n' | " + line}, Env: []string{"PATH=/usr/local/bin:/usr/bin"}})
			if err == nil || !strings.Contains(err.Error(), "the BMC of pg2 cannot power it off") || strings.Contains(err.Error(), "BMC of pg1 cannot") {
				t.Errorf("a wrong password of one BMC: %v", err)
			}
			s.answers = "secret-db1\nsecret-db2\n"
		}
		s.types("w1", line)
	}
	if len(s.typed) > 8 {
		t.Errorf("it took %d commands:\n%s", len(s.typed), strings.Join(s.typed, "\n"))
	}
	s.shows(`demo *\| pg1 *\| 1 *\| protected `)
	if text := s.exec(s.hosts["db1"], "cat /etc/patroni/config.yml"); strings.Contains(text, "etcd:") || !strings.Contains(text, "unix_socket_directories") {
		t.Errorf("Patroni's configuration is\n%s", text)
	}

	// A Patroni that runs is pointed at them only in pause, and PostgreSQL runs on.
	again := "ssh root@10.0.1.21 python3 - < demo.py"
	_, err = s.hosts["w1"].Exec(t.Context(), lab.Command{Dir: "/", Argv: []string{"sh", "-c", "cd /root && " + again}})
	if err == nil || !strings.Contains(err.Error(), "pause the cluster first") {
		t.Errorf("without a pause: %v", err)
	}
	s.exec(s.hosts["db1"], "patronictl -c /etc/patroni/config.yml pause --wait")
	if out := s.exec(s.hosts["w1"], "cd /root && "+again); !strings.Contains(out, "PostgreSQL ran on") {
		t.Errorf("in pause: %s", out)
	}
	s.exec(s.hosts["db1"], "patronictl -c /etc/patroni/config.yml resume --wait")

	s.shows(`demo *\| pg1 *\| 1 *\| protected `)
	if err := s.lab.Isolate(t.Context(), s.hosts["db1"]); err != nil {
		t.Fatal(err)
	}
	s.shows(`demo *\| pg2 *\| 2 `)
	if _, err := s.hosts["db1"].Exec(t.Context(), lab.Command{Dir: "/", Argv: []string{"true"}}); err == nil {
		t.Error("pg2 leads, and the host of pg1 has its power")
	}
}
