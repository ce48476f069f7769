package drill_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// manualDrills configures drills of every kind without a schedule.
const manualDrills = `
plans: [{name: p, clusters: [db], steps: [{id: move, kind: switchover, cluster: db}]}]
drills:
  - {name: move, kind: switchover, cluster: db, scenario: the north is flooded}
  - {name: own, kind: switchover, plan: p}
  - {name: spare, kind: fence-test, cluster: db, duration: 1m}
  - {name: lose, kind: witness-loss}
  - {name: backup, kind: restore, cluster: db, host: scratch}
  - {name: page, kind: alert, cluster: db}
  - {name: check, kind: dry-run, plan: p}
`

// newWorldWithDrill returns a simulated world in which the named drill has just been started.
func newWorldWithDrill(t *testing.T, name string) *world {
	w := newWorld(t, manualDrills)
	must.Equal(t, w.startDrill(name), nil)
	return w
}

// isStepRunning returns a predicate that reports whether a step of the current drill is running.
func (w *world) isStepRunning(step string) func() bool {
	return func() bool {
		return w.state.Execution(w.state.Drills.Running.Execution).Step(step).State == recovery.Running
	}
}

// TestEachKindPasses runs every kind of drill in a healthy world, and checks the recorded results.
func TestEachKindPasses(t *testing.T) {
	w, subjects := newWorld(t, manualDrills), ""
	for _, name := range []string{"move", "own", "spare", "lose", "lose", "backup", "page", "check", "check"} {
		must.Equal(t, w.startDrill(name), nil, name)
		must.Equal(t, w.startDrill("check").Rule, drill.RuleBusy)
		subjects += w.expectOutcome(drill.Passed).Subject + " "
	}
	must.Equal(t, subjects, "  s w1 w2 scratch    ")
	must.Equal(t, w.state.Cluster("db").Epoch, 6, "there and back, twice")
	must.Equal(t, w.state.Drills.Results("page")[0].ManualTime.Truncate(time.Minute), 5*time.Minute,
		"until it was acknowledged")
	notes := w.state.Drills.Notes(w.state.Drills.Results("page")[0].ID)
	must.Contain(t, fmt.Sprint(notes), "receiver pager accepted the test alert", "receiver broken had NOT accepted")
	if stored := string(must.Get(json.Marshal(notes))(t)); strings.Contains(stored, "the test alert") {
		t.Errorf("the state contains the wording of a note: %s", stored)
	}
	must.Equal(t, w.state.Drills.Results("check")[0].Repeats, 1)
}

// TestFencedReplicaIsPoweredOnAgain checks that the fenced replica is powered on again after an
// abort or a timeout.
func TestFencedReplicaIsPoweredOnAgain(t *testing.T) {
	w := newWorldWithDrill(t, "spare")
	w.runUntil(w.isStepRunning("stay-off"))
	w.mustApply(recovery.Abort{Execution: w.state.Drills.Running.Execution, By: "bob", Reason: "no"})
	w.expectOutcome(drill.Aborted, "bob")

	w = newWorldWithDrill(t, "spare")
	w.runUntil(w.isStepRunning("stay-off"))
	w.advanceWithoutLeader(time.Hour)
	r := w.expectOutcome(drill.Failed, "execution timer")
	must.Equal(t, w.state.Drills.UnacceptedFailures()[0].ID, r.ID)
	w.mustApply(drill.AddNote{
		Note: drill.Note{ReportID: r.ID, Kind: drill.NoteAccepted, Text: message.Text("known"), Who: anna},
	})
	must.Equal(t, len(w.state.Drills.UnacceptedFailures()), 0)
}

// TestPause checks that pausing a drill does not leave a replica powered off, a witness offline, or
// a cluster switched over.
func TestPause(t *testing.T) {
	pause := func(w *world) recovery.PauseCommand {
		return recovery.PauseCommand{Execution: w.state.Drills.Running.Execution, Who: anna}
	}
	w := newWorldWithDrill(t, "spare")
	w.runUntil(w.isStepRunning("off"))
	w.mustApply(pause(w))
	w.runUntil(w.isStepRunning("return"))
	w.expectOutcome(drill.Failed, "execution timer")

	w = newWorldWithDrill(t, "own")
	w.runUntil(w.isStepRunning("move"))
	w.mustApply(pause(w))
	w.expectOutcome(drill.Failed, "execution timer")
	must.Equal(t, fmt.Sprint(w.state.Cluster("db").Primary, w.state.Cluster("db").Epoch), "n4", "there and back")

	w = newWorldWithDrill(t, "lose")
	must.Equal(t, w.apply(pause(w)).Rule, "pause.needed")
	w.expectOutcome(drill.Passed)
}

// TestFenceTestNeverPowersOffPrimary checks both orders of a race. A replica that becomes the
// primary first is not powered off, and a replica whose power-off has started is not promoted.
func TestFenceTestNeverPowersOffPrimary(t *testing.T) {
	newPendingPowerOff := func() (*world, cluster.StartAction) {
		w := newWorldWithDrill(t, "spare")
		w.runUntil(func() bool { return len(w.state.PendingActions()) > 0 })
		return w, cluster.StartAction{Action: w.state.PendingActions()[0].ID}
	}
	w, begin := newPendingPowerOff()
	w.switchOver("s")
	must.Equal(t, w.apply(begin) != nil, true, "the power-off of the new primary must be rejected")
	must.Equal(t, w.state.Request(w.state.Action(begin.Action).Request).Rule, cluster.RuleSpare)
	w.expectOutcome(drill.Failed)

	w, begin = newPendingPowerOff()
	w.mustApply(begin)
	w.switchOver("s")
	must.Equal(t, w.state.Cluster("db").Primary, "", "who is being powered off is granted")
}

// TestFailures checks the outcome after a missed RTO, an unacknowledged alert, a witness that
// returns early, and an unrelated change of the primary.
func TestFailures(t *testing.T) {
	w := newWorldWithDrill(t, "move")
	w.outage = 6 * time.Second
	w.expectOutcome(drill.Failed, "unavailable for 6s, which exceeds its RTO of 5s")
	w.unresponsive = true
	must.Equal(t, w.startDrill("page"), nil)
	w.expectOutcome(drill.Failed, "has not been acknowledged")

	w = newWorldWithDrill(t, "lose")
	w.runUntil(w.isStepRunning("serve"))
	w.offlineUntil = w.now
	w.expectOutcome(drill.Failed, "w1 came back online too early")

	w = newWorldWithDrill(t, "backup")
	w.unresponsive = true
	w.runRound(time.Second)
	w.switchOver("s")
	w.expectOutcome(drill.Aborted, "during a real failure")
}

// TestShortWitnessLossWaitsForReconnects checks that a drill that is shorter than the time that
// members get to reconnect does not fail for a member that is still reconnecting.
func TestShortWitnessLossWaitsForReconnects(t *testing.T) {
	for downtime, outcome := range map[time.Duration]string{14 * time.Second: drill.Passed, time.Hour: drill.Failed} {
		w := newWorld(t, `drills: [{name: d, kind: witness-loss, duration: 10s}]`)
		must.Equal(t, w.startDrill("d"), nil)
		w.runUntil(w.isStepRunning(drill.StepServe))
		id, backAt := w.state.Drills.Running.Execution, w.now.Add(downtime)
		w.down = "s"
		w.stopMember("s")
		w.runUntil(func() bool {
			if w.now.After(backAt) {
				w.down = ""
			}
			return w.state.Drills.Running == nil
		})
		result := w.state.Drills.Result(id)
		must.Equal(t, result.Outcome, outcome, result.Reason)
		if outcome == drill.Failed {
			must.Contain(t, result.Reason.String(), "db became unhealthy")
		}
	}
}

// TestRefusals checks the rules that refuse to start a drill.
func TestRefusals(t *testing.T) {
	w := newWorld(t, `drills: [{name: d, kind: witness-loss, witness: w1, blackout_windows: ["Fri 01:00-02:00"]}]`)
	expectRefusal := func(rule, why string) {
		t.Helper()
		err := w.startDrill("d")
		must.Equal(t, err != nil && err.Rule == rule, true, err)
		must.Contain(t, err.Msg, why)
	}
	w.down = "w3"
	expectRefusal(drill.RuleUnhealthy, "2 of 3 witnesses")
	w.down = ""
	for _, name := range voters[1:] {
		w.mustApply(host.Observe{
			Witness: name,
			Items:   []host.Observation{{Kind: host.SignalFence, Host: "n", Device: "bmc", Down: true}},
		})
	}
	expectRefusal(drill.RuleSubject, "w1 offline, because no other witness can fence host n")
	w.runRound(58 * time.Minute)
	expectRefusal(drill.RuleBlocked, "would overlap a blackout window (Fri 01:00-02:00)")
	w.skew = -50 * 365 * 24 * time.Hour
	expectRefusal(drill.RuleBlocked, "It shows 1977")
}

// TestNoWindowIsAnAlert checks that a drill without a usable window is recorded as missed.
func TestNoWindowIsAnAlert(t *testing.T) {
	for _, times := range []string{
		`windows: ["09:00-09:10"]`,
		`windows: ["Mon Europe/Atlantis"]`,
		`blackout_windows: ["2027-01-01 Europe/Atlantis"]`,
	} {
		w := newWorld(t, `drills: [{name: d, kind: switchover, cluster: db, interval: 7d, `+times+`}]`)
		for range 10 {
			w.runRound(24 * time.Hour)
		}
		must.Equal(t, drill.TrendOf(w.state.Drills.Results("d")).Outcomes[drill.Missed], 2, times)
	}
}

func TestTrend(t *testing.T) {
	var all []*drill.Result
	for i, verdict := range []string{drill.Passed, drill.Passed, drill.Missed, drill.Failed, drill.Passed} {
		all = append(all, &drill.Result{
			Outcome: verdict,
			Metrics: recovery.Metrics{Measured: i != 2, RecoveryTime: time.Duration(i*i) * time.Second},
		})
	}
	got := drill.TrendOf(all)
	must.Equal(t, got.Sparkline+" "+got.Median.String()+" "+got.Worst.String(), "▁▁.x█ 5s 16s")
}

func TestValidateReturnsAllErrors(t *testing.T) {
	memlog.ExpectValidationErrors(t, parseConfig(t, `drills:
  - {name: a, kind: fire, interval: monthly, windows: [Monday]}
  - {name: a, kind: fence-test, cluster: db, host: scratch, to: s, duration: 1h, timeout: 1m, announce_before: 1h}
  - {name: b, kind: switchover, cluster: nope, plan: nope, interval: 1h, announce_before: 2h}
  - {name: c, kind: witness-loss, duration: 1s}
  - {name: d, kind: restore, cluster: db}
  - {name: e, kind: alert, cluster: db, host: scratch}`),
		"drills[0].kind", "drills[0].interval", "drills[0].windows[0]", "drills[1].name", "drills[1].to",
		"drills[1].timeout", "no effect without `interval`", "`host` that runs a member of",
		"drills[2].cluster", "drills[2].plan", "either a cluster or a plan", "drills[2].announce_before",
		"a `duration` between 10s", "scratch directory", "drills[5].host")
	must.Equal(t, newWorld(t, "").apply(drill.AddNote{Note: drill.Note{Kind: drill.NoteObjective}}).Code,
		entry.CodeInvalid)
}

// TestSwitchoverDrillMustChangePrimary checks that a switchover drill cannot pass with a plan that
// contains a failover, has no switchover, or keeps the current primary.
func TestSwitchoverDrillMustChangePrimary(t *testing.T) {
	const configPrefix = "drills: [{name: d, kind: switchover, plan: p}]\n" +
		"plans: [{name: p, clusters: [db], steps: [{id: a, cluster: db, "
	memlog.ExpectValidationErrors(t, parseConfig(t, configPrefix+"kind: failover}]}]"), "would power off a primary")
	must.Equal(t, newWorld(t, configPrefix+"kind: check}]}]").startDrill("d").Rule, drill.RuleSubject)
	w := newWorld(t, configPrefix+"kind: switchover, to: n}]}]")
	must.Equal(t, w.startDrill("d"), nil)
	w.expectOutcome(drill.Failed, "did not change the primary of any cluster")
}

// TestNoFailbackAfterTimeoutOrFailover checks that a switchover drill ends as aborted, and not as
// rolled back, after a long time without a leader or after a real failover.
func TestNoFailbackAfterTimeoutOrFailover(t *testing.T) {
	for why, mishap := range map[string]func(*world){
		"execution timer":    func(w *world) { w.advanceWithoutLeader(time.Hour) },
		"has had a failover": func(w *world) { w.stopMember("s") },
	} {
		w := newWorldWithDrill(t, "move")
		id := w.state.Drills.Running.Execution
		w.runUntil(func() bool { return w.state.Execution(id).Step("switchover-db").State == recovery.Done })
		mishap(w)
		w.runUntil(func() bool { return w.state.Drills.Running == nil })
		must.Equal(t, w.state.Execution(id).State, recovery.Aborted, why)
		must.Contain(t, w.state.Execution(id).Reason.String(), why)
	}
}

// TestSkipAndNoteLimits checks that users cannot fill the state with skips or notes, and that a
// result can still be accepted when its report has the maximum number of notes.
func TestSkipAndNoteLimits(t *testing.T) {
	w := newWorld(t, `drills: [{name: d, kind: switchover, cluster: db, interval: 7d}]`)
	w.runRound(time.Second)
	skip := drill.Skip{Drill: "d", By: "anna", Reason: "busy"}
	w.mustApply(skip)
	note := drill.AddNote{
		Note: drill.Note{ReportID: w.state.Index, Kind: drill.NoteObservation, Text: message.Text("so"), Who: anna},
	}
	w.runRound(time.Second)
	must.Contain(t, w.apply(skip).Msg, "skip only one run in advance")
	for range 100 {
		w.mustApply(note)
	}
	must.Equal(t, w.apply(note).Code, entry.CodeExhausted)
	note.Note.Kind = drill.NoteAccepted
	w.mustApply(note)
}

// TestAlertDrillDoesNotOccupyCluster checks that an alert drill does not count as an execution on
// its cluster. Otherwise no plan could start for half an hour, and the alerts of the cluster's
// checks would be suppressed.
func TestAlertDrillDoesNotOccupyCluster(t *testing.T) {
	w := newWorldWithDrill(t, "page")
	w.runUntil(w.isStepRunning(recovery.AlertAckStepID))
	must.Equal(t, w.state.OpenExecutionFor("db") == nil, true)
}

// TestFailbackWaitsForRejoin checks that a switchover drill waits for each demoted member, even if
// the member needs longer than a step waits for its preconditions.
func TestFailbackWaitsForRejoin(t *testing.T) {
	for _, name := range []string{"move", "own"} {
		t.Run(name, func(t *testing.T) {
			w := newWorldWithDrill(t, name)
			w.rejoinDelay = 3 * time.Minute
			e := w.state.Execution(w.expectOutcome(drill.Passed).ID)
			must.Equal(t, e.Step("back:standby-db").Outcome.Text, "s has rejoined as a replica")
		})
	}
}
