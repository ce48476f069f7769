package lease_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// Ways by which a copy that lacks writes might pass for complete, or nobody be granted ever again.

func accept(to string) cluster.Request {
	return cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db", To: to, Override: []string{cluster.RuleBehind}}
}

func TestAProofFromBeforeARestore(t *testing.T) {
	w := database(t, "ab", "")
	w.loses("db/a")
	w.DoAtIndex(1<<40, w.RestoreCommand("w1"))
	w.asks("db/b", at(10, 0, 0), "a has not reported")
	w.wait(2 * ttl)
	w.stands("db", "", "confirm-off a")
	w.order(cluster.Request{Kind: cluster.RequestConfirmOff, Host: "a"})
	w.asks("db/b", at(10, 0, 0), "holds")
}

func TestAMemberOnAnotherHostIsAnotherCopy(t *testing.T) {
	w := database(t, "ab", api.ModeAlone)
	w.silent("db/a")
	w.order(cluster.Request{Kind: cluster.RequestConfirmOff, Host: "a"})
	w.Must(witness.Configure{Config: config(spec("db", "ab", func(c *cluster.ClusterSpec) { c.Members[0].Host = "c" }))})
	w.asks("db/a", at(5, 0, 1), "it has not yet replicated from")
	w.asks("db/b", at(10, 0, 1), "without a replica")
}

func TestAHolderThatHasLostItsTail(t *testing.T) {
	w := database(t, "abc", api.ModeSync)
	w.Must(w.release("db/a", lease.MemberReport{Reason: "it has crashed"}))
	w.asks("db/a", at(15, 0, 1), "b has not reported its final replication position")
}

func TestAReplicaWithoutItsAgentFollowsOn(t *testing.T) {
	w := database(t, "abc", api.ModeSync)
	w.silent("db/c")
	w.Must(w.release("db/a", at(10, 0, 0)))
	w.asks("db/a", at(10, 0, 1), "holds")
	w.renews("db/a", writing(11, api.ModeSync, 2), api.LeaseActionServe)
	w.renews("db/b", at(11, 2, 1), api.LeaseActionFollow)
	w.stands("db", "a", "c has not reported its position, and may be")
}

func TestAHolderThatStartsAgainEmpty(t *testing.T) {
	w, empty := database(t, "ab", ""), lease.MemberReport{Ready: true, Position: api.Position{"empty": 0}, After: 1, Seq: 1}
	w.silent("db/b")
	w.Must(w.release("db/a", empty))
	if own := lease.StateOf(w.State().Cluster("db")).Replica("a"); own.HighWaterMark["h"] != 10 {
		t.Errorf("%+v", own)
	}
}

func TestAnOrderThatFailedAcceptsNothing(t *testing.T) {
	w := database(t, "ab", api.ModeAlone)
	r := w.order(accept("b"))
	w.loses("db/a")
	if w.stands("db", "a", "without a replica"); w.State().Request(r.ID).Status != cluster.StatusFailed {
		t.Errorf("%+v", w.State().Request(r.ID))
	}
}

func TestAnOrderWhoseTargetIsLost(t *testing.T) {
	w := database(t, "abc", api.ModeAlone)
	w.Must(w.release("db/a", lease.MemberReport{}))
	first := w.order(accept("b"))
	w.silent("db/b")
	w.order(accept("c"))
	if w.asks("db/c", at(10, 0, 1), "holds"); w.State().Request(first.ID).Status != cluster.StatusFailed {
		t.Errorf("%+v", w.State().Request(first.ID))
	}
}

func TestAStandbyThatWasWronglyConfirmedOff(t *testing.T) {
	w := database(t, "ab", "")
	w.order(cluster.Request{Kind: cluster.RequestConfirmOff, Host: "b"})
	w.wait(2 * time.Minute)
	m := w.said("db/b", at(10, 1, 0))
	if m.Urgency(&w.State().Registry, w.State().Cluster("db"), w.Now()) != lease.UrgencyImmediate {
		t.Error("its renewal is no news")
	}
	w.Must(m)
	w.ExpectEvent("host-returned", "b is running again")
}

func TestLossesHaveABudget(t *testing.T) {
	w := single(t)
	w.RestartAfterEachEntry = false
	before := w.State().LastEventSeq()
	for i := range 2000 {
		w.Must(w.said("job/b", lease.MemberReport{Ready: true, LostWrites: time.Duration(i).String()}))
	}
	if n := w.State().LastEventSeq() - before; n > 1000 {
		t.Errorf("%d events", n)
	}
}

// Both servers restart, and report lower positions than the replica had before.
func TestARestartedPrimaryThatHasAllWrites(t *testing.T) {
	w := database(t, "ab", api.ModeSync)
	w.renews("db/b", at(15, 1, 0), api.LeaseActionFollow)
	w.loses("db/a")
	w.silent("db/b")
	w.order(cluster.Request{Kind: cluster.RequestFenceOn, Host: "a"})
	durable := func(n uint64) lease.MemberReport {
		r := at(n, 0, 1)
		r.HasAllWrites = true
		return r
	}
	w.asks("db/a", durable(12), "b had reached h:15") // Its files may have been restored from a recent backup.
	w.asks("db/b", durable(13), "went back")
	w.asks("db/a", durable(12), "b had reached h:15")
	w.asks("db/a", at(13, 0, 1), "b had reached h:15")
	w.asks("db/a", durable(13), "holds")
}
