package patroni_test

import (
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// fencePrimary lets the lease of pg1 expire, and confirms the power-off of its host.
func fencePrimary(t *testing.T, deviceIsTested bool) *memlog.Log {
	l := memlog.NewBootstrapped(t)
	l.SetUpPatroni(t, "")
	if deviceIsTested {
		tested := host.Observation{Host: "h1", Kind: host.SignalPower, Device: "bmc", FollowsHost: true}
		l.MustApply(host.Observe{Witness: "w1", Items: []host.Observation{tested}})
	}
	l.ExpireLease(t, 1)
	l.MustApply(cluster.DecisionCmd{Decision: *witness.Decide(l.View())})
	action := l.State().PendingActions()[0].ID
	l.MustApply(cluster.ActionResult{
		Action:       action,
		Outcome:      cluster.OutcomeConfirmed,
		EvidenceKind: host.EvidenceObservedOff,
	})
	must.Equal(t, l.DemoCluster().Primary, "", "as the primary")
	return l
}

func readOldPrimaryKey(l *memlog.Log) *kv.KeyValue {
	return l.State().KV.Get(l.DemoCluster().Spec.Prefix() + "members/pg1")
}

func TestStandbysSkipAFencedPrimaryUntilOneIsPromoted(t *testing.T) {
	l := fencePrimary(t, true)
	marker := readOldPrimaryKey(l)
	must.Contain(t, string(marker.Value), `"nofailover":true`, `"state":"stopped"`)
	must.Equal(t, marker.ModRevision < l.State().KV.Revision(), true, "for: the marker precedes the release")
	must.Equal(t, l.DemoCluster().MemberNamed("pg1"), nil, "as the member that reports")
	must.Equal(t, l.State().Host("h1").Fenced, true, "for: the host is still fenced")

	l.MustApply(memlog.PutDemoKey("leader", "pg2", 2))
	must.Equal(t, readOldPrimaryKey(l), nil, "as the key after the promotion")
}

// An untested device may have powered off another machine, so Patroni's own check must stay.
func TestStandbysQueryAPrimaryThatAnUntestedDeviceFenced(t *testing.T) {
	must.Equal(t, readOldPrimaryKey(fencePrimary(t, false)), nil)
}

func TestFencedPrimaryThatReturnsReplacesItsMarker(t *testing.T) {
	l := fencePrimary(t, true)
	l.MustApply(cluster.LeaseGrant{ID: 9, TTL: 30},
		memlog.PutDemoKey("members/pg1", `{"role":"replica","state":"running"}`, 9))
	l.MustApply(memlog.PutDemoKey("leader", "pg2", 2))
	must.Equal(t, readOldPrimaryKey(l).Lease, 9)
	must.Equal(t, l.State().Host("h1").Fenced, false, "for: the host is fenced")
}
