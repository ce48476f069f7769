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
	ID                string        `json:"id" enum:"host,host-and-bmc,site" doc:"host: the primary's host fails. host-and-bmc: its BMC fails with it. site: its site fails, with all hosts, fence devices and witnesses there"`
	Outcome           string        `json:"outcome" enum:"automatic,manual,unknown" doc:"whether the failover needs an operator; unknown if sites are not configured, or during a failover or switchover"`
	Summary           string        `json:"summary"`
	Site              string        `json:"site,omitempty" doc:"the site that is assumed to fail"`
	Evidence          host.Evidence `json:"evidence,omitempty" doc:"the evidence that the old primary cannot commit, on which an automatic failover would rely"`
	Assumption        bool          `json:"assumption,omitempty" doc:"whether the evidence is only an assumption, which risks split-brain"`
	Untested          bool          `json:"untested,omitempty" doc:"whether the evidence comes from an untested fence device"`
	Candidates        []string      `json:"candidates" doc:"the members that could be promoted. For a corosync cluster, the nodes that would continue together"`
	Seconds           float64       `json:"seconds,omitempty" doc:"expected time until the successor accepts writes; an estimate, not a bound"`
	MeasuredFailovers int           `json:"measured,omitempty" doc:"the number of past failovers on which the estimate is based; absent if it is based on the settings"`
	Loss              *float64      `json:"loss,omitempty" doc:"expected data loss in seconds of writes; 0 with synchronous replication; absent if not known"`
	Lag               *int64        `json:"lag,omitempty" doc:"expected data loss in bytes of WAL, or in the position unit of a lease cluster"`
	LossText          string        `json:"loss_text,omitempty" doc:"the expected data loss in words"`
	NextSteps         []api.Remedy  `json:"next_steps" doc:"how to improve this scenario"`
}

// The outcomes of a scenario, beside [Unknown].
const (
	Automatic = "automatic"
	Manual    = "manual"
)

// summarize turns the forecast for one scenario into its public form. t is nil if no trial was
// played.
func (f *Forecast) summarize(id string, t *trial, standbys []recovery.StandbyLag) Scenario {
	s := Scenario{ID: id, Outcome: Unknown, Summary: f.Summary, Candidates: []string{}, NextSteps: f.NextSteps}
	if f.Outcome == Down || f.Outcome == AlreadyDown {
		s.Outcome = Manual
	}
	if t == nil {
		return s
	}
	s.Site = t.failure.Site
	why, fix, missing := t.failure.MissingSites(t.before.Presence)
	if missing && (s.Site == "" || f.Outcome == Failover) {
		s.Outcome = Unknown
		s.Summary = fmt.Sprintf("The effect of a site failure is unknown, because %s.", why)
		s.NextSteps = fix
		return s
	}
	assessment := t.assess()
	if t.before.Health(t.was.Name).Status.OK() {
		s.NextSteps = t.improvements(&assessment, f.NextSteps)
	}
	switch {
	case assessment.Cause == health.CauseReplicaAPIUnreachable:
		s.Outcome = Unknown
		s.Summary = "The outcome is unknown: " + assessment.Reason + "."
		return s
	case f.Outcome == Down:
		t.successors = t.survivors() // An operator would promote one of them.
		f.loss(t, standbys)
	case f.Outcome != Failover:
		return s
	case t.was.Traits().SinglePrimary:
		s.setAutomatic(f, t, t.grade())
	default:
		s.fenceNodes(f, t, &assessment)
	}
	s.Loss = f.Loss
	s.Lag = f.Lag
	s.LossText = f.lossText
	return s
}

func (s *Scenario) setAutomatic(f *Forecast, t *trial, evidence host.Evidence) {
	s.Outcome = Automatic
	s.Candidates = f.Candidates
	s.Seconds = f.Seconds
	s.MeasuredFailovers = f.MeasuredFailovers
	s.Evidence = evidence
	s.Assumption = evidence == host.EvidenceUnfenced || evidence == host.EvidenceAssumed
	if off, _ := t.powerOff(t.host); evidence.ConfirmsPowerOff() {
		s.Untested = !off.Tested
	}
}

// fenceNodes completes the scenario of a corosync cluster. The trial ends when the vote has moved,
// but Pacemaker recovers resources only after the lost nodes are fenced.
func (s *Scenario) fenceNodes(f *Forecast, t *trial, a *cluster.Assessment) {
	if !a.Outcome.IsAutomatic() {
		s.Outcome = string(a.Outcome)
		s.Summary += " However, " + a.Reason + "."
		return
	}
	off, possible := t.powerOff(t.host)
	if !possible {
		s.setAutomatic(f, t, host.EvidenceSelfFenced)
		return
	}
	s.setAutomatic(f, t, off.Evidence)
	if !t.State.Host(t.host).Fenced {
		fenced := t.endOf(&cluster.Action{Host: t.host, PlannedAt: t.Now}).after
		s.Seconds = fenced.Round(100 * time.Millisecond).Seconds()
	}
	s.Summary += fmt.Sprintf(" Pacemaker can start to recover resources after about %.0f s, when %s is fenced.", s.Seconds, t.host)
}

// assess returns the assessment of the trial's failure, which has the reasons and the advice.
func (t *trial) assess() cluster.Assessment {
	return t.before.Clusters().AssessFailure(t.was, &t.failure, t.before.State.Evidence(t.was))
}

// improvements returns the steps that would make a scenario automatic, verified, faster or free of
// data loss.
func (t *trial) improvements(a *cluster.Assessment, faster []api.Remedy) []api.Remedy {
	sync, holds := t.before.State.EvidenceOf(t.was, host.EvidenceSyncReplication)
	if holds {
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

// survivors returns the members that are fit to take over and are not lost in the trial.
func (t *trial) survivors() (names []string) {
	for i := range t.was.Members {
		m := &t.was.Members[i]
		if !t.loses(m.Name) && t.before.State.IneligibleReason(t.was, m) == "" {
			names = append(names, m.Name)
		}
	}
	return names
}

// subject names what fails in a trial.
func (t *trial) subject() string {
	switch t.failure.Scenario {
	case cluster.ScenarioHostAndBMC:
		return t.member + " and its host's BMC"
	case cluster.ScenarioSite:
		return "site " + t.failure.Site
	}
	return t.member
}
