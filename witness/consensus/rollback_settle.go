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

// resolveRollback lets this witness take part again: in no term in which it may have voted, and
// for nobody whose log is shorter than the longest that there is.
func (n *Node) resolveRollback(q *inquiry) error {
	best, term := q.furthest(), q.own.Term
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	m := n.guard.record
	r := m.Rollback
	// A term that it has forgotten was heard from one of the others, so their highest
	// bounds it.
	for _, a := range q.answers {
		term, r.ExpectedIndex = max(term, a.Term), max(r.ExpectedIndex, a.Seen.Index)
		// Beyond all that was seen, or the next start would look like a rollback again.
		m.StartCount = max(m.StartCount, a.Seen.StartCount+1)
	}
	// It was seen with entries that nobody has now. They cannot be got back, only
	// reported.
	if best.Last.Index < r.ExpectedIndex {
		r.FirstLostIndex = best.Last.Index + 1
	}
	r.TooFewReliablePeers = q.blind()
	// The floor stands in for the forgotten log in the election restriction (thesis
	// 3.6.1): no vote for a candidate that lacks what this witness may have acknowledged.
	floor := best.Last
	if missing, _, _ := q.count(); len(missing) > 0 && m.VoteFloor.compare(floor) > 0 {
		floor = m.VoteFloor // who had it may be silent now; if all have answered, nobody could reach it
	}
	n.stores.gate.set(position{}) // it would refuse the vote for nobody; Raft does not run yet
	stable := n.stores.stable
	// A vote for a name that no witness has uses up the vote of this term: whomever it had
	// chosen in it, it cannot choose a second one.
	if err := errors.Join(stable.SetUint64(stableTerm, term), stable.SetUint64(stableVoteTerm, term), stable.Set(stableVoteFor, []byte("nobody"))); err != nil {
		return fmt.Errorf("this witness cannot vote again after its rollback to an earlier state. Saving the Raft term failed: %w", err)
	}
	r.Resolved, m.VoteFloor, n.guard.settled = true, floor, true
	m.run = randomHex() // what was seen of this process until now does not count any more
	n.stores.gate.set(floor)
	n.opts.Log.Info("this witness has compared its Raft log with the other witnesses and is voting again", "term", term, "entry", best.Last.Index)
	return m.save()
}

// maxNote is what the state takes: a longer note would be proposed and refused for ever.
const maxNote = 500

// reportRollback writes into the log that this witness went back.
//
// It tries until a leader takes the note, and forgets it only then: after a crash in
// between it is told twice rather than never.
func (n *Node) reportRollback(ctx context.Context) {
	for {
		n.guard.mu.Lock()
		m := n.guard.record
		r := m.Rollback
		// Oldest first: it may have gone back again before the last time was told.
		if len(m.UnreportedRollbacks) > 0 {
			r = m.UnreportedRollbacks[0]
		}
		if r == nil || !r.Resolved {
			n.guard.mu.Unlock()
			return
		}
		text := r.text(n.opts.Name)
		note := audit.Note{Node: n.opts.Name, Kind: audit.NoteRollback, Text: textutil.Truncate(text, maxNote)}
		n.guard.mu.Unlock()
		if _, err := n.Propose(ctx, note); err == nil {
			n.guard.mu.Lock()
			if m.Rollback == r { // else a new one has begun meanwhile
				m.Rollback = nil
			}
			m.UnreportedRollbacks = slices.DeleteFunc(m.UnreportedRollbacks, func(u *rollback) bool { return u == r })
			err = m.save()
			n.guard.mu.Unlock()
			if err != nil {
				n.opts.Log.Warn("cannot save that the rollback of this witness was reported, so the event may appear twice", "err", err)
			}
			continue
		}
		if !retry.Sleep(ctx, askAgain) {
			return
		}
	}
}

func (r *rollback) text(name string) string {
	if r.SavedEntriesFile != "" {
		return fmt.Sprintf("committed Raft log entries %d to %d are lost, because the other witnesses were rolled back. "+
			"The decisions in those entries no longer apply. %s saved the entries in %s", r.FirstLostIndex, r.ExpectedIndex, name, r.SavedEntriesFile)
	}
	if r.Moved && r.FirstLostIndex == 0 && !r.TooFewReliablePeers {
		return fmt.Sprintf("witness %s has moved to another machine (%s). The copy on the old machine can no longer vote", name, r.Evidence)
	}
	was := "was"
	if r.GenerationOnly {
		was = "may have been"
	}
	text := fmt.Sprintf("witness %s %s rolled back to Raft log entry %d (%s). It compared its Raft log with the other witnesses before it voted again", name, was, r.FoundIndex, r.Evidence)
	if r.FirstLostIndex > 0 {
		return text + fmt.Sprintf(". Committed entries %d to %d and the decisions in them are lost", r.FirstLostIndex, r.ExpectedIndex)
	}
	if r.TooFewReliablePeers {
		return text + ". It is unknown whether entries were lost. The witnesses continue with the longest Raft log. " +
			"If the machines were restored, follow docs/guides/backup.md. " +
			"Otherwise give each VM a fixed generation ID, because a changed ID looks like a restore"
	}
	return text + ". No entries are known to be lost"
}
