package forecast

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
)

// Scenario is the forecast for one kind of failure.
type Scenario struct {
	// ID identifies the scenario. host: the primary's host fails. host-and-bmc: its BMC fails with
	// it. site: its site fails, with all hosts, fence devices and witnesses there.
	ID string `json:"id" enum:"host,host-and-bmc,site"`
	// Outcome says whether the failover needs an operator; unknown if sites are not configured, or
	// during a failover or switchover.
	Outcome    string        `json:"outcome" enum:"automatic,manual,unknown"`
	Summary    string        `json:"summary"`
	Site       string        `json:"site,omitempty" doc:"the site that is assumed to fail"`
	Evidence   host.Evidence `json:"evidence,omitempty" doc:"how an automatic failover would confirm that the old primary can no longer commit writes"`
	Assumption bool          `json:"assumption,omitempty" doc:"true if a failover would only assume that the old primary has stopped, which risks split-brain"`
	Untested   bool          `json:"untested,omitempty" doc:"true if a failover would rely on an untested fence device"`
	Candidates []string      `json:"candidates" doc:"the members that could be promoted. For a corosync cluster, the nodes that would keep the cluster running"`
	Seconds    float64       `json:"seconds,omitempty" doc:"expected time until the new primary accepts writes; the actual time can be longer"`
	// MeasuredFailovers is the number of past failovers on which the estimate is based. It is
	// absent if it is based on the settings.
	MeasuredFailovers int          `json:"measured,omitempty"`
	Loss              *float64     `json:"loss,omitempty" doc:"expected data loss in seconds of writes; 0 with synchronous replication; absent if not known"`
	Lag               *int64       `json:"lag,omitempty" doc:"the expected data loss. The unit is bytes of WAL for PostgreSQL, bytes for Redis and transactions for MariaDB"`
	LossText          string       `json:"loss_text,omitempty" doc:"a text description of the expected data loss"`
	NextSteps         []api.Remedy `json:"next_steps" doc:"how to improve this scenario"`
}

// These are the values of [Scenario.Outcome], in addition to [Unknown].
const (
	Automatic = "automatic"
	Manual    = "manual"
)

// toScenario converts the forecast for the failure scenario id into a [Scenario]. t is the trial
// (simulation) behind the forecast, or nil if none was run.
func (f *Forecast) toScenario(id string, t *trial, standbys []recovery.StandbyLag) Scenario {
	scenario := Scenario{ID: id, Outcome: Unknown, Summary: f.Summary, Candidates: []string{}, NextSteps: f.NextSteps}
	if f.Outcome == Down || f.Outcome == AlreadyDown {
		scenario.Outcome = Manual
	}
	if t == nil {
		return scenario
	}
	scenario.Site = t.failure.Site
	reason, steps, missing := t.failure.MissingSites(t.before.Presence)
	if missing && (scenario.Site == "" || f.Outcome == Failover) {
		scenario.Outcome = Unknown
		scenario.Summary = fmt.Sprintf("The effect of a site failure is unknown, because %s.", reason)
		scenario.NextSteps = steps
		return scenario
	}
	assessment := t.assessFailure()
	if t.before.Health(t.original.Name).Status.OK() {
		scenario.NextSteps = t.improvementSteps(&assessment, f.NextSteps)
	}
	switch {
	case assessment.Cause == health.CauseReplicaAPIUnreachable:
		scenario.Outcome = Unknown
		scenario.Summary = "The outcome is unknown: " + assessment.Reason + "."
		return scenario
	case f.Outcome == Down:
		t.successors = t.eligibleSurvivors() // An operator would promote one of them.
		f.estimateLoss(t, standbys)
	case f.Outcome != Failover:
		return scenario
	case t.original.Traits().SinglePrimary:
		scenario.setAutomatic(f, t, t.evidence)
	default:
		scenario.addCorosyncFencing(f, t, &assessment)
	}
	scenario.Loss = f.Loss
	scenario.Lag = f.Lag
	scenario.LossText = f.lossText
	return scenario
}

// setAutomatic marks the scenario as an automatic failover and copies the estimates from f. The
// evidence is how the witnesses would know that the old primary has stopped.
func (s *Scenario) setAutomatic(f *Forecast, t *trial, evidence host.Evidence) {
	s.Outcome = Automatic
	s.Candidates = f.Candidates
	s.Seconds = f.Seconds
	s.MeasuredFailovers = f.MeasuredFailovers
	s.Evidence = evidence
	isGuestWatchdog := evidence == host.EvidenceSelfFenced && t.before.State.IsVM(t.host)
	s.Assumption = evidence == host.EvidenceUnfenced || evidence == host.EvidenceAssumed || isGuestWatchdog
	if off, _ := t.survivingFenceLevel(t.host); evidence.IsFromDevice() {
		s.Untested = !off.Tested
	}
}

// addCorosyncFencing completes the scenario of a corosync cluster. The trial ends when the vote has
// moved, but Pacemaker recovers resources only after the failed nodes are fenced.
func (s *Scenario) addCorosyncFencing(f *Forecast, t *trial, assessment *cluster.Assessment) {
	if !assessment.Outcome.IsAutomatic() {
		s.Outcome = string(assessment.Outcome)
		s.Summary += " However, " + assessment.Reason + "."
		return
	}
	off, possible := t.survivingFenceLevel(t.host)
	if !possible {
		s.setAutomatic(f, t, host.EvidenceSelfFenced)
		return
	}
	s.setAutomatic(f, t, off.Evidence)
	if t.fencedAfter > 0 {
		s.Seconds = t.fencedAfter.Round(100 * time.Millisecond).Seconds()
	}
	s.Summary += fmt.Sprintf(" Pacemaker would also wait until %[2]s is fenced, so it could start to recover "+
		"resources about %.0[1]f s after the failure.", s.Seconds, t.host)
}

// assessFailure returns the assessment that the health status uses for the trial's failure. Unlike
// the trial, the assessment includes reasons and advice.
func (t *trial) assessFailure() cluster.Assessment {
	return t.before.Clusters().AssessFailure(t.original, &t.failure, t.before.State.Evidence(t.original))
}

// improvementSteps returns, without duplicates, the steps that would make a scenario automatic,
// verified, faster or free of data loss. They come from the assessment a, from the forecast's own
// steps in faster, and from what it would take to rely on synchronous replication.
func (t *trial) improvementSteps(a *cluster.Assessment, faster []api.Remedy) []api.Remedy {
	sync, isAvailable := t.before.State.EvidenceOf(t.original, host.EvidenceSyncReplication)
	if isAvailable {
		sync.NextSteps = nil
	}
	steps := []api.Remedy{}
	for _, step := range slices.Concat(a.NextSteps, faster, sync.NextSteps) {
		if !slices.Contains(steps, step) {
			steps = append(steps, step)
		}
	}
	return steps
}

// eligibleSurvivors returns the members that survive the simulated failure and were eligible for
// promotion before it.
func (t *trial) eligibleSurvivors() (names []string) {
	for i := range t.original.Members {
		m := &t.original.Members[i]
		if !t.losesMember(m.Name) && t.before.State.CheckEligible(t.original, m) == nil {
			names = append(names, m.Name)
		}
	}
	return names
}

// describeFailure names the member, devices or site that fail in the trial, for use in a sentence.
func (t *trial) describeFailure() string {
	if t.failure.IsVM {
		return t.failure.DescribeHypervisor()
	}
	switch t.failure.Scenario {
	case cluster.ScenarioHostAndBMC:
		return t.member + " and its host's BMC"
	case cluster.ScenarioSite:
		return "site " + t.failure.Site
	}
	return t.member
}
