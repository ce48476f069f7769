package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/audit"
)

// resolveRollback uses the reports of the peers to let a rolled-back witness vote again. It
// enforces two rules, which replace the votes and the entries that the witness has forgotten:
//
//   - The witness votes in no term in which it may already have voted. Otherwise two leaders could
//     be elected in one term.
//   - The witness votes for no candidate whose log is behind the most up-to-date reported log.
//     Otherwise a leader that lacks committed entries could be elected.
func (n *Node) resolveRollback(inquiry *rollbackInquiry) error {
	best, term := inquiry.mostUpToDateReport(), inquiry.own.Term
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	record := n.guard.record
	incident := record.Rollback
	// Any term that this witness has forgotten was heard from a peer, so the highest term of the
	// peers is an upper bound.
	for _, report := range inquiry.answers {
		term, incident.ExpectedIndex = max(term, report.Term), max(incident.ExpectedIndex, report.Seen.Index)
		// The start count must exceed all observed ones, or the next start would look like a
		// rollback again.
		record.StartCount = max(record.StartCount, report.Seen.StartCount+1)
	}
	// The witness was seen with entries that no witness has now. They cannot be recovered, only
	// reported.
	if best.Last.Index < incident.ExpectedIndex {
		incident.FirstLostIndex = best.Last.Index + 1
	}
	incident.TooFewReliablePeers = inquiry.hasTooFewReliablePeers()
	// The vote floor replaces the forgotten log in the election restriction (Raft thesis 3.6.1). A
	// candidate gets no vote if it lacks entries that this witness may have acknowledged.
	floor := best.Last
	if missing, _, _ := inquiry.countReports(); len(missing) > 0 && record.VoteFloor.compare(floor) > 0 {
		// A higher floor from an earlier rollback is kept, because the peer that had that log may
		// be unreachable now. If all peers have responded, no candidate could ever reach that
		// floor.
		floor = record.VoteFloor
	}
	// The gate, which rejects votes for candidates below the floor, is disabled, because it would
	// reject the placeholder vote below. This is safe, because Raft is not running yet.
	n.stores.gate.setFloor(position{})
	stable := n.stores.stable
	// A placeholder vote for a name that no witness has uses up the vote of this term. Whichever
	// candidate the witness had voted for, it cannot vote for a second one.
	err := errors.Join(
		stable.SetUint64(stableTerm, term),
		stable.SetUint64(stableVoteTerm, term),
		stable.Set(stableVoteFor, []byte("nobody")),
	)
	if err != nil {
		return fmt.Errorf("this witness cannot resume voting, because saving the Raft term failed. Check the disk. "+
			"Cause: %w", err)
	}
	incident.Resolved = true
	record.VoteFloor = floor
	n.guard.resolved = true
	// A new process ID makes peers discard what they have observed of this process so far.
	record.processID = randomHex()
	n.stores.gate.setFloor(floor)
	n.opts.Log.Info("this witness has compared its Raft log with the other witnesses and is voting again",
		"term", term, "entry", best.Last.Index)
	return record.save()
}

// maxNoteLength is the longest audit note that the state machine accepts. A longer note would be
// proposed and rejected forever.
const maxNoteLength = 500

// reportRollback writes an audit note to the Raft log for each resolved rollback of this witness,
// and returns when none is left or ctx ends.
//
// It retries until a note is committed, and only then deletes the rollback from the boot record.
// After a crash in between, the rollback is reported twice rather than never.
func (n *Node) reportRollback(ctx context.Context) {
	for {
		n.guard.mu.Lock()
		record := n.guard.record
		incident := record.Rollback
		// The oldest rollback comes first. The witness may have been rolled back again before the
		// previous rollback was reported.
		if len(record.UnreportedRollbacks) > 0 {
			incident = record.UnreportedRollbacks[0]
		}
		if incident == nil || !incident.Resolved {
			n.guard.mu.Unlock()
			return
		}
		text := incident.formatEvent(n.opts.Name)
		note := audit.Note{Witness: n.opts.Name, Kind: audit.NoteRollback, Text: textutil.Truncate(text, maxNoteLength)}
		n.guard.mu.Unlock()
		if _, err := n.Propose(ctx, note); err == nil {
			n.guard.mu.Lock()
			// Otherwise, a new rollback has begun in the meantime and must be kept.
			if record.Rollback == incident {
				record.Rollback = nil
			}
			record.UnreportedRollbacks = slices.DeleteFunc(record.UnreportedRollbacks, func(u *rollback) bool {
				return u == incident
			})
			err = record.save()
			n.guard.mu.Unlock()
			if err != nil {
				n.opts.Log.Warn(
					"this witness cannot record on disk that it has reported its rollback. The event log may "+
						"therefore list the rollback twice. Check the disk",
					"err", err,
				)
			}
			continue
		}
		if !retry.Sleep(ctx, retryInterval) {
			return
		}
	}
}

// formatEvent describes the rollback of the named witness for the log and the audit note, including
// whether committed entries were lost.
func (r *rollback) formatEvent(name string) string {
	if r.SavedEntriesFile != "" {
		return fmt.Sprintf("committed Raft log entries %d to %d are lost. Most witnesses were rolled back "+
			"to old data. The changes recorded in those entries no longer apply. Witness %s saved the entries in %s",
			r.FirstLostIndex, r.ExpectedIndex, name, r.SavedEntriesFile)
	}
	if r.Moved && r.FirstLostIndex == 0 && !r.TooFewReliablePeers {
		return fmt.Sprintf("witness %s has moved to another machine (%s). "+
			"The copy on the old machine can no longer vote", name, r.Evidence)
	}
	was := "was"
	if r.GenerationOnly {
		was = "may have been"
	}
	evidence := "The rollback was suspected because " + r.Evidence
	if r.Moved {
		evidence = "The witness has also moved to another machine (" + r.Evidence + ")"
	}
	outcome := "No entries are known to be lost"
	switch {
	case r.FirstLostIndex > 0:
		outcome = fmt.Sprintf("Committed entries %d to %d are lost, because no copy was found on the other "+
			"witnesses. "+
			"Check for missing changes (see docs/guides/backup.md)", r.FirstLostIndex, r.ExpectedIndex)
	case r.TooFewReliablePeers:
		outcome = "It is unknown whether entries were lost, because too few witnesses had reliable data to compare. " +
			"If VM snapshots were restored, follow docs/guides/backup.md. " +
			"Otherwise, give each VM a fixed generation ID to prevent false alarms"
	}
	return fmt.Sprintf("witness %[1]s %[2]s rolled back to Raft log entry %[3]d. %[5]s. It is voting again. "+
		"%[4]s", name, was, r.FoundIndex, outcome, evidence)
}
