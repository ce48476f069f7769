//go:build integration

package valkey

import (
	"context"
	"errors"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/witness/agent/driver"
)

// TestRestartDuringMaintenance checks that an operator can restart both servers of a paused cluster
// in turn, without a failover or data loss, while a client keeps writing.
func TestRestartDuringMaintenance(t *testing.T) {
	for name, s := range map[string]*service{
		"append-only file": {settings: "appendonly yes"},
		"synchronous":      {settings: "appendonly yes", synchronous: true},
		"snapshot":         {settings: "save 3600 1"},
	} {
		t.Run(name, func(t *testing.T) {
			p := pairs.Open(t, pairs.Options{Service: s, Port: port, TTL: 10 * time.Second, RealClock: true})
			primary := p.Heal(t)
			must.Get(p.Witnesses.TryCtl(t.Context(), "cluster", "pause", pairs.LeaseName, "--reason", "upgrade"))(t)
			time.Sleep(p.TTL / 2) // The agents learn about the pause with their next report.
			for _, m := range []*pairs.Member{primary.Peer, primary} {
				pid := s.PID(m)
				m.Signal(t, syscall.SIGTERM, pid)
				lab.WaitFor(t, lab.DefaultTimeout, "the server to exit", func() bool {
					return !slices.Contains(must.Get(m.Host.PIDs())(t), pid)
				})
				time.Sleep(p.TTL / 2)
				must.Equal(t, s.PID(m), 0, "as the process of a server that must stay stopped")
				m.Host.Run(t, append(writeServerConfig(t, m.Dir, m.Host.IP(), s.settings), parkedArgs...)...)
				started := time.Now()
				lab.Wait(t, lab.DefaultTimeout, "a write on "+primary.Name, func(context.Context) error {
					return p.Client.CheckAckedSince(started, primary.Name)
				})
				must.Equal(t, p.Heal(t).Name, primary.Name, "as the primary")
			}
			must.Get(p.Witnesses.TryCtl(t.Context(), "cluster", "resume", pairs.LeaseName, "--reason", "upgraded"))(t)
			if loss := p.CheckInvariants(t); len(loss.Reported) > 0 {
				t.Errorf("no write was lost, but the witnesses report %q", loss.Reported)
			}
		})
	}
}

// TestBothHostsLosePower checks that the primary is promoted again, without data loss, after both
// hosts lose power. After a restart, both servers know only the last position marker that the
// driver wrote. The witnesses know a later offset of the replica, which the primary has on its disk
// if it syncs every write.
func TestBothHostsLosePower(t *testing.T) {
	s := &service{settings: "appendonly yes\nappendfsync always", synchronous: true}
	p := pairs.Open(t, pairs.Options{Service: s, Port: port, ClusterYAML: "fencing: self, self_fencing: software"})
	primary := p.Heal(t)
	p.Witnesses.Ctl(t, "cluster", "pause", pairs.LeaseName, "--reason", "the replica must not take over")
	p.CutPower(t, primary)
	lab.Wait(t, lab.DefaultTimeout, "the lease to end", func(ctx context.Context) error {
		view, err := p.View(ctx)
		if err != nil {
			return err
		}
		return lab.ErrorUnless(view.Primary == "", view)
	})
	p.CutPower(t, primary.Peer)
	lab.Wait(t, lab.DefaultTimeout, "the session of the replica to end", func(ctx context.Context) error {
		_, err := p.Witnesses.TryCtl(ctx, "cluster", "resume", pairs.LeaseName, "--timeout", "0s", "--reason",
			"both are down")
		view, _ := p.View(ctx)
		if err != nil {
			return err
		}
		areBothDown := len(view.Members) > 0 && !view.Members[0].Ready && !view.Members[1].Ready
		return lab.ErrorUnless(areBothDown, view)
	})
	must.Equal(t, p.Heal(t).Name, primary.Name, "as the primary")
	if loss := p.CheckInvariants(t); len(loss.Reported) > 0 {
		t.Errorf("no write was lost, but the witnesses report %q", loss.Reported)
	}
}

// TestRestartedPrimaryKeepsItsPosition checks that the position of a restarted primary does not go
// back when its replica restarts too. The witnesses refuse a member whose position goes back.
func TestRestartedPrimaryKeepsItsPosition(t *testing.T) {
	a, b := startReplicatedPair(t, "appendonly yes\nappendfsync always")
	a.getStatus()
	a.runCommand("SET", "k", "after the last mark")
	b.waitToCatchUp(a)
	b.waitForInfo("aof_rewrite_in_progress", "0")
	before := a.restartServer(syscall.SIGKILL)
	b.restartServer(syscall.SIGKILL)
	a.waitForStatus(isEligible) // This also queries the replica.
	if after := a.getStatus(); !after.Position.Covers(before.Position) {
		t.Errorf("the position went back to %s from %s", after.Position, before.Position)
	}
}

// TestOutdatedEpochCausesNoLossReport checks that a replica reports no data loss if the primary is
// restarted and promoted again before the replica's agent learns about the new epoch.
func TestOutdatedEpochCausesNoLossReport(t *testing.T) {
	a, b := startReplicatedPair(t, "appendonly yes")
	a.getStatus()
	b.waitToCatchUp(a)
	b.waitForInfo("aof_rewrite_in_progress", "0")
	b.restartServer(syscall.SIGTERM)
	a.restartServer(syscall.SIGTERM)
	a.mustPromote(2)
	if lost := b.mustFollow(a.asHolder()); lost != "" {
		t.Errorf("no write was lost, but the replica reports %q", lost)
	}
}

// TestRestoredPrimaryIsBehindItsReplica checks that a primary whose append-only file was replaced
// by a backup does not claim to have the data of its replica.
func TestRestoredPrimaryIsBehindItsReplica(t *testing.T) {
	a, b := startReplicatedPair(t, "appendonly yes")
	aof, backup := a.dir+"/appendonlydir", a.dir+"/backup"
	must.NoError(t, os.CopyFS(backup, os.DirFS(aof)))
	a.runCommand("SET", "k", "after the backup")
	b.waitToCatchUp(a)
	a.sendSignal(syscall.SIGTERM)
	a.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
	must.NoError(t, errors.Join(os.RemoveAll(aof), os.Rename(backup, aof)))
	must.NoError(t, a.Start(t.Context()))
	a.waitForStatus(isEligible)
	if own, replica := a.getStatus().Position, b.getStatus().Position; own.Covers(replica) {
		t.Errorf("the restored primary is at %s, and its replica at %s", own, replica)
	}
}
