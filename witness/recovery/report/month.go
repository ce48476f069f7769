package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/service/availability"
)

// Month is the content of a monthly service level report. Durations are in seconds.
type Month struct {
	Month string `json:"month"`
	// From and Until delimit the period that all figures refer to.
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
	// Partial reports that the period ends before the month does.
	Partial bool `json:"partial"`

	Services []ServiceLevel `json:"services"`
	Drills   []MonthDrill   `json:"drills"`
	Risks    MonthRisks     `json:"risks"`
	Controls []Control      `json:"controls"`
	// Methods explains how each figure was measured.
	Methods []Method `json:"methods"`
	// Disclaimer states that the report is not a statement of compliance.
	Disclaimer string `json:"disclaimer"`
}

// ServiceLevel holds the figures of one service.
type ServiceLevel struct {
	Service  string   `json:"service"`
	Owner    string   `json:"owner,omitempty"`
	Tier     string   `json:"tier,omitempty"`
	Clusters []string `json:"clusters,omitempty"`

	// Available, Downtime and Unobserved add up to the length of the period.
	Available  float64 `json:"available_seconds"`
	Downtime   float64 `json:"downtime_seconds"`
	Unobserved float64 `json:"unobserved_seconds"`
	// Interval is the longest time between two test writes in normal operation, or 0 if none ran.
	Interval float64 `json:"test_interval_seconds,omitempty"`
	// AtLeast and AtMost are the availability if all or none of the unobserved time was downtime.
	AtLeast            float64             `json:"availability_at_least_percent"`
	AtMost             float64             `json:"availability_at_most_percent"`
	Target             float64             `json:"availability_target_percent,omitempty"`
	AvailabilityResult availability.Result `json:"availability_result"`

	RTO             float64             `json:"rto_seconds,omitempty"`
	RTOResult       availability.Result `json:"rto_result"`
	LongestIncident float64             `json:"longest_incident_seconds"`
	// IncidentCount also counts the incidents that Incidents omits.
	IncidentCount int        `json:"incident_count"`
	Incidents     []Incident `json:"incidents"`

	RPO       *float64            `json:"rpo_seconds,omitempty"`
	RPOResult availability.Result `json:"rpo_result"`
	// ChangeCount also counts the changes that Changes omits.
	ChangeCount int             `json:"primary_change_count"`
	Changes     []PrimaryChange `json:"primary_changes"`

	// Limitations states what the figures of this service do not show.
	Limitations []string `json:"limitations,omitempty"`
}

// Incident is one outage of a service.
type Incident struct {
	Start    time.Time `json:"start"`
	End      time.Time `json:"end"`
	Duration float64   `json:"duration_seconds"`
	// IsLowerBound reports that the start or the end of the outage was not observed.
	IsLowerBound bool `json:"at_least,omitempty"`
	// Downtime is the part of the incident that counts as downtime in this month.
	Downtime   float64             `json:"downtime_seconds"`
	Resolution float64             `json:"resolution_seconds"`
	Clusters   []string            `json:"clusters"`
	RTOResult  availability.Result `json:"rto_result"`
}

// PrimaryChange is a failover, a switchover or a handover in a cluster of a service.
type PrimaryChange struct {
	Time    time.Time `json:"time"`
	Cluster string    `json:"cluster"`
	Kind    string    `json:"kind"`
	From    string    `json:"from"`
	To      string    `json:"to"`
	// The remaining figures are nil if they are unknown. The two bounds are equal if the data loss
	// is known exactly.
	LostTransactions *int64              `json:"lost_test_transactions,omitempty"`
	LossAtLeast      *float64            `json:"loss_at_least_seconds,omitempty"`
	LossAtMost       *float64            `json:"loss_at_most_seconds,omitempty"`
	RPOResult        availability.Result `json:"rpo_result"`
}

// MonthDrill is one drill of the month.
type MonthDrill struct {
	ID       uint64    `json:"id"`
	Time     time.Time `json:"time"`
	Drill    string    `json:"drill"`
	Kind     string    `json:"kind"`
	Clusters []string  `json:"clusters,omitempty"`
	Result   string    `json:"result"`
	Details  string    `json:"details,omitempty"`
}

// buildMonth returns the service level report of a month such as 2027-03. The report depends on no
// clock, so that all witnesses build the same one.
func buildMonth(state *witness.State, month string) (*Month, error) {
	m, err := MeasureMonth(state, month)
	if err != nil {
		return nil, err
	}
	m.Drills = drillsBetween(state, m.From.UnixMilli(), m.Until.UnixMilli())
	m.Risks = risksBetween(&state.Risks, m.From.UnixMilli(), m.Until.UnixMilli())
	m.Methods = methods
	m.Disclaimer = disclaimer
	m.Controls = m.mapControls()
	return m, nil
}

// MeasureMonth returns the period and the service levels of a month such as 2027-03, without the
// other parts of its report. It fails if the month is malformed or has no record.
func MeasureMonth(state *witness.State, month string) (*Month, error) {
	start, end, err := availability.ParseMonth(month)
	if err != nil {
		return nil, entry.Errorf(entry.CodeInvalid, "%.20q is not a month. Use the form 2027-03", month)
	}
	records := state.Availability.Services(month)
	if len(records) == 0 {
		return nil, missingMonthError(month, state.Availability.Months())
	}
	until := max(state.Availability.Until, start+1)
	for _, record := range records { // A record can be ahead after a clock was set back.
		until = max(until, start+record.Available+record.Downtime)
	}
	until = min(until, end)
	m := &Month{Month: month, From: toTime(start), Until: toTime(until), Partial: until < end}
	for _, record := range records {
		m.Services = append(m.Services, newServiceLevel(record, until-start))
	}
	return m, nil
}

// missingMonthError returns the error for a month without a record.
func missingMonthError(month string, recorded []string) error {
	if len(recorded) == 0 {
		return entry.Errorf(entry.CodeNotFound, "there is no service level report for %s. "+
			"No availability has been recorded yet. "+
			"Define a business service as described in docs/guides/service-reports.md", month)
	}
	return entry.Errorf(entry.CodeNotFound, "there is no service level report for %s. "+
		"Choose a month for which availability was recorded: %s", month, strings.Join(recorded, ", "))
}

func toTime(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

func toSeconds(ms int64) float64 { return float64(ms) / 1000 }

// toPercent returns a share in percent. It rounds down to four decimals, so that the shortest
// outage does not appear as 100%.
func toPercent(part, whole int64) float64 { return float64(part*1_000_000/whole) / 10_000 }

// newServiceLevel evaluates the record of a service for a period of the given length.
func newServiceLevel(r *availability.ServiceMonth, length int64) ServiceLevel {
	level := ServiceLevel{
		Service:            r.Service,
		Owner:              r.Profile.Owner,
		Tier:               r.Profile.Tier,
		Clusters:           r.Profile.Clusters,
		Available:          toSeconds(r.Available),
		Downtime:           toSeconds(r.Downtime),
		Unobserved:         toSeconds(r.Unobserved(length)),
		Interval:           toSeconds(r.Interval),
		AtLeast:            toPercent(r.Available, length),
		AtMost:             toPercent(length-r.Downtime, length),
		Target:             r.Profile.Target,
		AvailabilityResult: r.AvailabilityResult(length),
		RTO:                toSeconds(r.Profile.RTO),
		RTOResult:          r.RTOResult(length),
		LongestIncident:    toSeconds(r.LongestIncident),
		IncidentCount:      r.IncidentCount,
		Incidents:          []Incident{},
		RPOResult:          r.RPOResult(),
		ChangeCount:        r.ChangeCount,
		Changes:            []PrimaryChange{},
		Limitations:        listLimitations(r),
	}
	if r.Profile.RPO != nil {
		level.RPO = new(toSeconds(*r.Profile.RPO))
	}
	isImprecise := r.ConnectsOnly || r.HiddenDowntime() > 0
	for _, incident := range r.Incidents {
		level.Incidents = append(level.Incidents, Incident{
			Start:        toTime(incident.Start),
			End:          toTime(incident.End),
			Duration:     toSeconds(incident.Duration()),
			IsLowerBound: isImprecise || !incident.StartObserved || !incident.EndObserved,
			Downtime:     toSeconds(incident.Downtime),
			Resolution:   toSeconds(incident.Resolution),
			Clusters:     incident.Clusters,
			RTOResult:    r.IncidentResult(incident),
		})
	}
	for _, change := range r.Changes {
		level.Changes = append(level.Changes, newPrimaryChange(change, r.ChangeResult(change)))
	}
	slices.SortStableFunc(level.Changes, func(a, b PrimaryChange) int { return a.Time.Compare(b.Time) })
	return level
}

func newPrimaryChange(change availability.PrimaryChange, result availability.Result) PrimaryChange {
	out := PrimaryChange{
		Time:      toTime(change.At),
		Cluster:   change.Cluster,
		Kind:      change.Kind,
		From:      change.From,
		To:        change.To,
		RPOResult: result,
	}
	if loss := change.Loss; loss != nil {
		out.LostTransactions = new(loss.Transactions)
		out.LossAtLeast = new(toSeconds(loss.Time.Milliseconds()))
		if !loss.IsLowerBound {
			out.LossAtMost = out.LossAtLeast
		} else if loss.UpperBound > 0 {
			out.LossAtMost = new(toSeconds(loss.UpperBound.Milliseconds()))
		}
	}
	return out
}

// listLimitations returns one sentence for each thing that the record of a service does not show.
func listLimitations(r *availability.ServiceMonth) (out []string) {
	addIf := func(applies bool, format string, args ...any) {
		if applies {
			out = append(out, fmt.Sprintf(format, args...))
		}
	}
	p := &r.Profile
	addIf(len(p.Clusters) == 0, "The service depends on no cluster, so Quorate cannot measure "+
		"its availability.")
	addIf(len(p.Unmeasured) > 0, "The availability of the service cannot be confirmed. "+
		"These clusters have no endpoint through which Quorate can test them: %s.", strings.Join(p.Unmeasured, ", "))
	addIf(len(p.ThirdParties) > 0, "The figures do not include outages of these third parties: %s.",
		strings.Join(p.ThirdParties, ", "))
	addIf(r.ConnectsOnly, "The real downtime may be longer, because a tcp endpoint tests only connections, not writes.")
	addIf(r.HiddenDowntime() > 0, "Each incident may have lasted up to %s longer than shown. That is the interval "+
		"at which the witnesses test whether the service is available.",
		formatSeconds(toSeconds(r.HiddenDowntime())))
	addIf(r.ObjectivesChanged, "The objectives changed during the month. "+
		"The results are based on the most recent objectives.")
	addIf(r.IncidentCount > len(r.Incidents), "Only %d of %d incidents are listed. "+
		"The total downtime includes all incidents.",
		len(r.Incidents), r.IncidentCount)
	addIf(r.ChangeCount > len(r.Changes), "Only %d of %d failovers and switchovers are "+
		"listed.", len(r.Changes), r.ChangeCount)
	addIf(max(len(p.Clusters), len(p.ThirdParties)) >= availability.MaxNames,
		"Each list of clusters or third parties shows at most %d names.", availability.MaxNames)
	return out
}

// drillsBetween returns the drills of a period, including those that were missed or skipped.
func drillsBetween(state *witness.State, start, until int64) []MonthDrill {
	results := slices.DeleteFunc(state.Drills.Results(""), func(r *drill.Result) bool {
		return r.Wall < start || r.Wall >= until
	})
	slices.SortStableFunc(results, func(a, b *drill.Result) int { return cmp.Compare(a.Wall, b.Wall) })
	out := []MonthDrill{}
	for _, r := range results {
		out = append(out, MonthDrill{
			ID:       r.ID,
			Time:     toTime(r.Wall),
			Drill:    r.Drill,
			Kind:     r.Kind,
			Clusters: r.Clusters,
			Result:   r.Outcome,
			Details:  describeResult(r),
		})
	}
	return out
}
