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

// State is the state of this room: when each drill comes next, the one that runs, and what came of those before.
type State struct {
	book     *recovery.State
	clusters *cluster.Registry
	config   Config

	Running *Run // nil = none; it stays until its result is written
	dates   kv.Map[string, *Occurrence]
	results kv.Map[uint64, *Result]
	notes   []Note // replaced, never changed
}

// SetDependencies lets the diary see the rooms that it stands on.
func (d *State) SetDependencies(book *recovery.State, clusters *cluster.Registry, config Config) {
	d.book, d.clusters, d.config = book, clusters, config
}

// Occurrence is the place of a drill in the calendar. Its wall times are Unix milliseconds by the clock of a leader.
type Occurrence struct {
	Drill   string `json:"drill"`
	Version uint64 `json:"version"`         // index of its last change
	Due     int64  `json:"due"`             // by its rhythm
	From    int64  `json:"from,omitempty"`  // it begins between these two; 0 = no time is chosen
	Until   int64  `json:"until,omitempty"` // after it, it is missed

	// When the leader chose it. The two clocks move together, unless somebody sets one.
	ConfigVersion uint64     `json:"config,omitempty"`
	Wall          int64      `json:"wall"`
	Elapsed       entry.Time `json:"elapsed"`

	AnnouncedAt   entry.Time `json:"warned,omitempty"` // State.Elapsed when it was announced
	BlockedReason string     `json:"held,omitempty"`   // why it could not begin at first
}

// Run is the drill that is under way.
type Run struct {
	Execution   uint64        `json:"execution"`
	Drill       string        `json:"drill"`
	Kind        string        `json:"kind"`
	Subject     string        `json:"subject,omitempty"` // the spare, the witness or the scratch host
	Duration    time.Duration `json:"for,omitempty"`
	ScheduledAt int64         `json:"planned,omitempty"` // Date.From; 0 = by hand
	Since       entry.Time    `json:"since"`             // cluster time
}

// Result is what is kept of a drill for years.
type Result struct {
	ID          uint64          `json:"id" doc:"ID of the drill's execution; if the drill did not run, the Raft log index at which this result was recorded"`
	Drill       string          `json:"drill"`
	Kind        string          `json:"kind"`
	Clusters    []string        `json:"clusters,omitempty"`
	Subject     string          `json:"subject,omitempty" doc:"replica host, witness or scratch host that the drill used"`
	Outcome     string          `json:"verdict" enum:"passed,not-measured,failed,aborted,missed,refused,skipped"`
	Reason      message.Message `json:"reason,omitzero"`
	ScheduledAt int64           `json:"planned,omitempty" doc:"scheduled time in Unix milliseconds; absent for a manual run"`
	Wall        int64           `json:"wall" doc:"time at which the drill started or was abandoned, in Unix milliseconds"`
	Repeats     int             `json:"repeats,omitempty" doc:"number of earlier dry runs in the same month that had the same result and are not stored separately"`
	recovery.Metrics
}

// The verdicts. The first four are of drills that were held.
const (
	Passed = "passed"
	// NotMeasured means that all steps succeeded, but that RTO and RPO could not be judged.
	NotMeasured = "not-measured"

	Failed  = "failed"
	Aborted = "aborted" // by a person, or for a real failure
	Missed  = "missed"  // no leader came to it in its time, or it had none
	Refused = "refused" // something was wrong for all of its time
	Skipped = "skipped" // by a person
)

// HasRun says whether the drill took place.
func (r *Result) HasRun() bool {
	return slices.Contains([]string{Passed, NotMeasured, Failed, Aborted}, r.Outcome)
}

// Note is a remark about an execution or a result. Notes from users are plain text.
type Note struct {
	ReportID uint64          `json:"of" doc:"ID of the execution or drill result"`
	Kind     string          `json:"kind" enum:"scenario,aim,assumption,third-party,observation,action,done,accepted"`
	Text     message.Message `json:"text"`
	Owner    string          `json:"owner,omitempty" doc:"owner of an action item"`
	Due      string          `json:"due,omitempty" doc:"due date of an action item, such as 2027-03-31"`

	Who           entry.Attribution `json:"who,omitzero"`
	Wall          int64             `json:"wall" doc:"Unix milliseconds"`
	Preconfigured bool              `json:"fixed,omitempty" doc:"true if the note was configured before the drill started"`
}

// The kinds of note.
const (
	NoteScenario    = "scenario"
	NoteObjective   = "aim" // only before the start
	NoteAssumption  = "assumption"
	NoteThirdParty  = "third-party"
	NoteObservation = "observation"
	NoteAction      = "action"
	NoteDone        = "done"     // what became of an action
	NoteAccepted    = "accepted" // its author accepts the result
)

// NextOccurrence returns when a drill comes next, or nil.
func (d *State) NextOccurrence(drill string) *Occurrence { t, _ := d.dates.Get(drill); return t }

// Result returns the result with an id, or nil.
func (d *State) Result(id uint64) *Result { r, _ := d.results.Get(id); return r }

// Results returns those of one drill, or with "" of all, the oldest first.
func (d *State) Results(drill string) []*Result {
	return slices.DeleteFunc(textutil.CollectValues(d.results.All()), func(r *Result) bool { return drill != "" && r.Drill != drill })
}

// Notes returns those about an execution or a result, the oldest first.
func (d *State) Notes(of uint64) []Note {
	return slices.DeleteFunc(slices.Clone(d.notes), func(n Note) bool { return n.ReportID != of })
}

// UnacceptedFailures returns, for each declared drill, its last result if that is bad and nobody has accepted it. A skip mends nothing.
func (d *State) UnacceptedFailures() (out []*Result) {
	last := map[string]*Result{}
	for _, r := range d.results.All() {
		if r.Outcome != Skipped {
			last[r.Drill] = r
		}
	}
	for _, name := range textutil.SortedKeys(last) {
		r := last[name]
		isAccepted := slices.ContainsFunc(d.notes, func(n Note) bool { return n.ReportID == r.ID && n.Kind == NoteAccepted })
		if d.isBad(r) && d.config.Drill(name) != nil && !isAccepted {
			out = append(out, r)
		}
	}
	return out
}

// isBad reports whether a result needs attention. A missing measurement does only if there is an
// objective to judge.
func (d *State) isBad(r *Result) bool {
	if r.Outcome != NotMeasured {
		return r.Outcome != Passed
	}
	return slices.ContainsFunc(r.Clusters, func(name string) bool {
		spec := d.config.Cluster(name)
		return spec != nil && d.config.Objectives(spec).IsSet()
	})
}

// Trend sums some results up. Few drills give no percentile, so it has the median, the worst and the count.
type Trend struct {
	Outcomes  map[string]int `json:"verdicts" doc:"number of drills with each result"`
	Metric    string         `json:"metric" doc:"what median, worst and sparkline measure: recovery time, automated time or time to acknowledge"`
	Count     int            `json:"count" doc:"number of results that include the metric"`
	Median    time.Duration  `json:"median" doc:"nanoseconds"`
	Worst     time.Duration  `json:"worst" doc:"nanoseconds"`
	Sparkline string         `json:"sparkline" doc:"last 24 results as a sparkline scaled from 0 to the worst value; 'x' marks a drill that did not pass, '?' a drill that was not measured, and '.' a drill that did not run"`
}

// TrendOf sums up results of one drill, the oldest first. Its figure is the recovery time where that was measured.
func TrendOf(results []*Result) Trend {
	t, of := Trend{Outcomes: map[string]int{}, Metric: "automated time"}, func(r *Result) (time.Duration, bool) { return r.AutomaticTime, r.Outcome == Passed }
	switch {
	case slices.ContainsFunc(results, func(r *Result) bool { return r.Measured }):
		t.Metric, of = "recovery time", func(r *Result) (time.Duration, bool) { return r.RecoveryTime, r.Measured }
	case slices.ContainsFunc(results, func(r *Result) bool { return r.Kind == KindAlert }):
		t.Metric, of = "time to acknowledge", func(r *Result) (time.Duration, bool) { return r.ManualTime, r.Outcome == Passed }
	}
	var all []time.Duration
	top, first := time.Duration(1), max(0, len(results)-24)
	for i, r := range results {
		t.Outcomes[r.Outcome] += 1 + r.Repeats
		if d, ok := of(r); ok {
			all, top = append(all, d), max(top, textutil.Either(i >= first, d, 0))
		}
	}
	for _, r := range results[first:] {
		d, ok := of(r)
		switch {
		case !r.HasRun():
			t.Sparkline += "."
		case r.Outcome == NotMeasured:
			t.Sparkline += "?"
		case r.Outcome != Passed:
			t.Sparkline += "x"
		case ok:
			t.Sparkline += string('▁' + rune(7*float64(max(d, 0))/float64(top)))
		default:
			t.Sparkline += "?"
		}
	}
	if slices.Sort(all); len(all) > 0 {
		t.Count, t.Median, t.Worst = len(all), (all[(len(all)-1)/2]+all[len(all)/2])/2, all[len(all)-1]
	}
	return t
}

// Snapshot is what a snapshot keeps.
type Snapshot struct {
	Running     *Run          `json:"running,omitempty"`
	Occurrences []*Occurrence `json:"dates,omitempty"`
	Results     []*Result     `json:"results,omitempty"`
	Notes       []Note        `json:"notes,omitempty"`
}

// Save returns what a snapshot keeps; nil if there is nothing.
func (d *State) Save() *Snapshot {
	if d.Running == nil && d.dates.Len()+d.results.Len()+len(d.notes) == 0 {
		return nil
	}
	return &Snapshot{d.Running, textutil.CollectValues(d.dates.All()), d.Results(""), d.notes}
}

// Load takes back what Save returned.
func (d *State) Load(s *Snapshot) error {
	s = cmp.Or(s, &Snapshot{})
	d.Running, d.notes = s.Running, s.Notes
	return cmp.Or(
		entry.LoadMap(&d.dates, "drill schedule", s.Occurrences, func(t *Occurrence) string { return t.Drill }),
		entry.LoadMap(&d.results, "drill result", s.Results, func(r *Result) uint64 { return r.ID }),
	)
}
