package consensus

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/membership"
)

// corruptions change the state of an idle witness as faulty memory or a bug would.
var corruptions = map[string]func(*witness.State) *witness.State{
	"an entry had another effect": func(s *witness.State) *witness.State {
		next, _, _ := s.Apply(entry.Entry{Index: s.Index, Term: s.Term, Cmd: putCmd("/wrong", "v", 0)})
		return next
	},
	"a field that no digest covers": func(s *witness.State) *witness.State {
		raw, _ := s.Marshal()
		next, _ := witness.Unmarshal(raw)
		next.Incarnation++
		return next
	},
}

// corruptState replaces the state of a node with the result of change, once the cluster is idle.
func (l *testCluster) corruptState(r *runningNode, change func(*witness.State) *witness.State) {
	l.awaitConvergence()
	synctest.Wait()
	wrong := change(r.State())
	r.fsm.fingerprints.reset(wrong)
	r.fsm.publishState(wrong, true)
}

// requireOutOfService checks that a node neither serves clients nor acts as the leader.
func requireOutOfService(t *testing.T, r *runningNode) {
	t.Helper()
	leader, _ := r.Leader()
	_, err := r.Propose(t.Context(), putCmd("/refused", "v", 0))
	for what, wrong := range map[string]bool{
		"is in service":      r.InService() || r.ServingContext().Err() == nil,
		"leads":              r.IsLeader() || r.VerifyLeader(t.Context()) == nil,
		"reports a quorum":   leader != "" || !r.IsStale(),
		"answers a read":     r.Barrier(t.Context()) == nil,
		"accepts a proposal": err == nil,
	} {
		if wrong {
			t.Errorf("%s %s", r.name, what)
		}
	}
}

func TestDivergedLeaderStopsAndIsReplaced(t *testing.T) {
	forEachCase(t, corruptions, func(t *testing.T, change func(*witness.State) *witness.State) {
		l := newSimulatedCluster(t, nil, abc...)
		l.put("/before", "v")
		wrong, healthy := l.leader(), l.followers()
		serving := []context.Context{healthy[0].ServingContext(), healthy[1].ServingContext()}
		l.corruptState(wrong, change)
		waitUntil(t, "the wrong witness halts", func() bool {
			_, _ = healthy[0].Propose(t.Context(), putCmd("/busy", "v", 0)) // The indices keep moving.
			time.Sleep(100 * time.Millisecond)
			return wrong.haltReason() != nil
		})
		requireOutOfService(t, wrong)
		waitUntil(t, "the others know why", func() bool {
			i := l.leader().impairmentOf(wrong.name, wrong.name)
			return i != nil && i.Cause == health.ImpairedDiverged
		})
		if serving[0].Err() != nil || serving[1].Err() != nil {
			t.Error("a healthy witness has stopped serving")
		}

		l.stop(wrong.name)
		restarted := l.start(wrong.name)
		time.Sleep(10 * time.Second)
		requireOutOfService(t, restarted)

		must.Get(l.leader().ChangeMembership(t.Context(), membership.Change{
			Op:   membership.OpRemove,
			Name: wrong.name,
		}))(t)
		l.stop(wrong.name)
		l.start("d")
		must.NoError(t, l.leader().AddWitness(t.Context(), "d", "d"))
		l.put("/after", "v")
		l.awaitConvergence()
	})
}

func TestTwoWitnessesThatDifferWaitForTheThird(t *testing.T) {
	forEachCase(t, corruptions, func(t *testing.T, change func(*witness.State) *witness.State) {
		l := newSimulatedCluster(t, nil, abc...)
		l.stop("c")
		healthy, wrong := l.leader(), l.follower()
		grantLease(t, healthy.Node, 7, 40)
		l.corruptState(wrong, change)
		waitUntil(t, "both are suspended", func() bool { return !healthy.InService() && !wrong.InService() })
		time.Sleep(2 * time.Minute)
		requireOutOfService(t, healthy)
		requireOutOfService(t, wrong)

		l.start("c")
		waitUntil(t, "the third witness decides", func() bool {
			return healthy.InService() && wrong.haltReason() != nil
		})
		l.put("/after", "v")
		time.Sleep(2 * time.Second)
		if !healthy.hasLease(7) {
			t.Error("a lease expired while no client could renew it")
		}
	})
}

func TestEarlierMatchDoesNotConfirmAWitness(t *testing.T) {
	others := map[string]peerComparison{
		"b": {digest: comparison{index: 20, mismatchAt: 20}},
		"c": {digest: comparison{index: 19}},
	}
	if v := evaluateState(true, others); v.confirmed || v.outvoted {
		t.Errorf("with a match before the mismatch: %+v", v)
	}
	others["c"] = peerComparison{digest: comparison{index: 20}}
	if v := evaluateState(true, others); !v.confirmed {
		t.Errorf("with a match at the mismatch: %+v", v)
	}
}

// A healthy witness must not stop serving because another healthy one is slow to hash its state.
func TestHealthyWitnessWaitsForASlowHash(t *testing.T) {
	others := map[string]peerComparison{
		"b": {digest: comparison{index: 20}, hash: comparison{index: 20, mismatchAt: 20}},
		"c": {digest: comparison{index: 20}, hash: comparison{index: 10}},
	}
	if v := evaluateState(true, others); v.confirmed || !v.awaitsHash {
		t.Errorf("while c is up to date: %+v", v)
	}
	others["c"] = peerComparison{digest: comparison{index: 10}, hash: comparison{index: 10}}
	if v := evaluateState(true, others); v.awaitsHash {
		t.Errorf("while c is down: %+v", v)
	}
}
