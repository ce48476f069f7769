package archive

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/audit"
)

const (
	together  = 100 * time.Millisecond // events within it share one write
	tryAgain  = 5 * time.Second        // after a failed write
	pruneTime = time.Hour
	noteTime  = 5 * time.Second
)

// Follower keeps an archive up with the log.
type Follower struct {
	Archive      *Archive
	Node         witness.Node
	OnWriteError func(error) // told of each failed write, and of nil when it works again; may be nil

	failed bool
	notes  []audit.Note // that are not in the log yet
	pruned time.Time
}

// Run archives the events of every new state until ctx ends. What is wrong with
// the archive gets into the log, where every witness and its archive have it.
func (f *Follower) Run(ctx context.Context) error {
	defer f.Archive.Close()
	for {
		changed := f.Node.Changed()
		again, wait := f.step(ctx)
		if again {
			continue
		}
		if wait > 0 {
			changed = nil
		} else {
			wait = time.Minute
		}
		select {
		case <-ctx.Done():
			f.step(context.WithoutCancel(ctx)) // the last events of this process
			return nil
		case <-changed:
			retry.Sleep(ctx, together)
		case <-time.After(wait):
		}
	}
}

// step does what there is to do. again says that there is more; wait is how long
// to leave it alone after a failure.
func (f *Follower) step(ctx context.Context) (again bool, wait time.Duration) {
	gap, err := f.Archive.Append(f.Node.State())
	switch {
	case errors.Is(err, errElse):
		to, aerr := f.Archive.MoveAside(time.Now())
		f.report(aerr)
		if aerr != nil {
			return false, tryAgain
		}
		f.note(audit.NoteGap, "witness %s started a new audit archive. The old archive does not match the history of the witness cluster. "+
			"This is expected after a restore. The old archive is in %s", f.Archive.opts.Witness, to)
		return true, 0
	case err != nil:
		f.report(err)
		wait = tryAgain
	case gap != nil:
		f.note(audit.NoteGap, "the audit archive of witness %s is missing events %d to %d. Look for them in the archives of the other witnesses", f.Archive.opts.Witness, gap.From, gap.To)
		return true, 0
	default:
		f.report(nil)
	}
	if now := time.Now(); now.Sub(f.pruned) > pruneTime {
		f.pruned = now
		if _, err := f.Archive.Prune(now); err != nil {
			f.report(err)
		}
	}
	if !f.tell(ctx) {
		wait = max(wait, tryAgain)
	}
	return false, wait
}

// report notes the beginning and the end of a failure, not every attempt.
func (f *Follower) report(err error) {
	if f.OnWriteError != nil && (err != nil || f.failed) {
		f.OnWriteError(err)
	}
	switch {
	case err != nil && !f.failed:
		f.Archive.opts.Log.Error("cannot write the audit archive. Check the disk. If this lasts too long, the archive will miss events", "err", err)
		f.note(audit.NoteDisk, "witness %s cannot write its audit archive. Cause: %v", f.Archive.opts.Witness, err)
	case err == nil && f.failed:
		f.note(audit.NoteResumed, "witness %s can write its audit archive again", f.Archive.opts.Witness)
	}
	f.failed = err != nil
}

const maxNotes = 20

func (f *Follower) note(kind, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	f.notes = append(f.notes, audit.Note{Node: f.Archive.opts.Witness, Kind: kind, Text: textutil.Truncate(text, 500)})
	f.notes = f.notes[max(0, len(f.notes)-maxNotes):]
}

// tell gets the notes into the log; false if that has to wait.
func (f *Follower) tell(ctx context.Context) bool {
	for len(f.notes) > 0 {
		pctx, cancel := context.WithTimeout(ctx, noteTime)
		_, err := f.Node.Propose(pctx, f.notes[0])
		cancel()
		if err != nil {
			return false
		}
		f.notes = f.notes[1:]
	}
	return true
}
