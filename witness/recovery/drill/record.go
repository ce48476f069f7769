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

// What is kept: a result has some 250 bytes, so these are five years of ten weekly drills in under a megabyte.
const (
	keepResults         = 3000
	keepNotes           = 3000 // that people have added
	maxNotes            = 100  // about one execution
	maxNotesOfPrincipal = 1000 // so that one principal cannot use up keepNotes
)

func clip(text string) string { return textutil.Truncate(text, textutil.MaxNoteBytes) }

// unheld returns the result of a date that was not kept.
func (tx Tx) unheld(spec *Spec, t *Occurrence, verdict string, why message.Message) *Result {
	return &Result{
		ID: tx.Entry.Index, Drill: spec.Name, Kind: spec.Kind, Clusters: spec.Clusters(tx.State.config.RecoveryConfig()),
		Outcome: verdict, Reason: why, ScheduledAt: cmp.Or(t.From, t.Due), Wall: tx.State.clusters.Wall,
	}
}

// record keeps a result and tells of it. When there are too many, the drill that has most loses its oldest.
func (tx Tx) record(r *Result) {
	d := tx.State
	r.Reason = r.Reason.Truncate(textutil.MaxNoteBytes)
	month := func(r *Result) string { return stamp(r.Wall)[:7] }
	if own := d.Results(r.Drill); r.Kind == KindDryRun && len(own) > 0 {
		if last := own[len(own)-1]; last.Kind == KindDryRun && last.Outcome == r.Outcome && r.Outcome != Skipped && month(last) == month(r) &&
			slices.Equal(last.Clusters, r.Clusters) && !slices.ContainsFunc(d.Notes(last.ID), func(n Note) bool { return !n.Preconfigured }) {
			d.results, r.Repeats = d.results.Delete(last.ID), last.Repeats+1
		}
	}
	if d.results = d.results.Set(r.ID, r); d.results.Len() > keepResults {
		most := textutil.LargestOwner(d.Results(""), func(r *Result) string { return r.Drill })
		d.results = d.results.Delete(d.Results(most)[0].ID)
	}
	tx.forgetNotes()
	level := cmp.Or(map[string]string{Passed: entry.SeverityInfo, NotMeasured: entry.SeverityWarn, Skipped: entry.SeverityWarn}[r.Outcome], entry.SeverityAlert)
	tx.say(r.Drill, "drill-"+r.Outcome, level, r.Describe())
}

// Describe says what came of the drill, after its name.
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

// forgetNotes keeps what was declared as long as its execution, and what people added as long as its result too.
func (tx Tx) forgetNotes() {
	tx.State.notes = slices.DeleteFunc(slices.Clone(tx.State.notes), tx.State.stale)
}

func (d *State) stale(n Note) bool {
	return d.book.Execution(n.ReportID) == nil && (n.Preconfigured || d.Result(n.ReportID) == nil)
}

// notesBy counts the current notes that a principal has added.
func (d *State) notesBy(principal string) (count int) {
	for _, n := range d.notes {
		if n.Who.Principal == principal && !n.Preconfigured && !d.stale(n) {
			count++
		}
	}
	return count
}

func (tx Tx) note(c AddNote) {
	d, n := tx.State, c.Note
	text := n.Text.Plain()
	var faults []string
	fault := func(is bool, text string) {
		if is {
			faults = append(faults, text)
		}
	}
	_, err := time.Parse(time.DateOnly, n.Due)
	kinds := []string{NoteScenario, NoteAssumption, NoteThirdParty, NoteObservation, NoteAction, NoteDone, NoteAccepted}
	fault(!slices.Contains(kinds, n.Kind), "the kind of a note must be one of "+strings.Join(kinds, ", ")+" (objectives can be set only in the drill's configuration)")
	fault(strings.TrimSpace(n.Who.By) == "", "the author's name (--by) is required")
	fault(strings.TrimSpace(text) == "" || len(text) > textutil.MaxNoteBytes || len(n.Owner) > textutil.MaxNameBytes, fmt.Sprintf("the text must have 1 to %d characters, and the owner at most %d characters", textutil.MaxNoteBytes, textutil.MaxNameBytes))
	fault(n.Kind == NoteAction && (strings.TrimSpace(n.Owner) == "" || err != nil), "an action item requires an owner (--owner) and a due date (such as --due 2027-03-31)")
	fault(n.Kind != NoteAction && n.Owner+n.Due != "", "only an action item can have an owner or a due date")
	switch e, gone := d.book.Execution(n.ReportID), d.clusters.AccessChecker.CheckPrincipalExists(n.Who.Principal); {
	case len(faults) > 0:
		tx.Err = entry.Errorf(entry.CodeInvalid, "%s", strings.Join(faults, "; "))
	case gone != nil:
		tx.Err = gone
	case e == nil && d.Result(n.ReportID) == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "execution or drill result %d does not exist or is no longer stored", n.ReportID)
	case n.Kind == NoteAccepted && e != nil && e.IsOpen():
		tx.Err = entry.Errorf(entry.CodeConflict, "cannot accept the result of execution %d, because it is still running", n.ReportID)
	case n.Kind == NoteAccepted && !slices.ContainsFunc(d.Notes(n.ReportID), func(o Note) bool { return o.Kind == NoteAccepted }): // there is always room for the first
	case len(slices.DeleteFunc(slices.Clone(d.notes), func(o Note) bool { return o.Preconfigured || d.stale(o) })) >= keepNotes:
		tx.Err = entry.Errorf(entry.CodeExhausted, "the note was not added, because the limit of %d notes for all reports has been reached. "+
			"You can add notes again when older reports expire", keepNotes)
	case n.Who.Principal != "" && d.notesBy(n.Who.Principal) >= maxNotesOfPrincipal:
		tx.Err = entry.Errorf(entry.CodeExhausted, "the note was not added, because %s already has %d notes in reports. "+
			"Notes no longer count toward the limit after their reports expire", n.Who.Principal, maxNotesOfPrincipal)
	case len(d.Notes(n.ReportID)) >= maxNotes:
		tx.Err = entry.Errorf(entry.CodeExhausted, "the note was not added, because report %d has reached the limit of %d notes", n.ReportID, maxNotes)
	}
	if tx.Err != nil {
		return
	}
	n.Who, n.Wall, n.Preconfigured = n.Who.Truncated(), d.clusters.Wall, false
	tx.forgetNotes()
	d.notes, tx.ID = append(d.notes, n), tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "report-note",
		Message: message.New("drill.report-note",
			"by", n.Who.String(), "report", n.ReportID, "kind", n.Kind, "text", text, "owner", n.Owner,
			"due", n.Due),
	})
}
