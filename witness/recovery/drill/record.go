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
)

// These limits bound the size of the state. A result takes about 250 bytes, so five years of ten
// weekly drills fit into less than a megabyte.
const (
	maxStoredResults     = 3000
	maxUserNotes         = 3000 // This limit counts the notes that users have added to all reports.
	maxNotesPerReport    = 100  // A report covers one execution or result.
	maxNotesPerPrincipal = 1000 // One principal must not be able to use up maxUserNotes.
)

// truncateNote shortens a text to the maximum length of a note.
func truncateNote(text string) string { return textutil.Truncate(text, textutil.MaxNoteBytes) }

// newNotRunResult returns the result for an occurrence at which the drill did not run. There is no
// execution, so the ID of the result is the Raft index of the current entry.
func (tx Tx) newNotRunResult(spec *Spec, occurrence *Occurrence, outcome string, reason message.Message) *Result {
	return &Result{
		ID:          tx.Entry.Index,
		Drill:       spec.Name,
		Kind:        spec.Kind,
		Clusters:    spec.SelectedClusters(tx.State.config),
		Outcome:     outcome,
		Reason:      reason,
		ScheduledAt: cmp.Or(occurrence.From, occurrence.Due),
		Wall:        tx.State.clusters.Wall,
	}
}

// recordResult stores a result and emits an event about it. A dry run replaces the previous result
// if it merely repeats that result. When there are too many results, the drill with the most
// results loses its oldest one.
func (tx Tx) recordResult(r *Result) {
	d := tx.State
	r.Reason = r.Reason.Truncate(textutil.MaxNoteBytes)
	if earlier := d.Results(r.Drill); len(earlier) > 0 {
		if last := earlier[len(earlier)-1]; d.isRepeatedDryRun(last, r) {
			d.results = d.results.Delete(last.ID)
			r.Repeats = last.Repeats + 1
		}
	}
	d.results = d.results.Set(r.ID, r)
	if d.results.Len() > maxStoredResults {
		most := textutil.LargestOwner(d.Results(""), func(r *Result) string { return r.Drill })
		d.results = d.results.Delete(d.Results(most)[0].ID)
	}
	tx.pruneNotes()
	severity := entry.SeverityAlert
	switch r.Outcome {
	case Passed:
		severity = entry.SeverityInfo
	case NotMeasured, Skipped:
		severity = entry.SeverityWarn
	}
	tx.emitEvent(r.Drill, "drill-"+r.Outcome, severity, r.Describe())
}

// isRepeatedDryRun reports whether next can replace last, the previous result of the same drill.
// Both must be dry runs of the same clusters in the same month with the same outcome. A skipped
// run, or a result to which a user has added a note, is never replaced.
func (d *State) isRepeatedDryRun(last, next *Result) bool {
	if next.Kind != KindDryRun || last.Kind != KindDryRun {
		return false
	}
	if last.Outcome != next.Outcome || next.Outcome == Skipped {
		return false
	}
	month := func(r *Result) string { return formatWallTime(r.Wall)[:7] }
	hasUserNote := slices.ContainsFunc(d.Notes(last.ID), func(n Note) bool { return !n.Preconfigured })
	return month(last) == month(next) && slices.Equal(last.Clusters, next.Clusters) && !hasUserNote
}

// Describe returns a message about the outcome, phrased so that it can follow the drill's name.
func (r *Result) Describe() message.Message {
	switch r.Outcome {
	case Passed:
		return message.New("drill.passed", "took_seconds", r.AutomaticTime+r.ManualTime, "execution", r.ID)
	case NotMeasured:
		return message.New("drill.not-measured", "execution", r.ID, "cause", r.Reason)
	case Failed:
		return message.New("drill.failed", "started_at", time.UnixMilli(r.Wall), "cause", r.Reason)
	case Skipped:
		return message.New("drill.skipped", "planned_at", time.UnixMilli(r.ScheduledAt), "by", r.Reason)
	}
	return message.New("drill.not-run",
		"planned_at", time.UnixMilli(cmp.Or(r.ScheduledAt, r.Wall)), "verdict", r.Outcome, "cause", r.Reason)
}

// pruneNotes removes the expired notes. It works on a copy, because earlier states share the slice.
func (tx Tx) pruneNotes() {
	tx.State.notes = slices.DeleteFunc(slices.Clone(tx.State.notes), tx.State.isNoteExpired)
}

// isNoteExpired reports whether a note is no longer needed. A preconfigured note, which was copied
// from the drill's configuration at its start, is kept as long as its execution is stored. A user's
// note is kept as long as either its execution or its result is stored.
func (d *State) isNoteExpired(n Note) bool {
	return d.recoveryState.Execution(n.ReportID) == nil && (n.Preconfigured || d.Result(n.ReportID) == nil)
}

// countNotesBy returns the number of unexpired notes that a principal has added.
func (d *State) countNotesBy(principal string) (count int) {
	for _, n := range d.notes {
		if n.Who.Principal == principal && !n.Preconfigured && !d.isNoteExpired(n) {
			count++
		}
	}
	return count
}

// countUserNotes returns the number of unexpired notes that users have added to all reports.
func (d *State) countUserNotes() (count int) {
	for _, n := range d.notes {
		if !n.Preconfigured && !d.isNoteExpired(n) {
			count++
		}
	}
	return count
}

// validateNote returns one error that lists all invalid fields of a user's note, or nil.
func validateNote(n Note) *entry.Error {
	var problems []string
	kinds := []string{NoteScenario, NoteAssumption, NoteThirdParty, NoteObservation, NoteAction, NoteDone, NoteAccepted}
	if !slices.Contains(kinds, n.Kind) {
		problems = append(problems, "the kind of the note is invalid. It must be one of "+strings.Join(kinds, ", "))
	}
	if strings.TrimSpace(n.Who.By) == "" {
		problems = append(problems, "the author's name (--by) is required")
	}
	text := n.Text.Plain()
	isTooLong := len(text) > textutil.MaxNoteBytes || len(n.Owner) > textutil.MaxNameBytes
	if strings.TrimSpace(text) == "" || isTooLong {
		problems = append(problems, fmt.Sprintf(
			"the text must have 1 to %d characters, and the owner at most %d characters",
			textutil.MaxNoteBytes, textutil.MaxNameBytes,
		))
	}
	_, dueErr := time.Parse(time.DateOnly, n.Due)
	if n.Kind == NoteAction && (strings.TrimSpace(n.Owner) == "" || dueErr != nil) {
		problems = append(problems,
			"an action item requires an owner (--owner) and a due date (such as --due 2027-03-31)")
	}
	if n.Kind != NoteAction && n.Owner+n.Due != "" {
		problems = append(problems, "only an action item can have an owner or a due date")
	}
	if len(problems) > 0 {
		return entry.Errorf(entry.CodeInvalid, "%s", strings.Join(problems, "; "))
	}
	return nil
}

// checkCanAddNote returns an error if a user's note is invalid, if its author or its report no
// longer exists, if it accepts an execution that is still running, or if it exceeds a quota.
func (d *State) checkCanAddNote(n Note) *entry.Error {
	if err := validateNote(n); err != nil {
		return err
	}
	if err := d.clusters.AccessChecker.CheckPrincipalExists(n.Who.Principal); err != nil {
		return err
	}
	execution := d.recoveryState.Execution(n.ReportID)
	switch {
	case execution == nil && d.Result(n.ReportID) == nil:
		return entry.Errorf(entry.CodeNotFound, "execution or drill result %d does not exist or is no longer stored",
			n.ReportID)
	case n.Kind == NoteAccepted && execution != nil && execution.IsOpen():
		return entry.Errorf(entry.CodeConflict,
			"cannot mark the report of execution %d as accepted, because the execution is still running",
			n.ReportID)
	case n.Kind == NoteAccepted && !d.isAccepted(n.ReportID):
		return nil // The first acceptance of a report is exempt from the quotas below.
	case d.countUserNotes() >= maxUserNotes:
		return entry.Errorf(entry.CodeExhausted,
			"the note was not added, because the overall limit of %d report notes is reached. "+
				"You can add notes again when older reports expire", maxUserNotes)
	case n.Who.Principal != "" && d.countNotesBy(n.Who.Principal) >= maxNotesPerPrincipal:
		return entry.Errorf(entry.CodeExhausted, "the note was not added, because %s has reached the limit of %d "+
			"notes per user. A note stops counting when its report expires", n.Who.Principal, maxNotesPerPrincipal)
	case len(d.Notes(n.ReportID)) >= maxNotesPerReport:
		return entry.Errorf(entry.CodeExhausted,
			"the note was not added, because report %d has reached the limit of %d notes",
			n.ReportID, maxNotesPerReport)
	}
	return nil
}

// applyAddNote adds a user's note to the report of an execution or a drill result, and emits an
// event about it.
func (tx Tx) applyAddNote(c AddNote) {
	d, n := tx.State, c.Note
	if err := d.checkCanAddNote(n); err != nil {
		tx.Err = err
		return
	}
	text := n.Text.Plain()
	n.Who = n.Who.Truncated()
	n.Wall = d.clusters.Wall
	n.Preconfigured = false
	tx.pruneNotes() // This copies the slice, so the append below cannot affect an earlier state.
	d.notes = append(d.notes, n)
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "report-note",
		Message: message.New("drill.report-note",
			"by", n.Who.String(), "report", n.ReportID, "kind", n.Kind, "text", text, "owner", n.Owner,
			"due", n.Due),
	})
}
