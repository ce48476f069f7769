package lease_test

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// TestHealthIgnoresLostReplicas checks the time between the failure of a replica's host and the
// expiry of its session.
func TestHealthIgnoresLostReplicas(t *testing.T) {
	env := newDatabase(t, "abc", "")
	env.testDevice("a")
	env.MustApply(host.Observe{
		Witness: "w1", Items: []host.Observation{{Kind: host.SignalFence, Host: "a", Device: "bmc"}},
	})
	checkSuccessor := func(failed ...string) error {
		return lease.Kind{}.CheckSuccessor(env.View().Clusters(), env.State().Cluster("db"),
			&cluster.Failure{Hosts: failed})
	}
	if err := checkSuccessor("a", "b"); err != nil {
		t.Fatalf("c is running, but cannot take over: %v", err)
	}

	env.reportHostDown("c")
	if h := env.View().Health("db"); !h.Status.OK() {
		t.Errorf("b can still take over, but the health is %+v", h)
	}
	if checkSuccessor("a", "b") == nil {
		t.Error("the lost replica c counts as the successor of a and b")
	}

	env.reportHostDown("b")
	h := env.View().Health("db")
	namesReplica := strings.Contains(h.Reason, "b is not eligible: it is not connected to the witnesses")
	if h.Cause != health.CauseNoCandidate || !namesReplica || len(h.NextSteps) == 0 {
		t.Errorf("both replicas are lost, but the health is %+v", h)
	}
	if f := forecast.Compute(env.View(), env.State().Cluster("db"), nil); f.Outcome != forecast.Down {
		t.Errorf("both replicas are lost, but the forecast is %q", f.Summary)
	}
}

// TestHealthWithLostSynchronousReplica checks that one lost replica is enough to block a failover,
// because it may have the only copy of an acknowledged write.
func TestHealthWithLostSynchronousReplica(t *testing.T) {
	env := newDatabase(t, "abc", api.ModeSync)
	env.reportHostDown("c")
	const reason = "it could lack acknowledged writes that only c has received"
	if h := env.View().Health("db"); h.Cause != health.CauseNoCandidate || !strings.Contains(h.Reason, reason) {
		t.Errorf("the health is %+v", h)
	}
	f := forecast.Compute(env.View(), env.State().Cluster("db"), nil)
	if f.Outcome != forecast.Down || !strings.Contains(f.Summary, reason) {
		t.Errorf("the forecast is %q", f.Summary)
	}
}
