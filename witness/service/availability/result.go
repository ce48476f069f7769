package availability

import (
	"math"
	"slices"
	"time"
)

// Result is the outcome of comparing measurements with an objective.
type Result string

// These are the values of a [Result].
const (
	Met    Result = "met"
	Missed Result = "missed"
	// Unknown means that the observations are compatible with both Met and Missed.
	Unknown Result = "unknown"
	// NotTested means that nothing happened to which the objective applies.
	NotTested   Result = "not-tested"
	NoObjective Result = "no-objective"
)

// Unobserved returns how much of a period was neither available nor down. length is the time from
// the start of the month to the end of the period, as in the methods below.
func (r *ServiceMonth) Unobserved(length int64) int64 { return max(length-r.Available-r.Downtime, 0) }

// HiddenDowntime returns how much longer than recorded each incident may have been. The time after a
// confirmed test write is recorded as available, unless the next write fails within [Delay].
func (r *ServiceMonth) HiddenDowntime() int64 {
	const timeToFail = 1000 // A write that takes longer counts as failed.
	if r.Interval+timeToFail <= Delay {
		return 0
	}
	return r.Interval
}

// longestPossibleIncident returns an upper bound for the duration of an outage. Unobserved time can
// join several incidents into one, unless both of their ends were observed.
func (r *ServiceMonth) longestPossibleIncident(length int64) int64 {
	longest, unobserved := r.LongestIncident, r.Unobserved(length)
	if unobserved > 0 {
		joined := r.Downtime // This includes the incidents that are no longer listed.
		for _, incident := range r.Incidents {
			joined -= incident.Downtime
			if !incident.StartObserved || !incident.EndObserved {
				joined += incident.Duration()
			}
		}
		longest = max(longest, joined)
	}
	return longest + unobserved + r.HiddenDowntime()
}

// AvailabilityResult compares the availability with its target. The target is met only if it would
// be met even if all unobserved time had been downtime.
func (r *ServiceMonth) AvailabilityResult(length int64) Result {
	if r.Profile.Target == 0 {
		return NoObjective
	}
	// Integers give the same result on every CPU, which the signatures of a report require.
	const scale = 100_000_000
	allowed := length * (scale - int64(math.Round(r.Profile.Target*(scale/100)))) / scale
	switch {
	case r.Downtime > allowed:
		return Missed
	case r.ConnectsOnly || r.Downtime+r.Unobserved(length)+int64(r.IncidentCount)*r.HiddenDowntime() > allowed:
		return Unknown
	}
	return Met
}

// RTOResult compares the longest incident with the RTO. It assumes that all unobserved time may
// have been downtime.
func (r *ServiceMonth) RTOResult(length int64) Result {
	// Until the service is seen to be available again, an incident may continue beyond the period.
	mayBeOngoing := len(r.Incidents) > 0 && r.Incidents[len(r.Incidents)-1].End >= r.AvailableUntil
	switch {
	case r.Profile.RTO == 0:
		return NoObjective
	case r.LongestIncident > r.Profile.RTO:
		return Missed
	case r.ConnectsOnly, mayBeOngoing, r.HasUnknownStart, r.longestPossibleIncident(length) > r.Profile.RTO:
		return Unknown
	case r.IncidentCount == 0:
		return NotTested
	}
	return Met
}

// IncidentResult compares one incident with the RTO.
func (r *ServiceMonth) IncidentResult(incident Incident) Result {
	switch {
	case r.Profile.RTO == 0:
		return NoObjective
	case incident.Duration() > r.Profile.RTO:
		return Missed
	case r.ConnectsOnly || !incident.StartObserved || !incident.EndObserved:
		return Unknown
	case incident.Duration()+r.HiddenDowntime() > r.Profile.RTO:
		return Unknown
	}
	return Met
}

// RPOResult compares the data loss of all changes of primary with the RPO.
func (r *ServiceMonth) RPOResult() Result {
	hasResult := func(result Result) bool {
		return slices.ContainsFunc(r.Changes, func(c PrimaryChange) bool { return r.ChangeResult(c) == result })
	}
	switch {
	case r.Profile.RPO == nil:
		return NoObjective
	case hasResult(Missed):
		return Missed
	case hasResult(Unknown) || r.ChangeCount > len(r.Changes):
		return Unknown
	case r.ChangeCount == 0:
		return NotTested
	}
	return Met
}

// ChangeResult compares the data loss of one change of primary with the RPO.
func (r *ServiceMonth) ChangeResult(change PrimaryChange) Result {
	if r.Profile.RPO == nil {
		return NoObjective
	}
	switch rpo := time.Duration(*r.Profile.RPO) * time.Millisecond; {
	case change.Loss == nil:
		return Unknown
	case change.Loss.Exceeds(rpo):
		return Missed
	case change.Loss.Within(rpo):
		return Met
	}
	return Unknown
}
