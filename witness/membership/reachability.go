package membership

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// ReachabilityChange is the command with which the leader records that a witness has become
// unreachable, that a witness has recovered, or that the witnesses had no quorum for a while. The
// leader proposes only changes.
//
// Times are on the scale of [entry.Log.Elapsed], which includes periods without a leader. No
// decision depends on them.
type ReachabilityChange struct {
	// Unreachable names a witness that has stopped responding.
	Unreachable string `json:"silent,omitempty"`
	Recovered   string `json:"back,omitempty"` // Recovered names a witness that responds again.
	// Since is when Unreachable stopped responding, or 0 if this leader has never heard from it.
	Since  entry.Time `json:"since,omitempty"`
	Alive  int        `json:"alive,omitempty"` // Alive is the number of voting witnesses that respond.
	Voters int        `json:"voters,omitempty"`

	QuorumGap *entry.QuorumGap `json:"without,omitempty"`
}

// CommandName returns the name of the command in the Raft log.
func (ReachabilityChange) CommandName() string { return "attendance" }

// UnreachableWitness is a witness that does not respond.
type UnreachableWitness struct {
	Name  string     `json:"name"`
	Since entry.Time `json:"since"`
}

// WitnessUnreachableSince returns the time since which a witness has been unreachable. ok is false
// if the witness is not recorded as unreachable.
func (s *Roster) WitnessUnreachableSince(name string) (since entry.Time, ok bool) {
	for _, w := range s.UnreachableWitnesses {
		if w.Name == name {
			return w.Since, true
		}
	}
	return 0, false
}

// clearUnreachable removes a witness from the list of unreachable witnesses. It copies the list,
// because older states share it.
func (tx Tx) clearUnreachable(name string) {
	tx.State.UnreachableWitnesses = slices.DeleteFunc(slices.Clone(tx.State.UnreachableWitnesses),
		func(w UnreachableWitness) bool { return w.Name == name })
}

// applyReachabilityChange records a past loss of quorum, an unreachable witness and a recovered
// witness, as far as c reports them, and emits an event for each. It ignores reports that are
// already recorded, and does not mark a removed witness as unreachable.
func (tx Tx) applyReachabilityChange(c ReachabilityChange) {
	if c.QuorumGap != nil {
		tx.recordQuorumGap(c.QuorumGap)
	}
	if c.Unreachable != "" && tx.State.WitnessRemovalIndex(c.Unreachable) == 0 {
		tx.markUnreachable(&c)
	}
	if since, ok := tx.State.WitnessUnreachableSince(c.Recovered); ok {
		tx.clearUnreachable(c.Recovered)
		tx.Emit(entry.Event{
			Kind: "witness-reachable",
			Message: message.New("witness.reachable",
				"witness", c.Recovered, "after", tx.ageMessage(since), "quorum", c.quorumMessage()),
		})
	}
}

// recordQuorumGap emits an alert about a past period without a quorum. It ignores a period that is
// empty, starts before the end of the last recorded one, or ends more than a second in the future.
// A blackout, in which no witness ran all the time, has its own message.
func (tx Tx) recordQuorumGap(gap *entry.QuorumGap) {
	isNew := gap.From >= tx.State.QuorumRestoredAt
	isPlausible := gap.To > gap.From && gap.To <= tx.State.Elapsed().Add(time.Second)
	if !isNew || !isPlausible {
		return
	}
	tx.State.QuorumRestoredAt = gap.To
	text := message.New("witness.quorum-lost",
		"gap_seconds", gap.To.Sub(gap.From), "started_at", tx.wallClockAt(gap.From), "ended_at", tx.wallClockAt(gap.To))
	if blackout := tx.State.Blackout; blackout != nil && blackout.QuorumGap == *gap {
		text = message.New("witness.blackout", "ended_at", tx.wallClockAt(gap.To), "gap_seconds", gap.To.Sub(gap.From))
	}
	tx.Emit(entry.Event{Kind: "no-quorum", Severity: entry.SeverityAlert, Message: text})
}

// markUnreachable records c.Unreachable as unreachable and emits a warning, unless it is already
// recorded. If c.Since is unknown or in the future, it uses the current time.
func (tx Tx) markUnreachable(c *ReachabilityChange) {
	if _, known := tx.State.WitnessUnreachableSince(c.Unreachable); known {
		return
	}
	since := c.Since
	if since <= 0 || since > tx.State.Elapsed() {
		since = tx.State.Elapsed()
	}
	tx.State.UnreachableWitnesses = append(slices.Clone(tx.State.UnreachableWitnesses),
		UnreachableWitness{Name: c.Unreachable, Since: since})
	tx.Emit(entry.Event{
		Kind: "witness-unreachable", Severity: entry.SeverityWarn,
		Message: message.New("witness.unreachable",
			"witness", c.Unreachable, "last_seen_at", tx.wallClockAt(since), "quorum", c.quorumMessage()),
	})
}

// quorumMessage returns a message that states how many voters respond, and whether one more failure
// would cause a loss of quorum.
func (c *ReachabilityChange) quorumMessage() message.Message {
	hasNoSpare := c.Voters > 1 && c.Alive == c.Voters/2+1
	return message.New("witness.quorum", "alive", c.Alive, "voters", c.Voters, "no_spare", hasNoSpare)
}

// ageMessage returns a message that states how long ago the elapsed time t was. The age is marked
// as an estimate if it includes a blackout, whose length only a wall clock could measure.
func (tx Tx) ageMessage(t entry.Time) message.Message {
	now := tx.State.Elapsed()
	return message.New("witness.age",
		"age_seconds", now.Sub(t), "estimated", tx.State.Blackout.Spans(t, now))
}

// wallClockAt converts the elapsed time t to a wall clock time, for display only.
func (tx Tx) wallClockAt(t entry.Time) time.Time {
	return time.UnixMilli(tx.State.Wall - tx.State.Elapsed().Sub(t).Milliseconds())
}
