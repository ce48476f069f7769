//go:build integration

package patroni

import (
	"testing"
	"time"
)

// TestPrimaryReturnsDuringBlockedFailover isolates the primary for longer than its TTL while its
// BMC is unreachable, which blocks the failover, and then reconnects it. No other member was
// promoted in the meantime, so the unmodified Patroni must regain its leader key automatically, in
// the same epoch.
func TestPrimaryReturnsDuringBlockedFailover(t *testing.T) {
	t.Parallel()
	s := newWitnessStack(t, stackOptions{})
	o := s.startProbes(t)
	before := s.getClusterView(t)
	old := s.currentLeader(t)
	s.lab.Isolate(t, s.bmcs[old.Name].Host)
	s.lab.Isolate(t, old.Host)
	s.witnesses.WaitView(t, "the cluster to be held", func(v ClusterView) bool { return v.IsBlocked() })
	healed := time.Now()
	s.lab.Heal(t, old.Host)
	after := s.witnesses.WaitView(t, old.Name+" to hold its key with a live lease", func(v ClusterView) bool {
		return v.IsServing()
	})
	assertPrimary(t, after, old.Name, before.Epoch)
	o.waitWrite(t, time.Now(), "writes on "+old.Name, ackedBy(old))
	o.stop()
	t.Logf("writes again %s after the network healed", o.outageAt(healed).To.Sub(healed).Round(time.Millisecond))
	o.assertOneWriter(t)
	// The time until writes resume is not a separate transition.
	assertPhases(t, s.waitForFinishedTransition(t), "failover", "lease-lost", "reinstated")
}
