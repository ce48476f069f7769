package recovery_test

import (
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

// Pruning deletes the executions of the cluster and the principal that have the most.
func TestExecutionsArePrunedFairly(t *testing.T) {
	r := newFixture(t, "")
	r.RestartAfterEachEntry = false
	run := func(plan, principal string) uint64 {
		who := entry.Attribution{Principal: principal, By: principal, Reason: "test"}
		e, err := r.view().BuildExecution(recovery.StartRequest{Plan: plan, Who: who})
		if err != nil {
			t.Fatal(err)
		}
		r.MustApply(recovery.StartCommand{Execution: *e})
		id := r.State().Index
		r.MustApply(recovery.Abort{Execution: id, By: principal, Reason: "test"})
		r.run(id, 0)
		return id
	}
	otherCluster, otherPrincipal, own := run("db", "anna"), run("app", "root"), run("app", "anna")
	for range 310 {
		run("app", "anna")
	}
	must.Equal(t, r.State().Execution(otherCluster) != nil, true)
	must.Equal(t, r.State().Execution(otherPrincipal) != nil, true)
	must.Equal(t, r.State().Execution(own) == nil, true)
}
