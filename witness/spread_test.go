package witness_test

import (
	"testing"

	"quorate/witness"
)

// settle lets the leader decide, and every action succeed, until nothing is left.
func (w *world2) settle() {
	w.t.Helper()
	for {
		plan := witness.Decide(witness.View{State: w.s, Presence: witness.Presence{Now: w.s.Now, Voters: []string{"w1"}, Alive: []string{"w1"}}})
		if plan != nil {
			w.must(witness.PlanCmd{Plan: *plan})
		}
		pending := w.s.PendingActions()
		for _, a := range pending {
			f := witness.Finished{Action: a.ID, Executor: "w1", Outcome: witness.Confirmed, Reason: "read back"}
			if a.Kind == witness.ActionFenceOff {
				f.Grade = witness.GradeObserved
			}
			w.must(f)
		}
		if plan == nil && len(pending) == 0 {
			return
		}
	}
}

// Whoever goes from host to host, and waits for each to be back, never has two of
// them off, and would still take the whole cluster through a crash.
func TestWalkThroughACluster(t *testing.T) {
	w := land(t)
	w.must(set("anna", witness.Person, "admin"))
	order := func(host string, override ...string) *witness.Request {
		t.Helper()
		w.must(witness.RequestCmd{Request: witness.Request{Kind: witness.RequestReboot, Host: host, By: "anna", Principal: "anna", Reason: "update", Override: override}})
		id := w.s.Index
		w.settle()
		return w.s.Request(id)
	}
	for _, host := range []string{"n1", "n2", "n1"} {
		if r := order(host); r.Status != witness.StatusDone {
			t.Fatalf("%s: %+v", host, r)
		}
	}
	if r := order("n3"); r.Status != witness.StatusRefused || r.Rule != "fence.blast-radius" {
		t.Errorf("the third of three hosts: %+v", r)
	}
	if r := order("n3", "fence.blast-radius"); r.Status != witness.StatusDone {
		t.Errorf("with the override: %+v", r)
	}
}
