package forecast_test

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
)

// TestLossIsNotRuledOutByAnUnconfirmedSyncKey covers the cases in which /sync names a standby,
// although the primary may commit without it.
func TestLossIsNotRuledOutByAnUnconfirmedSyncKey(t *testing.T) {
	rulesOutLoss := func(l *memlog.Log) bool {
		hostFailure := forecast.Compute(l.View(), l.DemoCluster(), nil).Scenarios[0]
		return strings.Contains(hostFailure.Summary, "No synchronously replicated write would be lost")
	}
	t.Run("Patroni 3 restarts in a cluster without fencing", func(t *testing.T) {
		withoutFencing := func(c *cluster.ClusterSpec) { c.Fencing = cluster.FencingNone }
		l := enableSynchronousMode(newDemo(t, withoutFencing, putReplica(2, 5000, "")), "pg2")
		must.Equal(t, rulesOutLoss(l), true, "before the restart")
		l.MustApply(cluster.LeaseGrant{ID: 11, TTL: 30}, memlog.PutDemoKey("leader", "pg1", 11),
			memlog.PutDemoKey("members/pg1", `{"role":"master","state":"running","version":"3.0.2"}`, 11))
		must.Equal(t, rulesOutLoss(l), false, "after the restart")
		l.MustApply(memlog.PutDemoKey("sync", `{"leader":"pg1","sync_standby":"pg2"}`, 0))
		must.Equal(t, rulesOutLoss(l), true, "after Patroni has written the key again")
	})
	t.Run("synchronous_commit was just turned on", func(t *testing.T) {
		l := enableSynchronousMode(newDemo(t, nil, putReplica(2, 5000, "")), "pg2")
		must.Equal(t, rulesOutLoss(l), true, "before the change")
		l.MustApply(memlog.PutDemoKey("config",
			`{"synchronous_mode":true,"postgresql":{"parameters":{"synchronous_commit":"local"}}}`, 0))
		must.Equal(t, rulesOutLoss(enableSynchronousMode(l, "pg2")), false, "after the change")
	})
}
