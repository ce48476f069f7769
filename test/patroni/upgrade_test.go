//go:build integration

package patroni

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/baseline"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/qdevice"
	"github.com/quorate/quorate/witness/entry"
)

// TestRollingUpgrade starts the witnesses of the baseline commit, and replaces them one at a time
// with a build of this tree that has the next feature level. Database writes, quorum votes and etcd
// writes must continue. The test does not run in parallel with others: while one witness is down, a
// delay of half a second on another one loses the quorum.
func TestRollingUpgrade(t *testing.T) {
	oldLevel := baseline.FeatureLevel(t)
	next := lab.Build(t, "cmd/witnessd")
	if oldLevel == entry.MaxFeatureLevel {
		next = lab.BuildNextRelease(t)
	}
	s := newWitnessStack(t, stackOptions{withCorosync: true, commit: lab.BaselineCommit(t)})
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
	checkVotes := func(context.Context) error {
		for _, d := range devices {
			if vote := d.CurrentVote(); vote.Vote != wire.ACK {
				return fmt.Errorf("node %d casts %v: %s", d.NodeID, vote.Vote, vote.Reason)
			}
		}
		return nil
	}
	lab.Wait(t, waitTimeout, "both nodes have their vote", checkVotes)
	keys := &keyWriter{client: etcdclient.New(t, s.client, s.endpoints...)}
	running.Go(func() { keys.run(ctx) })

	o := s.startProbes(t)
	start := time.Now()

	for _, n := range s.witnessesWithLeaderLast(t) {
		must.Equal(t, must.Get(n.Status(ctx))(t).Level, oldLevel, "before the upgrade of", n.Name)
		n.Program = next
		s.restartWitness(t, n)
		s.waitSameDigest(t) // Both versions must agree, and the restarted witness must be a voter.
		lab.Wait(t, waitTimeout, "both nodes have their vote again", checkVotes)
	}
	for _, n := range s.witnesses.Nodes {
		lab.Wait(t, waitTimeout, "the feature level of the next release", func(ctx context.Context) error {
			status, err := n.Status(ctx)
			if err != nil {
				return err
			}
			return lab.ErrorUnless(status.Level == oldLevel+1, status)
		})
	}
	s.waitSameDigest(t)
	// Restart each witness once more, now that all run the same version.
	for _, n := range s.witnessesWithLeaderLast(t) {
		s.restartWitness(t, n)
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
	t.Logf("ROLLING-UPGRADE keys=%d longest_gap_ms=%d (after %s), failed: %q",
		keys.count, keys.longestGap.Milliseconds(), keys.longestGapEnd.Sub(start).Round(time.Second), keys.failed)
	if keys.longestGap > waitTimeout/10 {
		t.Errorf("no key could be written for %s", keys.longestGap)
	}
}

// restartWitness stops a witness as its supervisor would, and starts it again with the same data.
func (s *stack) restartWitness(t *testing.T, n *lab.Node) {
	t.Helper()
	n.Stop(t)
	s.witnesses.Start(t, n)
}

// witnessesWithLeaderLast returns the witnesses in the order of the upgrade, with the Raft leader
// last.
func (s *stack) witnessesWithLeaderLast(t *testing.T) []*lab.Node {
	t.Helper()
	leader := s.witnesses.WaitLeader(t)
	return append(s.witnesses.Others(leader), leader)
}

// keyWriter writes an etcd key every 10 ms through a client that knows all witnesses. It records
// the failures and the longest gap between two writes.
type keyWriter struct {
	client *clientv3.Client

	count         int
	longestGap    time.Duration
	longestGapEnd time.Time
	failed        []string
}

func (k *keyWriter) run(ctx context.Context) {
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
		if gap := now.Sub(last); !last.IsZero() && gap > k.longestGap {
			k.longestGap = gap
			k.longestGapEnd = now
		}
		last = now
		k.count++
		time.Sleep(10 * time.Millisecond)
	}
}
