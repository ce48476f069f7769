package recovery_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

const site = "plans: [{name: site, clusters: [app, db]}]\n"

var south = recovery.StartRequest{Plan: "site", To: "south"}

func TestThereAndBack(t *testing.T) {
	r := newRig(t, site)
	e := r.ends(r.start(south), recovery.Completed, "ss")
	must.Equal(t, strings.Join(r.told, ", "), "check-db, reach-pool, drain-pool begin, resume-pool end, verify-db, rejoin-db, backup-db")
	if ttl, db, app := e.Step("lower-ttl-db"), e.Step("resume-pool"), e.Step("switchover-app"); ttl.Ended.Sub(ttl.Started) < 55*time.Second || app.Request < e.Step("switchover-db").Request || app.Started < db.Ended {
		t.Errorf("old answers have not expired, or app has moved before db served: %+v %+v %+v", ttl, db, app)
	}
	r.refused(south, "switchover.target", "no switchover is needed")
	r.ends(r.start(recovery.StartRequest{FailbackOf: e.ID}), recovery.Completed, "nn")
	must.Equal(t, r.State().Cluster("db").Epoch, 3)
	must.Equal(t, len(r.State().OpenExecutions()), 0, "a move of an execution is followed by no other")
}

// Wherever an execution is cut short, clients are let through, and a rollback brings all back.
func TestEndsAtEveryMoment(t *testing.T) {
	for name, cut := range map[string]func(r *rig, id uint64){
		"abort":     func(r *rig, id uint64) { r.Do(recovery.Abort{Execution: id, By: "bob", Reason: "no"}) },
		"rollback":  func(r *rig, id uint64) { r.Do(recovery.Abort{Execution: id, By: "bob", Reason: "no", Rollback: true}) },
		"no leader": func(r *rig, _ uint64) { r.Must(entry.Noop{Leaderless: time.Hour}) },
	} {
		for turns, open := 0, true; open; turns++ {
			r := newRig(t, site)
			r.RestartAfterEachEntry = false
			id := r.start(south)
			for range turns {
				r.AdvanceTo(r.Now().Add(20 * time.Second * time.Duration(min(len(r.State().Execution(id).StepsToUndo(recovery.StepDNS, recovery.DNSLowerTTL)), 1-min(len(r.told)/3, 1)))))
				r.turn()
			}
			open = r.State().Execution(id).IsOpen() && !r.State().Execution(id).IsFinalizing()
			cut(r, id)
			e := r.run(id, time.Hour)
			holders := r.State().Cluster("app").Primary + r.State().Cluster("db").Primary
			if r.ends(id, e.State, holders); e.IsOpen() || holders == "sn" || open && name == "rollback" && holders != "nn" || r.State().Cluster("db").Epoch > 3 {
				t.Errorf("%s after %d turns: %s at %s: %s", name, turns, e.State, holders, e.Reason)
			}
		}
	}
}

func TestFailures(t *testing.T) {
	plan := func(onFailure string) string {
		return `plans: [{name: p, clusters: [db], steps: [{id: hold, kind: drain, cluster: db, endpoint: pool, action: begin}, {id: move, kind: switchover, cluster: db},
  {id: call, kind: hook, endpoint: chat, on_failure: ` + onFailure + `}, {id: free, kind: drain, cluster: db, endpoint: pool, action: end}]}]`
	}
	for _, c := range []struct{ onFailure, fails, state, holders, way string }{
		{"stop", "call", recovery.Stopped, "ns", "db now runs on s, so run `witnessctl execution failback"},
		{"continue", "call", recovery.Completed, "ns", "the remaining steps"},
		{"rollback", "call", recovery.RolledBack, "nn", "`witnessctl plan run p --to s "},
		{"stop", "hold", recovery.Stopped, "nn", "fix the cause"},
	} {
		r := newRig(t, plan(c.onFailure))
		r.fails = c.fails
		must.Contain(t, r.ends(r.start(recovery.StartRequest{Plan: "p"}), c.state, c.holders).NextStep.String(), c.way)
		must.Contain(t, r.told[len(r.told)-1], " end")
	}
	r := newRig(t, plan("stop"))
	r.deaf = true
	e := r.ends(r.start(recovery.StartRequest{Plan: "p"}), recovery.Stopped, "nn")
	must.Contain(t, fmt.Sprint(e.Reason, e.NextStep), "timed out after 2m0s", "the switchover of db may still complete")
}

func TestDeadManTimer(t *testing.T) {
	r := newRig(t, `plans: [{name: p, clusters: [db], steps: [{id: move, kind: switchover, cluster: db}, {id: rest, kind: wait, duration: 1h}]}]`)
	e, _ := r.view().BuildExecution(recovery.StartRequest{Plan: "p", Who: anna})
	must.Contain(t, r.ends(r.Do(recovery.StartCommand{Execution: *e, Timeout: time.Minute}).ID, recovery.RolledBack, "nn").Reason.String(), "execution timer")
}

func TestFailoverPowersTheHolderOff(t *testing.T) {
	r := newRig(t, "")
	id := r.start(recovery.StartRequest{Plan: "db", Mode: recovery.ModeFailover})
	e := r.run(id, time.Minute)
	progress, _ := r.view().StepProgress(e, e.Step("standby-db"))
	must.Contain(t, progress.Text, "witnessctl fence on db-n")
	must.Equal(t, strings.Join(r.told, ", "), "check-db, follow-pool end, verify-db, rejoin-db, backup-db")
	r.ExpectRejected(recovery.Abort{Execution: id, Rollback: true}, "execution failback")
	r.refused(recovery.StartRequest{FailbackOf: id}, "switchover.target", "cannot promote n") // and not because this one is still open
	must.Contain(t, r.ends(id, recovery.Completed, "ns").Reason.String(), "n has not rejoined as a replica")
}

func TestAFailoverThatIsCutShortIsFollowed(t *testing.T) {
	for _, rollback := range []bool{false, true} {
		r := newRig(t, "")
		id := r.start(recovery.StartRequest{Plan: "db", Mode: recovery.ModeFailover})
		for !r.State().Host("db-n").Fenced && r.State().Cluster("db").PendingFence == nil && r.turn() {
		}
		r.Must(recovery.Abort{Execution: id, Rollback: rollback, By: "bob", Reason: "no"})
		must.Contain(t, r.ends(id, textutil.Either(rollback, recovery.Stopped, recovery.Aborted), "ns").NextStep.String(), "witnessctl fence on db-n")
		for r.turn() {
		}
		must.Contain(t, strings.Join(r.told, ", "), "follow-pool end", "backup-db")
	}
}

func TestALostPoolerStopsNoFailover(t *testing.T) {
	r := newRig(t, site)
	r.fails, r.RestartAfterEachEntry = "follow-pool", false
	r.ends(r.start(recovery.StartRequest{Plan: "site", To: "south", Mode: recovery.ModeFailover}), recovery.Completed, "ss")
}

func TestTheWayOutMovesOnlyTheRest(t *testing.T) {
	r := newRig(t, site)
	r.fails = "resume-pool"
	must.Contain(t, r.ends(r.start(recovery.StartRequest{Plan: "site"}), recovery.Stopped, "ns").NextStep.String(), "fix the cause and run `witnessctl plan run app --to s ")
}

func TestAFailoverByItselfIsFollowedOnce(t *testing.T) {
	r := newRig(t, "")
	r.Must(cluster.LeaseExpire{IDs: []int64{lease("db", "n")}, Term: r.Term()})
	for r.turn() {
	}
	open := r.State().OpenExecutions()
	must.Equal(t, len(open), 1)
	must.Equal(t, open[0].Targets[0].From+" "+strings.Join(r.told, ", "), "n follow-pool end, verify-db, rejoin-db, backup-db")
	r.ExpectRejected(recovery.StartCommand{Execution: *open[0]}, "have already been started")
}

func TestStartLooksAgain(t *testing.T) {
	r := newRig(t, site)
	e, _ := r.view().BuildExecution(recovery.StartRequest{Plan: "db", Who: anna, IdempotencyKey: "k"})
	other, _ := r.view().BuildExecution(recovery.StartRequest{Plan: "site", Who: anna})
	id := r.Do(recovery.StartCommand{Execution: *e}).ID
	must.Equal(t, r.Do(recovery.StartCommand{Execution: *e}).ID, id)
	r.ExpectRejectedAs(entry.CodeRefused, "execution.busy", recovery.StartCommand{Execution: *other})
	r.deaf = true
	r.run(id, time.Minute)
	without := config(t, site)
	without.Endpoints = nil
	r.ExpectRejectedAs(entry.CodeRefused, "config.draining", witness.Configure{Config: without})
	r.deaf = false
	r.ends(id, recovery.Completed, "ns")
	r.ExpectRejected(recovery.StartCommand{Execution: *other}, "not started, because the primary of")
}

func TestRestoreStopsAndLetsClientsThrough(t *testing.T) {
	r := newRig(t, "")
	r.deaf = true
	id := r.start(recovery.StartRequest{Plan: "db"})
	r.run(id, time.Minute)
	r.Must(r.RestoreCommand("w1"))
	must.Equal(t, r.run(id, time.Minute).State, recovery.Stopped)
	must.Contain(t, r.told[len(r.told)-1], " end")
}

func TestPoolersStandBeforeBalancers(t *testing.T) {
	const balancer = "  - {name: proxy, driver: haproxy, cluster: db}\n"
	for _, fails := range []string{"", "drain-proxy"} {
		r := newRig(t, balancer+site)
		r.fails = fails
		e := r.ends(r.start(south), textutil.Either(fails == "", recovery.Completed, recovery.Stopped), textutil.Either(fails == "", "ss", "nn"))
		var order []string
		var before *recovery.Step
		for _, s := range e.Steps {
			if s.Kind == recovery.StepDrain && s.Dispatched {
				if order = append(order, s.Action+" "+s.Endpoint); before != nil && before.Action == s.Action && !slices.Equal(s.Needs, []string{before.ID}) {
					t.Errorf("%s needs %v", s.ID, s.Needs)
				}
				before = s
			}
		}
		must.Equal(t, strings.Join(order, ", "), "begin pool, begin proxy, end proxy, end pool")
	}
}
