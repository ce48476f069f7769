//go:build integration

package valkey

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/driver/valkey"
)

// TestOutsideReplicaEndsSynchronousReplication checks that a primary is not reported as in sync
// while a replica that is not a member can acknowledge its writes.
func TestOutsideReplicaEndsSynchronousReplication(t *testing.T) {
	for _, name := range []string{"own address", "announces the member's address", "on the member's host"} {
		t.Run(name, func(t *testing.T) {
			a, b := startSynchronousPair(t, "min-replicas-max-lag 10")
			c := startOutsideServer(t, "")
			named := c.ip
			switch name {
			case "announces the member's address":
				c.runCommand("CONFIG", "SET", "replica-announce-ip", b.ip)
			case "on the member's host":
				c.runCommand("CONFIG", "SET", "bind-source-addr", b.ip, "port", port+1)
				named = fmt.Sprint(b.ip, ":", port+1)
			}
			c.runCommand("REPLICAOF", a.ip, port)
			if s := a.waitForWarning(named); s.Sync != driver.SyncCatchingUp {
				t.Errorf("with an outside replica, the state is %s", s.Sync)
			}

			b.sendSignal(syscall.SIGSTOP)
			client := a.openConnection()
			must.Get(client.Do("SET", "k", "only on the outside replica"))(t)
			must.Get(client.Do("WAIT", 1, 0))(t)
			c.killServer()
			a.waitForInfo("connected_slaves", "1")
			if a.getStatus().Sync == driver.InSync {
				t.Error("in sync although the member lacks an acknowledged write")
			}
			b.sendSignal(syscall.SIGCONT)
			a.waitForSyncState(driver.InSync)
		})
	}
}

// TestMemberWithOtherAddressesCounts checks that replication becomes synchronous even if the
// replica announces or uses an address or port other than its configured one.
func TestMemberWithOtherAddressesCounts(t *testing.T) {
	for _, settings := range []string{
		"replica-announce-ip 192.0.2.1",
		"replica-announce-port 7000",
		"bind-source-addr 127.0.0.1",
	} {
		t.Run(settings, func(t *testing.T) { startSynchronousPair(t, settings) })
	}
}

func TestBackupKeepsReplicationSynchronous(t *testing.T) {
	a, _ := startSynchronousPair(t, "")
	a.runCommand("CONFIG", "SET", "repl-diskless-sync-delay", 3600) // This keeps the backup connected.
	lab.LocalHost(t).MustStart(t, lab.Command{
		Argv: []string{productName() + "-cli", "-h", a.ip, "--rdb", a.dir + "/backup.rdb"},
	})
	a.waitForInfo("connected_slaves", "2")
	if s := a.getStatus(); s.Sync != driver.InSync || len(s.Warnings) > 0 {
		t.Errorf("during a backup: %+v", s)
	}
}

func TestMinReplicasChangedAtRuntime(t *testing.T) {
	for _, setting := range []string{"min-replicas-to-write", "min-replicas-max-lag"} {
		t.Run(setting, func(t *testing.T) {
			a, _ := startSynchronousPair(t, "")
			a.runCommand("CONFIG", "SET", setting, 0)
			if a.getStatus().Sync == driver.InSync {
				t.Error("in sync although the primary does not wait")
			}
			a.becomeSynchronous()
		})
	}
	t.Run("more replicas than exist", func(t *testing.T) {
		a, _ := startSynchronousPair(t, "")
		a.runCommand("CONFIG", "SET", "min-replicas-to-write", 2)
		a.waitForSyncState(driver.SyncStalled)
	})
	t.Run("changed back between two checks", func(t *testing.T) {
		a, b := startSynchronousPair(t, "min-replicas-max-lag 10")
		b.runCommand("CLIENT", "PAUSE", 600_000, "WRITE") // The replica keeps acknowledging its old offset.
		a.runCommand("CONFIG", "SET", "min-replicas-to-write", 0)
		a.runCommand("SET", "k", "acknowledged without WAIT")
		a.runCommand("CONFIG", "SET", "min-replicas-to-write", 1)
		a.waitForSyncState(driver.SyncCatchingUp)
		b.runCommand("CLIENT", "UNPAUSE")
		a.waitForSyncState(driver.InSync)
	})
}

// TestStalledPrimaryReportsWritesWithoutAReplica checks the first status after the replica has
// failed. If it does not report a bypass, the agent assumes that the replica has every write.
func TestStalledPrimaryReportsWritesWithoutAReplica(t *testing.T) {
	// A change of the settings keeps a primary suspect for a moment, so each case first waits for
	// the one that made it synchronous.
	startPair := func(t *testing.T) (a, b *node) {
		a, b = startSynchronousPair(t, "")
		for range 10 {
			a.waitForSyncState(driver.InSync)
			lab.Sleep(t, 500*time.Millisecond)
		}
		return a, b
	}
	for name, signal := range map[string]syscall.Signal{"frozen": syscall.SIGSTOP, "killed": syscall.SIGKILL} {
		t.Run(name+" replica", func(t *testing.T) {
			a, b := startPair(t)
			b.sendSignal(signal)
			must.Equal(t, a.waitForSyncState(driver.SyncStalled).SyncBypassed, false)
		})
	}
	t.Run("turned off between two checks", func(t *testing.T) {
		a, b := startPair(t)
		b.sendSignal(syscall.SIGKILL)
		a.runCommand("CONFIG", "SET", "min-replicas-to-write", 0)
		a.runCommand("SET", "k", "acknowledged without a replica")
		a.runCommand("CONFIG", "SET", "min-replicas-to-write", 1)
		must.Equal(t, a.waitForSyncState(driver.SyncStalled).SyncBypassed, true)
	})
}

// TestDivergedReplicaIsCopiedAgain checks that a replica with writes of its own is excluded from
// failover, and that Follow saves those writes and replaces its data.
func TestDivergedReplicaIsCopiedAgain(t *testing.T) {
	for name, diverge := range map[string]func(a, b *node){
		"writable": func(_, b *node) {
			b.runCommand("CONFIG", "SET", "replica-read-only", "no")
			b.runCommand("SET", "k", "direct")
		},
		"promoted by hand": func(_, b *node) {
			b.runCommand("REPLICAOF", "NO", "ONE")
			b.runCommand("SET", "k", "direct")
			b.getStatus()
			must.NoError(b.t, b.Demote(b.t.Context()))
		},
		"pointed at another server": func(_, b *node) {
			c := startOutsideServer(b.t, "")
			c.runCommand("REPLICAOF", "NO", "ONE")
			c.runCommand("SET", "k", "direct")
			b.runCommand("REPLICAOF", c.ip, port)
			b.waitUntilIneligible("not a member")
			b.runCommand("REPLICAOF", "127.0.0.1", 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startReplicatedPair(t, "")
			diverge(a, b)
			if s := b.getStatus(); s.Source != "" || s.NoFailover == "" {
				t.Errorf("the replica counts as a complete copy: %+v", s)
			}
			must.NoError(t, lab.CheckContains(b.mustFollow(a.asHolder()), "lost-before-epoch-1.rdb"))
			must.NoError(t, lab.CheckContains(lab.ReadFile(t, b.dir, "lost-before-epoch-1.rdb"), "direct"))
			if s, value := b.getStatus(), fmt.Sprintf("%s", b.runCommand("GET", "k")); s.NoFailover != "" ||
				value != "v" {
				t.Errorf("after the repair, k is %q: %+v", value, s)
			}
			if _, err := sendCommand(t.Context(), b.dir, "SET", "k", "w"); !strings.HasPrefix(fmt.Sprint(err),
				"READONLY") {
				t.Errorf("a write to the replica returns %v", err)
			}
		})
	}
}

func TestReplicaThatFailsACommandIsNoCandidate(t *testing.T) {
	l := lab.OpenLoopback(t)
	a, b := newNode(t, l, 1, "", valkey.Config{}), newNode(t, l, 2, `rename-command UNLINK ""`, valkey.Config{})
	joinCluster(a, b, port)
	must.NoError(t, errors.Join(a.Start(t.Context()), b.Start(t.Context())))
	b.mustFollow(a.mustPromote(1))
	a.runCommand("SET", "k", "v")
	a.runCommand("UNLINK", "k")
	b.waitForStatus(func(s driver.Status) bool { return strings.Contains(s.NoFailover, "failed to execute") })
	b.mustFollow(a.asHolder())
	if b.runCommand("GET", "k") != nil {
		t.Error("the replica still has the deleted key")
	}
}

// TestSwitchoverAfterAdministration checks that a switchover loses nothing after commands that
// change the replication ID or destroy the driver's position key.
func TestSwitchoverAfterAdministration(t *testing.T) {
	for name, command := range map[string][]any{
		"FLUSHALL":       {"FLUSHALL"},
		"SWAPDB":         {"SWAPDB", 0, 1},
		"CHANGE-REPL-ID": {"DEBUG", "CHANGE-REPL-ID"},
		"key removed":    {"DEL", "quorate:position"},
		"key replaced":   {"SUNIONSTORE", "quorate:position", "set"},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startReplicatedPair(t, "enable-debug-command yes\nappendonly yes")
			a.runCommand("SADD", "set", 1)
			before := b.getStatus().Position
			client := a.openConnection()
			must.Get(client.Do(command[0].(string), command[1:]...))(t)
			must.Get(client.Do("WAIT", 1, 0))(t)
			if after := b.getStatus().Position; !after.Covers(before) {
				t.Errorf("the replica went back from %s to %s", before, after)
			}
			a.runCommand("SET", "after", "v")
			b.waitToCatchUp(a)
			must.NoError(t, a.Demote(t.Context()))
			b.waitToCatchUp(a)
			if lost := a.mustFollow(b.mustPromote(2)); lost != "" || b.runCommand("GET", "after") == nil {
				t.Errorf("something is lost: %q", lost)
			}
		})
	}
}

func TestLinkErrorNamesTheCause(t *testing.T) {
	const users = "user replication on >SECRET +psync +replconf +ping\nmasteruser replication\nmasterauth SECRET"
	for want, breakLink := range map[string]func(a, b *node){
		"WRONGPASS":          func(_, b *node) { b.runCommand("CONFIG", "SET", "masterauth", "old") },
		"NOPERM":             func(a, _ *node) { a.runCommand("ACL", "SETUSER", "replication", "-psync") },
		"connection refused": func(a, _ *node) { a.runCommand("CONFIG", "SET", "bind", outsiderAddress(a)) },
	} {
		t.Run(want, func(t *testing.T) {
			a, b := startReplicatedPair(t, users)
			breakLink(a, b)
			a.runCommand("CLIENT", "KILL", "TYPE", "replica")
			b.waitForLinkError(want)
		})
	}
}

func TestWaitingForAFullCopyIsNoLinkError(t *testing.T) {
	a, b := startTwoNodes(t, "", valkey.Config{})
	a.runCommand("CONFIG", "SET", "repl-diskless-sync", "yes", "repl-diskless-sync-delay", "3")
	primary := a.mustPromote(1)
	b.waitForStatus(isEligible)
	lab.WaitValue(t, lab.DefaultTimeout, "b to follow", func(ctx context.Context) (string, error) {
		return b.Follow(ctx, primary)
	})
	b.waitForStatus(func(s driver.Status) bool {
		if strings.Contains(s.LinkError, "PSYNC") {
			t.Errorf("the link error is %q", s.LinkError)
		}
		return s.Source != ""
	})
	if copies := a.getInfoField("sync_full"); copies != "1" {
		t.Errorf("the primary has made %s full copies", copies)
	}
}

// outsiderAddress returns an unused address in the node's subnet.
func outsiderAddress(n *node) string { return n.ip + "9" }

func TestPausedReplicaReportsApplyLag(t *testing.T) {
	a, b := startReplicatedPair(t, "")
	b.runCommand("CLIENT", "PAUSE", 600_000, "WRITE")
	a.runCommand("SET", "k", "received")
	b.waitForStatus(func(s driver.Status) bool { return s.ApplyLag > 0 })
	must.NoError(t, a.Demote(t.Context()))
	b.mustPromote(2)
	if value := fmt.Sprintf("%s", b.runCommand("GET", "k")); value != "received" {
		t.Errorf("the new primary has k = %q", value)
	}
}

func TestMaintenanceLeavesReplicationAlone(t *testing.T) {
	for name, target := range map[string][]any{"stopped": {"127.0.0.1", 0}, "redirected": {"127.0.0.1", 1}} {
		t.Run(name, func(t *testing.T) {
			a, b := startReplicatedPair(t, "")
			b.setMaintenance(true)
			b.runCommand("REPLICAOF", target...)
			must.Get(b.Follow(t.Context(), a.asHolder()))(t)
			if b.getInfoField("master_host") == a.ip {
				t.Error("replication was repaired in maintenance mode")
			}
			b.waitForStatus(func(s driver.Status) bool { return s.LinkError != "" })
			b.setMaintenance(false)
			if name == "stopped" {
				must.Get(b.Follow(t.Context(), a.asHolder()))(t)
				b.waitForLinkError("An operator stopped replication")
				b.runCommand("REPLICAOF", a.ip, port)
			}
			b.mustFollow(a.asHolder())
		})
	}
}

// TestReplicaFollowsAgainAfterAManualPromotion checks that a replica follows the primary again
// after it was promoted by hand and then demoted. The demotion parks the server (points it at an
// unusable address), and the driver must not mistake that for an operator's decision to stop
// replication.
func TestReplicaFollowsAgainAfterAManualPromotion(t *testing.T) {
	a, b := startReplicatedPair(t, "")
	b.runCommand("REPLICAOF", "NO", "ONE")
	b.getStatus()
	must.NoError(t, b.Demote(t.Context()))
	b.mustFollow(a.asHolder())
}

func TestPositionSurvivesACleanRestart(t *testing.T) {
	for name, settings := range map[string]string{
		"append-only file":           "appendonly yes",
		"snapshot":                   "save 3600 1",
		"append-only, no stale data": "appendonly yes\nreplica-serve-stale-data no",
	} {
		for _, role := range []string{"primary", "demoted"} {
			t.Run(name+", "+role, func(t *testing.T) {
				a, _ := startReplicatedPair(t, settings)
				a.runCommand("SET", "k", "last")
				if role == "demoted" { // This is what the agent does when its host shuts down.
					must.NoError(t, a.Demote(t.Context()))
				}
				before := a.getStatus()
				a.sendSignal(syscall.SIGTERM)
				a.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
				a.restartAgent()
				must.NoError(t, a.Start(t.Context()))
				if after := a.waitForStatus(isEligible); !after.Position.Covers(before.Position) ||
					after.Instance == before.Instance {
					t.Errorf("before the restart: %+v; after: %+v", before, after)
				}
				a.mustPromote(2)
			})
		}
	}
}

func TestTLSReplication(t *testing.T) {
	const tlsPort = port + 100
	dir := t.TempDir()
	lab.LocalHost(t).Run(t, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
		"-keyout", dir+"/key", "-out", dir+"/cert", "-subj", "/CN=redis", "-days", "2")
	tls := fmt.Sprintf("tls-port %d\ntls-cert-file %s/cert\ntls-key-file %[2]s/key\ntls-ca-cert-file %[2]s/cert\n",
		tlsPort, dir)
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
			a, b := startTwoNodes(t, tls+c.settings, valkey.Config{Synchronous: true})
			joinCluster(a, b, c.configured)
			a.runCommand("REPLICAOF", "NO", "ONE")
			b.runCommand("REPLICAOF", a.ip, c.linked)
			b.waitForInfo("master_link_status", "up")
			b.mustFollow(a.mustPromote(1))
			a.runCommand("SET", "k", "v")
			a.becomeSynchronous()
			if a.getInfoField("sync_full") != "1" || a.getInfoField("sync_partial_ok") != "0" {
				t.Error("the agent interrupted a working link")
			}

			must.NoError(t, a.Demote(t.Context()))
			b.waitToCatchUp(a)
			a.mustFollow(b.mustPromote(2))
			b.becomeSynchronous()
			if warnings := b.getStatus().Warnings; len(warnings) > 0 {
				t.Errorf("warnings: %q", warnings)
			}

			a.runCommand("CONFIG", "SET", "tls-replication", "yes")
			a.runCommand("REPLICAOF", "127.0.0.1", 0)
			a.runCommand("REPLICAOF", b.ip, port)
			a.waitForLinkError("cannot replicate")
			a.mustFollow(b.asHolder())
		})
	}
}

// TestRestartedPrimaryCoversItsReplica checks in which cases a restarted primary still has all the
// data of its replica. Only then may it be promoted again.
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
			a, b := startReplicatedPair(t, "appendonly yes\nappendfsync "+c.fsync)
			a.getStatus()
			a.runCommand("SET", "k", "after the last mark")
			b.waitToCatchUp(a)
			if c.both {
				// The server refuses to exit while it writes its first append-only file.
				b.waitForInfo("aof_rewrite_in_progress", "0")
				b.sendSignal(syscall.SIGTERM)
				b.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
				must.NoError(t, b.Start(t.Context()))
			}
			a.sendSignal(c.signal)
			a.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
			must.NoError(t, a.Start(t.Context()))
			a.waitForStatus(isEligible)
			if own, replica := a.getStatus().Position, b.getStatus().Position; own.Covers(replica) != c.covers {
				t.Errorf("the former primary has %s, and its replica has %s", own, replica)
			}
		})
	}
}
