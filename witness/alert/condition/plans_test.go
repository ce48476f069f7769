package condition

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

var anna = entry.Attribution{By: "anna", Reason: "practice"}

// runDueCommands runs plans and drills as a Raft leader would, until nothing is due.
func (w *fixture) runDueCommands() {
	for range 20 {
		plans := w.View().Recovery(time.Now())
		for _, cmd := range append(plans.DueCommands(), w.View().Drills(plans).DueCommands()...) {
			_, _ = w.Apply(cmd) // A command may fail because an earlier one ended the execution.
		}
		if witness.Decide(w.View()) != nil {
			w.decideAndComplete(cluster.OutcomeConfirmed, host.EvidenceObservedOff)
		}
	}
}

// startDrill configures a drill, starts it, and runs it as far as it can go.
func (w *fixture) startDrill(spec drill.Spec) {
	w.t.Helper()
	cfg := *w.State().Config
	cfg.Drills = []drill.Spec{spec}
	w.Must(w.t, witness.Configure{Config: cfg})
	begin, err := w.View().Drills(w.View().Recovery(time.Now())).BuildStart(spec.Name, anna)
	must.Equal(w.t, err, nil)
	w.Must(w.t, begin)
	w.runDueCommands()
}

// executePlan starts a plan with the given steps for the cluster c0, and runs it as far as it can
// go.
func (w *fixture) executePlan(steps ...recovery.StepSpec) {
	w.t.Helper()
	e, err := w.View().Recovery(time.Now()).BuildExecution(recovery.StartRequest{
		Plan: "p",
		Spec: &recovery.PlanSpec{Name: "p", Clusters: []string{"c0"}, Steps: steps},
		Who:  anna,
	})
	must.Equal(w.t, err, nil)
	w.Must(w.t, recovery.StartCommand{Execution: *e})
	w.runDueCommands()
}

func TestPlanSuppressesOnlyWhatItCauses(t *testing.T) {
	spare := recovery.StepSpec{ID: "off", Kind: recovery.StepFence, Action: recovery.FenceOff, Host: "c0-3"}
	pause := recovery.StepSpec{ID: "pause", Kind: recovery.StepWait, Duration: entry.Duration(time.Hour)}
	approval := recovery.StepSpec{ID: "gate", Kind: recovery.StepApprove}

	w := newFixture(t, 1)
	w.executePlan(spare, pause)
	must.Equal(t, w.State().Host("c0-3").Fenced, true)
	must.Equal(t, w.notificationsAfter(time.Minute), "")
	w.ExpireLease(t, leaseID(0, 1))
	must.Equal(t, w.notificationsAfter(10*time.Second), "raised cluster-down")

	w = newFixture(t, 1)
	w.executePlan(approval, spare)
	must.Equal(t, w.notificationsAfter(10*time.Second), "raised approval-pending")
	w.ExpireLease(t, leaseID(0, 2))
	must.Equal(t, w.notificationsAfter(10*time.Second), "raised degraded", "it has done nothing yet")

	w = newFixture(t, 1)
	w.executePlan(spare, recovery.StepSpec{
		ID:      "gate",
		Kind:    recovery.StepApprove,
		Timeout: entry.Duration(time.Second),
	})
	w.runFor(1500 * time.Millisecond)
	w.runDueCommands()
	must.Equal(t, w.notificationsAfter(20*time.Second), "raised execution-stopped",
		"together with what it has left off")
}

func TestADrillIsNoAlert(t *testing.T) {
	w := newFixture(t, 1)
	w.startDrill(drill.Spec{Name: "away", Kind: drill.KindWitnessLoss, Witness: "w1"})
	w.SetAlive("w2", "w3")
	must.Equal(t, w.notificationsAfter(20*time.Second), "")
	w.SetAlive("w3")
	must.Equal(t, w.notificationsAfter(10*time.Second), "raised witness-down")

	w = newFixture(t, 1)
	w.startDrill(drill.Spec{
		Name:     "spare",
		Kind:     drill.KindFenceTest,
		Cluster:  "c0",
		Host:     "c0-3",
		Duration: entry.Duration(2 * time.Minute),
	})
	must.Equal(t, w.State().Host("c0-3").Fenced, true)
	must.Equal(t, w.notificationsAfter(time.Minute), "")
	w.Advance(time.Hour)
	w.runDueCommands()
	must.Equal(t, w.notificationsAfter(20*time.Second), "raised drill-failed")
}
