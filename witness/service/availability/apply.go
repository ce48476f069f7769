package availability

import (
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
)

const (
	// Delay is how long the Raft leader waits before it records a moment. The test writes that were
	// in progress at that moment have normally ended by then.
	Delay = 5000
	// maxInterruption is how long a service may be available within one incident. A service that
	// confirms a few writes and fails again has not recovered.
	maxInterruption = 2000
	// maxTime is the start of the year 9999. Later months would not sort by their names.
	maxTime = 253370764800000
)

// Record is the command with which the Raft leader adds the observations of one period. The period
// lies within one month. Many services are divided among several commands for the same period.
type Record struct {
	From  int64 `json:"from"`
	Until int64 `json:"until"`
	// Previous is the value of [State.Elapsed] on which the command is based, and Elapsed is its
	// next value.
	Previous int64 `json:"previous"`
	Elapsed  int64 `json:"elapsed"`
	// More reports that another command for the same period follows.
	More bool `json:"more,omitempty"`
	// Services has an element for each configured service, even if nothing was observed.
	Services []Observation `json:"services,omitempty"`
}

// Observation is what a [Record] contains about one service.
type Observation struct {
	Service string `json:"service"`
	// Profile is nil if the record of the month already has the current profile.
	Profile *Profile `json:"profile,omitempty"`
	Method
	Spans []Span `json:"spans,omitempty"`
	// Changes also repeats recent changes from before the period, because the data loss is measured
	// some time after the promotion.
	Changes []PrimaryChange `json:"changes,omitempty"`
}

// CommandName implements [entry.Command].
func (Record) CommandName() string { return "availability" }

// Tx is the context in which one Raft log entry is applied to the record of availability.
type Tx struct {
	*entry.Tx
	Availability *State
}

// Commands lists the handlers for the commands of this package.
var Commands = []entry.Handler[Tx]{entry.NewHandler(Tx.applyRecord)}

// applyRecord adds the observations of a period. It emits no events, because it is routine.
func (tx Tx) applyRecord(c Record) {
	s := tx.Availability
	isInRange := 0 <= c.From && c.From < c.Until && c.Until <= maxTime
	if !isInRange || MonthOf(c.From) != MonthOf(c.Until-1) {
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"internal error: availability data with an invalid period was ignored. Report this as a bug")
		return
	}
	if c.Previous != s.Elapsed || c.Elapsed <= c.Previous {
		tx.Err = entry.Errorf(entry.CodeConflict, "a duplicate update of the service availability statistics was "+
			"ignored")
		return
	}
	month, previousMonth := MonthOf(c.From), MonthOf(s.Until-1)
	for i := range c.Services {
		o := &c.Services[i]
		s.addObservation(month, s.Service(previousMonth, o.Service), &c, o)
		s.addLateLosses(month, o)
	}
	for s.months.Len() > MaxMonths {
		s.months = s.months.Delete(s.Months()[0])
	}
	if !c.More {
		s.Until = c.Until
		s.Elapsed = c.Elapsed
	}
}

// addObservation updates the record of one service. previous is the record of the service in the
// month of the previous period, or nil.
func (s *State) addObservation(month string, previous *ServiceMonth, c *Record, o *Observation) {
	services, _ := s.months.Get(month)
	record := &ServiceMonth{Month: month, Service: textutil.TruncateName(o.Service)}
	stored, exists := services.Get(record.Service)
	if exists {
		*record = *stored
	} else if services.Len() >= maxServicesPerMonth {
		return
	}
	var carried []Incident // The incidents of the previous month, whose last one may continue.
	switch {
	case previous == nil || previous.Until < s.Until:
		// The service was added to the configuration at some time before the leader built the
		// command. Earlier observations of its clusters must not count as availability.
		record.Until = max(record.Until, c.Until+Delay)
	case !exists:
		record.Until = min(previous.Until, c.From+Delay)
		record.AvailableUntil = previous.AvailableUntil
		carried = previous.Incidents
	}
	if o.Profile != nil {
		record.ObjectivesChanged = record.ObjectivesChanged || exists && !record.Profile.hasSameObjectives(o.Profile)
		record.Profile = o.Profile.Truncated()
	}
	record.Interval = max(record.Interval, o.Interval)
	record.ConnectsOnly = record.ConnectsOnly || o.ConnectsOnly

	limit := min(max(listedPerMonth/(services.Len()+1), minListed), maxListed)
	record.Until = max(record.Until, c.From)
	record.addChanges(o.Changes, c.Until, limit)
	record.addSpans(o.Spans, c.Until, carried, limit)
	record.Until = max(record.Until, c.Until)
	s.storeRecord(record)
}

// addLateLosses adds the data loss of changes before the given month to the records of their months.
func (s *State) addLateLosses(month string, o *Observation) {
	for _, change := range o.Changes {
		stored := s.Service(MonthOf(change.At), o.Service)
		if change.Loss == nil || stored == nil || stored.Month >= month {
			continue
		}
		record := *stored
		// The period is empty, so only a change that is already listed is updated.
		record.addChanges([]PrimaryChange{change}, record.Until, maxListed)
		s.storeRecord(&record)
	}
}

// addSpans adds the parts of the spans between r.Until and until to a copied record, and keeps at
// most limit incidents. No moment is counted twice, so the sums cannot exceed the month.
func (r *ServiceMonth) addSpans(spans []Span, until int64, carried []Incident, limit int) {
	hasOutage := slices.ContainsFunc(spans, func(s Span) bool { return s.Down })
	isOpen := len(r.Incidents) > 0 && !r.Incidents[len(r.Incidents)-1].EndObserved
	if hasOutage || isOpen || len(r.Incidents) > limit {
		r.Incidents = slices.Clone(r.Incidents) // Earlier states share the slice.
	}
	for _, span := range spans {
		span.From = max(span.From, r.Until)
		span.To = min(span.To, until)
		if span.To <= span.From {
			continue
		}
		r.Until = span.To
		if span.Down {
			r.addOutage(span, carried)
			continue
		}
		r.Available += span.To - span.From
		r.AvailableUntil = span.To
		if n := len(r.Incidents); n > 0 && r.Incidents[n-1].End == span.From {
			r.Incidents[n-1].EndObserved = true
		}
	}
	r.Incidents = dropSmallest(r.Incidents, limit, Incident.Duration)
}

// addOutage adds a span of downtime to the latest incident, or starts a new incident.
func (r *ServiceMonth) addOutage(span Span, carried []Incident) {
	continuesLast := func(incidents []Incident) bool {
		if len(incidents) == 0 {
			return false
		}
		gap := span.From - incidents[len(incidents)-1].End
		return gap >= 0 && gap <= maxInterruption
	}
	if !continuesLast(r.Incidents) {
		next := Incident{Start: span.From, StartObserved: r.AvailableUntil == span.From}
		if continuesLast(carried) {
			next = carried[len(carried)-1]
			next.Downtime = 0
		}
		if !next.StartObserved && MonthOf(min(next.Start, r.AvailableUntil)) < r.Month {
			r.HasUnknownStart = true
		}
		r.Incidents = append(r.Incidents, next)
		r.IncidentCount++
	}
	incident := &r.Incidents[len(r.Incidents)-1]
	incident.End = span.To
	incident.EndObserved = false
	incident.Downtime += span.To - span.From
	incident.Resolution = max(incident.Resolution, span.Resolution)
	incident.Clusters = mergeNames(incident.Clusters, truncateNames(span.Clusters))
	r.Downtime += span.To - span.From
	r.LongestIncident = max(r.LongestIncident, incident.Duration())
}

// addChanges adds the changes between r.Until and until to a copied record, and the data loss of
// earlier changes. It keeps at most limit changes.
func (r *ServiceMonth) addChanges(changes []PrimaryChange, until int64, limit int) {
	if len(changes) == 0 && len(r.Changes) <= limit {
		return
	}
	r.Changes = slices.Clone(r.Changes) // Earlier states share the slice.
	for _, change := range changes {
		change.Cluster = textutil.TruncateName(change.Cluster)
		change.Kind = textutil.TruncateName(change.Kind)
		change.From = textutil.TruncateName(change.From)
		change.To = textutil.TruncateName(change.To)
		i := slices.IndexFunc(r.Changes, func(stored PrimaryChange) bool {
			return stored.Cluster == change.Cluster && stored.Transition == change.Transition
		})
		if i >= 0 && r.Changes[i].Loss == nil {
			r.Changes[i].Loss = change.Loss
		}
		if i < 0 && r.Until <= change.At && change.At < until {
			r.Changes = append(r.Changes, change)
			r.ChangeCount++
		}
	}
	r.Changes = dropSmallest(r.Changes, limit, func(change PrimaryChange) int64 {
		if change.Loss == nil {
			return 0
		}
		// A single lost write covers no time, but still misses an RPO of 0.
		return int64(change.Loss.Time) + min(change.Loss.Transactions, 1)
	})
}

// dropSmallest removes the elements with the smallest size until limit are left. It keeps the last
// element, which may still change. It modifies the list only if the list is too long.
func dropSmallest[T any](list []T, limit int, size func(T) int64) []T {
	for len(list) > limit {
		smallest := 0
		for i := range len(list) - 1 {
			if size(list[i]) < size(list[smallest]) {
				smallest = i
			}
		}
		list = slices.Delete(list, smallest, smallest+1)
	}
	return list
}
