package drill

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
)

// State is the replicated state of the drills: the next occurrence of each scheduled drill, the
// running drill, past results, and the notes for reports.
type State struct {
	recoveryState *recovery.State
	clusters      *cluster.Registry
	config        Config

	Running     *Run // Running is the current drill, or nil. It remains set until the result is recorded.
	occurrences kv.Map[string, *Occurrence]
	results     kv.Map[uint64, *Result]
	notes       []Note // notes is shared with earlier states, so it is replaced and never modified in place.
}

// SetDependencies connects the state to the other parts of the state machine that it reads.
func (d *State) SetDependencies(recoveryState *recovery.State, clusters *cluster.Registry, config Config) {
	d.recoveryState = recoveryState
	d.clusters = clusters
	d.config = config
}

// Occurrence is the next scheduled run of a drill. Its wall times are Unix milliseconds on the
// clock of the Raft leader that chose them.
type Occurrence struct {
	Drill   string `json:"drill"`
	Version uint64 `json:"version"` // Version is the Raft index of the last change to the occurrence.
	// Due is the time at which the drill's interval calls for the run, regardless of its windows.
	Due int64 `json:"due"`
	// From is the earliest start time. It is 0 if no start time has been chosen.
	From  int64 `json:"from,omitempty"`
	Until int64 `json:"until,omitempty"` // Until is the latest start time. After it, the run is missed.

	// ConfigVersion, Wall and Elapsed are the configuration version and the two clock readings at
	// which the leader chose the occurrence. Both clocks advance together, so a difference between
	// them shows that the wall clock was set.
	ConfigVersion uint64     `json:"config,omitempty"`
	Wall          int64      `json:"wall"`
	Elapsed       entry.Time `json:"elapsed"`

	// AnnouncedAt is the elapsed time (see entry.Log.Elapsed) at which the run was announced, or 0.
	AnnouncedAt entry.Time `json:"warned,omitempty"`
	// BlockedReason is the first reason why the due drill could not start, or "".
	BlockedReason string `json:"held,omitempty"`
}

// Run describes the drill that is in progress.
type Run struct {
	Execution uint64 `json:"execution"`
	Drill     string `json:"drill"`
	Kind      string `json:"kind"`
	// Subject is the host, the site or the witness on which the drill acts.
	Subject string `json:"subject,omitempty"`
	// Duration is how long the subject stays powered off, offline, partitioned or delayed.
	Duration time.Duration `json:"for,omitempty"`
	// ScheduledAt is [Occurrence.From], or 0 for a manual run.
	ScheduledAt int64 `json:"planned,omitempty"`
	// Since is the cluster time at the start of the drill. Cluster time stands still without a
	// leader.
	Since entry.Time `json:"since"`
}

// Result is the summary of one drill run, which is kept for years.
type Result struct {
	ID          uint64          `json:"id" doc:"ID of this result; if the drill ran, this is also the ID of its execution"`
	Drill       string          `json:"drill"`
	Kind        string          `json:"kind"`
	Clusters    []string        `json:"clusters,omitempty"`
	Subject     string          `json:"subject,omitempty" doc:"what the drill acted on: the fenced replica host, the witness that was taken offline, or the host that restored the backup"`
	Outcome     string          `json:"verdict" enum:"passed,not-measured,failed,aborted,missed,refused,skipped"`
	Reason      message.Message `json:"reason,omitzero"`
	ScheduledAt int64           `json:"planned,omitempty" doc:"scheduled time in Unix milliseconds; absent for a manual run"`
	Wall        int64           `json:"wall" doc:"start time of the drill in Unix milliseconds; for a drill that never started, the time at which this result was recorded"`
	// Repeats is the number of earlier dry runs in the same month that had the same result and are
	// not stored separately.
	Repeats int `json:"repeats,omitempty"`
	recovery.Metrics
}

// These are the outcomes of a drill. The first four apply to drills that have run.
const (
	Passed = "passed"
	// NotMeasured means that all steps succeeded, but that RTO and RPO could not be judged.
	NotMeasured = "not-measured"

	Failed  = "failed"
	Aborted = "aborted" // An operator or a real failure ended the drill.
	Missed  = "missed"  // No leader started the drill in time, or it had no free window.
	Refused = "refused" // A rule refused the drill until its latest start time.
	Skipped = "skipped" // An operator skipped the run.
)

// HasRun reports whether the drill took place, as opposed to being missed, refused or skipped.
func (r *Result) HasRun() bool {
	return slices.Contains([]string{Passed, NotMeasured, Failed, Aborted}, r.Outcome)
}

// Note is a remark about an execution or a result. Notes from users are plain text.
type Note struct {
	ReportID uint64          `json:"of" doc:"ID of the execution or drill result that the note is about"`
	Kind     string          `json:"kind" enum:"scenario,aim,assumption,third-party,observation,action,done,accepted"`
	Text     message.Message `json:"text"`
	Owner    string          `json:"owner,omitempty" doc:"owner of an action item"`
	Due      string          `json:"due,omitempty" doc:"due date of an action item, such as 2027-03-31"`

	Who           entry.Attribution `json:"who,omitzero"`
	Wall          int64             `json:"wall" doc:"Unix milliseconds"`
	Preconfigured bool              `json:"fixed,omitempty" doc:"true if the note comes from the drill's configuration, and was not added by a user later"`
}

// These are the kinds of notes.
const (
	NoteScenario    = "scenario"
	NoteObjective   = "aim" // An objective can only be configured before the drill starts.
	NoteAssumption  = "assumption"
	NoteThirdParty  = "third-party"
	NoteObservation = "observation"
	NoteAction      = "action"
	NoteDone        = "done"     // The note reports the completion of an action item.
	NoteAccepted    = "accepted" // The author of the note accepts the result.
)

// NextOccurrence returns the next scheduled run of a drill, or nil if there is none.
func (d *State) NextOccurrence(drill string) *Occurrence { t, _ := d.occurrences.Get(drill); return t }

// Result returns the result with the given ID, or nil.
func (d *State) Result(id uint64) *Result { r, _ := d.results.Get(id); return r }

// Results returns the results of a drill, oldest first. If drill is "", it returns the results of
// all drills.
func (d *State) Results(drill string) []*Result {
	isOtherDrill := func(r *Result) bool { return drill != "" && r.Drill != drill }
	return slices.DeleteFunc(textutil.CollectValues(d.results.All()), isOtherDrill)
}

// Notes returns the notes about the execution or result with the given ID, oldest first.
func (d *State) Notes(reportID uint64) []Note {
	return slices.DeleteFunc(slices.Clone(d.notes), func(n Note) bool { return n.ReportID != reportID })
}

// UnacceptedFailures returns the latest result of each configured drill if that result needs
// attention and no user has accepted it. Skipped runs are ignored, so that a skip does not clear a
// failure. Each of these results raises the alert for a failed drill, and is exported as a metric.
func (d *State) UnacceptedFailures() (out []*Result) {
	last := map[string]*Result{}
	for _, r := range d.results.All() {
		if r.Outcome != Skipped {
			last[r.Drill] = r
		}
	}
	for _, name := range textutil.SortedKeys(last) {
		r := last[name]
		if d.needsAttention(r) && d.config.Drill(name) != nil && !d.isAccepted(r.ID) {
			out = append(out, r)
		}
	}
	return out
}

// isAccepted reports whether a user has accepted the execution or result with the given ID.
func (d *State) isAccepted(reportID uint64) bool {
	return slices.ContainsFunc(d.notes, func(n Note) bool {
		return n.ReportID == reportID && n.Kind == NoteAccepted
	})
}

// needsAttention reports whether a result is anything but a pass. A missing measurement counts only
// if one of the drill's clusters has an RTO or RPO to compare it with.
func (d *State) needsAttention(r *Result) bool {
	if r.Outcome != NotMeasured {
		return r.Outcome != Passed
	}
	return slices.ContainsFunc(r.Clusters, func(name string) bool {
		spec := d.config.Cluster(name)
		return spec != nil && d.config.Objectives(spec).IsSet()
	})
}

// Trend summarizes the results of a drill. There are too few results for percentiles, so it gives
// the median, the worst value and the count.
type Trend struct {
	Outcomes  map[string]int `json:"verdicts" doc:"number of drill runs for each result, such as passed or failed"`
	Metric    string         `json:"metric" doc:"the measurement used for 'median', 'worst' and 'sparkline'. It is 'recovery time', 'automated time' (duration of the automated steps) or 'time to acknowledge' (for a test alert)"`
	Count     int            `json:"count" doc:"number of drill runs in which a duration was measured"`
	Median    time.Duration  `json:"median" doc:"nanoseconds"`
	Worst     time.Duration  `json:"worst" doc:"nanoseconds"`
	Sparkline string         `json:"sparkline" doc:"the last 24 results, one character each. A bar means passed, and its height shows the duration relative to the worst value. 'x' means not passed, '?' means not measured, and '.' means not run"`
}

// TrendOf summarizes the results of one drill, which must be ordered oldest first. The metric is
// the recovery time if any result has measured it, the time to acknowledge for an alert drill, and
// otherwise the automated time. Reports use the summary to show how the results have developed over
// time.
func TrendOf(results []*Result) Trend {
	trend := Trend{Outcomes: map[string]int{}, Metric: "automated time"}
	// metricOf returns the value of the metric in a result, and whether that value is valid.
	metricOf := func(r *Result) (time.Duration, bool) { return r.AutomaticTime, r.Outcome == Passed }
	switch {
	case slices.ContainsFunc(results, func(r *Result) bool { return r.Measured }):
		trend.Metric = "recovery time"
		metricOf = func(r *Result) (time.Duration, bool) { return r.RecoveryTime, r.Measured }
	case slices.ContainsFunc(results, func(r *Result) bool { return r.Kind == KindAlert }):
		trend.Metric = "time to acknowledge"
		metricOf = func(r *Result) (time.Duration, bool) { return r.ManualTime, r.Outcome == Passed }
	}
	var values []time.Duration
	// The sparkline shows the results from index first on, and its highest bar stands for top.
	first := max(0, len(results)-24)
	top := time.Duration(1)
	for i, r := range results {
		trend.Outcomes[r.Outcome] += 1 + r.Repeats
		if d, ok := metricOf(r); ok {
			values = append(values, d)
			if i >= first {
				top = max(top, d)
			}
		}
	}
	for _, r := range results[first:] {
		d, ok := metricOf(r)
		switch {
		case !r.HasRun():
			trend.Sparkline += "."
		case r.Outcome == NotMeasured:
			trend.Sparkline += "?"
		case r.Outcome != Passed:
			trend.Sparkline += "x"
		case ok:
			trend.Sparkline += string('▁' + rune(7*float64(max(d, 0))/float64(top)))
		default:
			trend.Sparkline += "?"
		}
	}
	slices.Sort(values)
	if n := len(values); n > 0 {
		trend.Count = n
		trend.Median = (values[(n-1)/2] + values[n/2]) / 2
		trend.Worst = values[n-1]
	}
	return trend
}

// Snapshot is the serialized form of State in a Raft snapshot.
type Snapshot struct {
	Running     *Run          `json:"running,omitempty"`
	Occurrences []*Occurrence `json:"dates,omitempty"`
	Results     []*Result     `json:"results,omitempty"`
	Notes       []Note        `json:"notes,omitempty"`
}

// Save returns the state for a Raft snapshot, or nil if the state is empty.
func (d *State) Save() *Snapshot {
	if d.Running == nil && d.occurrences.Len()+d.results.Len()+len(d.notes) == 0 {
		return nil
	}
	return &Snapshot{d.Running, textutil.CollectValues(d.occurrences.All()), d.Results(""), d.notes}
}

// Load restores the state from a snapshot that Save returned, which may be nil. It returns an error
// if the snapshot contains a nil occurrence or result.
func (d *State) Load(s *Snapshot) error {
	s = cmp.Or(s, &Snapshot{})
	d.Running = s.Running
	d.notes = s.Notes
	occurrencesErr := entry.LoadMap(&d.occurrences, "drill schedule", s.Occurrences, func(o *Occurrence) string {
		return o.Drill
	})
	resultsErr := entry.LoadMap(&d.results, "drill result", s.Results, func(r *Result) uint64 { return r.ID })
	if occurrencesErr != nil {
		return occurrencesErr
	}
	return resultsErr
}
