package lease_test

import (
	"testing"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/host"
)

// newShards returns the clusters one and two, each with its primary on host a and a standby on host
// b.
func newShards(t *testing.T, edits ...func(*cluster.ClusterSpec)) *testEnv {
	env := newTestEnv(t, leaseSpec("one", "ab", edits...), leaseSpec("two", "ab", edits...))
	env.expectAcquire("one/b", lease.MemberReport{}, "")
	env.expectAcquire("two/a", lease.MemberReport{}, "")
	env.expectRenewal("two/a", ready, api.LeaseActionAcquire)
	for _, name := range []string{"one", "two"} {
		env.expectAcquire(name+"/a", ready, "holds")
		env.expectRenewal(name+"/a", serving, api.LeaseActionServe)
		env.expectAcquire(name+"/b", ready, "a is the primary")
	}
	return env
}

func TestOnePowerOffReleasesAllShards(t *testing.T) {
	env := newShards(t)
	env.expectRenewal("one/b", lease.MemberReport{}, api.LeaseActionFollow)
	env.expireAndFence("two/a")
	env.expectPrimary("two", "a", "host a cannot be fenced, because that would cause an outage of cluster one. "+
		"The host also runs the healthy primary of one")
	env.expectRenewal("one/b", ready, api.LeaseActionFollow)
	env.runDecisions(cluster.OutcomeConfirmed)
	// If the device controlled another machine, the primary of cluster one would keep running.
	env.expectPrimary("two", "a", "the fence device of a is untested and might control another machine. Host a may")
	env.advanceTime(ttl)
	env.runDecisions("")
	env.MustApply(cluster.ActionResult{
		Action:       env.State().PendingActions()[0].ID,
		Executor:     "w1",
		Outcome:      cluster.OutcomeConfirmed,
		EvidenceKind: host.EvidenceObservedOff,
		Paths: []host.Observation{
			{Kind: host.SignalFence, Host: "a", Device: "bmc"},
			{Kind: host.SignalPower, Host: "a", Device: "bmc", FollowsHost: true},
		},
	})
	env.expectPrimary("two", "", "")
	env.expectAcquire("one/b", ready, "holds")
	env.expectAcquire("two/b", ready, "holds")
}

func TestShardsShareTheirAttempts(t *testing.T) {
	env := newShards(t)
	env.expireSessions("one/a", "two/a")
	env.runDecisions(cluster.OutcomeUnknown)
	offs := env.State().Host("a").PowerOffTimes
	one := env.State().Cluster("one").PendingFence
	two := env.State().Cluster("two").PendingFence
	if len(offs) != 1 || one.Attempts+two.Attempts != 1 {
		t.Errorf("%v, %+v, %+v", offs, one, two)
	}
}

// Each of these requests would be allowed if only the first cluster on the host were checked.
func TestRequestsAreCheckedAgainstEachShard(t *testing.T) {
	env := newShards(t)
	env.MustApply(env.newRelease("one/a", ready))
	env.expectAcquire("one/b", ready, "holds")
	for rule, r := range map[string]cluster.Request{
		"fence.primary":      {Kind: cluster.RequestFenceOff, Host: "a"},
		"confirm.live-lease": {Kind: cluster.RequestConfirmOff, Host: "a"},
		"fence.vote": {
			Kind:      cluster.RequestFenceOff,
			Host:      "a",
			Requester: "b",
			Override:  []string{"fence.primary"},
		},
	} {
		if got := env.submitRequest(r); got.Rule != rule {
			t.Errorf("want %s, got %+v", rule, got)
		}
	}
}

func TestNoSessionStartsDuringAPowerOff(t *testing.T) {
	env := newShards(t)
	stopped := env.newRelease("two/a", ready)
	env.expireSessions("one/a", "two/a")
	env.runDecisions("")
	env.MustApply(stopped)
	again := env.newUpdate("two/a", ready)
	again.Acquire = true
	env.ExpectRejected(again, "being fenced")
	env.runDecisions(cluster.OutcomeConfirmed)
	env.expectAcquire("one/b", ready, "holds")
}

func TestColocationGroupIsAddedToRunningLeases(t *testing.T) {
	env := newShards(t)
	env.MustApply(env.newRelease("two/a", ready))
	env.expectAcquire("two/b", ready, "holds")
	group := func(c *cluster.ClusterSpec) { c.ColocationGroup = "web" }
	env.MustApply(witness.Configure{Config: newConfig(leaseSpec("one", "ab", group), leaseSpec("two", "ab", group))})
	env.expectRenewal("one/a", serving, api.LeaseActionServe)
	env.expectRenewal("two/b", serving, api.LeaseActionRelease)
}

func TestAGroupStaysTogether(t *testing.T) {
	env := newShards(t, func(c *cluster.ClusterSpec) { c.ColocationGroup = "web" })
	env.MustApply(env.newRelease("one/a", lease.MemberReport{Reason: "it has crashed"}))
	env.expectAcquire("one/b", ready, "the primary of cluster two is on a. All primaries of the colocation group")
	env.expectRenewal("two/a", serving, api.LeaseActionRelease)
	env.MustApply(env.newRelease("two/a", ready))
	env.expectAcquire("two/a", ready, "the colocated cluster one would also have to fail over to host a. "+
		"Its member there is not eligible: it has crashed")
	env.expectAcquire("two/b", ready, "holds")
	env.expectAcquire("one/a", ready, "the primary of cluster two is on b. All primaries of the colocation group")
	env.expectAcquire("one/b", ready, "holds")

	env.submitRequest(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "two"})
	env.advanceTime(ttl / 3)
	env.expectRenewal("one/b", serving, api.LeaseActionRelease)
	env.MustApply(env.newRelease("one/b", ready))
	env.expectAcquire("one/b", ready, "a is preferred")
	env.MustApply(env.newRelease("two/b", ready))
	env.expectAcquire("one/a", ready, "holds")
	env.expectAcquire("two/a", ready, "holds")
}
