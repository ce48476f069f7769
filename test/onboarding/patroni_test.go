//go:build integration

package onboarding

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// patroniConf returns the guide's Patroni configuration for a host, with a smaller and faster
// PostgreSQL.
func patroniConf(t *testing.T, name, ip string) string {
	return strings.NewReplacer(
		"name: db1", "name: "+name,
		"10.0.1.21", ip,
		"/usr/lib/postgresql/15/bin", lab.PostgresBinDir(t),
		"- data-checksums\n", "- data-checksums\n  - no-sync\n",
		"/var/run/postgresql\n", "/tmp\n    shared_buffers: 32MB\n",
	).Replace(lab.ReadExample(t, "patroni/patroni.yml"))
}

// database is a host of the Patroni cluster.
type database struct {
	bmc      *lab.BMC
	watchdog *lab.Watchdog // watchdog is nil if the host has none.
	powerOns int           // powerOns counts the power-on events for which the test has booted the host.
}

// prepareDatabaseHosts prepares the hosts of a Patroni cluster that has never run, and their BMCs.
// Only db1 has a watchdog, and a section for a previous DCS (Patroni's configuration store) that
// the setup script must remove.
func (s *setup) prepareDatabaseHosts() map[string]*database {
	s.t.Helper()
	s.enableSSH("db1", "db2")
	out := map[string]*database{}
	for i, name := range []string{"db1", "db2"} {
		h := s.hosts[name]
		s.runShell(name, "mkdir -p /etc/patroni && useradd --system --home-dir /var/lib/postgresql --create-home "+
			"postgres && chown postgres /etc/patroni")
		text := patroniConf(s.t, name, h.IP())
		db := &database{}
		if name == "db1" {
			db.watchdog = h.AddWatchdog(s.t)
			must.NoError(s.t, os.Link(db.watchdog.Device, filepath.Join(h.RootDir(), "var/lib/watchdog")))
			text += "watchdog:\n  driver: testing\n  device: /var/lib/watchdog\n"
			text += "etcd:\n  hosts: 10.0.9.1:2379\n"
		}
		lab.WriteFile(s.t, h.RootDir(), "etc/patroni/config.yml", text)
		bmcHost := s.lab.AddRoutedHost(s.t, "bmc"+name, fmt.Sprintf("10.0.%d.121", i+1))
		db.bmc = bmcHost.ServeBMC(s.t, h, "-user", "fence", "-password", "secret-"+name)
		out[name] = db
	}
	return out
}

// runAndBootHosts runs a command on w1 and returns its output. Meanwhile it boots each database
// host that is powered on by its BMC.
func (s *setup) runAndBootHosts(line string, databases map[string]*database) string {
	s.t.Helper()
	var out string
	done := make(chan error, 1)
	go func() {
		var err error
		out, err = s.tryShell("w1", line+" 2>&1")
		done <- err
	}()
	for {
		select {
		case err := <-done:
			s.t.Logf("w1# %s\n%s", line, out)
			must.NoError(s.t, err)
			return out
		case <-time.After(100 * time.Millisecond):
		}
		for name, db := range databases {
			powerOns := slices.DeleteFunc(db.bmc.Events(), func(e lab.PowerEvent) bool { return e.Event != "on" })
			if len(powerOns) > db.powerOns {
				db.powerOns = len(powerOns)
				s.bootMachine(name)
			}
		}
	}
}

// TestPatroniInEightCommands starts with machines on which Patroni is only installed and
// configured. It types the commands of docs/getting-started/install.md and docs/guides/patroni.md
// verbatim. Eight commands must lead to a cluster that uses the witnesses. After the fencing test,
// an unreachable primary must be powered off and replaced.
func TestPatroniInEightCommands(t *testing.T) {
	s := newSetup(t, map[string]string{
		"w1":  "10.0.1.11",
		"w2":  "10.0.2.11",
		"w3":  "10.0.3.11",
		"db1": "10.0.1.21",
		"db2": "10.0.2.21",
	})
	databases := s.prepareDatabaseHosts()
	s.installWitnesses()
	var lines []string
	for _, step := range []string{"### 2. Adopt the cluster", "### 4. Run the script on each host"} {
		lines = append(lines, lab.DocCommands(t, "guides/patroni.md", step)...)
	}
	var output string
	for _, line := range lines {
		if strings.Contains(line, " adopt ") {
			refusal := s.expectFailure("w1", "cd /root && printf 'secret-db1\nwrong\n' | "+line,
				"cannot use the BMC of db2 for fencing")
			if strings.Contains(refusal, "cannot use the BMC of db1") {
				t.Errorf("a wrong password of one BMC: %s", refusal)
			}
			s.nextStdin = "secret-db1\nsecret-db2\n"
		}
		output += s.typeCommand("w1", line)
	}
	if len(s.typedCommands) > 8 {
		t.Errorf("it took %d commands:\n%s", len(s.typedCommands), strings.Join(s.typedCommands, "\n"))
	}
	for _, want := range []string{
		"The watchdog is verified, and Patroni is configured to require it",
		"db2: this host has no usable watchdog, so a failover will not rely on one",
	} {
		if !strings.Contains(output, want) {
			t.Errorf("the scripts did not report %q", want)
		}
	}
	const patronictl = "patronictl -c /etc/patroni/config.yml "
	s.waitOutput("db1", patronictl+"show-config", "failsafe_mode: true", "use_pg_rewind: true",
		"synchronous_mode: true")
	s.waitOutput("db1", patronictl+"list", `Sync Standby`)
	s.waitOutput("w2", "witnessctl fence status", `db1 \| north`, `db2 \| south`)
	if !databases["db1"].watchdog.IsArmed() {
		t.Error("the primary has not armed its watchdog")
	}
	text := s.runShell("db1", "cat /etc/patroni/config.yml")
	if strings.Contains(text, "etcd:") || !strings.Contains(text, "unix_socket_directories") {
		t.Errorf("Patroni's configuration is\n%s", text)
	}

	// The tag in the member key must match the watchdog section of the configuration, also after an
	// edit and a reload.
	s.waitOutput("db2", patronictl+"list -f json",
		`"quorate_watchdog": \{[^}]*"mode": "required", "safety_margin": 5\}`)
	s.runShell("db1",
		"sed -i 's/safety_margin: 5/safety_margin: 6/' /etc/patroni/config.yml && systemctl reload patroni")
	s.waitOutput("db2", patronictl+"list -f json", `"quorate_watchdog": \{[^}]*"safety_margin": 6\}`)

	// The script restarts a running Patroni only while it is paused, and PostgreSQL keeps running.
	rerunScript := "ssh root@10.0.1.21 python3 - < demo.py"
	s.expectFailure("w1", "cd /root && "+rerunScript, "the cluster is not paused")
	s.runShell("db1", patronictl+"pause --wait")
	if out := s.runShell("w1", "cd /root && "+rerunScript); !strings.Contains(out, "PostgreSQL kept running") {
		t.Errorf("in pause: %s", out)
	}
	s.runShell("db1", patronictl+"resume --wait")

	out := s.runAndBootHosts(lab.DocCommands(t, "guides/patroni.md", "### 5. Test fencing")[0], databases)
	if !regexp.MustCompile(`(?s)Power-cycling db2.*Switching demo over.*Power-cycling db1.*Switching demo over to db1`).
		MatchString(out) {
		t.Error("the fencing test did not take the standby first, or did not switch back")
	}
	s.waitOutput("w2", "witnessctl cluster test-fencing demo", `db2 \| bmc-db2 \| already tested`,
		`db1 \| bmc-db1 \| already tested`)
	s.waitOutput("w2", "witnessctl cluster list", `demo *\| db1 *\| 3 *\| protected `)
	s.waitOutput("db1", patronictl+"list", `Sync Standby`)
	if resets := databases["db1"].watchdog.Resets(); len(resets) > 0 {
		t.Errorf("the watchdog reset db1 at %v", resets)
	}

	cut := time.Now()
	s.lab.Isolate(t, s.hosts["db1"])
	s.waitOutput("w2", "witnessctl cluster list", `demo *\| db2 *\| 4 `)
	databases["db1"].bmc.WaitOff(t, setupTimeout, cut)
}
