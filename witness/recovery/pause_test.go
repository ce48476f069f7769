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

func pause(id uint64) recovery.PauseCommand { return recovery.PauseCommand{Execution: id, Who: anna} }

func resume(id uint64) recovery.PauseCommand {
	return recovery.PauseCommand{Execution: id, Who: anna, Resume: true}
}

// Wherever a pause begins, it comes to rest with clients let through to a holder, no further move begins, and all goes on afterwards.
func TestPauseAtEveryMoment(t *testing.T) {
	for _, mode := range []string{recovery.ModePlanned, recovery.ModeFailover} {
		rests := map[string]bool{}
		for turns := range 18 {
			r := newRig(t, site)
			r.RestartAfterEachEntry = turns == 0
			id := r.start(recovery.StartRequest{Plan: "site", To: "south", Mode: mode})
			for range turns {
				if !r.turn() {
					r.AdvanceTo(r.Now().Add(time.Minute))
				}
			}
			if r.Do(pause(id)).Err != nil {
				continue
			}
			e, db := r.run(id, 2*time.Minute), r.State().Cluster("db")
			rests[r.State().Cluster("app").Primary+db.Primary] = true
			led := e.Step(map[string]string{recovery.ModePlanned: "resume-pool", recovery.ModeFailover: "follow-pool"}[mode]).State == recovery.Done
			if e.Paused == nil || len(e.StepsToUndo(recovery.StepDrain, recovery.DrainBegin)) > 0 || led != (db.Primary == "s") || led != (e.Step("verify-db").State == recovery.Done) {
				t.Fatalf("%s, after %d turns: db is at %s, and the steps done are %v", mode, turns, db.Primary, r.told)
			}
			r.Must(resume(id))
			if e = r.run(id, 5*time.Minute); e.Reason != message.None || r.State().Cluster("app").Primary != "s" {
				t.Fatalf("%s, after %d turns: %s: %s", mode, turns, e.State, e.Reason)
			}
		}
		must.Equal(t, fmt.Sprint(rests), "map[nn:true ns:true ss:true]", mode)
	}
}

const slow = `plans: [{name: p, clusters: [db], steps: [{id: nap, kind: wait, duration: 10s}, {id: move, kind: switchover, cluster: db}]}]`

func paused(t *testing.T) (*rig, uint64) {
	r := newRig(t, slow)
	id := r.start(recovery.StartRequest{Plan: "p"})
	r.turn()
	r.Must(pause(id))
	r.ExpectEvent("execution-paused", "paused by anna (reason: practice). It will be aborted in 1h")
	r.RestartAfterEachEntry = false
	return r, id
}

func TestPauseIsTheTimeOfPeople(t *testing.T) {
	r, id := paused(t)
	e := r.run(id, 10*time.Minute)
	must.Contain(t, r.view().WaitReasons(e)["move"], "paused by anna")
	r.ExpectRejected(pause(id), "already been paused")
	r.ExpectRejected(recovery.StartStep{Execution: id, Step: "move", Epoch: 1, Target: "s"}, "The execution or the cluster changed") // decided before the pause
	r.Must(resume(id))
	r.ExpectRejected(resume(id), "not paused")
	f, _ := r.ends(id, recovery.Completed, "ns").Metrics()
	must.Equal(t, fmt.Sprint(f.AutomaticTime, f.ManualTime), "10s 9m50s")
}

func TestPauseEnds(t *testing.T) {
	r, id := paused(t)
	r.AdvanceTo(r.Now().Add(40*time.Minute)).Must(resume(id), pause(id))
	r.AdvanceTo(r.Now().Add(21*time.Minute)).ExpectRejectedAs(entry.CodeRefused, "pause.expired", resume(id))
	must.Contain(t, r.ends(id, recovery.Aborted, "nn").Reason.String(), "not resumed within 20m")

	r, id = paused(t)
	r.Must(recovery.Abort{Execution: id, By: "bob", Reason: "no"})
	e := r.ends(id, recovery.Aborted, "nn")
	must.Equal(t, e.Paused == nil && len(e.Pauses) == 1, true)

	r, id = paused(t)
	for range 19 {
		r.Must(resume(id), pause(id))
	}
	r.Must(resume(id))
	r.ExpectRejectedAs(entry.CodeRefused, "pause.limit", pause(id))
}

func TestPauseHoldsNoFailover(t *testing.T) {
	r, id := paused(t)
	r.run(id, time.Minute)
	r.Must(cluster.LeaseExpire{IDs: []int64{lease("db", "n")}, Term: r.Term()})
	r.ExpectRejectedAs(entry.CodeRefused, "pause.expired", resume(id))
	must.Contain(t, r.run(id, time.Minute).Reason.String(), "a failover of db occurred during the pause")
	for i := 0; i < 20 && len(r.State().OpenExecutions()) == 0; i++ {
		r.turn()
	}
	after := r.State().OpenExecutions()[0].ID
	r.ExpectRejectedAs(entry.CodeRefused, "pause.needed", pause(after))
	r.run(after, time.Minute)
	must.Contain(t, fmt.Sprint(r.State().Cluster("db").Primary, r.told), "s[follow-pool end")
}
