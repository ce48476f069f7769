package lease_test

import (
	"testing"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/host"
)

// shards has one and two held on a, and standing by on b.
func shards(t *testing.T, edits ...func(*cluster.ClusterSpec)) *world {
	w := open(t, spec("one", "ab", edits...), spec("two", "ab", edits...))
	w.asks("one/b", lease.MemberReport{}, "")
	w.asks("two/a", lease.MemberReport{}, "")
	w.renews("two/a", ready, api.LeaseActionAcquire)
	for _, name := range []string{"one", "two"} {
		w.asks(name+"/a", ready, "holds")
		w.renews(name+"/a", serving, api.LeaseActionServe)
		w.asks(name+"/b", ready, "a is the primary")
	}
	return w
}

func TestOneProofForAllShards(t *testing.T) {
	w := shards(t)
	w.renews("one/b", lease.MemberReport{}, api.LeaseActionFollow)
	w.loses("two/a")
	w.stands("two", "a", "a is not fenced, because it also runs the healthy primary of one")
	w.renews("one/b", ready, api.LeaseActionFollow)
	w.decide(cluster.OutcomeConfirmed)
	w.stands("two", "a", "the fence device of a is untested and might control another machine. Host a may") // and one may go on, if it was that of another machine
	w.wait(ttl)
	w.decide("")
	w.Must(cluster.ActionResult{
		Action: w.State().PendingActions()[0].ID, Executor: "w1", Outcome: cluster.OutcomeConfirmed, EvidenceKind: host.EvidenceObservedOff,
		Paths: []host.Observation{{Kind: host.SignalFence, Host: "a", Device: "bmc"}, {Kind: host.SignalPower, Host: "a", Device: "bmc", FollowsHost: true}},
	})
	w.stands("two", "", "")
	w.asks("one/b", ready, "holds")
	w.asks("two/b", ready, "holds")
}

func TestShardsShareTheirAttempts(t *testing.T) {
	w := shards(t)
	w.silent("one/a", "two/a")
	w.decide(cluster.OutcomeUnknown)
	if offs, one, two := w.State().Host("a").PowerOffTimes, w.State().Cluster("one").PendingFence, w.State().Cluster("two").PendingFence; len(offs) != 1 || one.Attempts+two.Attempts != 1 {
		t.Errorf("%v, %+v, %+v", offs, one, two)
	}
}

// The first lease on the host would let each of these through.
func TestOrdersAskEachShard(t *testing.T) {
	w := shards(t)
	w.Must(w.release("one/a", ready))
	w.asks("one/b", ready, "holds")
	for rule, r := range map[string]cluster.Request{
		"fence.primary":      {Kind: cluster.RequestFenceOff, Host: "a"},
		"confirm.live-lease": {Kind: cluster.RequestConfirmOff, Host: "a"},
		"fence.vote":         {Kind: cluster.RequestFenceOff, Host: "a", Requester: "b", Override: []string{"fence.primary"}},
	} {
		if got := w.order(r); got.Rule != rule {
			t.Errorf("want %s, got %+v", rule, got)
		}
	}
}

func TestNoShardVoidsTheProofOfAnother(t *testing.T) {
	w := shards(t)
	stopped := w.release("two/a", ready)
	w.silent("one/a", "two/a")
	w.decide("")
	w.Must(stopped)
	again := w.said("two/a", ready)
	again.Acquire = true
	w.ExpectRejected(again, "being powered off")
	w.decide(cluster.OutcomeConfirmed)
	w.asks("one/b", ready, "holds")
}

func TestGroupedWhileTheyRun(t *testing.T) {
	w := shards(t)
	w.Must(w.release("two/a", ready))
	w.asks("two/b", ready, "holds")
	group := func(c *cluster.ClusterSpec) { c.ColocationGroup = "web" }
	w.Must(witness.Configure{Config: config(spec("one", "ab", group), spec("two", "ab", group))})
	w.renews("one/a", serving, api.LeaseActionServe)
	w.renews("two/b", serving, api.LeaseActionRelease)
}

func TestAGroupStaysTogether(t *testing.T) {
	w := shards(t, func(c *cluster.ClusterSpec) { c.ColocationGroup = "web" })
	w.Must(w.release("one/a", lease.MemberReport{Reason: "it has crashed"}))
	w.asks("one/b", ready, "two is in the same colocation group and has its primary on a")
	w.renews("two/a", serving, api.LeaseActionRelease)
	w.Must(w.release("two/a", ready))
	w.asks("two/a", ready, "it cannot take over one, which is in the same colocation group: it has crashed")
	w.asks("two/b", ready, "holds")
	w.asks("one/a", ready, "has its primary on b")
	w.asks("one/b", ready, "holds")

	w.order(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "two"})
	w.wait(ttl / 3)
	w.renews("one/b", serving, api.LeaseActionRelease)
	w.Must(w.release("one/b", ready))
	w.asks("one/b", ready, "a is preferred")
	w.Must(w.release("two/b", ready))
	w.asks("one/a", ready, "holds")
	w.asks("two/a", ready, "holds")
}
