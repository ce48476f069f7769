//go:build integration

package patroni

import (
	"testing"
	"time"
)

// TestEtcdBaseline keeps the laboratory honest: over a real etcd, Patroni must
// do what it is known to do, seen by the same probes as in every other case.
func TestEtcdBaseline(t *testing.T) {
	t.Parallel()
	s := etcdStack(t)

	t.Run("planned switchover", func(t *testing.T) { t.Logf("write outage %.3f s", s.switchover(t)) })

	t.Run("power loss of the primary", func(t *testing.T) {
		o := s.observe(t)
		old := s.leader(t)
		start := time.Now()
		old.Host.KillAll(t)
		o.waitWrite(t, start, "writes on another host", elsewhere(old))
		o.stop()
		released, err := o.keys.ReleasedFrom(old.Name, start)
		if err != nil {
			t.Error(err)
		}
		t.Logf("leader key gone after %s, write outage %s, %d of %d acknowledged rows lost",
			released.At.Sub(start).Round(time.Millisecond), o.outageAt(start), o.lost(t), len(o.writes.Acked()))
		o.assertOneWriter(t)
		s.cluster.Start(t, old)
		s.cluster.WaitHealthy(t)
	})
}
