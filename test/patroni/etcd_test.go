//go:build integration

package patroni

import (
	"testing"
	"time"
)

// TestEtcdBaseline validates the test environment. With a real etcd, the probes that all other
// tests use must observe Patroni's known behavior.
func TestEtcdBaseline(t *testing.T) {
	t.Parallel()
	s := newEtcdStack(t)

	t.Run("planned switchover", func(t *testing.T) { t.Logf("write outage %.3f s", s.measureSwitchover(t)) })

	t.Run("power loss of the primary", func(t *testing.T) {
		o := s.startProbes(t)
		old := s.currentLeader(t)
		start := time.Now()
		old.Host.KillAll(t)
		o.waitWrite(t, start, "writes on another host", ackedByOtherThan(old))
		o.stop()
		released, err := o.keys.ReleasedFrom(old.Name, start)
		if err != nil {
			t.Error(err)
		}
		releasedAfter := released.At.Sub(start).Round(time.Millisecond)
		t.Logf("leader key gone after %s, write outage %s, %d of %d acknowledged rows lost",
			releasedAfter, o.outageAt(start), o.countLostRows(t), len(o.writes.Acked()))
		o.assertOneWriter(t)
		s.cluster.Start(t, old)
		s.cluster.WaitHealthy(t)
	})
}
