// Package forecast says what would happen if the holder of a cluster failed now. It has no rule of its own: it lets the host fail
// in a copy of the state, applies what the leader would decide, and looks who is granted. It is pure, and changes nothing.
//
// Start at [Of]. trial.go plays the failure, figures.go has time and loss. docs/concepts/architecture.md is the page.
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
	Summary           string   `json:"summary"`
	Outcome           string   `json:"outcome" enum:"failover,down,in-progress,already-down,unknown" doc:"failover: a replica is promoted automatically. down: no replica is promoted automatically. in-progress: a failover or switchover is running. already-down: the cluster is down and needs an operator"`
	FailedMember      string   `json:"failed_member,omitempty" doc:"the member that is assumed to fail. For a corosync cluster, the node whose failure has the greatest impact"`
	Successor         string   `json:"successor,omitempty" doc:"the member that would be promoted; absent if there are several candidates"`
	Candidates        []string `json:"candidates" doc:"the members that could be promoted. For a corosync cluster, the nodes that would continue together"`
	Seconds           float64  `json:"seconds,omitempty" doc:"the estimated time until the new primary accepts writes; not an upper limit"`
	MeasuredFailovers int      `json:"measured,omitempty" doc:"the number of past failovers on which the estimate is based; absent if it is based on the settings"`
	Loss              *float64 `json:"loss,omitempty" doc:"the expected data loss in seconds of writes; 0 with synchronous replication; absent if unknown"`
	Lag               *int64   `json:"lag,omitempty" doc:"the expected data loss in bytes of WAL, or in the position unit of a lease cluster"`

	Findings  []api.Finding `json:"findings" doc:"the rules that would decide the failover, and the basis of the time and loss estimates"`
	NextSteps []api.Remedy  `json:"next_steps" doc:"the steps that would improve the outcome"`

	Scenarios []Scenario `json:"scenarios" doc:"the scenarios host, host-and-bmc and site. The other fields of the forecast describe the host scenario"`
	Warnings  []string   `json:"warnings,omitempty" doc:"additional risks, for example that all synchronous standbys are at the primary's site"`

	lossText string // the expected data loss in words
}

// The outcomes.
const (
	Failover    = "failover"     // another member would take over without a person
	Down        = "down"         // nobody would
	InProgress  = "in-progress"  // the holder changes at this moment
	AlreadyDown = "already-down" // it is lost already, and needs a person
	Unknown     = "unknown"      // this witness cannot tell
)

// Compute returns the forecast for a declared cluster. standbys are what its database says of them, or nil.
func Compute(v witness.View, c *cluster.Cluster, standbys []recovery.StandbyLag) Forecast {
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
	if warning := v.State.SyncPlacementWarning(c); warning != "" {
		first.Warnings = []string{warning}
	}
	return first
}

// forScenario returns the forecast for one scenario, and its trial if one was played.
func forScenario(v witness.View, c *cluster.Cluster, now *health.Health, scenario string, standbys []recovery.StandbyLag) (Forecast, *trial) {
	var t *trial
	f := Forecast{Outcome: Unknown, Candidates: []string{}, Findings: []api.Finding{}, NextSteps: []api.Remedy{}}
	if now.Status != health.Partial { // Those steps belong to one scenario, which lists them itself.
		f.NextSteps = append(f.NextSteps, now.NextSteps...)
	}
	switch {
	case v.NoQuorumFor > 0:
		f.Summary = fmt.Sprintf("No forecast is available, because %s has no contact with a quorum of the witnesses. "+
			"Without a quorum, no failover is possible.",
			v.Self())
	case now.Status == health.Down:
		f.Outcome, f.Summary = AlreadyDown, "The cluster is already down. Status: "+strings.TrimSuffix(now.Reason, ".")+"."
	case now.Status == health.Failover || now.Status == health.Switchover || now.Cause == health.CauseMembershipUnstable:
		f.Outcome, f.Summary = InProgress, "A failover or switchover is in progress. Status: "+now.Reason+"."
	case c.IsPrimaryDown():
		f.Outcome, f.Summary = Down, "No replica would be promoted. Status: "+now.Reason+"."
	case c.Traits().SinglePrimary:
		t = play(v, c, scenario, c.Primary)
	case len(voters(c)) == 0:
		f.Summary = "After a failure, the cluster would depend on the votes of its own nodes. Status: " + now.Reason + "."
	case now.Cause == health.CauseNoVote || now.Cause == health.CauseNoCandidate: // the nodes count the votes and run the service: no trial would show that they cannot
		f.Outcome, f.Summary = Down, "If one more node failed now, the service might stop. "+
			textutil.Either(now.Cause == health.CauseNoVote, "The remaining nodes would have no quorum.",
				"The qdevice heuristics fail on the remaining nodes.")
	default:
		t = worst(v, c, scenario)
	}
	if t != nil {
		f.tell(t, standbys)
	}
	return f, t
}

// tell words a trial.
func (f *Forecast) tell(t *trial, standbys []recovery.StandbyLag) {
	f.Outcome, f.FailedMember = t.outcome, t.member
	f.note("forecast.failure", "",
		"the forecast assumes that %s loses power. "+
			"Its fence devices, the witnesses and the other members are assumed to keep working",
		textutil.OrDefault(t.host, t.member))
	f.Findings = append(f.Findings, apiconv.Slice(t.verdict.Findings, apiconv.Finding)...)
	would := "the outcome would be unknown"
	switch t.outcome {
	case Down:
		would = "there would be no automatic failover. Reason: " + t.hindrance()
	case Failover:
		if f.Candidates = t.successors; len(t.successors) == 1 {
			f.Successor = t.successors[0]
		}
		who := strings.Join(t.successors, " or ") + " would take over"
		if t.endedBySBD() {
			who = strings.Join(t.successors, " and ") + " would take over"
		} else if !t.was.Traits().SinglePrimary {
			who = strings.Join(t.successors, " and ") + " would have the quorum device's vote"
		} else if len(t.successors) > 3 {
			who = fmt.Sprintf("one of %d members would take over", len(t.successors))
		}
		duration, basis := f.time(t)
		would = who + " in " + duration + ". " + f.loss(t, standbys) + t.way() + ". " + basis
		if len(t.was.Members) > 2 && len(t.State.ColocationGroup(t.was)) > 1 && t.model.hasData(t) {
			would += ". The clusters in the colocation group fail over together. " +
				"This requires one host that has the newest data of all of them"
		}
		if t.waitsForProof() {
			_, _, do := t.before.State.UntestedHosts(t.was.Name)
			f.NextSteps = append(f.NextSteps, do...)
		}
	}
	f.Summary = fmt.Sprintf("If %s failed now, %s.", t.subject(), would)
}

func (f *Forecast) note(rule, inputs, format string, args ...any) {
	f.Findings = append(f.Findings, api.Finding{Rule: rule, Inputs: inputs, Verdict: health.Yes, Text: fmt.Sprintf(format, args...)})
}

// hindrance says why a trial ended without a successor.
func (t *trial) hindrance() string {
	i := slices.IndexFunc(t.verdict.Findings, func(f health.Finding) bool { return f.Rule == t.verdict.DecisiveRule })
	var noSuccessor error
	if model, ok := t.was.Kind().(cluster.FailureModel); ok && len(t.failure.Hosts) > 1 {
		noSuccessor = model.CheckSuccessor(t.before.Clusters(), t.was, &t.failure)
	}
	switch c := t.cluster(); {
	case t.failure.LosesQuorum(t.before.Presence):
		return t.failure.DescribeQuorumLoss(t.before.Presence)
	case noSuccessor != nil:
		return noSuccessor.Error()
	case c.Settings.Pause:
		return "the cluster is in maintenance mode"
	case t.verdict.DecisiveRule == ruleGate:
		return "the failed node would keep the quorum device's vote until an operator fences it"
	case c.Primary == "":
		return "no member could be promoted" + t.unfitMembers()
	case !c.LacksLivePrimary():
		return "the leader key has no lease, so it would never expire"
	case i < 0 || t.verdict.DecisiveRule == "fence.unconfirmed":
		return "no witness could fence " + t.host + ", and there would be no other evidence that it has stopped"
	}
	return t.verdict.Findings[i].Text
}

// unfitMembers lists, in a further sentence, why each surviving member could not be promoted.
func (t *trial) unfitMembers() string {
	var reasons []string
	c := t.cluster()
	for i := range c.Members {
		m := &c.Members[i]
		if reason := t.State.IneligibleReason(c, m); reason != "" && !t.loses(m.Name) {
			reasons = append(reasons, cluster.FormatIneligible(m.Name, reason))
		}
	}
	if len(reasons) == 0 {
		return ""
	}
	return ". " + cluster.FormatIneligibleList(reasons)
}

// way says what the successor waits for.
func (t *trial) way() string {
	if t.endedBySBD() {
		return "Pacemaker would wait until SBD has reset " + t.member
	}
	lease := fmt.Sprintf("the %.0f s lease", t.ttl.Seconds())
	unchecked := textutil.Either(len(t.before.State.PathWitnesses(t.host)) == 0,
		" (no witness has checked its fence device yet)", "")
	switch {
	case t.rule == "" && !t.was.Traits().SinglePrimary:
		return "The failover would wait for the quorum device session of " + t.member + " to time out"
	case t.rule == "":
		return "The failover would wait for " + lease + " to expire, and no host would be fenced"
	case t.grade() == host.EvidenceSyncReplication && t.fast:
		return "The failover would not wait for fencing, because " + t.member + " cannot commit without its synchronous standby"
	case t.grade() == host.EvidenceSyncReplication:
		return "Primary " + t.member + " cannot commit without its synchronous standby, but " + lease + " would have to expire first"
	case t.grade() == host.EvidenceSelfFenced:
		return "The failover would wait for " + lease + " and the watchdog timeout to expire"
	case t.grade() == host.EvidenceAssumed:
		return "Primary " + t.member + " would be assumed to have stopped when " + lease + " has expired"
	case t.rule == ruleFast:
		return "Host " + t.host + " would be fenced as soon as its failure is detected" + unchecked
	case !t.was.Traits().SinglePrimary:
		return "Host " + t.host + " would be fenced first" + unchecked
	case t.waitsForProof():
		return "The failover would wait for " + lease + " to expire, because the fence device of " + t.host + " is untested"
	}
	return "Host " + t.host + " would be fenced when " + lease + " has expired" + unchecked
}

// waitsForProof says whether fast fencing is declared, and only the lack of a proven device keeps it from acting.
func (t *trial) waitsForProof() bool {
	return t.before.State.UsesFastFailover(t.was.Spec) && !t.fast && !t.before.State.IsFencingTested(t.host)
}
