//go:build integration

package valkey

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/witness/agent/driver/valkey"
	"github.com/quorate/quorate/witness/api"
)

// A new primary lists its earlier replication IDs in the position key, and removes them when a
// replica is online. These tests change the primary before the witnesses know of that removal.

// TestFailoverAfterEarlierIDsAreRemoved cuts the primary's power after the replica has received the
// removal, but before its agent has reported it.
func TestFailoverAfterEarlierIDsAreRemoved(t *testing.T) {
	t.Parallel()
	p, primary := openPairWithEarlierIDs(t)
	replica := primary.Peer
	replica.Agent.Signal(syscall.SIGSTOP)
	primary.Agent.Signal(syscall.SIGCONT)
	lab.Wait(t, lab.DefaultTimeout, "the removal of the earlier IDs", func(ctx context.Context) error {
		position, err := readPositionKey(ctx, replica)
		return errors.Join(err, lab.ErrorUnless(len(position) == 1, position))
	})
	p.CutPower(t, primary)
	failedAt := time.Now()
	replica.Agent.Signal(syscall.SIGCONT)
	lab.Wait(t, lab.DefaultTimeout, "the failover", func(context.Context) error {
		return p.Client.CheckAckedSince(failedAt, replica.Name)
	})
}

// TestSwitchoverWhileEarlierIDsAreRemoved requests a switchover before the removal.
func TestSwitchoverWhileEarlierIDsAreRemoved(t *testing.T) {
	t.Parallel()
	p, primary := openPairWithEarlierIDs(t)
	time.AfterFunc(500*time.Millisecond, func() { primary.Agent.Signal(syscall.SIGCONT) })
	p.Witnesses.Ctl(t, "switchover", pairs.LeaseName, "--by", "anna", "--reason", "a test")
	must.Equal(t, p.Heal(t).Name, primary.Peer.Name, "as the primary")
	p.CheckInvariants(t)
}

// openPairWithEarlierIDs returns a new pair whose replica has reported the primary's earlier
// replication IDs. The primary's agent is frozen, so that it cannot remove them.
func openPairWithEarlierIDs(t *testing.T) (p *pairs.Pair, primary *pairs.Member) {
	// The delay of the first synchronization leaves time to freeze the agent.
	s := &service{settings: "appendonly yes\nrepl-diskless-sync yes\nrepl-diskless-sync-delay 3"}
	p = pairs.Prepare(t, pairs.Options{Service: s, Port: port, TTL: 20 * time.Second})
	for _, m := range p.Members {
		m.StartAgent(t)
	}
	primary = lab.WaitValue(t, lab.DefaultTimeout, "the first synchronization to start",
		func(ctx context.Context) (*pairs.Member, error) {
			view, err := p.View(ctx)
			if err != nil || view.Primary == "" {
				return nil, errors.Join(err, errors.New("there is no primary"))
			}
			m := p.Member(view.Primary)
			info, err := redis.String(sendCommand(ctx, m.Dir, "INFO", "replication"))
			return m, errors.Join(err, lab.ErrorUnless(strings.Contains(info, "state=wait_bgsave"), info))
		})
	primary.Agent.Signal(syscall.SIGSTOP)
	pairs.WaitReady(t, p.Witnesses, pairs.LeaseName, primary.Peer.Name)
	position := must.Get(readPositionKey(t.Context(), primary.Peer))(t)
	must.NoError(t, lab.ErrorUnless(len(position) > 1, "the position key has no earlier ID"))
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
