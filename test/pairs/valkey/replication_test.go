//go:build integration

package valkey

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/driver/valkey"
)

func TestOutsideReplicaEndsSynchronousReplication(t *testing.T) {
	for _, name := range []string{"own address", "announces the member's address", "on the member's host"} {
		t.Run(name, func(t *testing.T) {
			a, b := synchronousPair(t, "min-replicas-max-lag 10")
			c := outsider(t, "")
			named := c.ip
			switch name {
			case "announces the member's address":
				c.do("CONFIG", "SET", "replica-announce-ip", b.ip)
			case "on the member's host":
				c.do("CONFIG", "SET", "bind-source-addr", b.ip, "port", port+1)
				named = fmt.Sprint(b.ip, ":", port+1)
			}
			c.do("REPLICAOF", a.ip, port)
			if s := a.warns(named); s.Sync != driver.SyncCatchingUp {
				t.Errorf("with an outside replica, the state is %s", s.Sync)
			}

			b.signal(syscall.SIGSTOP)
			client := a.connection()
			must.Get(client.Do("SET", "k", "only on the outside replica"))(t)
			must.Get(client.Do("WAIT", 1, 0))(t)
			c.crash()
			a.waitForInfo("connected_slaves", "1")
			if a.check().Sync == driver.InSync {
				t.Error("in sync although the member lacks an acknowledged write")
			}
			b.signal(syscall.SIGCONT)
			a.syncIs(driver.InSync)
		})
	}
}

func TestMemberWithOtherAddressesCounts(t *testing.T) {
	for _, settings := range []string{
		"replica-announce-ip 192.0.2.1",
		"replica-announce-port 7000",
		"bind-source-addr 127.0.0.1",
	} {
		t.Run(settings, func(t *testing.T) { synchronousPair(t, settings) })
	}
}

func TestBackupKeepsReplicationSynchronous(t *testing.T) {
	a, _ := synchronousPair(t, "")
	a.do("CONFIG", "SET", "repl-diskless-sync-delay", 3600) // This keeps the backup connected.
	lab.LocalHost(t).MustStart(t, lab.Command{Argv: []string{product() + "-cli", "-h", a.ip, "--rdb", a.dir + "/backup.rdb"}})
	a.waitForInfo("connected_slaves", "2")
	if s := a.check(); s.Sync != driver.InSync || len(s.Warnings) > 0 {
		t.Errorf("during a backup: %+v", s)
	}
}

func TestMinReplicasChangedAtRuntime(t *testing.T) {
	for _, setting := range []string{"min-replicas-to-write", "min-replicas-max-lag"} {
		t.Run(setting, func(t *testing.T) {
			a, _ := synchronousPair(t, "")
			a.do("CONFIG", "SET", setting, 0)
			if a.check().Sync == driver.InSync {
				t.Error("in sync although the primary does not wait")
			}
			a.becomeSynchronous()
		})
	}
	t.Run("more replicas than exist", func(t *testing.T) {
		a, _ := synchronousPair(t, "")
		a.do("CONFIG", "SET", "min-replicas-to-write", 2)
		a.syncIs(driver.SyncStalled)
	})
	t.Run("changed back between two checks", func(t *testing.T) {
		a, b := synchronousPair(t, "min-replicas-max-lag 10")
		b.do("CLIENT", "PAUSE", 600_000, "WRITE") // The replica keeps acknowledging its old offset.
		a.do("CONFIG", "SET", "min-replicas-to-write", 0)
		a.do("SET", "k", "acknowledged without WAIT")
		a.do("CONFIG", "SET", "min-replicas-to-write", 1)
		a.syncIs(driver.SyncCatchingUp)
		b.do("CLIENT", "UNPAUSE")
		a.syncIs(driver.InSync)
	})
}

func TestDivergedReplicaIsCopiedAgain(t *testing.T) {
	for name, diverge := range map[string]func(a, b *node){
		"writable": func(_, b *node) {
			b.do("CONFIG", "SET", "replica-read-only", "no")
			b.do("SET", "k", "direct")
		},
		"promoted by hand": func(_, b *node) {
			b.do("REPLICAOF", "NO", "ONE")
			b.do("SET", "k", "direct")
			b.check()
			must.NoError(b.t, b.Demote(b.t.Context()))
		},
		"pointed at another server": func(_, b *node) {
			c := outsider(b.t, "")
			c.do("REPLICAOF", "NO", "ONE")
			c.do("SET", "k", "direct")
			b.do("REPLICAOF", c.ip, port)
			b.unfit("not a member")
			b.do("REPLICAOF", "127.0.0.1", 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := pair(t, "")
			diverge(a, b)
			if s := b.check(); s.Source != "" || s.NoFailover == "" {
				t.Errorf("the replica counts as a complete copy: %+v", s)
			}
			must.NoError(t, lab.CheckContains(b.follow(a.holder()), "lost-before-epoch-1.rdb"))
			must.NoError(t, lab.CheckContains(lab.ReadFile(t, b.dir, "lost-before-epoch-1.rdb"), "direct"))
			if s, value := b.check(), fmt.Sprintf("%s", b.do("GET", "k")); s.NoFailover != "" || value != "v" {
				t.Errorf("after the repair, k is %q: %+v", value, s)
			}
			if _, err := ask(t.Context(), b.dir, "SET", "k", "w"); !strings.HasPrefix(fmt.Sprint(err), "READONLY") {
				t.Errorf("a write to the replica returns %v", err)
			}
		})
	}
}

func TestReplicaThatFailsACommandIsNoCandidate(t *testing.T) {
	l := lab.OpenLoopback(t)
	a, b := newNode(t, l, 1, "", valkey.Config{}), newNode(t, l, 2, `rename-command UNLINK ""`, valkey.Config{})
	join(a, b, port)
	must.NoError(t, cmp.Or(a.Start(t.Context()), b.Start(t.Context())))
	b.follow(a.promote(1))
	a.do("SET", "k", "v")
	a.do("UNLINK", "k")
	b.status(func(s driver.Status) bool { return strings.Contains(s.NoFailover, "failed to execute") })
	if b.follow(a.holder()); b.do("GET", "k") != nil {
		t.Error("the replica still has the deleted key")
	}
}

func TestSwitchoverAfterAdministration(t *testing.T) {
	for name, command := range map[string][]any{
		"FLUSHALL":       {"FLUSHALL"},
		"SWAPDB":         {"SWAPDB", 0, 1},
		"CHANGE-REPL-ID": {"DEBUG", "CHANGE-REPL-ID"},
		"key removed":    {"DEL", "quorate:position"},
		"key replaced":   {"SUNIONSTORE", "quorate:position", "set"},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := pair(t, "enable-debug-command yes\nappendonly yes")
			a.do("SADD", "set", 1)
			before := b.check().Position
			client := a.connection()
			must.Get(client.Do(command[0].(string), command[1:]...))(t)
			must.Get(client.Do("WAIT", 1, 0))(t)
			if after := b.check().Position; !after.Covers(before) {
				t.Errorf("the replica went back from %s to %s", before, after)
			}
			a.do("SET", "after", "v")
			b.waitFor(a)
			must.NoError(t, a.Demote(t.Context()))
			b.waitFor(a)
			if lost := a.follow(b.promote(2)); lost != "" || b.do("GET", "after") == nil {
				t.Errorf("something is lost: %q", lost)
			}
		})
	}
}

func TestLinkErrorNamesTheCause(t *testing.T) {
	const users = "user replication on >SECRET +psync +replconf +ping\nmasteruser replication\nmasterauth SECRET"
	for want, breakLink := range map[string]func(a, b *node){
		"WRONGPASS":          func(_, b *node) { b.do("CONFIG", "SET", "masterauth", "old") },
		"NOPERM":             func(a, _ *node) { a.do("ACL", "SETUSER", "replication", "-psync") },
		"connection refused": func(a, _ *node) { a.do("CONFIG", "SET", "bind", outsiderAddress(a)) },
	} {
		t.Run(want, func(t *testing.T) {
			a, b := pair(t, users)
			breakLink(a, b)
			a.do("CLIENT", "KILL", "TYPE", "replica")
			b.linkError(want)
		})
	}
}

func TestWaitingForAFullCopyIsNoLinkError(t *testing.T) {
	a, b := nodes(t, "", valkey.Config{})
	a.do("CONFIG", "SET", "repl-diskless-sync", "yes", "repl-diskless-sync-delay", "3")
	primary := a.promote(1)
	b.status(fit)
	lab.WaitValue(t, lab.DefaultTimeout, "b to follow", func(ctx context.Context) (string, error) { return b.Follow(ctx, primary) })
	b.status(func(s driver.Status) bool {
		if strings.Contains(s.LinkError, "PSYNC") {
			t.Errorf("the link error is %q", s.LinkError)
		}
		return s.Source != ""
	})
	if copies := a.info("sync_full"); copies != "1" {
		t.Errorf("the primary has made %s full copies", copies)
	}
}

// outsiderAddress returns an unused address in the node's subnet.
func outsiderAddress(n *node) string { return n.ip + "9" }

func TestPausedReplicaReportsApplyLag(t *testing.T) {
	a, b := pair(t, "")
	b.do("CLIENT", "PAUSE", 600_000, "WRITE")
	a.do("SET", "k", "received")
	b.status(func(s driver.Status) bool { return s.ApplyLag > 0 })
	must.NoError(t, a.Demote(t.Context()))
	b.promote(2)
	if value := fmt.Sprintf("%s", b.do("GET", "k")); value != "received" {
		t.Errorf("the new primary has k = %q", value)
	}
}

func TestMaintenanceLeavesReplicationAlone(t *testing.T) {
	for name, target := range map[string][]any{"stopped": {"127.0.0.1", 0}, "redirected": {"127.0.0.1", 1}} {
		t.Run(name, func(t *testing.T) {
			a, b := pair(t, "")
			b.setMaintenance(true)
			b.do("REPLICAOF", target...)
			must.Get(b.Follow(t.Context(), a.holder()))(t)
			if b.info("master_host") == a.ip {
				t.Error("replication was repaired in maintenance mode")
			}
			b.status(func(s driver.Status) bool { return s.LinkError != "" })
			b.setMaintenance(false)
			if name == "stopped" {
				must.Get(b.Follow(t.Context(), a.holder()))(t)
				b.linkError("An operator stopped replication")
				b.do("REPLICAOF", a.ip, port)
			}
			b.follow(a.holder())
		})
	}
}

// The agent parks the server itself here, which must not count as the decision of an administrator.
func TestReplicaFollowsAgainAfterAManualPromotion(t *testing.T) {
	a, b := pair(t, "")
	b.do("REPLICAOF", "NO", "ONE")
	b.check()
	must.NoError(t, b.Demote(t.Context()))
	b.follow(a.holder())
}

func TestPositionSurvivesACleanRestart(t *testing.T) {
	for name, settings := range map[string]string{
		"append-only file":           "appendonly yes",
		"snapshot":                   "save 3600 1",
		"append-only, no stale data": "appendonly yes\nreplica-serve-stale-data no",
	} {
		for _, role := range []string{"primary", "demoted"} {
			t.Run(name+", "+role, func(t *testing.T) {
				a, _ := pair(t, settings)
				a.do("SET", "k", "last")
				if role == "demoted" { // This is what the agent does when its host shuts down.
					must.NoError(t, a.Demote(t.Context()))
				}
				before := a.check()
				a.signal(syscall.SIGTERM)
				a.status(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
				a.restartAgent()
				must.NoError(t, a.Start(t.Context()))
				if after := a.status(fit); !after.Position.Covers(before.Position) || after.Instance == before.Instance {
					t.Errorf("before the restart: %+v; after: %+v", before, after)
				}
				a.promote(2)
			})
		}
	}
}

func TestTLSReplication(t *testing.T) {
	const tlsPort = port + 100
	dir := t.TempDir()
	lab.LocalHost(t).Run(t, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
		"-keyout", dir+"/key", "-out", dir+"/cert", "-subj", "/CN=redis", "-days", "2")
	tls := fmt.Sprintf("tls-port %d\ntls-cert-file %s/cert\ntls-key-file %[2]s/key\ntls-ca-cert-file %[2]s/cert\n", tlsPort, dir)
	for name, c := range map[string]struct {
		settings           string
		configured, linked uint16
	}{
		"plain port configured": {"tls-replication yes", port, tlsPort},
		"TLS port configured":   {"tls-replication yes", tlsPort, tlsPort},
		"TLS only":              {"tls-replication yes\nport 0", tlsPort, tlsPort},
		"TLS for clients only":  {"", tlsPort, port},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := nodes(t, tls+c.settings, valkey.Config{Synchronous: true})
			join(a, b, c.configured)
			a.do("REPLICAOF", "NO", "ONE")
			b.do("REPLICAOF", a.ip, c.linked)
			b.waitForInfo("master_link_status", "up")
			b.follow(a.promote(1))
			a.do("SET", "k", "v")
			a.becomeSynchronous()
			if a.info("sync_full") != "1" || a.info("sync_partial_ok") != "0" {
				t.Error("the agent interrupted a working link")
			}

			must.NoError(t, a.Demote(t.Context()))
			b.waitFor(a)
			a.follow(b.promote(2))
			b.becomeSynchronous()
			if warnings := b.check().Warnings; len(warnings) > 0 {
				t.Errorf("warnings: %q", warnings)
			}

			a.do("CONFIG", "SET", "tls-replication", "yes")
			a.do("REPLICAOF", "127.0.0.1", 0)
			a.do("REPLICAOF", b.ip, port)
			a.linkError("cannot replicate")
			a.follow(b.holder())
		})
	}
}

// A primary that has restarted is promoted again only if it covers its replica.
func TestRestartedPrimaryCoversItsReplica(t *testing.T) {
	for _, c := range []struct {
		signal syscall.Signal
		fsync  string
		covers bool
		// both means that the replica has restarted first, and has not reconnected.
		both bool
	}{
		{syscall.SIGTERM, "everysec", true, false},
		{syscall.SIGTERM, "everysec", true, true},
		{syscall.SIGKILL, "everysec", false, false},
		{syscall.SIGKILL, "everysec", false, true},
		{syscall.SIGKILL, "always", true, false},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			a, b := pair(t, "appendonly yes\nappendfsync "+c.fsync)
			a.check()
			a.do("SET", "k", "after the last mark")
			b.waitFor(a)
			if c.both {
				b.waitForInfo("aof_rewrite_in_progress", "0") // It refuses to exit while it writes its first file.
				b.signal(syscall.SIGTERM)
				b.status(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
				must.NoError(t, b.Start(t.Context()))
			}
			a.signal(c.signal)
			a.status(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
			must.NoError(t, a.Start(t.Context()))
			a.status(fit)
			if own, replica := a.check().Position, b.check().Position; own.Covers(replica) != c.covers {
				t.Errorf("the former primary has %s, and its replica has %s", own, replica)
			}
		})
	}
}
