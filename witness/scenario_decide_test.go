package witness_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"quorate/witness"
)

// inPreview is a dry run: it shows the rules and changes nothing.
func inPreview(w *world, in input) {
	before := w.s.Hash()
	ver, err := witness.Preview(w.view(), w.request(in))
	if err != nil {
		w.say("error %s: %s", err.Code, err.Error())
		return
	}
	for _, f := range ver.Findings {
		w.say("  %-4s %s: %s", f.Verdict, f.Rule, f.Text)
	}
	w.say("[%s] %s", ver.Decisive, ver.Sentence)
	if w.s.Hash() != before {
		w.t.Error("a preview changes the state")
	}
}

// inReady shows who could power a host off, and how long that usually takes.
func inReady(w *world, in input) {
	for _, name := range w.voters {
		ready, level := w.s.Readiness(in.at(0), name)
		w.say("%s: %s, level %d", name, ready, level)
	}
	w.say("takes %s", w.s.Host(in.at(0)).Baseline())
}

func (w *world) view() witness.View {
	return witness.View{State: w.s, Presence: witness.Presence{Now: w.stamp.Time, Voters: w.voters, Alive: w.alive, Impaired: w.impaired, Lost: w.lost}}
}

// inDecide shows what the leader decides now and puts it into the log; with
// `decide hold` it is kept back for a later `propose`.
func inDecide(w *world, in input) {
	p := witness.Decide(w.view())
	if p == nil {
		w.say("decides nothing")
		return
	}
	w.say("decides [%s] %s", p.Rule, p.Why)
	for _, a := range p.Actions {
		w.say("  action %s", strings.TrimSpace(fmt.Sprintf("%s %s%s %s", a.Kind, a.Host, a.To, a.Executor)))
	}
	if in.at(0) == "hold" {
		w.saved = p
		return
	}
	w.propose(p)
}

func (w *world) propose(p *witness.Plan) { w.apply(witness.PlanCmd{Plan: *p}) }

func inExplain(w *world, in input) {
	ver := witness.Judge(w.view(), in.at(0))
	for _, f := range ver.Findings {
		w.say("  %-4s %s: %s", f.Verdict, f.Rule, f.Text)
	}
	w.say("[%s] %s", ver.Decisive, ver.Sentence)
}

// inHealth shows how protected a cluster is: `health pg`.
func inHealth(w *world, in input) { w.sayHealth(w.view().Health(in.at(0))) }

// inHeadline shows the worst of all.
func inHeadline(w *world, _ input) {
	v, all := w.view(), []witness.Health(nil)
	for name := range w.s.Clusters() {
		all = append(all, v.Health(name))
	}
	w.sayHealth(witness.Headline(v.Witnesses(), all))
}

func (w *world) sayHealth(h witness.Health) {
	w.say("%s (%s): %s", strings.ToUpper(string(h.Word)), h.Cause, h.Why)
	for i := range h.Do {
		w.say("  do: %s", strings.TrimSpace(h.Do[i].Text+" "+h.Do[i].Prompt()))
	}
}

// inFinished reports how the pending action on a host ended.
func inFinished(w *world, in input) {
	id := in.get("action", "")
	for _, a := range w.s.PendingActions() {
		if a.Host == in.at(0) && id == "" {
			id = a.ID
		}
	}
	if id == "" {
		for i, a := range slices.Collect(w.actions()) {
			if a.Host == in.at(0) && i >= 0 {
				id = a.ID
			}
		}
	}
	var paths []witness.Observation
	if d := in.get("path", ""); d != "" {
		down := in.at(1) != string(witness.Confirmed)
		paths = []witness.Observation{{Host: in.at(0), Kind: witness.SignalFence, Device: d, Down: down, Tried: true, Detail: in.get("reason", "")}}
	}
	w.apply(witness.Finished{
		Paths: paths, Action: id, Executor: in.get("by", "w1"), Outcome: witness.Outcome(in.at(1)), Grade: witness.Grade(in.at(2)), Reason: in.get("reason", "the BMC says so"),
	})
}

func (w *world) actions() func(func(*witness.Action) bool) {
	return func(yield func(*witness.Action) bool) {
		for _, a := range w.s.Actions() {
			if !yield(a) {
				return
			}
		}
	}
}

// inPlan puts a hand-made plan into the log, given as JSON; an epoch or parent
// that is left out is filled in.
func inPlan(w *world, in input) {
	var p witness.Plan
	if err := json.Unmarshal([]byte(in.body), &p); err != nil {
		w.t.Fatal(err)
	}
	if c := w.s.Cluster(p.Cluster); c != nil && p.Parent == 0 {
		p.Parent, p.Epoch = c.Version, c.Epoch
	}
	w.propose(&p)
}

// inWrites is what a witness saw when it asked Patroni whether a member takes writes:
// `writes w1 pg1 ended after=10s before=10.5s`.
func inWrites(w *world, in input) {
	name, _, _ := w.s.MemberOn(strings.Replace(in.at(1), "pg", "h", 1))
	epoch := in.num(w, "epoch", int64(w.s.Cluster(name).Epoch))
	w.apply(witness.WritesSeen{
		Witness: in.at(0), Cluster: name, Epoch: uint64(epoch), Member: in.at(1), Began: in.at(2) == "began",
		After: w.duration(in.get("after", "0s")), Before: w.duration(in.get("before", "0s")),
	})
}

// inRun tells the story of the last run of a cluster.
func inRun(w *world, in input) {
	var runs []*witness.Run
	if c := w.s.Cluster(in.at(0)); c != nil {
		runs = c.Runs
	} else if old := w.s.Retired(in.at(0)); old != nil {
		w.say("taken away by %s at epoch %d", old.By, old.Epoch)
		runs = old.Runs
	}
	if len(runs) == 0 {
		w.say("no run yet")
		return
	}
	r := runs[len(runs)-1]
	w.say("%s from %q to %q, epoch %d to %d, %s", r.Kind, r.From, r.To, r.Epoch, r.NewEpoch, r.State)
	for _, p := range r.Phases {
		within := ""
		if p.Within != 0 {
			within = fmt.Sprintf(", within %s", p.Within)
		}
		w.say("  %6s %s%s", p.At, p.Name, within)
	}
	if length, within, ok := r.Outage(); ok {
		w.say("  no writes for %s, or up to %s less", length, within)
	}
	if r.Blackout {
		w.say("  all witnesses were off meanwhile")
	}
}
