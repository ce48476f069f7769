// Package forecast says what would happen if the holder of a cluster failed now. It has no rule of its own: it lets the host fail
// in a copy of the state, applies what the leader would decide, and looks who is granted. It is pure, and changes nothing.
//
// Start at [Of]. trial.go plays the failure, figures.go has time and loss. docs/health.md is the page.
package forecast

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
)

// Forecast is what would happen if the host of the holder stopped dead, and nothing else failed.
type Forecast struct {
	Sentence   string   `json:"sentence"`
	Outcome    string   `json:"outcome" enum:"failover,down,under-way,lost,unknown" doc:"failover: another takes over by itself. down: nobody does. under-way, lost: it has happened already, and goes on or needs a person"`
	Fails      string   `json:"fails,omitempty" doc:"the member that is taken to fail; of a corosync cluster one that would be missed most"`
	Successor  string   `json:"successor,omitempty" doc:"absent where several could be it"`
	Candidates []string `json:"candidates" doc:"one of them would take over; of a corosync cluster, all together"`
	Seconds    float64  `json:"seconds,omitempty" doc:"until the successor serves; an estimate, and no bound"`
	Measured   int      `json:"measured,omitempty" doc:"how many failovers of this cluster that time comes from; none: from its settings"`
	Loss       *float64 `json:"loss,omitempty" doc:"seconds of writes that the successor lacked at the last look; 0 if it is synchronous; absent if not known"`
	Lag        *int64   `json:"lag,omitempty" doc:"the same in bytes of WAL, or in the unit of the positions of a lease"`

	Findings []api.Finding `json:"findings" doc:"the rules that would decide, and where time and loss come from"`
	Do       []api.Remedy  `json:"do" doc:"what would make it better, now"`

	Scenarios []Scenario `json:"scenarios" doc:"always three: host, host-and-bmc and site. The other fields of the forecast describe the first"`
	Warnings  []string   `json:"warnings,omitempty" doc:"for example, that all synchronous standbys are at the primary's site"`

	lossText string // the expected data loss in words
}

// The outcomes.
const (
	Failover = "failover"  // another member would take over without a person
	Down     = "down"      // nobody would
	UnderWay = "under-way" // the holder changes at this moment
	Lost     = "lost"      // it is lost already, and needs a person
	Unknown  = "unknown"   // this witness cannot tell
)

// Of returns the forecast for a declared cluster. standbys are what its database says of them, or nil.
func Of(v witness.View, c *cluster.Cluster, standbys []recovery.Standby) Forecast {
	now := v.Health(c.Name)
	first, t := forScenario(v, c, &now, cluster.ScenarioHost, standbys)
	scenarios := []Scenario{first.summarize(cluster.ScenarioHost, t, standbys)}
	for _, id := range cluster.Scenarios[1:] {
		if hostOnly := scenarios[0]; hostOnly.Outcome == Manual { // A larger failure cannot end better.
			hostOnly.ID = id
			scenarios = append(scenarios, hostOnly)
			continue
		}
		f, t := forScenario(v, c, &now, id, standbys)
		scenarios = append(scenarios, f.summarize(id, t, standbys))
	}
	first.Scenarios = scenarios
	if warning := v.State.SyncPlacement(c); warning != "" {
		first.Warnings = []string{warning}
	}
	return first
}

// forScenario returns the forecast for one scenario, and its trial if one was played.
func forScenario(v witness.View, c *cluster.Cluster, now *health.Health, scenario string, standbys []recovery.Standby) (Forecast, *trial) {
	var t *trial
	f := Forecast{Outcome: Unknown, Candidates: []string{}, Findings: []api.Finding{}, Do: []api.Remedy{}}
	if now.Word != health.Partial { // Those steps belong to one scenario, which lists them itself.
		f.Do = append(f.Do, now.Do...)
	}
	switch {
	case v.Lost > 0:
		f.Sentence = fmt.Sprintf("%s cannot tell: it has no contact with a majority. If no witness has, nobody would take over.", v.Self())
	case now.Word == health.Down:
		f.Outcome, f.Sentence = Lost, "It is down already: "+strings.TrimSuffix(now.Why, ".")+"."
	case now.Word == health.Failover || now.Word == health.Switchover || now.Cause == health.CauseUnstable:
		f.Outcome, f.Sentence = UnderWay, "A change is under way: "+now.Why+"."
	case c.PrimaryLost():
		f.Outcome, f.Sentence = Down, "Nobody would take over: "+now.Why+"."
	case c.Traits().SinglePrimary:
		t = play(v, c, scenario, c.Holder)
	case len(voters(c)) == 0:
		f.Sentence = "The votes of its own nodes would decide: " + now.Why + "."
	case now.Cause == health.CauseNoVote || now.Cause == health.CauseNoCandidate: // the nodes count the votes and run the service: no trial would show that they cannot
		f.Outcome, f.Sentence = Down, "If one more node failed now, nobody might take over, because "+
			textutil.Either(now.Cause == health.CauseNoVote, "the others would have no quorum.", "the heuristics of the others fail.")
	default:
		t = worst(v, c, scenario)
	}
	if t != nil {
		f.tell(t, standbys)
	}
	return f, t
}

// tell words a trial.
func (f *Forecast) tell(t *trial, standbys []recovery.Standby) {
	f.Outcome, f.Fails = t.outcome, t.member
	f.note("forecast.failure", "", "%s loses its power; its fence devices, the witnesses and the other members stay as they are", textutil.OrName(t.host, t.member))
	f.Findings = append(f.Findings, apiconv.Each(t.verdict.Findings, apiconv.Finding)...)
	would := "it is not known what would follow"
	switch t.outcome {
	case Down:
		would = "nobody would take over, because " + t.hindrance()
	case Failover:
		if f.Candidates = t.successors; len(t.successors) == 1 {
			f.Successor = t.successors[0]
		}
		who := strings.Join(t.successors, " or ") + " would take over"
		if t.endedBySBD() {
			who = strings.Join(t.successors, " and ") + " would take over"
		} else if !t.was.Traits().SinglePrimary {
			who = strings.Join(t.successors, " and ") + " would have the vote"
		} else if len(t.successors) > 3 {
			who = fmt.Sprintf("one of %d members would take over", len(t.successors))
		}
		would = who + " in " + f.time(t) + f.loss(t, standbys) + ", because " + t.way()
		if len(t.was.Members) > 2 && len(t.State.Group(t.was)) > 1 && t.model.hasData(t) {
			would += "; nobody would if the newest data of its group were split between standbys"
		}
		if t.waitsForProof() {
			_, _, do := t.before.State.Unproven(t.was.Name)
			f.Do = append(f.Do, do...)
		}
	}
	f.Sentence = fmt.Sprintf("If %s failed now, %s.", t.subject(), would)
}

func (f *Forecast) note(rule, inputs, format string, args ...any) {
	f.Findings = append(f.Findings, api.Finding{Rule: rule, Inputs: inputs, Verdict: health.Yes, Text: fmt.Sprintf(format, args...)})
}

// hindrance says why a trial ended without a successor.
func (t *trial) hindrance() string {
	i := slices.IndexFunc(t.verdict.Findings, func(f health.Finding) bool { return f.Rule == t.verdict.Decisive })
	var noSuccessor error
	if model, ok := t.was.Kind().(cluster.FailureModel); ok && len(t.failure.Hosts) > 1 {
		noSuccessor = model.CheckSuccessor(t.before.Clusters(), t.was, &t.failure)
	}
	switch c := t.cluster(); {
	case t.failure.LosesMajority(t.before.Presence):
		return t.failure.MajorityLoss(t.before.Presence)
	case noSuccessor != nil:
		return noSuccessor.Error()
	case c.Settings.Pause:
		return "the cluster is in maintenance mode"
	case t.verdict.Decisive == ruleGate:
		return "it would keep the vote until a person has it powered off"
	case c.Holder == "":
		return "no member could" + t.unfitMembers()
	case !c.Lost():
		return "its leader key has no lease that could end"
	case i < 0 || t.verdict.Decisive == "fence.unproven":
		return "no witness could fence " + t.host + " and no other evidence holds"
	}
	return t.verdict.Findings[i].Text
}

// unfitMembers lists, in parentheses, why each surviving member could not be promoted.
func (t *trial) unfitMembers() string {
	var reasons []string
	c := t.cluster()
	for i := range c.Members {
		m := &c.Members[i]
		if reason := t.State.Unfit(c, m); reason != "" && !t.loses(m.Name) {
			reasons = append(reasons, m.Name+": "+reason)
		}
	}
	if len(reasons) == 0 {
		return ""
	}
	return " (" + textutil.Some(reasons, 3) + ")"
}

// way says what the successor waits for.
func (t *trial) way() string {
	if t.endedBySBD() {
		return "Pacemaker has to wait until SBD has reset " + t.member
	}
	lease := fmt.Sprintf("a lease of %.0f s", t.ttl.Seconds())
	unchecked := textutil.Either(len(t.before.State.PathWitnesses(t.host)) == 0, ", by a device that no witness has checked", "")
	switch {
	case t.rule == "" && !t.was.Traits().SinglePrimary:
		return "the session of " + t.member + " has to time out first"
	case t.rule == "":
		return lease + " has to run out; nothing is powered off"
	case t.grade() == host.GradeSync && t.fast:
		return t.member + " cannot commit without its synchronous standby"
	case t.grade() == host.GradeSync:
		return t.member + " cannot commit without its synchronous standby, but " + lease + " has to run out first"
	case t.grade() == host.GradeSelf:
		return lease + " and the time of a watchdog have to run out"
	case t.grade() == host.GradeAssumed:
		return t.member + " is assumed to have stopped when " + lease + " has expired"
	case t.rule == ruleFast:
		return t.host + " is powered off as soon as it is missed" + unchecked
	case !t.was.Traits().SinglePrimary:
		return t.host + " is powered off first" + unchecked
	case t.waitsForProof():
		return lease + " has to run out: the fence device of " + t.host + " is not proven"
	}
	return t.host + " is powered off when " + lease + " has run out" + unchecked
}

// waitsForProof says whether fast fencing is declared, and only the lack of a proven device keeps it from acting.
func (t *trial) waitsForProof() bool {
	return t.before.State.FastFailover(t.was.Spec) && !t.fast && !t.before.State.Proven(t.host)
}
