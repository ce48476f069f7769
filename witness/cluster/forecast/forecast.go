// Package forecast predicts what would happen if the primary of a cluster failed now.
//
// The package has no failover rules of its own. It runs a trial: it simulates the failure on a copy
// of the state, applies the decisions that the Raft leader would make, and checks which members
// could be promoted. The real state is never changed.
//
// Start reading at [Compute]. trial.go simulates the failure, and estimate.go estimates the time
// and the data loss. [Predictor] does the same for a failure of any set of hosts, fence devices and
// witnesses. docs/concepts/architecture.md is the user documentation.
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

// Forecast describes what would happen if the primary's host lost power and nothing else failed.
type Forecast struct {
	Summary string `json:"summary"`
	// Outcome is the predicted outcome. failover: a replica is promoted automatically. down: no
	// replica is promoted automatically. in-progress: a failover or switchover is running.
	// already-down: the cluster is down and needs an operator.
	Outcome string `json:"outcome" enum:"failover,down,in-progress,already-down,unknown"`
	// FailedMember is the member that is assumed to fail. For a corosync cluster, the node whose
	// failure has the greatest impact.
	FailedMember string   `json:"failed_member,omitempty"`
	Successor    string   `json:"successor,omitempty" doc:"the member that would be promoted; absent if there are several candidates"`
	Candidates   []string `json:"candidates" doc:"the members that could be promoted. For a corosync cluster, the nodes that would keep the cluster running"`
	Seconds      float64  `json:"seconds,omitempty" doc:"the estimated time until the new primary accepts writes; the actual time can be longer"`
	// MeasuredFailovers is the number of past failovers on which the estimate is based. It is
	// absent if it is based on the settings.
	MeasuredFailovers int      `json:"measured,omitempty"`
	Loss              *float64 `json:"loss,omitempty" doc:"the expected data loss in seconds of writes; 0 with synchronous replication; absent if unknown"`
	Lag               *int64   `json:"lag,omitempty" doc:"the expected data loss. The unit is bytes of WAL for PostgreSQL, bytes for Redis and transactions for MariaDB"`

	Findings  []api.Finding `json:"findings" doc:"the reasons for this forecast: the checks that would allow or block a failover, and how its duration and data loss were estimated"`
	NextSteps []api.Remedy  `json:"next_steps" doc:"the steps that you can take to improve the outcome"`

	Scenarios []Scenario `json:"scenarios" doc:"one forecast for each of three scenarios: the primary's host fails (host), the host and its BMC fail (host-and-bmc), or the whole site fails (site). The other fields of the forecast describe only the 'host' scenario"`
	Warnings  []string   `json:"warnings,omitempty" doc:"additional risks, for example that all synchronous standbys are at the primary's site"`

	lossText string // lossText is the expected data loss as text.
}

// These are the values of [Forecast.Outcome].
const (
	Failover    = "failover"     // Another member would take over without an operator.
	Down        = "down"         // No member would take over automatically.
	InProgress  = "in-progress"  // A failover or switchover is running.
	AlreadyDown = "already-down" // The cluster is already down and needs an operator.
	Unknown     = "unknown"      // This witness cannot predict the outcome.
)

// Compute returns the forecast for a configured cluster. The top-level fields describe the failure
// of the primary's host, and Scenarios also covers larger failures. standbys is the replication lag
// that was measured in the cluster's database, and may be nil.
func Compute(v witness.View, c *cluster.Cluster, standbys []recovery.StandbyLag) Forecast {
	current := v.Health(c.Name)
	first, t := forecastScenario(v, c, &current, cluster.ScenarioHost, standbys)
	scenarios := []Scenario{first.toScenario(cluster.ScenarioHost, t, standbys)}
	for _, id := range cluster.Scenarios[1:] {
		if hostOnly := scenarios[0]; hostOnly.Outcome == Manual { // A larger failure cannot end better.
			hostOnly.ID = id
			scenarios = append(scenarios, hostOnly)
			continue
		}
		f, t := forecastScenario(v, c, &current, id, standbys)
		scenarios = append(scenarios, f.toScenario(id, t, standbys))
	}
	first.Scenarios = scenarios
	if err := v.State.CheckSyncPlacement(c); err != nil {
		first.Warnings = []string{err.Error()}
	}
	for _, shared := range v.Clusters().SharedLocations(c) {
		first.Warnings = append(first.Warnings, shared.Describe())
	}
	if v.Starvation.Any() {
		first.Warnings = append(first.Warnings, v.Starvation.Describe()+". The forecast does not include that delay")
	}
	return first
}

// forecastScenario returns the forecast for one failure scenario, and the trial (simulation) behind
// it. The trial is nil if the current health of the cluster already determines the outcome.
func forecastScenario(
	v witness.View, c *cluster.Cluster, current *health.Health, scenario string, standbys []recovery.StandbyLag,
) (Forecast, *trial) {
	var t *trial
	f := Forecast{Outcome: Unknown, Candidates: []string{}, Findings: []api.Finding{}, NextSteps: []api.Remedy{}}
	// The steps of a partially protected cluster belong to one scenario, which lists them itself.
	if current.Status != health.Partial {
		f.NextSteps = append(f.NextSteps, current.NextSteps...)
	}
	isTransitioning := current.Status == health.Failover || current.Status == health.Switchover
	switch {
	case v.NoQuorumFor > 0:
		f.Summary = fmt.Sprintf("No forecast is available, because %s has no contact with a quorum of the witnesses. "+
			"Without a quorum, no failover is possible.",
			v.Self())
	case current.Status == health.Down:
		f.Outcome = AlreadyDown
		f.Summary = "The cluster is already down. Status: " + strings.TrimSuffix(current.Reason, ".") + "."
	case isTransitioning || current.Cause == health.CauseMembershipUnstable:
		f.Outcome = InProgress
		f.Summary = "A failover or switchover is in progress. Status: " + current.Reason + "."
	case c.IsPrimaryDown():
		f.Outcome = Down
		f.Summary = "No replica would be promoted. Status: " + current.Reason + "."
	case c.Traits().SinglePrimary:
		t = runTrial(v, c, scenario, c.Primary)
	case len(votingNodes(c)) == 0:
		f.Summary = "If a node failed now, the others would have to reach quorum without the quorum device's vote. " +
			"Status: " + current.Reason + "."
	case current.Cause == health.CauseNoVote || current.Cause == health.CauseNoCandidate:
		// The corosync nodes count the votes and run the service themselves, so a trial of the
		// witnesses' decisions would not reveal these two problems.
		f.Outcome = Down
		f.Summary = "If one more node failed now, the service might stop. "
		if current.Cause == health.CauseNoVote {
			f.Summary += "The remaining nodes would have no quorum."
		} else {
			f.Summary += "The nodes that would have to take over are currently failing their qdevice heuristics."
		}
	default:
		t = runWorstTrial(v, c, scenario)
	}
	if t != nil {
		f.describeTrial(t, standbys)
	}
	return f, t
}

// describeTrial fills in the forecast from a finished trial: the outcome, the candidates, the
// estimates of time and data loss, and the summary.
func (f *Forecast) describeTrial(t *trial, standbys []recovery.StandbyLag) {
	f.Outcome = t.outcome
	f.FailedMember = t.member
	f.addFinding("forecast.failure", "",
		"the forecast assumes that %s loses power. "+
			"Its fence devices, the witnesses and the other members are assumed to keep working",
		textutil.OrDefault(t.host, t.member))
	f.Findings = append(f.Findings, apiconv.Slice(t.verdict.Findings, apiconv.Finding)...)
	prediction := "the outcome cannot be predicted"
	switch t.outcome {
	case Down:
		prediction = "there would be no automatic failover. Reason: " + t.describeBlocker()
	case Failover:
		if f.Candidates = t.successors; len(t.successors) == 1 {
			f.Successor = t.successors[0]
		}
		takeover := strings.Join(t.successors, " or ") + " would take over"
		if t.endedBySBD() {
			takeover = strings.Join(t.successors, " and ") + " would take over"
		} else if !t.original.Traits().SinglePrimary {
			takeover = strings.Join(t.successors, " and ") + " would have the quorum device's vote"
		} else if len(t.successors) > 3 {
			takeover = fmt.Sprintf("one of %d members would take over", len(t.successors))
		}
		duration, basis := f.estimateTime(t)
		prediction = takeover + " in " + duration + ". " + f.estimateLoss(t, standbys) + t.describeWait() + ". " + basis
		if len(t.original.Members) > 2 && len(t.State.ColocationGroup(t.original)) > 1 && t.model.hasData(t) {
			prediction += ". This cluster and its colocated clusters must all fail over together to one host. " +
				"That host must have the most up-to-date replica of each cluster"
		}
		if t.waitsForDeviceTest() {
			_, _, steps := t.before.State.UntestedHosts(t.original.Name)
			f.NextSteps = append(f.NextSteps, steps...)
		}
	}
	f.Summary = fmt.Sprintf("If %s failed now, %s.", t.describeFailure(), prediction)
}

// addFinding records an assumption of the forecast or the basis of an estimate.
func (f *Forecast) addFinding(rule, inputs, format string, args ...any) {
	f.Findings = append(f.Findings, api.Finding{
		Rule:    rule,
		Inputs:  inputs,
		Verdict: health.Yes,
		Text:    fmt.Sprintf(format, args...),
	})
}

// describeBlocker returns the reason why a trial ended without a successor. It prefers a specific
// cause to the text of the rule that decided the last verdict.
func (t *trial) describeBlocker() string {
	i := slices.IndexFunc(t.verdict.Findings, func(f health.Finding) bool { return f.Rule == t.verdict.DecisiveRule })
	var noSuccessor error
	if model, ok := t.original.Kind().(cluster.FailureModel); ok && len(t.failure.Hosts) > 1 {
		noSuccessor = model.CheckSuccessor(t.before.Clusters(), t.original, &t.failure)
	}
	switch c := t.currentCluster(); {
	case t.failure.LosesQuorum(t.before.Presence):
		return t.failure.DescribeQuorumLoss(t.before.Presence)
	case noSuccessor != nil:
		return noSuccessor.Error()
	case c.Settings.Pause:
		return "the cluster is in maintenance mode"
	case t.verdict.DecisiveRule == ruleUnfencedNode:
		return "the failed node would keep the quorum device's vote until an operator fences it. " +
			"With the current setup, the witnesses would not fence it automatically"
	case i >= 0 && t.verdict.DecisiveRule == "candidate.exists" && len(t.disconnected) > 0:
		return t.verdict.Findings[i].Text + ". The witnesses have lost contact with " +
			strings.Join(t.disconnected, " and ")
	case c.Primary == "":
		return "no member could be promoted" + t.describeIneligibleMembers()
	case !c.LacksLivePrimary():
		return "the leader key has no lease, so it would never expire"
	case i < 0 || t.verdict.DecisiveRule == "fence.unconfirmed" || t.verdict.DecisiveRule == "fence.pending":
		return t.describeUnconfirmedFencing()
	}
	return t.verdict.Findings[i].Text
}

// describeUnconfirmedFencing explains a failover that is blocked because the failed host may still
// be running.
func (t *trial) describeUnconfirmedFencing() string {
	return "no witness could fence " + t.host + ", and no other safeguard would guarantee that the host has stopped"
}

// describeIneligibleMembers returns text to append to a sentence, which lists why each surviving
// member could not be promoted. It returns "" if there is no such member.
func (t *trial) describeIneligibleMembers() string {
	var reasons []string
	c := t.currentCluster()
	for i := range c.Members {
		m := &c.Members[i]
		if err := t.State.CheckEligible(c, m); err != nil && !t.losesMember(m.Name) {
			reasons = append(reasons, cluster.FormatIneligible(m.Name, err.Error()))
		}
	}
	if len(reasons) == 0 {
		return ""
	}
	return ". " + cluster.FormatIneligibleList(reasons)
}

// describeWait returns a sentence that names what the simulated failover waits for before a
// successor can take over, such as the expiry of the lease or a power-off. The trial's rule is ""
// if the witnesses did not have to decide on any action, and fast is set if they revoked the lease
// before it expired.
func (t *trial) describeWait() string {
	if t.endedBySBD() {
		return "Pacemaker would wait until SBD has reset " + t.member
	}
	lease := fmt.Sprintf("the %.0f s lease", t.ttl.Seconds())
	unchecked := ""
	if len(t.before.State.PathWitnesses(t.host)) == 0 {
		unchecked = ". Fencing might fail, because no witness has checked its fence device yet"
	}
	switch {
	case t.rule == "" && !t.original.Traits().SinglePrimary:
		return "The quorum device would first wait for " + t.member + " to time out"
	case t.rule == "":
		return "The failover would wait for " + lease + " to expire, and no host would be fenced"
	case t.evidence == host.EvidenceSyncReplication && t.fast:
		return "The failover would not wait for fencing, because " + t.member +
			" cannot commit without its synchronous standby"
	case t.evidence == host.EvidenceSyncReplication:
		return "The failover would wait for " + lease + " to expire, but not for fencing. " +
			"Split-brain is prevented because " + t.member + " cannot commit without its synchronous standby"
	case t.evidence == host.EvidenceSelfFenced:
		return "The failover would wait for " + lease + " and the watchdog timeout to expire"
	case t.evidence == host.EvidenceAssumed:
		return "Primary " + t.member + " would be assumed to have stopped, without fencing, when " + lease +
			" has expired"
	case t.evidence == host.EvidenceStorage:
		return "Host " + t.host + " would be added to the Ceph blocklist when " + lease + " has expired" + unchecked
	case t.rule == ruleFast:
		return "Host " + t.host + " would be fenced as soon as its failure is detected" + unchecked
	case !t.original.Traits().SinglePrimary:
		return "Host " + t.host + " would be fenced before the quorum device votes for the other nodes" + unchecked
	case t.waitsForDeviceTest():
		return "The failover would wait for " + lease + " to expire. The fence device of " + t.host +
			" is untested, so fast failover cannot skip this wait"
	}
	return "Host " + t.host + " would be fenced when " + lease + " has expired" + unchecked
}

// waitsForDeviceTest reports whether fast failover is enabled, but was not used in the trial
// because the fence device of the failed host is untested.
func (t *trial) waitsForDeviceTest() bool {
	return t.before.State.UsesFastFailover(t.original.Spec) && !t.fast && !t.before.State.IsFencingTested(t.host)
}
