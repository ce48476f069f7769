package recovery_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

const sitePlan = "plans: [{name: site, clusters: [app, db]}]\n"

var siteToSouth = recovery.StartRequest{Plan: "site", To: "south"}

// A site switchover moves db before app, and the failback restores both primaries. Strings such as
// "ss" name the primaries of app and db.
func TestSwitchoverAndFailback(t *testing.T) {
	r := newFixture(t, sitePlan)
	e := r.expectEnd(r.startExecution(siteToSouth), recovery.Completed, "ss")
	must.Equal(t, strings.Join(r.reportedSteps, ", "),
		"check-db, reach-pool, drain-pool begin, resume-pool end, verify-db, rejoin-db, backup-db")
	ttl := e.Step("lower-ttl-db")
	db := e.Step("resume-pool")
	app := e.Step("switchover-app")
	movedTooEarly := app.Request < e.Step("switchover-db").Request || app.Started < db.Ended
	if ttl.Ended.Sub(ttl.Started) < 55*time.Second || movedTooEarly {
		t.Errorf("old answers have not expired, or app has moved before db served: %+v %+v %+v", ttl, db, app)
	}
	r.expectRefusal(siteToSouth, "switchover.target", "no switchover is needed")
	r.expectEnd(r.startExecution(recovery.StartRequest{FailbackOf: e.ID}), recovery.Completed, "nn")
	must.Equal(t, r.State().Cluster("db").Epoch, 3)
	must.Equal(t, len(r.State().OpenExecutions()), 0, "a move of an execution is followed by no other")
}

// At whichever point an execution is interrupted, its drains end, and a rollback restores all
// primaries.
func TestInterruptionAtEveryPoint(t *testing.T) {
	for name, interrupt := range map[string]func(r *fixture, id uint64){
		"abort": func(r *fixture, id uint64) { r.Do(recovery.Abort{Execution: id, By: "bob", Reason: "no"}) },
		"rollback": func(r *fixture, id uint64) {
			r.Do(recovery.Abort{Execution: id, By: "bob", Reason: "no", Rollback: true})
		},
		"no leader": func(r *fixture, _ uint64) { r.MustApply(entry.Noop{Leaderless: time.Hour}) },
	} {
		for turns, open := 0, true; open; turns++ {
			r := newFixture(t, sitePlan)
			r.RestartAfterEachEntry = false
			id := r.startExecution(siteToSouth)
			for range turns {
				// Advance the clock only while the TTL is lowered and no drain has begun (the third
				// report).
				loweredTTLs := len(r.State().Execution(id).StepsToUndo(recovery.StepDNS, recovery.DNSLowerTTL))
				if loweredTTLs > 0 && len(r.reportedSteps) < 3 {
					r.AdvanceTo(r.Now().Add(20 * time.Second))
				} else {
					r.AdvanceTo(r.Now())
				}
				r.playRound()
			}
			open = r.State().Execution(id).IsOpen() && !r.State().Execution(id).IsFinalizing()
			interrupt(r, id)
			e := r.run(id, time.Hour)
			primaries := r.State().Cluster("app").Primary + r.State().Cluster("db").Primary
			r.expectEnd(id, e.State, primaries)
			rollbackFailed := open && name == "rollback" && primaries != "nn"
			hasWrongPrimaries := primaries == "sn" || rollbackFailed
			if e.IsOpen() || hasWrongPrimaries || r.State().Cluster("db").Epoch > 3 {
				t.Errorf("%s after %d turns: %s at %s: %s", name, turns, e.State, primaries, e.Reason)
			}
		}
	}
}

// Each on_failure setting leads to its own final state and advice, and the drain always ends.
func TestFailures(t *testing.T) {
	plan := func(onFailure string) string {
		return `plans: [{name: p, clusters: [db], steps: [{id: hold, kind: drain, cluster: db, endpoint: pool, action: begin}, {id: move, kind: switchover, cluster: db},
  {id: call, kind: hook, endpoint: chat, on_failure: ` + onFailure + `}, {id: free, kind: drain, cluster: db, ` +
			`endpoint: pool, action: end}]}]`
	}
	for _, c := range []struct{ onFailure, fails, state, holders, way string }{
		{
			"stop", "call", recovery.Stopped, "ns",
			"cluster db now runs on s. To fail back, run `witnessctl execution failback",
		},
		{"continue", "call", recovery.Completed, "ns", "the remaining steps"},
		{"rollback", "call", recovery.RolledBack, "nn", "`witnessctl plan run p --to s "},
		{"stop", "hold", recovery.Stopped, "nn", "fix any problems"},
	} {
		r := newFixture(t, plan(c.onFailure))
		r.failingStep = c.fails
		must.Contain(t,
			r.expectEnd(r.startExecution(recovery.StartRequest{Plan: "p"}), c.state, c.holders).Remediation.String(),
			c.way)
		must.Contain(t, r.reportedSteps[len(r.reportedSteps)-1], " end")
	}
	r := newFixture(t, plan("stop"))
	r.patroniStalled = true
	e := r.expectEnd(r.startExecution(recovery.StartRequest{Plan: "p"}), recovery.Stopped, "nn")
	must.Contain(t, fmt.Sprint(e.Reason, e.Remediation), "timed out after 2m0s",
		"the switchover of db may still complete")
}

func TestDeadlineRollsBack(t *testing.T) {
	r := newFixture(t,
		`plans: [{name: p, clusters: [db], steps: [{id: move, kind: switchover, cluster: db}, {id: rest, `+
			`kind: wait, duration: 1h}]}]`)
	e, _ := r.view().BuildExecution(recovery.StartRequest{Plan: "p", Who: anna})
	must.Contain(t,
		r.expectEnd(r.Do(recovery.StartCommand{Execution: *e, Timeout: time.Minute}).ID, recovery.RolledBack,
			"nn").Reason.String(), "execution timer")
}

// A failover leaves the old primary off, so neither a rollback nor a failback is possible.
func TestFailoverPowersThePrimaryOff(t *testing.T) {
	r := newFixture(t, "")
	id := r.startExecution(recovery.StartRequest{Plan: "db", Mode: recovery.ModeFailover})
	e := r.run(id, time.Minute)
	progress, _ := r.view().StepProgress(e, e.Step("standby-db"))
	must.Contain(t, progress.Text, "witnessctl fence on db-n")
	must.Equal(t, strings.Join(r.reportedSteps, ", "), "check-db, follow-pool end, verify-db, rejoin-db, backup-db")
	r.ExpectRejected(recovery.Abort{Execution: id, Rollback: true}, "execution failback")
	// The cause is the fenced host, not the open execution.
	r.expectRefusal(recovery.StartRequest{FailbackOf: id}, "switchover.target", "cannot promote member n")
	must.Contain(t, r.expectEnd(id, recovery.Completed, "ns").Reason.String(), "n has not rejoined as a replica")
}

func TestAbortedFailoverGetsFollowUp(t *testing.T) {
	for _, rollback := range []bool{false, true} {
		r := newFixture(t, "")
		id := r.startExecution(recovery.StartRequest{Plan: "db", Mode: recovery.ModeFailover})
		for !r.State().Host("db-n").Fenced && r.State().Cluster("db").PendingFence == nil && r.playRound() {
		}
		r.MustApply(recovery.Abort{Execution: id, Rollback: rollback, By: "bob", Reason: "no"})
		wantState := recovery.Aborted
		if rollback {
			wantState = recovery.Stopped
		}
		must.Contain(t, r.expectEnd(id, wantState, "ns").Remediation.String(), "witnessctl fence on db-n")
		for r.playRound() {
		}
		must.Contain(t, strings.Join(r.reportedSteps, ", "), "follow-pool end", "backup-db")
	}
}

func TestALostPoolerStopsNoFailover(t *testing.T) {
	r := newFixture(t, sitePlan)
	r.failingStep, r.RestartAfterEachEntry = "follow-pool", false
	r.expectEnd(r.startExecution(recovery.StartRequest{Plan: "site", To: "south", Mode: recovery.ModeFailover}),
		recovery.Completed, "ss")
}

func TestNextStepCoversOnlyRemainingClusters(t *testing.T) {
	r := newFixture(t, sitePlan)
	r.failingStep = "resume-pool"
	must.Contain(t,
		r.expectEnd(r.startExecution(recovery.StartRequest{Plan: "site"}), recovery.Stopped, "ns").Remediation.String(),
		"run the plan again from its first step, fix any problems and then use `witnessctl plan run app --to s ")
}

func TestAutomaticFailoverGetsOneFollowUp(t *testing.T) {
	r := newFixture(t, "")
	r.MustApply(cluster.LeaseExpire{IDs: []int64{leaseID("db", "n")}, Term: r.Term()})
	for r.playRound() {
	}
	open := r.State().OpenExecutions()
	must.Equal(t, len(open), 1)
	must.Equal(t, open[0].Targets[0].From+" "+strings.Join(r.reportedSteps, ", "),
		"n follow-pool end, verify-db, rejoin-db, backup-db")
	r.ExpectRejected(recovery.StartCommand{Execution: *open[0]}, "have already been started")
}

// A start command is idempotent, and is rejected if its cluster is busy or has a new primary. An
// endpoint cannot be removed while it is drained.
func TestStartRechecksState(t *testing.T) {
	r := newFixture(t, sitePlan)
	e, _ := r.view().BuildExecution(recovery.StartRequest{Plan: "db", Who: anna, IdempotencyKey: "k"})
	other, _ := r.view().BuildExecution(recovery.StartRequest{Plan: "site", Who: anna})
	id := r.Do(recovery.StartCommand{Execution: *e}).ID
	must.Equal(t, r.Do(recovery.StartCommand{Execution: *e}).ID, id)
	r.ExpectRejectedAs(entry.CodeRefused, "execution.busy", recovery.StartCommand{Execution: *other})
	r.patroniStalled = true
	r.run(id, time.Minute)
	without := parseConfig(t, sitePlan)
	without.Endpoints = nil
	r.ExpectRejectedAs(entry.CodeRefused, "config.draining", witness.Configure{Config: without})
	r.patroniStalled = false
	r.expectEnd(id, recovery.Completed, "ns")
	r.ExpectRejected(recovery.StartCommand{Execution: *other}, "not started, because the primary of")
}

func TestRestoreStopsAndLetsClientsThrough(t *testing.T) {
	r := newFixture(t, "")
	r.patroniStalled = true
	id := r.startExecution(recovery.StartRequest{Plan: "db"})
	r.run(id, time.Minute)
	r.MustApply(r.RestoreCommand("w1"))
	must.Equal(t, r.run(id, time.Minute).State, recovery.Stopped)
	must.Contain(t, r.reportedSteps[len(r.reportedSteps)-1], " end")
}

func TestPoolersAreDrainedBeforeBalancers(t *testing.T) {
	const balancer = "  - {name: proxy, driver: haproxy, cluster: db}\n"
	for _, fails := range []string{"", "drain-proxy"} {
		r := newFixture(t, balancer+sitePlan)
		r.failingStep = fails
		wantState, wantPrimaries := recovery.Stopped, "nn"
		if fails == "" {
			wantState, wantPrimaries = recovery.Completed, "ss"
		}
		e := r.expectEnd(r.startExecution(siteToSouth), wantState, wantPrimaries)
		var order []string
		var before *recovery.Step
		for _, s := range e.Steps {
			if s.Kind == recovery.StepDrain && s.Dispatched {
				order = append(order, s.Action+" "+s.Endpoint)
				continuesAction := before != nil && before.Action == s.Action
				if continuesAction && !slices.Equal(s.Needs, []string{before.ID}) {
					t.Errorf("%s needs %v", s.ID, s.Needs)
				}
				before = s
			}
		}
		must.Equal(t, strings.Join(order, ", "), "begin pool, begin proxy, end proxy, end pool")
	}
}
