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
	batchDelay     = 100 * time.Millisecond // Events within this time share one write.
	retryInterval  = 5 * time.Second        // This is the delay after a failed write or proposal.
	pruneInterval  = time.Hour
	proposeTimeout = 5 * time.Second
)

// Follower copies new events from the replicated state to an [Archive].
type Follower struct {
	Archive *Archive
	Node    witness.Node
	// OnWriteError is called after each failed write, and with nil when writing works again. It may
	// be nil.
	OnWriteError func(error)

	// failed is true if the last write failed.
	failed       bool
	pendingNotes []audit.Note // pendingNotes are not in the Raft log yet.
	lastPruned   time.Time
}

// Run archives the events of every new state until ctx is canceled, and then closes the archive. It
// reports problems with the archive as notes in the Raft log, so that they reach the archives of
// all witnesses.
func (f *Follower) Run(ctx context.Context) error {
	defer f.Archive.Close()
	for {
		changed := f.Node.Changed()
		again, wait := f.syncArchive(ctx)
		if again {
			continue
		}
		if wait > 0 {
			changed = nil // After a failure, a new state must not shorten the delay.
		} else {
			wait = time.Minute
		}
		select {
		case <-ctx.Done():
			f.syncArchive(context.WithoutCancel(ctx)) // Archive the last events before the process exits.
			return nil
		case <-changed:
			retry.Sleep(ctx, batchDelay)
		case <-time.After(wait):
		}
	}
}

// syncArchive appends the new events, prunes the archive periodically, and proposes pending notes.
// If the archive belongs to a different history, as after a restore, it starts a new archive.
//
// The result again is true if the caller should call it again at once. The result wait is the delay
// before a retry after a failure, or 0.
func (f *Follower) syncArchive(ctx context.Context) (again bool, wait time.Duration) {
	gap, err := f.Archive.Append(f.Node.State())
	switch {
	case errors.Is(err, errHistoryMismatch):
		movedTo, moveErr := f.Archive.MoveAside(time.Now())
		f.reportWriteResult(moveErr)
		if moveErr != nil {
			return false, retryInterval
		}
		f.queueNote(audit.NoteGap, "witness %s started a new audit archive, because the old one does not match the "+
			"current audit log. This is normal after a restore from backup. The old archive was moved to %s",
			f.Archive.opts.Witness, movedTo)
		return true, 0
	case err != nil:
		f.reportWriteResult(err)
		wait = retryInterval
	case gap != nil:
		f.queueNote(audit.NoteGap, "the audit archive of witness %s is missing events %d to %d. "+
			"Look for them in the archives of the other witnesses", f.Archive.opts.Witness, gap.From, gap.To)
		return true, 0
	default:
		f.reportWriteResult(nil)
	}
	if now := time.Now(); now.Sub(f.lastPruned) > pruneInterval {
		f.lastPruned = now
		if _, err := f.Archive.Prune(now); err != nil {
			f.reportWriteResult(err)
		}
	}
	if !f.proposeNotes(ctx) {
		wait = max(wait, retryInterval)
	}
	return false, wait
}

// reportWriteResult passes the result of a write to OnWriteError. It queues a note only when writes
// start to fail and when they work again, and not for every attempt.
func (f *Follower) reportWriteResult(err error) {
	if f.OnWriteError != nil && (err != nil || f.failed) {
		f.OnWriteError(err)
	}
	switch {
	case err != nil && !f.failed:
		f.Archive.opts.Log.Error("cannot write the audit archive. The archive will miss events if writes keep "+
			"failing. Check the disk if the error is an I/O error",
			"err", err)
		f.queueNote(audit.NoteDisk, "witness %s cannot write its audit archive. Cause: %v", f.Archive.opts.Witness, err)
	case err == nil && f.failed:
		f.queueNote(audit.NoteResumed, "witness %s can write its audit archive again", f.Archive.opts.Witness)
	}
	f.failed = err != nil
}

const maxPendingNotes = 20

// queueNote queues a note for the Raft log. If the queue is full, the oldest note is dropped.
func (f *Follower) queueNote(kind, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	f.pendingNotes = append(f.pendingNotes, audit.Note{
		Witness: f.Archive.opts.Witness,
		Kind:    kind,
		Text:    textutil.Truncate(text, 500),
	})
	f.pendingNotes = f.pendingNotes[max(0, len(f.pendingNotes)-maxPendingNotes):]
}

// proposeNotes commits the pending notes to the Raft log in order. It returns false if a proposal
// fails, and keeps the remaining notes for a retry.
func (f *Follower) proposeNotes(ctx context.Context) bool {
	for len(f.pendingNotes) > 0 {
		pctx, cancel := context.WithTimeout(ctx, proposeTimeout)
		_, err := f.Node.Propose(pctx, f.pendingNotes[0])
		cancel()
		if err != nil {
			return false
		}
		f.pendingNotes = f.pendingNotes[1:]
	}
	return true
}
