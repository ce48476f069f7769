package drill

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
)

// Tx is one entry while it is applied to the diary.
type Tx struct {
	recovery.Tx
	State *State
}

// Commands are those of this room.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.schedule),
	entry.NewHandler(Tx.announce),
	entry.NewHandler(Tx.begin),
	entry.NewHandler(Tx.close),
	entry.NewHandler(Tx.skip),
	entry.NewHandler(Tx.note),
}

// The kinds of event that are no verdict; those of a verdict are "drill-" and it.
const (
	EventPlanned = "drill-planned"
	EventWarning = "drill-warning"
	EventBlocked = "drill-blocked"
	EventClock   = "drill-clock"
)

// date returns a copy of the date that the leader has looked at, or refuses the entry.
func (tx Tx) date(drill string, version uint64) (*Spec, *Occurrence) {
	spec, t := tx.State.config.Drill(drill), *cmp.Or(tx.State.NextOccurrence(drill), &Occurrence{Drill: drill})
	if spec == nil || spec.Interval == "" || t.Version != version {
		tx.Err = entry.Errorf(entry.CodeConflict, "a scheduled action for drill %q was skipped, because the drill's schedule has changed", textutil.TruncateName(drill))
		return nil, nil
	}
	return spec, &t
}

func (tx Tx) put(t *Occurrence) {
	t.Version = tx.Entry.Index
	tx.State.dates = tx.State.dates.Set(t.Drill, t)
}

func (tx Tx) say(drill, kind, level string, text message.Message) {
	ev := entry.Event{
		Kind: kind, Severity: level,
		Message: message.New("drill.event", "drill", drill, "event", text),
	}
	if spec := tx.State.config.Drill(drill); spec != nil {
		ev.Cluster = spec.Cluster
	}
	tx.Emit(ev)
}

func (tx Tx) schedule(c Schedule) {
	spec, old := tx.date(c.Occurrence.Drill, c.Occurrence.Version)
	if spec == nil {
		return
	}
	if !slices.Contains([]string{"", Missed, Refused, Failed}, c.Outcome) {
		tx.Err = entry.Errorf(entry.CodeInvalid, "a drill that did not start cannot have the result %s", textutil.TruncateName(c.Outcome))
		return
	}
	if c.ClockJump != 0 {
		tx.say(spec.Name, EventClock, entry.SeverityAlert, message.New("drill.clock-jumped", "jump_seconds", c.ClockJump))
	}
	if c.Outcome != "" {
		tx.record(tx.unheld(spec, old, c.Outcome, message.Text(c.Reason)))
	}
	t := c.Occurrence
	t.AnnouncedAt, t.BlockedReason = 0, ""
	switch late := time.Duration(t.From-t.Due) * time.Millisecond; {
	case t.From == old.From && c.ClockJump == 0:
		t.AnnouncedAt, t.BlockedReason = old.AnnouncedAt, old.BlockedReason
	case t.From == 0:
	case late > max(spec.IntervalDuration(), 7*day):
		tx.say(spec.Name, EventPlanned, entry.SeverityWarn, message.New("drill.no-window",
			"due_at", time.UnixMilli(t.Due), "start_at", time.UnixMilli(t.From)))
	case spec.Kind != KindDryRun:
		tx.say(spec.Name, EventPlanned, entry.SeverityInfo, message.New("drill.scheduled", "start_at", time.UnixMilli(t.From)))
	}
	tx.put(&t)
}

func (tx Tx) announce(c Announce) {
	spec, t := tx.date(c.Drill, c.Version)
	switch {
	case spec == nil:
		return
	case c.BlockedReason != "":
		t.BlockedReason = clip(c.BlockedReason)
		tx.say(spec.Name, EventBlocked, entry.SeverityWarn, message.New("drill.waiting", "deadline_at", time.UnixMilli(t.Until), "reason", t.BlockedReason))
	default:
		t.AnnouncedAt = max(tx.State.clusters.Elapsed(), 1)
		tx.say(spec.Name, EventWarning, entry.SeverityWarn, message.New("drill.announced",
			"kind", spec.Kind, "notice_seconds", spec.AnnounceLeadTime(), "deadline_at", time.UnixMilli(t.Until),
			"drill", spec.Name))
	}
	tx.put(t)
}

func (tx Tx) begin(c Start) {
	d, e := tx.State, &c.Start.Execution
	spec, t := d.config.Drill(e.Drill), &Occurrence{}
	if c.Version != 0 {
		if spec, t = tx.date(e.Drill, c.Version); spec == nil {
			return
		}
	}
	switch busy := d.busy(); {
	case spec == nil || e.Mode != recovery.ModeDrill || e.IdempotencyKey != "" || c.Start.Timeout <= 0:
		tx.Err = entry.Errorf(entry.CodeInvalid, "cannot start the drill. The request must name a configured drill and have a timeout")
	case busy != "":
		tx.Err = entry.Refusedf(RuleBusy, "the drill cannot start, because %s", busy)
	}
	if tx.Err != nil || tx.Start(c.Start) == 0 {
		return
	}
	d.Running = &Run{Execution: tx.ID, Drill: spec.Name, Kind: spec.Kind, Subject: textutil.TruncateName(c.Subject), Duration: spec.lasts(), ScheduledAt: t.From, Since: d.clusters.Now}
	if c.Version != 0 {
		tx.pass(spec, t, c.Wall)
	}
	fix := func(kind string, texts ...string) {
		for _, text := range texts {
			if text != "" {
				d.notes = append(slices.Clip(d.notes), Note{ReportID: tx.ID, Kind: kind, Text: message.Text(text), Wall: d.clusters.Wall, Preconfigured: true})
			}
		}
	}
	fix(NoteScenario, spec.Scenario)
	fix(NoteObjective, spec.Objectives...)
	fix(NoteAssumption, spec.Assumptions...)
	fix(NoteThirdParty, spec.ThirdParties...)
}

// pass leaves a date behind. The rhythm is kept, but a drill that was late is not followed at once by the next.
func (tx Tx) pass(spec *Spec, t *Occurrence, at int64) {
	period := spec.IntervalDuration().Milliseconds()
	tx.put(&Occurrence{Drill: t.Drill, Due: max(t.Due+period, at+period/2), Wall: t.Wall, Elapsed: t.Elapsed})
}

// busy says what is under way, or "".
func (d *State) busy() string {
	if r := d.Running; r != nil {
		return fmt.Sprintf("drill %s is still running as execution %d", r.Drill, r.Execution)
	}
	if open := d.book.OpenExecutions(); len(open) > 0 {
		return fmt.Sprintf("execution %d of plan %s is still running", open[0].ID, open[0].Plan)
	}
	for id, r := range d.clusters.Requests() {
		if r.IsOpen() {
			return fmt.Sprintf("request %d (%s) is still in progress", id, r.Kind)
		}
	}
	if pending := d.clusters.PendingActions(); len(pending) > 0 {
		return fmt.Sprintf("action %s (%s) is still in progress", pending[0].ID, pending[0].Kind)
	}
	return ""
}

func (tx Tx) close(c Finish) {
	run, e := tx.State.Running, tx.State.book.Execution(c.Execution)
	if run == nil || run.Execution != c.Execution || e != nil && e.IsOpen() {
		cause := textutil.Either(e != nil && e.IsOpen(), "is still running", "is not the current drill")
		tx.Err = entry.Errorf(entry.CodeConflict, "cannot record a drill result for execution %d, because it %s",
			c.Execution, cause)
		return
	}
	e = cmp.Or(e, &recovery.Execution{Reason: message.New("drill.execution-gone"), Wall: tx.State.clusters.Wall})
	r := &Result{ID: run.Execution, Drill: run.Drill, Kind: run.Kind, Clusters: e.Clusters(), Subject: run.Subject, ScheduledAt: run.ScheduledAt, Wall: e.Wall}
	r.Outcome, r.Reason = Evaluate(e)
	if r.Kind == KindSwitchover && (r.Outcome == Passed || r.Outcome == NotMeasured) { // only those are tested
		r.Clusters = moved(e)
	}
	r.Metrics, _ = e.Metrics()
	tx.State.Running = nil
	tx.record(r)
}

// moved returns the clusters that a step has handed to another member.
func moved(e *recovery.Execution) []string {
	return slices.DeleteFunc(e.Clusters(), func(name string) bool { return !e.HasChangedPrimary(name) })
}

// Evaluate returns the verdict on an execution that has ended, and why unless it has passed.
func Evaluate(e *recovery.Execution) (verdict string, why message.Message) {
	_, missed := e.Metrics()
	failed := slices.ContainsFunc(e.Steps, func(s *recovery.Step) bool { return s.State == recovery.Failed })
	if e.Drill != "" && slices.ContainsFunc(e.Steps, func(s *recovery.Step) bool { return s.ChangesPrimary() }) && len(moved(e)) == 0 {
		missed = append(missed, message.New("drill.nothing-moved"))
	}
	isComplete, unmeasured := e.State == recovery.Completed && !failed, e.UnmeasuredReasons()
	switch {
	case isComplete && len(missed) > 0:
		return Failed, message.Join(missed)
	case isComplete && len(unmeasured) > 0:
		return NotMeasured, message.Join(unmeasured)
	case isComplete:
		return Passed, message.None
	case (e.State == recovery.Aborted || e.State == recovery.RolledBack) && !failed && !e.TimedOut:
		return Aborted, e.Reason
	}
	return Failed, e.Reason
}

func (tx Tx) skip(c Skip) {
	spec, t := tx.State.config.Drill(c.Drill), tx.State.NextOccurrence(c.Drill)
	switch {
	case strings.TrimSpace(c.By) == "" || strings.TrimSpace(c.Reason) == "":
		tx.Err = entry.Errorf(entry.CodeInvalid, "your name (--by) and a reason (--reason) are required to skip a drill")
	case spec == nil || t == nil || t.From == 0:
		tx.Err = entry.Errorf(entry.CodeNotFound, "drill %q is not scheduled. Run `witnessctl drill list` to see the scheduled drills", textutil.TruncateName(c.Drill))
	case c.ScheduledAt != 0 && c.ScheduledAt != t.From:
		tx.Err = entry.Errorf(entry.CodeConflict, "drill %s was not skipped, because it has been rescheduled to %s. Check the new time and try again", c.Drill, stamp(t.From))
	case slices.ContainsFunc(tx.State.Results(c.Drill), func(r *Result) bool { return r.Outcome == Skipped && r.ScheduledAt > tx.State.clusters.Wall }):
		tx.Err = entry.Errorf(entry.CodeConflict, "an upcoming run of drill %s has already been skipped. To suspend the drill for longer, set its `blackout_windows`", c.Drill)
	default:
		tx.record(tx.unheld(spec, t, Skipped, message.New("log.requester", "by", textutil.TruncateName(c.By), "reason", tx.ReasonSuffix(c.Reason))))
		tx.pass(spec, t, t.From)
		tx.ID = tx.Entry.Index
	}
}

// Configure forgets the dates of drills that have left the calendar. Their results stay.
func (tx Tx) Configure() {
	for name := range tx.State.dates.All() {
		if spec := tx.State.config.Drill(name); spec == nil || spec.Interval == "" {
			tx.State.dates = tx.State.dates.Delete(name)
		}
	}
}
