//go:build integration

package patroni

import (
	"testing"
	"time"
)

// TestHolderReturnsToAHeldCluster cuts the primary off for longer than its TTL
// while its BMC is silent, and then lets it back: nobody was granted meanwhile,
// so it must take up its key again, with the same epoch, by what an unmodified
// Patroni does by itself.
func TestHolderReturnsToAHeldCluster(t *testing.T) {
	t.Parallel()
	s := witnessStack(t, variant{})
	o := s.observe(t)
	before := s.view(t)
	old := s.leader(t)
	s.lab.Isolate(t, s.bmcs[old.Name].Host)
	s.lab.Isolate(t, old.Host)
	s.witnesses.WaitView(t, "the cluster to be held", func(v ClusterView) bool { return v.IsBlocked() })
	healed := time.Now()
	s.lab.Heal(t, old.Host)
	after := s.witnesses.WaitView(t, old.Name+" to hold its key with a live lease", func(v ClusterView) bool { return v.IsServing() })
	assertHolder(t, after, old.Name, before.Epoch)
	o.waitWrite(t, time.Now(), "writes on "+old.Name, on(old))
	o.stop()
	t.Logf("writes again %s after the network healed", o.outageAt(healed).To.Sub(healed).Round(time.Millisecond))
	o.assertOneWriter(t)
	assertPhases(t, s.lastRun(t), "failover", "lease-lost", "reinstated") // and no run of its own for the time until it writes again
}
