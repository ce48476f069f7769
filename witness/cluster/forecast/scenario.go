package forecast

import (
	"fmt"

	"quorate/witness/cluster"
	"quorate/witness/health"
	"quorate/witness/host"
)

// Scenario is the forecast for one kind of failure.
type Scenario struct {
	ID         string          `json:"id" enum:"host,host-and-bmc,site" doc:"host: the primary's host fails. host-and-bmc: its BMC fails with it. site: its site fails, with all hosts, fence devices and witnesses there"`
	Outcome    string          `json:"outcome" enum:"automatic,manual,unknown" doc:"whether the failover needs an operator; unknown if sites are not configured, or while a change is under way"`
	Sentence   string          `json:"sentence"`
	Site       string          `json:"site,omitempty" doc:"the site that is taken to fail"`
	Evidence   host.Grade      `json:"evidence,omitempty" doc:"the evidence that the old primary cannot commit, on which an automatic failover would rest"`
	Assumption bool            `json:"assumption,omitempty" doc:"that evidence is an assumption; if it is wrong, there are two primaries"`
	Untested   bool            `json:"untested,omitempty" doc:"that evidence comes from a fence device that was never tested"`
	Candidates []string        `json:"candidates" doc:"one of them would take over; of a corosync cluster, all together"`
	Seconds    float64         `json:"seconds,omitempty" doc:"expected time until the successor accepts writes; an estimate, not a bound"`
	Measured   int             `json:"measured,omitempty" doc:"how many past failovers that time comes from; absent if it comes from the settings"`
	Loss       *float64        `json:"loss,omitempty" doc:"expected data loss in seconds of writes; 0 with synchronous replication; absent if not known"`
	Lag        *int64          `json:"lag,omitempty" doc:"expected data loss in bytes of WAL, or in the unit of the positions of a lease"`
	Do         []health.Remedy `json:"do" doc:"how to improve this scenario"`
}

// The outcomes of a scenario, beside [Unknown].
const (
	Automatic = "automatic"
	Manual    = "manual"
)

// summarize turns the forecast for one scenario into its public form. t is nil if no trial was
// played.
func (f *Forecast) summarize(id string, t *trial) Scenario {
	s := Scenario{ID: id, Outcome: Unknown, Sentence: f.Sentence, Candidates: []string{}, Do: f.Do}
	if f.Outcome == Down || f.Outcome == Lost {
		s.Outcome = Manual
	}
	if t == nil {
		return s
	}
	s.Site = t.failure.Site
	why, fix, missing := t.failure.MissingSites(t.before.Presence)
	if missing && (s.Site == "" || f.Outcome == Failover) {
		s.Outcome = Unknown
		s.Sentence = fmt.Sprintf("The effect of a site failure is unknown, because %s.", why)
		s.Do = fix
		return s
	}
	if f.Outcome != Failover {
		return s
	}
	s.Outcome = Automatic
	s.Candidates = f.Candidates
	s.Seconds = f.Seconds
	s.Measured = f.Measured
	s.Loss = f.Loss
	s.Lag = f.Lag
	if release := t.cluster().Release; release != nil {
		s.Evidence = release.Grade
	}
	s.Assumption = s.Evidence == host.GradeUnguarded
	if off, _ := t.powerOff(t.host); s.Evidence.Proves() {
		s.Untested = !off.Tested
	}
	return s
}

// subject names what fails in a trial.
func (t *trial) subject() string {
	switch t.failure.Scenario {
	case cluster.ScenarioHostAndBMC:
		return t.member + " and the BMC of its host"
	case cluster.ScenarioSite:
		return "site " + t.failure.Site
	}
	return t.member
}
