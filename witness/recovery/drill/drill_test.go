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

const byHand = `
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

func started(t *testing.T, name string) *world {
	w := newWorld(t, byHand)
	must.Equal(t, w.begin(name), nil)
	return w
}

func (w *world) at(step string) func() bool {
	return func() bool { return w.s.Execution(w.s.Drills.Running.Execution).Step(step).State == recovery.Running }
}

func TestEachKindPasses(t *testing.T) {
	w, said := newWorld(t, byHand), ""
	for _, name := range []string{"move", "own", "spare", "lose", "lose", "backup", "page", "check", "check"} {
		must.Equal(t, w.begin(name), nil, name)
		must.Equal(t, w.begin("check").Rule, drill.RuleBusy)
		said += w.ends(drill.Passed).Subject + " "
	}
	must.Equal(t, said, "  s w1 w2 scratch    ")
	must.Equal(t, w.s.Cluster("db").Epoch, 6, "there and back, twice")
	must.Equal(t, w.s.Drills.Results("page")[0].ManualTime.Truncate(time.Minute), 5*time.Minute, "until it was acknowledged")
	notes := w.s.Drills.Notes(w.s.Drills.Results("page")[0].ID)
	must.Contain(t, fmt.Sprint(notes), "receiver pager accepted the test alert", "receiver broken had NOT accepted")
	if stored := string(must.Get(json.Marshal(notes))(t)); strings.Contains(stored, "the test alert") {
		t.Errorf("the state contains the wording of a note: %s", stored)
	}
	must.Equal(t, w.s.Drills.Results("check")[0].Repeats, 1)
}

// However a fence test ends, the spare is on again.
func TestSpareComesBack(t *testing.T) {
	w := started(t, "spare")
	w.play(w.at("stay-off"))
	w.must(recovery.Abort{Execution: w.s.Drills.Running.Execution, By: "bob", Reason: "no"})
	w.ends(drill.Aborted, "bob")

	w = started(t, "spare")
	w.play(w.at("stay-off"))
	w.leaderless(time.Hour)
	r := w.ends(drill.Failed, "execution timer")
	must.Equal(t, w.s.Drills.UnacceptedFailures()[0].ID, r.ID)
	w.must(drill.AddNote{Note: drill.Note{ReportID: r.ID, Kind: drill.NoteAccepted, Text: message.Text("known"), Who: anna}})
	must.Equal(t, len(w.s.Drills.UnacceptedFailures()), 0)
}

// A pause leaves no spare off, no witness away, and no cluster at the other side.
func TestPause(t *testing.T) {
	pause := func(w *world) recovery.PauseCommand {
		return recovery.PauseCommand{Execution: w.s.Drills.Running.Execution, Who: anna}
	}
	w := started(t, "spare")
	w.play(w.at("off"))
	w.must(pause(w))
	w.play(w.at("return"))
	w.ends(drill.Failed, "execution timer")

	w = started(t, "own")
	w.play(w.at("move"))
	w.must(pause(w))
	w.ends(drill.Failed, "execution timer")
	must.Equal(t, fmt.Sprint(w.s.Cluster("db").Primary, w.s.Cluster("db").Epoch), "n4", "there and back")

	w = started(t, "lose")
	must.Equal(t, w.do(pause(w)).Rule, "pause.needed")
	w.ends(drill.Passed)
}

func TestNeverTheHolder(t *testing.T) {
	planned := func() (*world, cluster.StartAction) {
		w := started(t, "spare")
		w.play(func() bool { return len(w.s.PendingActions()) > 0 })
		return w, cluster.StartAction{Action: w.s.PendingActions()[0].ID}
	}
	w, begin := planned()
	w.handOver("s")
	must.Equal(t, w.do(begin) != nil, true, "a device is told to power the new holder off")
	must.Equal(t, w.s.Request(w.s.Action(begin.Action).Request).Rule, cluster.RuleSpare)
	w.ends(drill.Failed)

	w, begin = planned()
	w.must(begin)
	w.handOver("s")
	must.Equal(t, w.s.Cluster("db").Primary, "", "who is being powered off is granted")
}

func TestFailures(t *testing.T) {
	w := started(t, "move")
	w.outage = 6 * time.Second
	w.ends(drill.Failed, "unavailable for 6s, which exceeds its RTO of 5s")
	w.deaf = true
	must.Equal(t, w.begin("page"), nil)
	w.ends(drill.Failed, "has not been acknowledged")

	w = started(t, "lose")
	w.play(w.at("serve"))
	w.away = w.now
	w.ends(drill.Failed, "w1 came back before")

	w = started(t, "backup")
	w.deaf = true
	w.turn(time.Second)
	w.handOver("s")
	w.ends(drill.Aborted, "during a real failure")
}

func TestRefusals(t *testing.T) {
	w := newWorld(t, `drills: [{name: d, kind: witness-loss, witness: w1, blackout_windows: ["Fri 01:00-02:00"]}]`)
	refused := func(rule, why string) {
		t.Helper()
		err := w.begin("d")
		must.Equal(t, err != nil && err.Rule == rule, true, err)
		must.Contain(t, err.Msg, why)
	}
	w.down = "w3"
	refused(drill.RuleUnhealthy, "2 of 3 witnesses")
	w.down = ""
	for _, name := range voters[1:] {
		w.must(host.Observe{Witness: name, Items: []host.Observation{{Kind: host.SignalFence, Host: "n", Device: "bmc", Down: true}}})
	}
	refused(drill.RuleSubject, "w1 offline, because no other witness can fence n")
	w.turn(58 * time.Minute)
	refused(drill.RuleBlocked, "would overlap a blackout window (Fri 01:00-02:00)")
	w.skew = -50 * 365 * 24 * time.Hour
	refused(drill.RuleBlocked, "It shows 1977")
}

func TestNoWindowIsAnAlert(t *testing.T) {
	for _, times := range []string{`windows: ["09:00-09:10"]`, `windows: ["Mon Europe/Atlantis"]`, `blackout_windows: ["2027-01-01 Europe/Atlantis"]`} {
		w := newWorld(t, `drills: [{name: d, kind: switchover, cluster: db, interval: 7d, `+times+`}]`)
		for range 10 {
			w.turn(24 * time.Hour)
		}
		must.Equal(t, drill.TrendOf(w.s.Drills.Results("d")).Outcomes[drill.Missed], 2, times)
	}
}

func TestTrend(t *testing.T) {
	var all []*drill.Result
	for i, verdict := range []string{drill.Passed, drill.Passed, drill.Missed, drill.Failed, drill.Passed} {
		all = append(all, &drill.Result{Outcome: verdict, Metrics: recovery.Metrics{Measured: i != 2, RecoveryTime: time.Duration(i*i) * time.Second}})
	}
	got := drill.TrendOf(all)
	must.Equal(t, got.Sparkline+" "+got.Median.String()+" "+got.Worst.String(), "▁▁.x█ 5s 16s")
}

func TestAllFaultsAtOnce(t *testing.T) {
	memlog.ExpectValidationErrors(t, config(t, `drills:
  - {name: a, kind: fire, interval: monthly, windows: [Monday]}
  - {name: a, kind: fence-test, cluster: db, host: scratch, to: s, duration: 1h, timeout: 1m, announce_before: 1h}
  - {name: b, kind: switchover, cluster: nope, plan: nope, interval: 1h, announce_before: 2h}
  - {name: c, kind: witness-loss, duration: 1s}
  - {name: d, kind: restore, cluster: db}
  - {name: e, kind: alert, cluster: db, host: scratch}`),
		"drills[0].kind", "drills[0].interval", "drills[0].windows[0]", "drills[1].name", "drills[1].to", "drills[1].timeout", "is never scheduled", "host of one of these members",
		"drills[2].cluster", "drills[2].plan", "either a cluster or a plan", "drills[2].announce_before", "a `duration` between 10s", "scratch directory", "drills[5].host")
	must.Equal(t, newWorld(t, "").do(drill.AddNote{Note: drill.Note{Kind: drill.NoteObjective}}).Code, entry.CodeInvalid)
}

func TestAMoveHasToBeOne(t *testing.T) {
	const of = "drills: [{name: d, kind: switchover, plan: p}]\nplans: [{name: p, clusters: [db], steps: [{id: a, cluster: db, "
	memlog.ExpectValidationErrors(t, config(t, of+"kind: failover}]}]"), "does not power off a primary")
	must.Equal(t, newWorld(t, of+"kind: check}]}]").begin("d").Rule, drill.RuleSubject)
	w := newWorld(t, of+"kind: switchover, to: n}]}]")
	must.Equal(t, w.begin("d"), nil)
	w.ends(drill.Failed, "did not change the primary of any cluster")
}

func TestNoWayBackTooLate(t *testing.T) {
	for why, mishap := range map[string]func(*world){
		"execution timer":    func(w *world) { w.leaderless(time.Hour) },
		"has had a failover": func(w *world) { w.stop("s") },
	} {
		w := started(t, "move")
		id := w.s.Drills.Running.Execution
		w.play(func() bool { return w.s.Execution(id).Step("switchover-db").State == recovery.Done })
		mishap(w)
		w.play(func() bool { return w.s.Drills.Running == nil })
		must.Equal(t, w.s.Execution(id).State, recovery.Aborted, why)
		must.Contain(t, w.s.Execution(id).Reason.String(), why)
	}
}

func TestPeopleCrowdNothingOut(t *testing.T) {
	w := newWorld(t, `drills: [{name: d, kind: switchover, cluster: db, interval: 7d}]`)
	w.turn(time.Second)
	skip := drill.Skip{Drill: "d", By: "anna", Reason: "busy"}
	w.must(skip)
	note := drill.AddNote{Note: drill.Note{ReportID: w.s.Index, Kind: drill.NoteObservation, Text: message.Text("so"), Who: anna}}
	w.turn(time.Second)
	must.Contain(t, w.do(skip).Msg, "already been skipped")
	for range 100 {
		w.must(note)
	}
	must.Equal(t, w.do(note).Code, entry.CodeExhausted)
	note.Note.Kind = drill.NoteAccepted
	w.must(note)
}

// Or no plan could start for half an hour, and the alerts of the cluster's checks would be held back.
func TestADrillOfThePagerOccupiesNoCluster(t *testing.T) {
	w := started(t, "page")
	w.play(w.at(recovery.AlertAckStepID))
	must.Equal(t, w.s.OpenExecutionFor("db") == nil, true)
}
