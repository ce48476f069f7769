//go:build integration

package patroni

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/qdevice"
	"github.com/quorate/quorate/witness/entry"
)

// TestRollingUpgrade replaces the witnesses one at a time with a build of the next feature level.
// Database writes, quorum votes and etcd writes must continue. The test does not run in parallel with
// others: while one witness is down, a delay of half a second on another one loses the quorum.
func TestRollingUpgrade(t *testing.T) {
	next := lab.BuildNextRelease(t)
	s := witnessStack(t, variant{quorum: true})
	var devices []*qdevice.Device
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for node := uint32(1); node <= 2; node++ {
		d := qdevice.New(CorosyncClusterName, node, []uint32{1, 2}, s.witnesses.Addrs(lab.QnetdPort)...)
		d.Dial, d.ReconnectDelay = s.client.DialTCP, func() time.Duration { return 100 * time.Millisecond }
		devices = append(devices, d)
		running.Go(func() { _ = d.Run(ctx) })
	}
	voted := func(context.Context) error {
		for _, d := range devices {
			if cast := d.CurrentVote(); cast.Vote != wire.ACK {
				return fmt.Errorf("node %d casts %v: %s", d.NodeID, cast.Vote, cast.Reason)
			}
		}
		return nil
	}
	lab.Wait(t, bound, "both nodes have their vote", voted)
	keys := &keyWrites{client: etcdclient.New(t, s.client, s.endpoints...)}
	running.Go(func() { keys.run(ctx) })

	o := s.observe(t)
	start := time.Now()

	for _, n := range s.leaderLast(t) {
		must.Equal(t, must.Get(n.Status(ctx))(t).Level, entry.MaxFeatureLevel, "before the upgrade of", n.Name)
		n.Program = next
		s.restart(t, n)
		s.waitSameDigest(t) // of both versions, and it has its vote
		lab.Wait(t, bound, "both nodes have their vote again", voted)
	}
	for _, n := range s.witnesses.Nodes {
		lab.Wait(t, bound, "the feature level of the next release", func(ctx context.Context) error {
			status, err := n.Status(ctx)
			return cmp.Or(err, lab.ErrorUnless(status.Level == entry.MaxFeatureLevel+1, status))
		})
	}
	s.waitSameDigest(t)
	for _, n := range s.leaderLast(t) { // and once more among equals
		s.restart(t, n)
		s.waitSameDigest(t)
	}
	o.stop()
	cancel()
	running.Wait()
	o.assertNoOutage(t, start)
	o.assertOneWriter(t)
	o.assertNoneLost(t)
	if keys.count == 0 {
		t.Fatal("no key was written")
	}
	t.Logf("ROLLING-UPGRADE keys=%d longest_gap_ms=%d (after %s), failed: %q", keys.count, keys.longest.Milliseconds(), keys.at.Sub(start).Round(time.Second), keys.failed)
	if keys.longest > bound/10 {
		t.Errorf("no key could be written for %s", keys.longest)
	}
}

// restart stops a witness as its supervisor would, and starts it again on the same data.
func (s *stack) restart(t *testing.T, n *lab.Node) {
	t.Helper()
	n.Stop(t)
	s.witnesses.Start(t, n)
}

// leaderLast are the witnesses in the order in which they are upgraded.
func (s *stack) leaderLast(t *testing.T) []*lab.Node {
	t.Helper()
	leader := s.witnesses.WaitLeader(t)
	return append(s.witnesses.Others(leader), leader)
}

// keyWrites puts a key every 10 ms, as a client that knows all witnesses.
type keyWrites struct {
	client *clientv3.Client

	count   int
	longest time.Duration
	at      time.Time
	failed  []string
}

func (k *keyWrites) run(ctx context.Context) {
	var last time.Time
	for ctx.Err() == nil {
		pctx, cancel := context.WithTimeout(ctx, time.Second)
		_, err := k.client.Put(pctx, "/upgrade", fmt.Sprint(k.count))
		cancel()
		if err != nil {
			k.failed = append(k.failed, fmt.Sprintf("%s: %v", time.Now().Format(time.TimeOnly), err))
			continue
		}
		now := time.Now()
		if gap := now.Sub(last); !last.IsZero() && gap > k.longest {
			k.longest, k.at = gap, now
		}
		last = now
		k.count++
		time.Sleep(10 * time.Millisecond)
	}
}
