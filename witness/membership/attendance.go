package membership

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// ReachabilityChange is what a leader writes down about the witnesses themselves: one that has
// become silent, one that is back, or a time in which they had no majority. Only such
// changes are proposed. Times are as State.Elapsed counts; no decision uses them.
type ReachabilityChange struct {
	Unreachable string     `json:"silent,omitempty"` // this witness does not answer, since Since
	Recovered   string     `json:"back,omitempty"`   // this one answers again
	Since       entry.Time `json:"since,omitempty"`  // 0: it has not been heard by this leader at all
	Alive       int        `json:"alive,omitempty"`  // witnesses with a vote that answer
	Voters      int        `json:"voters,omitempty"`

	QuorumGap *entry.QuorumGap `json:"without,omitempty"`
}

func (ReachabilityChange) CommandName() string { return "attendance" }

// UnreachableWitness is a witness that does not answer.
type UnreachableWitness struct {
	Name  string     `json:"name"`
	Since entry.Time `json:"since"`
}

// WitnessUnreachableSince returns since when a witness is known not to answer; ok is false for one
// that is not.
func (s *Roster) WitnessUnreachableSince(name string) (since entry.Time, ok bool) {
	for _, w := range s.UnreachableWitnesses {
		if w.Name == name {
			return w.Since, true
		}
	}
	return 0, false
}

// excuse forgets that a witness was silent.
func (tx Tx) excuse(name string) {
	tx.State.UnreachableWitnesses = slices.DeleteFunc(slices.Clone(tx.State.UnreachableWitnesses), func(w UnreachableWitness) bool { return w.Name == name })
}

func (tx Tx) attendance(c ReachabilityChange) {
	if g := c.QuorumGap; g != nil && g.To > g.From && g.From >= tx.State.QuorumRestoredAt && g.To <= tx.State.Elapsed().Add(time.Second) {
		tx.State.QuorumRestoredAt = g.To
		text := message.New("witness.quorum-lost",
			"gap_seconds", g.To.Sub(g.From), "started_at", tx.clockAt(g.From), "ended_at", tx.clockAt(g.To))
		if b := tx.State.Blackout; b != nil && b.QuorumGap == *g {
			text = message.New("witness.blackout", "ended_at", tx.clockAt(g.To), "gap_seconds", g.To.Sub(g.From))
		}
		tx.Emit(entry.Event{Kind: "no-quorum", Severity: entry.SeverityAlert, Message: text})
	}
	if c.Unreachable != "" && tx.State.WitnessRemovalIndex(c.Unreachable) == 0 {
		tx.silent(&c)
	}
	if since, ok := tx.State.WitnessUnreachableSince(c.Recovered); ok {
		tx.excuse(c.Recovered)
		tx.Emit(entry.Event{
			Kind: "witness-reachable",
			Message: message.New("witness.reachable",
				"witness", c.Recovered, "after", tx.age(since), "quorum", c.present()),
		})
	}
}

func (tx Tx) silent(c *ReachabilityChange) {
	if _, known := tx.State.WitnessUnreachableSince(c.Unreachable); known {
		return
	}
	since := c.Since
	if since <= 0 || since > tx.State.Elapsed() {
		since = tx.State.Elapsed()
	}
	tx.State.UnreachableWitnesses = append(slices.Clone(tx.State.UnreachableWitnesses), UnreachableWitness{Name: c.Unreachable, Since: since})
	tx.Emit(entry.Event{
		Kind: "witness-unreachable", Severity: entry.SeverityWarn,
		Message: message.New("witness.unreachable",
			"witness", c.Unreachable, "last_seen_at", tx.clockAt(since), "quorum", c.present()),
	})
}

// present counts the witnesses, and says what that means.
func (c *ReachabilityChange) present() message.Message {
	hasNoSpare := c.Voters > 1 && c.Alive == c.Voters/2+1
	return message.New("witness.quorum", "alive", c.Alive, "voters", c.Voters, "no_spare", hasNoSpare)
}

// age words how long ago a time was, as State.Elapsed counts.
func (tx Tx) age(t entry.Time) message.Message {
	now := tx.State.Elapsed()
	return message.New("witness.age",
		"age_seconds", now.Sub(t), "estimated", tx.State.Blackout.Spans(t, now))
}

// clockAt is the wall clock, for people, at a time as State.Elapsed counts.
func (tx Tx) clockAt(t entry.Time) time.Time {
	return time.UnixMilli(tx.State.Wall - tx.State.Elapsed().Sub(t).Milliseconds())
}
