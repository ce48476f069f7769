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

// Diary is the state of this room: when each drill comes next, the one that runs, and what came of those before.
type Diary struct {
	book     *recovery.State
	clusters *cluster.Registry
	config   Config

	Running *Run // nil = none; it stays until its result is written
	dates   kv.Map[string, *Date]
	results kv.Map[uint64, *Result]
	notes   []Note // replaced, never changed
}

// StandOn lets the diary see the rooms that it stands on.
func (d *Diary) StandOn(book *recovery.State, clusters *cluster.Registry, config Config) {
	d.book, d.clusters, d.config = book, clusters, config
}

// Date is the place of a drill in the calendar. Its wall times are Unix milliseconds by the clock of a leader.
type Date struct {
	Drill   string `json:"drill"`
	Version uint64 `json:"version"`         // index of its last change
	Due     int64  `json:"due"`             // by its rhythm
	From    int64  `json:"from,omitempty"`  // it begins between these two; 0 = no time is chosen
	Until   int64  `json:"until,omitempty"` // after it, it is missed

	// When the leader chose it. The two clocks move together, unless somebody sets one.
	Config  uint64     `json:"config,omitempty"`
	Wall    int64      `json:"wall"`
	Elapsed entry.Time `json:"elapsed"`

	Warned entry.Time `json:"warned,omitempty"` // State.Elapsed when it was announced
	Held   string     `json:"held,omitempty"`   // why it could not begin at first
}

// Run is the drill that is under way.
type Run struct {
	Execution uint64        `json:"execution"`
	Drill     string        `json:"drill"`
	Kind      string        `json:"kind"`
	Subject   string        `json:"subject,omitempty"` // the spare, the witness or the scratch host
	For       time.Duration `json:"for,omitempty"`
	Planned   int64         `json:"planned,omitempty"` // Date.From; 0 = by hand
	Since     entry.Time    `json:"since"`             // cluster time
}

// Result is what is kept of a drill for years.
type Result struct {
	ID       uint64          `json:"id" doc:"ID of the drill's execution; if the drill did not run, the Raft log index at which this result was recorded"`
	Drill    string          `json:"drill"`
	Kind     string          `json:"kind"`
	Clusters []string        `json:"clusters,omitempty"`
	Subject  string          `json:"subject,omitempty" doc:"replica host, witness or scratch host that the drill used"`
	Verdict  string          `json:"verdict" enum:"passed,not-measured,failed,aborted,missed,refused,skipped"`
	Why      message.Message `json:"reason,omitzero"`
	Planned  int64           `json:"planned,omitempty" doc:"scheduled time in Unix milliseconds; absent for a manual run"`
	Wall     int64           `json:"wall" doc:"time at which the drill started or was abandoned, in Unix milliseconds"`
	Again    int             `json:"repeats,omitempty" doc:"number of earlier dry runs in the same month that had the same result and are not stored separately"`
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

// Held says whether the drill took place.
func (r *Result) Held() bool {
	return slices.Contains([]string{Passed, NotMeasured, Failed, Aborted}, r.Verdict)
}

// Note is a remark about an execution or a result. Notes from users are plain text.
type Note struct {
	Of    uint64          `json:"of" doc:"ID of the execution or drill result"`
	Kind  string          `json:"kind" enum:"scenario,aim,assumption,third-party,observation,action,done,accepted"`
	Text  message.Message `json:"text"`
	Owner string          `json:"owner,omitempty" doc:"owner of an action item"`
	Due   string          `json:"due,omitempty" doc:"due date of an action item, such as 2027-03-31"`

	Who   entry.Attribution `json:"who,omitzero"`
	Wall  int64             `json:"wall" doc:"Unix milliseconds"`
	Fixed bool              `json:"fixed,omitempty" doc:"true if the note was configured before the drill started"`
}

// The kinds of note.
const (
	NoteScenario    = "scenario"
	NoteAim         = "aim" // only before the start
	NoteAssumption  = "assumption"
	NoteThirdParty  = "third-party"
	NoteObservation = "observation"
	NoteAction      = "action"
	NoteDone        = "done"     // what became of an action
	NoteAccepted    = "accepted" // its author accepts the result
)

// Date returns when a drill comes next, or nil.
func (d *Diary) Date(drill string) *Date { t, _ := d.dates.Get(drill); return t }

// Result returns the result with an id, or nil.
func (d *Diary) Result(id uint64) *Result { r, _ := d.results.Get(id); return r }

// Results returns those of one drill, or with "" of all, the oldest first.
func (d *Diary) Results(drill string) []*Result {
	return slices.DeleteFunc(textutil.Values(d.results.All()), func(r *Result) bool { return drill != "" && r.Drill != drill })
}

// Notes returns those about an execution or a result, the oldest first.
func (d *Diary) Notes(of uint64) []Note {
	return slices.DeleteFunc(slices.Clone(d.notes), func(n Note) bool { return n.Of != of })
}

// Troubles returns, for each declared drill, its last result if that is bad and nobody has accepted it. A skip mends nothing.
func (d *Diary) Troubles() (out []*Result) {
	last := map[string]*Result{}
	for _, r := range d.results.All() {
		if r.Verdict != Skipped {
			last[r.Drill] = r
		}
	}
	for _, name := range textutil.SortedKeys(last) {
		r := last[name]
		isAccepted := slices.ContainsFunc(d.notes, func(n Note) bool { return n.Of == r.ID && n.Kind == NoteAccepted })
		if d.isBad(r) && d.config.Drill(name) != nil && !isAccepted {
			out = append(out, r)
		}
	}
	return out
}

// isBad reports whether a result needs attention. A missing measurement does only if there is an
// objective to judge.
func (d *Diary) isBad(r *Result) bool {
	if r.Verdict != NotMeasured {
		return r.Verdict != Passed
	}
	return slices.ContainsFunc(r.Clusters, func(name string) bool {
		spec := d.config.Cluster(name)
		return spec != nil && d.config.Objectives(spec).IsSet()
	})
}

// Trend sums some results up. Few drills give no percentile, so it has the median, the worst and the count.
type Trend struct {
	Verdicts map[string]int `json:"verdicts" doc:"number of drills with each result"`
	Figure   string         `json:"metric" doc:"what median, worst and sparkline measure: recovery time, automated time or time to acknowledge"`
	Count    int            `json:"count" doc:"number of results that include the metric"`
	Median   time.Duration  `json:"median" doc:"nanoseconds"`
	Worst    time.Duration  `json:"worst" doc:"nanoseconds"`
	Line     string         `json:"sparkline" doc:"last 24 results as a sparkline scaled from 0 to the worst value; 'x' marks a drill that did not pass, '?' a drill that was not measured, and '.' a drill that did not run"`
}

// TrendOf sums up results of one drill, the oldest first. Its figure is the recovery time where that was measured.
func TrendOf(results []*Result) Trend {
	t, of := Trend{Verdicts: map[string]int{}, Figure: "automated time"}, func(r *Result) (time.Duration, bool) { return r.AutomaticTime, r.Verdict == Passed }
	switch {
	case slices.ContainsFunc(results, func(r *Result) bool { return r.Measured }):
		t.Figure, of = "recovery time", func(r *Result) (time.Duration, bool) { return r.RecoveryTime, r.Measured }
	case slices.ContainsFunc(results, func(r *Result) bool { return r.Kind == Alert }):
		t.Figure, of = "time to acknowledge", func(r *Result) (time.Duration, bool) { return r.ManualTime, r.Verdict == Passed }
	}
	var all []time.Duration
	top, first := time.Duration(1), max(0, len(results)-24)
	for i, r := range results {
		t.Verdicts[r.Verdict] += 1 + r.Again
		if d, ok := of(r); ok {
			all, top = append(all, d), max(top, textutil.Either(i >= first, d, 0))
		}
	}
	for _, r := range results[first:] {
		d, ok := of(r)
		switch {
		case !r.Held():
			t.Line += "."
		case r.Verdict == NotMeasured:
			t.Line += "?"
		case r.Verdict != Passed:
			t.Line += "x"
		case ok:
			t.Line += string('▁' + rune(7*float64(max(d, 0))/float64(top)))
		default:
			t.Line += "?"
		}
	}
	if slices.Sort(all); len(all) > 0 {
		t.Count, t.Median, t.Worst = len(all), (all[(len(all)-1)/2]+all[len(all)/2])/2, all[len(all)-1]
	}
	return t
}

// Stored is what a snapshot keeps.
type Stored struct {
	Running *Run      `json:"running,omitempty"`
	Dates   []*Date   `json:"dates,omitempty"`
	Results []*Result `json:"results,omitempty"`
	Notes   []Note    `json:"notes,omitempty"`
}

// Save returns what a snapshot keeps; nil if there is nothing.
func (d *Diary) Save() *Stored {
	if d.Running == nil && d.dates.Len()+d.results.Len()+len(d.notes) == 0 {
		return nil
	}
	return &Stored{d.Running, textutil.Values(d.dates.All()), d.Results(""), d.notes}
}

// Load takes back what Save returned.
func (d *Diary) Load(s *Stored) error {
	s = cmp.Or(s, &Stored{})
	d.Running, d.notes = s.Running, s.Notes
	return cmp.Or(
		entry.LoadMap(&d.dates, "drill schedule", s.Dates, func(t *Date) string { return t.Drill }),
		entry.LoadMap(&d.results, "drill result", s.Results, func(r *Result) uint64 { return r.ID }),
	)
}
