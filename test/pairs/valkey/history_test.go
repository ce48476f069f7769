//go:build integration

package valkey

import (
	"context"
	"encoding/json"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/driver/valkey"
	"github.com/quorate/quorate/witness/api"
)

// A new primary lists its earlier replication IDs in the position key, and removes them later. The
// first two tests change the primary before the replica's agent has reported that removal.

func TestFailoverAfterEarlierIDsAreRemoved(t *testing.T) {
	t.Parallel()
	p, primary := openPairWithUnreportedRemoval(t)
	primary.Host.KillAll(t) // The replica sees that its connection is closed.
	p.CutPower(t, primary)
	failedAt := time.Now()
	primary.Peer.Agent.Signal(syscall.SIGCONT)
	lab.Wait(t, lab.DefaultTimeout, "the failover", func(context.Context) error {
		return p.Client.CheckAckedSince(failedAt, primary.Peer.Name)
	})
}

func TestSwitchoverAfterEarlierIDsAreRemoved(t *testing.T) {
	t.Parallel()
	p, primary := openPairWithUnreportedRemoval(t)
	finished := make(chan error, 1)
	go func() {
		_, err := p.Witnesses.TryCtl(t.Context(), "switchover", pairs.LeaseName, "--by", "anna", "--reason", "a test")
		finished <- err
	}()
	lab.Wait(t, lab.DefaultTimeout, "the primary to release its lease", func(ctx context.Context) error {
		view, err := p.View(ctx)
		return errors.Join(err, lab.ErrorUnless(view.Primary == "", view))
	})
	primary.Peer.Agent.Signal(syscall.SIGCONT)
	must.NoError(t, <-finished)
	must.Equal(t, p.Heal(t).Name, primary.Peer.Name, "as the primary")
	p.CheckInvariants(t)
}

// TestEarlierIDsAreKeptUntilTheNewIDIsReported checks that a primary still covers the position that the
// witnesses know, although its ID changes when its first replica connects.
func TestEarlierIDsAreKeptUntilTheNewIDIsReported(t *testing.T) {
	a, b, known := startPairWithEarlierIDs(t)
	now := a.getStatus()
	if now.CurrentHistory == known.CurrentHistory || !now.Position.Covers(known.Position) {
		t.Errorf("the position changed from %s to %s", known.Position, now.Position)
	}
	must.Equal(t, b.getStatus().CurrentHistory, now.CurrentHistory, "as the replica's history")

	a.isCutOff = false
	a.waitForStatus(func(s driver.Status) bool { return len(s.Position) == 1 && s.Position[now.CurrentHistory] > 0 })
}

// TestRestartedPrimaryCoversEarlierIDs restarts both servers after the replica has missed the removal.
func TestRestartedPrimaryCoversEarlierIDs(t *testing.T) {
	a, b, _ := startPairWithEarlierIDs(t)
	b.waitForInfo("aof_rewrite_in_progress", "0")
	b.sendSignal(syscall.SIGSTOP)
	a.isCutOff = false
	a.waitForStatus(func(s driver.Status) bool { return len(s.Position) == 1 })
	a.restartServer(syscall.SIGKILL)
	b.sendSignal(syscall.SIGKILL)
	b.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
	must.NoError(t, b.Start(t.Context()))
	replica := b.waitForStatus(isEligible)
	must.NoError(t, lab.ErrorUnless(len(replica.Position) > 2, "the replica has no earlier ID"))
	a.waitForStatus(func(s driver.Status) bool { return s.HasAllWrites && s.Position.Covers(replica.Position) })
}

// startPairWithEarlierIDs returns a primary that is cut off from the witnesses, and its replica. known
// is the status of the primary before the replica connected.
func startPairWithEarlierIDs(t *testing.T) (a, b *node, known driver.Status) {
	a, b = startTwoNodes(t, "appendonly yes\nappendfsync always", valkey.Config{})
	holder := a.mustPromote(1)
	known = a.waitForStatus(isEligible)
	a.isCutOff = true
	b.mustFollow(holder)
	b.waitToCatchUp(a)
	return a, b, known
}

// openPairWithUnreportedRemoval returns a new pair whose replica has reported the primary's earlier
// replication IDs, but not their removal. The replica's agent is frozen.
func openPairWithUnreportedRemoval(t *testing.T) (p *pairs.Pair, primary *pairs.Member) {
	s := &service{settings: "appendonly yes\nrepl-diskless-sync yes\nrepl-diskless-sync-delay 3"}
	p = pairs.Prepare(t, pairs.Options{Service: s, Port: port, TTL: 20 * time.Second})
	for _, m := range p.Members {
		m.StartAgent(t)
	}
	// The primary gets a new ID when its first replica connects. Its agent is frozen during the
	// synchronization, so that the replica certainly receives both IDs.
	primary = lab.WaitValue(t, lab.DefaultTimeout, "a second ID in the position key",
		func(ctx context.Context) (*pairs.Member, error) {
			view, err := p.View(ctx)
			if err != nil || view.Primary == "" {
				return nil, errors.Join(err, errors.New("there is no primary"))
			}
			m := p.Member(view.Primary)
			position, err := readPositionKey(ctx, m)
			return m, errors.Join(err, lab.ErrorUnless(len(position) > 1, position))
		})
	replica := primary.Peer
	primary.Agent.Signal(syscall.SIGSTOP)
	pairs.WaitReady(t, p.Witnesses, pairs.LeaseName, replica.Name)
	replica.Agent.Signal(syscall.SIGSTOP)
	position := must.Get(readPositionKey(t.Context(), replica))(t)
	must.NoError(t, lab.ErrorUnless(len(position) > 1, "the position key has no earlier ID"))

	// An eviction of the key removes the earlier IDs at once.
	must.Get(sendCommand(t.Context(), primary.Dir, "DEL", valkey.PositionKey))(t)
	primary.Agent.Signal(syscall.SIGCONT)
	lab.Wait(t, lab.DefaultTimeout, "the removal of the earlier IDs", func(ctx context.Context) error {
		position, err := readPositionKey(ctx, replica)
		return errors.Join(err, lab.ErrorUnless(len(position) == 1, position))
	})
	return p, primary
}

// readPositionKey returns the position that is stored in the position key on a member's server.
func readPositionKey(ctx context.Context, m *pairs.Member) (api.Position, error) {
	text, err := redis.Bytes(sendCommand(ctx, m.Dir, "GET", valkey.PositionKey))
	if err != nil {
		return nil, err
	}
	var mark struct{ Position api.Position }
	err = json.Unmarshal(text, &mark)
	return mark.Position, err
}
