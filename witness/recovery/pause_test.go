package recovery_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
)

func pauseCommand(id uint64) recovery.PauseCommand {
	return recovery.PauseCommand{Execution: id, Who: anna}
}

func resumeCommand(id uint64) recovery.PauseCommand {
	return recovery.PauseCommand{Execution: id, Who: anna, Resume: true}
}

// At whichever point an execution is paused, it settles with its clients routed to the primary,
// starts no further change of primary, and completes after it is resumed.
func TestPauseAtEveryMoment(t *testing.T) {
	for _, mode := range []string{recovery.ModePlanned, recovery.ModeFailover} {
		settledPrimaries := map[string]bool{}
		for turns := range 18 {
			r := newFixture(t, sitePlan)
			r.RestartAfterEachEntry = turns == 0
			id := r.startExecution(recovery.StartRequest{Plan: "site", To: "south", Mode: mode})
			for range turns {
				if !r.playRound() {
					r.AdvanceTo(r.Now().Add(time.Minute))
				}
			}
			if r.Do(pauseCommand(id)).Err != nil {
				continue
			}
			e, db := r.run(id, 2*time.Minute), r.State().Cluster("db")
			settledPrimaries[r.State().Cluster("app").Primary+db.Primary] = true
			isRouted := e.Step(
				map[string]string{recovery.ModePlanned: "resume-pool", recovery.ModeFailover: "follow-pool"}[mode],
			).State == recovery.Done
			isDraining := len(e.StepsToUndo(recovery.StepDrain, recovery.DrainBegin)) > 0
			hasMoved := db.Primary == "s"
			isVerified := e.Step("verify-db").State == recovery.Done
			isInconsistent := isRouted != hasMoved || isRouted != isVerified
			if e.Paused == nil || isDraining || isInconsistent {
				t.Fatalf("%s, after %d turns: db is at %s, and the steps done are %v",
					mode, turns, db.Primary, r.reportedSteps)
			}
			r.MustApply(resumeCommand(id))
			if e = r.run(id, 5*time.Minute); e.Reason != message.None || r.State().Cluster("app").Primary != "s" {
				t.Fatalf("%s, after %d turns: %s: %s", mode, turns, e.State, e.Reason)
			}
		}
		must.Equal(t, fmt.Sprint(settledPrimaries), "map[nn:true ns:true ss:true]", mode)
	}
}

const slowPlan = `plans: [{name: p, clusters: [db], steps: [{id: nap, kind: wait, duration: 10s}, {id: move, ` +
	`kind: switchover, cluster: db}]}]`

// startPausedExecution starts slowPlan, and pauses it during its first step.
func startPausedExecution(t *testing.T) (*fixture, uint64) {
	r := newFixture(t, slowPlan)
	id := r.startExecution(recovery.StartRequest{Plan: "p"})
	r.playRound()
	r.MustApply(pauseCommand(id))
	r.ExpectEvent("execution-paused", "paused by anna. Reason given: practice. The execution will be aborted in 1h")
	r.RestartAfterEachEntry = false
	return r, id
}

func TestPauseCountsAsManualTime(t *testing.T) {
	r, id := startPausedExecution(t)
	e := r.run(id, 10*time.Minute)
	must.Contain(t, r.view().WaitReasons(e)["move"], "paused by anna")
	r.ExpectRejected(pauseCommand(id), "already been paused")
	// The leader decided to start this step before the pause.
	r.ExpectRejected(recovery.StartStep{Execution: id, Step: "move", Epoch: 1, Target: "s"},
		"The execution or the cluster changed")
	r.MustApply(resumeCommand(id))
	r.ExpectRejected(resumeCommand(id), "not paused")
	f, _ := r.expectEnd(id, recovery.Completed, "ns").Metrics()
	must.Equal(t, fmt.Sprint(f.AutomaticTime, f.ManualTime), "10s 9m50s")
}

// A pause ends when it expires or when the execution is aborted, and the number of pauses is
// limited.
func TestPauseEnds(t *testing.T) {
	r, id := startPausedExecution(t)
	r.AdvanceTo(r.Now().Add(40*time.Minute)).MustApply(resumeCommand(id), pauseCommand(id))
	r.AdvanceTo(r.Now().Add(21*time.Minute)).ExpectRejectedAs(entry.CodeRefused, "pause.expired", resumeCommand(id))
	must.Contain(t, r.expectEnd(id, recovery.Aborted, "nn").Reason.String(), "not resumed within 20m")

	r, id = startPausedExecution(t)
	r.MustApply(recovery.Abort{Execution: id, By: "bob", Reason: "no"})
	e := r.expectEnd(id, recovery.Aborted, "nn")
	must.Equal(t, e.Paused == nil && len(e.Pauses) == 1, true)

	r, id = startPausedExecution(t)
	for range 19 {
		r.MustApply(resumeCommand(id), pauseCommand(id))
	}
	r.MustApply(resumeCommand(id))
	r.ExpectRejectedAs(entry.CodeRefused, "pause.limit", pauseCommand(id))
}

func TestPauseDoesNotBlockFailover(t *testing.T) {
	r, id := startPausedExecution(t)
	r.run(id, time.Minute)
	r.MustApply(cluster.LeaseExpire{IDs: []int64{leaseID("db", "n")}, Term: r.Term()})
	r.ExpectRejectedAs(entry.CodeRefused, "pause.expired", resumeCommand(id))
	must.Contain(t, r.run(id, time.Minute).Reason.String(), "a failover of db occurred during the pause")
	for i := 0; i < 20 && len(r.State().OpenExecutions()) == 0; i++ {
		r.playRound()
	}
	after := r.State().OpenExecutions()[0].ID
	r.ExpectRejectedAs(entry.CodeRefused, "pause.needed", pauseCommand(after))
	r.run(after, time.Minute)
	must.Contain(t, fmt.Sprint(r.State().Cluster("db").Primary, r.reportedSteps), "s[follow-pool end")
}
