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

// drive does what a leader does for plans and drills, until nothing is due.
func (w *world) drive() {
	for range 20 {
		plans := w.View().Recovery(time.Now())
		for _, cmd := range append(plans.DueCommands(), w.View().Drills(plans).DueCommands()...) {
			_, _ = w.Apply(cmd) // one of them may end the execution
		}
		if witness.Decide(w.View()) != nil {
			w.off(cluster.OutcomeConfirmed, host.EvidenceObservedOff)
		}
	}
}

func (w *world) practise(spec drill.Spec) {
	w.t.Helper()
	cfg := *w.State().Config
	cfg.Drills = []drill.Spec{spec}
	w.Must(w.t, witness.Configure{Config: cfg})
	begin, err := w.View().Drills(w.View().Recovery(time.Now())).BuildStart(spec.Name, anna)
	must.Equal(w.t, err, nil)
	w.Must(w.t, begin)
	w.drive()
}

func (w *world) execute(steps ...recovery.StepSpec) {
	w.t.Helper()
	e, err := w.View().Recovery(time.Now()).BuildExecution(recovery.StartRequest{Plan: "p", Spec: &recovery.PlanSpec{Name: "p", Clusters: []string{"c0"}, Steps: steps}, Who: anna})
	must.Equal(w.t, err, nil)
	w.Must(w.t, recovery.StartCommand{Execution: *e})
	w.drive()
}

func TestAPlanHoldsBackOnlyWhatItCauses(t *testing.T) {
	spare := recovery.StepSpec{ID: "off", Kind: recovery.StepFence, Action: recovery.FenceOff, Host: "c0-3"}
	pause := recovery.StepSpec{ID: "pause", Kind: recovery.StepWait, Duration: entry.Duration(time.Hour)}
	gate := recovery.StepSpec{ID: "gate", Kind: recovery.StepApprove}

	w := newWorld(t, 1)
	w.execute(spare, pause)
	must.Equal(t, w.State().Host("c0-3").Fenced, true)
	must.Equal(t, w.pass(time.Minute), "")
	w.ExpireLease(t, leaseID(0, 1))
	must.Equal(t, w.pass(10*time.Second), "raised cluster-down")

	w = newWorld(t, 1)
	w.execute(gate, spare)
	must.Equal(t, w.pass(10*time.Second), "raised approval-pending")
	w.ExpireLease(t, leaseID(0, 2))
	must.Equal(t, w.pass(10*time.Second), "raised degraded", "it has done nothing yet")

	w = newWorld(t, 1)
	w.execute(spare, recovery.StepSpec{ID: "gate", Kind: recovery.StepApprove, Timeout: entry.Duration(time.Second)})
	w.wait(1500 * time.Millisecond)
	w.drive()
	must.Equal(t, w.pass(20*time.Second), "raised execution-stopped", "together with what it has left off")
}

func TestADrillIsNoAlert(t *testing.T) {
	w := newWorld(t, 1)
	w.practise(drill.Spec{Name: "away", Kind: drill.KindWitnessLoss, Witness: "w1"})
	w.SetAlive("w2", "w3")
	must.Equal(t, w.pass(20*time.Second), "")
	w.SetAlive("w3")
	must.Equal(t, w.pass(10*time.Second), "raised witness-down")

	w = newWorld(t, 1)
	w.practise(drill.Spec{Name: "spare", Kind: drill.KindFenceTest, Cluster: "c0", Host: "c0-3", Duration: entry.Duration(2 * time.Minute)})
	must.Equal(t, w.State().Host("c0-3").Fenced, true)
	must.Equal(t, w.pass(time.Minute), "")
	w.Advance(time.Hour)
	w.drive()
	must.Equal(t, w.pass(20*time.Second), "raised drill-failed")
}
