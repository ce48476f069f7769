package health

import "slices"

// Outcome describes how a cluster would fail over in one failure scenario.
type Outcome string

// These are the outcomes, from best to worst.
const (
	OutcomeAutomatic Outcome = "automatic" // Failover is automatic, on verified evidence.
	OutcomeUntested  Outcome = "untested"  // Failover is automatic, through an untested fence device.
	OutcomeAssumed   Outcome = "assumed"   // Failover is automatic, but relies on an assumption.
	OutcomeUnknown   Outcome = "unknown"   // The outcome is unknown, usually because no sites are configured.
	OutcomeManual    Outcome = "manual"    // An operator has to act.
)

// IsAutomatic reports whether the failover needs no operator, even if it relies on an untested
// fence device or on an assumption.
func (o Outcome) IsAutomatic() bool {
	return o == OutcomeAutomatic || o == OutcomeUntested || o == OutcomeAssumed
}

// ScenarioOutcomes holds the outcome of each failure scenario. It is cheap enough to compute for
// every cluster. Package forecast adds the expected time and data loss.
type ScenarioOutcomes struct {
	// Host is the outcome if the primary's host fails. untested and assumed are automatic too, but
	// rely on an untested fence device or on an assumption.
	Host       Outcome `json:"host" enum:"automatic,untested,assumed,unknown,manual"`
	HostAndBMC Outcome `json:"host_and_bmc" enum:"automatic,untested,assumed,unknown,manual" doc:"the outcome if the primary's host and its BMC fail together"`
	Site       Outcome `json:"site" enum:"automatic,untested,assumed,unknown,manual" doc:"the outcome if the primary's site fails"`
}

// Outcomes returns the outcomes in the order host, host and BMC, site.
func (o ScenarioOutcomes) Outcomes() []Outcome { return []Outcome{o.Host, o.HostAndBMC, o.Site} }

// WorseThan reports whether o is a worse outcome than other.
func (o Outcome) WorseThan(other Outcome) bool {
	order := []Outcome{OutcomeAutomatic, OutcomeUntested, OutcomeAssumed, OutcomeUnknown, OutcomeManual}
	return slices.Index(order, o) > slices.Index(order, other)
}
