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

// Tx applies one Raft log entry to the drill state. A handler rejects the entry by setting Err.
type Tx struct {
	recovery.Tx
	State *State
}

// Commands lists the handlers for the log commands of this package.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.applySchedule),
	entry.NewHandler(Tx.applyAnnounce),
	entry.NewHandler(Tx.applyStart),
	entry.NewHandler(Tx.applyFinish),
	entry.NewHandler(Tx.applySkip),
	entry.NewHandler(Tx.applyAddNote),
}

// These are the kinds of the events about a drill's schedule. An event about a result has the kind
// "drill-" followed by the outcome.
const (
	EventPlanned = "drill-planned"
	EventWarning = "drill-warning"
	EventBlocked = "drill-blocked"
	EventClock   = "drill-clock"
)

// editOccurrence returns a drill's configuration and a modifiable copy of its next occurrence.
// version is the version of the occurrence on which the leader based its command. If the occurrence
// has changed since, or the drill is no longer scheduled, editOccurrence rejects the entry and
// returns nil for both.
func (tx Tx) editOccurrence(drill string, version uint64) (*Spec, *Occurrence) {
	spec := tx.State.config.Drill(drill)
	occurrence := *cmp.Or(tx.State.NextOccurrence(drill), &Occurrence{Drill: drill})
	if spec == nil || spec.Interval == "" || occurrence.Version != version {
		tx.Err = entry.Errorf(entry.CodeConflict,
			"nothing was done, because the schedule of drill %q has just changed. Run `witnessctl drill list` to see "+
				"the next run",
			textutil.TruncateName(drill))
		return nil, nil
	}
	return spec, &occurrence
}

// storeOccurrence stores a drill's next occurrence under a new version, which invalidates all
// commands that are based on the previous version.
func (tx Tx) storeOccurrence(occurrence *Occurrence) {
	occurrence.Version = tx.Entry.Index
	tx.State.occurrences = tx.State.occurrences.Set(occurrence.Drill, occurrence)
}

// emitEvent emits an event about a drill. The event is attributed to the drill's cluster, if it has
// one.
func (tx Tx) emitEvent(drill, kind, severity string, text message.Message) {
	ev := entry.Event{
		Kind: kind, Severity: severity,
		Message: message.New("drill.event", "drill", drill, "event", text),
	}
	if spec := tx.State.config.Drill(drill); spec != nil {
		ev.Cluster = spec.Cluster
	}
	tx.Emit(ev)
}

// applySchedule replaces a drill's next occurrence with the one that the leader has chosen. If the
// command has an outcome, applySchedule first records that the drill did not run at its previous
// occurrence.
//
// An occurrence is a scheduled run. Due is when the drill's interval calls for it, and From is its
// earliest start time, or 0 if none was found. Both are in Unix milliseconds.
func (tx Tx) applySchedule(c Schedule) {
	spec, old := tx.editOccurrence(c.Occurrence.Drill, c.Occurrence.Version)
	if spec == nil {
		return
	}
	if !slices.Contains([]string{"", Missed, Refused, Failed}, c.Outcome) {
		tx.Err = entry.Errorf(entry.CodeInvalid, "internal error: a drill that did not start cannot be recorded as "+
			"%q. Report this bug",
			textutil.TruncateName(c.Outcome))
		return
	}
	if c.ClockJump != 0 {
		tx.emitEvent(spec.Name, EventClock, entry.SeverityAlert,
			message.New("drill.clock-jumped", "jump_seconds", c.ClockJump))
	}
	if c.Outcome != "" {
		tx.recordResult(tx.newNotRunResult(spec, old, c.Outcome, message.Text(c.Reason)))
	}
	next := c.Occurrence
	next.AnnouncedAt = 0
	next.BlockedReason = ""
	switch delay := time.Duration(next.From-next.Due) * time.Millisecond; {
	case next.From == old.From && c.ClockJump == 0:
		// The start time is unchanged, so the drill is not announced again.
		next.AnnouncedAt = old.AnnouncedAt
		next.BlockedReason = old.BlockedReason
	case next.From == 0:
		// No start time was found, so there is no schedule to report.
	case delay > max(spec.IntervalDuration(), 7*day):
		tx.emitEvent(spec.Name, EventPlanned, entry.SeverityWarn, message.New("drill.no-window",
			"due_at", time.UnixMilli(next.Due), "start_at", time.UnixMilli(next.From)))
	case spec.Kind != KindDryRun:
		tx.emitEvent(spec.Name, EventPlanned, entry.SeverityInfo,
			message.New("drill.scheduled", "start_at", time.UnixMilli(next.From)))
	}
	tx.storeOccurrence(&next)
}

// applyAnnounce records that an upcoming drill has been announced, or why a due drill cannot start,
// and emits the matching event.
func (tx Tx) applyAnnounce(c Announce) {
	spec, occurrence := tx.editOccurrence(c.Drill, c.Version)
	switch {
	case spec == nil:
		return
	case c.BlockedReason != "":
		occurrence.BlockedReason = truncateNote(c.BlockedReason)
		tx.emitEvent(spec.Name, EventBlocked, entry.SeverityWarn, message.New("drill.waiting", "deadline_at",
			time.UnixMilli(occurrence.Until), "reason", occurrence.BlockedReason))
	default:
		// The value 0 would mean that the drill has not been announced.
		occurrence.AnnouncedAt = max(tx.State.clusters.Elapsed(), 1)
		tx.emitEvent(spec.Name, EventWarning, entry.SeverityWarn, message.New("drill.announced",
			"kind", spec.Kind, "notice_seconds", spec.AnnounceLeadTime(), "deadline_at",
			time.UnixMilli(occurrence.Until),
			"drill", spec.Name))
	}
	tx.storeOccurrence(occurrence)
}

// applyStart starts the execution of a drill and records the drill as running. For a scheduled
// drill, it also advances the schedule. It copies the configured texts for the report into notes,
// so that a later configuration change cannot alter them.
func (tx Tx) applyStart(c Start) {
	state, execution := tx.State, &c.Start.Execution
	spec := state.config.Drill(execution.Drill)
	occurrence := &Occurrence{}
	// Only a scheduled run names the version of an occurrence. A manual run has the version 0.
	if c.Version != 0 {
		if spec, occurrence = tx.editOccurrence(execution.Drill, c.Version); spec == nil {
			return
		}
	}
	isDrillExecution := execution.Mode == recovery.ModeDrill && execution.IdempotencyKey == ""
	switch busyErr := state.checkIdle(); {
	case spec == nil:
		tx.Err = entry.Errorf(entry.CodeInvalid, "cannot start the drill, because it is not configured")
	case !isDrillExecution || c.Start.Timeout <= 0:
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"internal error: the request to start the drill is malformed. Report this bug")
	case busyErr != nil:
		tx.Err = entry.Refusedf(RuleBusy, "the drill cannot start, because %s", busyErr)
	case execution.Fault != nil:
		tx.Err = refuseProduction(state.config, execution.Clusters())
	}
	if tx.Err != nil || tx.Start(c.Start) == 0 {
		return
	}
	state.Running = &Run{
		Execution:   tx.ID,
		Drill:       spec.Name,
		Kind:        spec.Kind,
		Subject:     textutil.TruncateName(c.Subject),
		Duration:    spec.effectiveDuration(),
		ScheduledAt: occurrence.From,
		Since:       state.clusters.Now,
	}
	if c.Version != 0 {
		tx.advanceOccurrence(spec, occurrence, c.Wall)
	}
	addNotes := func(kind string, texts ...string) {
		for _, text := range texts {
			if text != "" {
				state.notes = append(slices.Clip(state.notes), Note{
					ReportID:      tx.ID,
					Kind:          kind,
					Text:          message.Text(text),
					Wall:          state.clusters.Wall,
					Preconfigured: true,
				})
			}
		}
	}
	addNotes(NoteScenario, spec.Scenario)
	addNotes(NoteObjective, spec.Objectives...)
	addNotes(NoteAssumption, spec.Assumptions...)
	addNotes(NoteThirdParty, spec.ThirdParties...)
}

// advanceOccurrence replaces a drill's occurrence with the following one, whose start time the
// leader chooses later. The new occurrence is due one interval after the old one, but at least half
// an interval after wallMillis (Unix milliseconds), so that a late drill is not followed
// immediately by the next.
func (tx Tx) advanceOccurrence(spec *Spec, occurrence *Occurrence, wallMillis int64) {
	interval := spec.IntervalDuration().Milliseconds()
	tx.storeOccurrence(&Occurrence{
		Drill:   occurrence.Drill,
		Due:     max(occurrence.Due+interval, wallMillis+interval/2),
		Wall:    occurrence.Wall,
		Elapsed: occurrence.Elapsed,
	})
}

// checkIdle returns an error that names a drill, plan execution, request or action that is in
// progress. A drill may start only if there is none.
func (d *State) checkIdle() error {
	if r := d.Running; r != nil {
		return fmt.Errorf("drill %s is still running as execution %d", r.Drill, r.Execution)
	}
	if open := d.recoveryState.OpenExecutions(); len(open) > 0 {
		return fmt.Errorf("execution %d of plan %s is still running", open[0].ID, open[0].Plan)
	}
	for id, r := range d.clusters.Requests() {
		if r.IsOpen() {
			return fmt.Errorf("request %d (%s) is still in progress", id, r.Kind)
		}
	}
	if pending := d.clusters.PendingActions(); len(pending) > 0 {
		return fmt.Errorf("action %s (%s) is still in progress", pending[0].ID, pending[0].Kind)
	}
	return nil
}

// applyFinish records the result of the running drill after its execution has ended, which allows
// the next drill to start. If the execution is no longer stored, the drill counts as failed.
func (tx Tx) applyFinish(c Finish) {
	run, e := tx.State.Running, tx.State.recoveryState.Execution(c.Execution)
	isStillOpen := e != nil && e.IsOpen()
	if run == nil || run.Execution != c.Execution || isStillOpen {
		cause := "is not the drill that is currently running"
		if isStillOpen {
			cause = "is still running"
		}
		tx.Err = entry.Errorf(entry.CodeConflict, "cannot record a drill result for execution %d. The execution %s",
			c.Execution, cause)
		return
	}
	e = cmp.Or(e, &recovery.Execution{Reason: message.New("drill.execution-gone"), Wall: tx.State.clusters.Wall})
	result := &Result{
		ID:          run.Execution,
		Drill:       run.Drill,
		Kind:        run.Kind,
		Clusters:    e.Clusters(),
		Subject:     run.Subject,
		ScheduledAt: run.ScheduledAt,
		Wall:        e.Wall,
	}
	result.Outcome, result.Reason = Evaluate(e)
	// Only the clusters whose primary changed count as tested.
	if result.Kind == KindSwitchover && (result.Outcome == Passed || result.Outcome == NotMeasured) {
		result.Clusters = switchedClusters(e)
	}
	result.Metrics, _ = e.Metrics()
	tx.State.Running = nil
	tx.recordResult(result)
}

// switchedClusters returns the clusters whose primary was changed by a step of the execution.
func switchedClusters(e *recovery.Execution) []string {
	return slices.DeleteFunc(e.Clusters(), func(name string) bool { return !e.HasChangedPrimary(name) })
}

// Evaluate returns the outcome of an execution that has ended: Passed, NotMeasured, Aborted or
// Failed. It also returns the reason, unless the outcome is Passed.
//
// A completed execution fails if a step failed or an objective was missed, or if it is a drill
// whose switchover steps changed no primary. It is NotMeasured if no measurement shows whether the
// objectives were met. An execution that was aborted or rolled back counts as Aborted, unless a
// step failed or it timed out.
func Evaluate(e *recovery.Execution) (outcome string, reason message.Message) {
	_, missed := e.Metrics()
	failed := slices.ContainsFunc(e.Steps, func(s *recovery.Step) bool { return s.State == recovery.Failed })
	hasPrimaryChangeStep := slices.ContainsFunc(e.Steps, (*recovery.Step).ChangesPrimary)
	if e.Drill != "" && hasPrimaryChangeStep && len(switchedClusters(e)) == 0 {
		missed = append(missed, message.New("drill.nothing-moved"))
	}
	isComplete := e.State == recovery.Completed && !failed
	wasStopped := e.State == recovery.Aborted || e.State == recovery.RolledBack
	unmeasured := e.UnmeasuredReasons()
	switch {
	case isComplete && len(missed) > 0:
		return Failed, message.Join(missed)
	case isComplete && len(unmeasured) > 0:
		return NotMeasured, message.Join(unmeasured)
	case isComplete:
		return Passed, message.None
	case wasStopped && !failed && !e.TimedOut:
		return Aborted, e.Reason
	}
	return Failed, e.Reason
}

// applySkip records that an operator has skipped the next scheduled run of a drill, and advances
// the schedule. Only one upcoming run can be skipped at a time.
func (tx Tx) applySkip(c Skip) {
	spec, next := tx.State.config.Drill(c.Drill), tx.State.NextOccurrence(c.Drill)
	switch {
	case strings.TrimSpace(c.By) == "" || strings.TrimSpace(c.Reason) == "":
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"your name (--by) and a reason (--reason) are required to skip a drill")
	case spec == nil || next == nil || next.From == 0:
		tx.Err = entry.Errorf(entry.CodeNotFound,
			"drill %q is not scheduled. Run `witnessctl drill list` to see the scheduled drills",
			textutil.TruncateName(c.Drill))
	case c.ScheduledAt != 0 && c.ScheduledAt != next.From:
		tx.Err = entry.Errorf(entry.CodeConflict,
			"drill %s was not skipped, because it has been rescheduled to %s. Check the new time and try again",
			c.Drill, formatWallTime(next.From))
	case tx.State.hasUpcomingSkip(c.Drill):
		tx.Err = entry.Errorf(entry.CodeConflict, "cannot skip another run of drill %s, because you can skip only "+
			"one run in advance. To suspend the drill for longer, set its `blackout_windows`",
			c.Drill)
	default:
		reason := message.New("log.requester", "by", textutil.TruncateName(c.By), "reason", tx.ReasonSuffix(c.Reason))
		tx.recordResult(tx.newNotRunResult(spec, next, Skipped, reason))
		tx.advanceOccurrence(spec, next, next.From)
		tx.ID = tx.Entry.Index
	}
}

// hasUpcomingSkip reports whether a run of the drill was skipped whose scheduled time is still in
// the future.
func (d *State) hasUpcomingSkip(drill string) bool {
	return slices.ContainsFunc(d.Results(drill), func(r *Result) bool {
		return r.Outcome == Skipped && r.ScheduledAt > d.clusters.Wall
	})
}

// Configure must be called after a configuration change. It removes the occurrences of drills that
// were deleted or no longer have an interval, and keeps their results.
func (tx Tx) Configure() {
	for name := range tx.State.occurrences.All() {
		if spec := tx.State.config.Drill(name); spec == nil || spec.Interval == "" {
			tx.State.occurrences = tx.State.occurrences.Delete(name)
		}
	}
}
