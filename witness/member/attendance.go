package member

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Attendance is what a leader writes down about the witnesses themselves: one that has
// become silent, one that is back, or a time in which they had no majority. Only such
// changes are proposed. Times are as State.Elapsed counts; no decision uses them.
type Attendance struct {
	Silent string     `json:"silent,omitempty"` // this witness does not answer, since Since
	Back   string     `json:"back,omitempty"`   // this one answers again
	Since  entry.Time `json:"since,omitempty"`  // 0: it has not been heard by this leader at all
	Alive  int        `json:"alive,omitempty"`  // witnesses with a vote that answer
	Voters int        `json:"voters,omitempty"`

	Without *entry.QuorumGap `json:"without,omitempty"`
}

func (Attendance) CommandName() string { return "attendance" }

// SilentWitness is a witness that does not answer.
type SilentWitness struct {
	Name  string     `json:"name"`
	Since entry.Time `json:"since"`
}

// SilentSince returns since when a witness is known not to answer; ok is false for one
// that is not.
func (s *Roster) SilentSince(name string) (since entry.Time, ok bool) {
	for _, w := range s.Silent {
		if w.Name == name {
			return w.Since, true
		}
	}
	return 0, false
}

// excuse forgets that a witness was silent.
func (tx Tx) excuse(name string) {
	tx.State.Silent = slices.DeleteFunc(slices.Clone(tx.State.Silent), func(w SilentWitness) bool { return w.Name == name })
}

func (tx Tx) attendance(c Attendance) {
	if g := c.Without; g != nil && g.To > g.From && g.From >= tx.State.Majority && g.To <= tx.State.Elapsed().Add(time.Second) {
		tx.State.Majority = g.To
		text := message.New("witness.quorum-lost",
			"gap_seconds", g.To.Sub(g.From), "started_at", tx.clockAt(g.From), "ended_at", tx.clockAt(g.To))
		if b := tx.State.Blackout; b != nil && b.QuorumGap == *g {
			text = message.New("witness.blackout", "ended_at", tx.clockAt(g.To), "gap_seconds", g.To.Sub(g.From))
		}
		tx.Emit(entry.Event{Kind: "no-quorum", Severity: entry.SeverityAlert, Message: text})
	}
	if c.Silent != "" && tx.State.WitnessRemovalIndex(c.Silent) == 0 {
		tx.silent(&c)
	}
	if since, ok := tx.State.SilentSince(c.Back); ok {
		tx.excuse(c.Back)
		tx.Emit(entry.Event{
			Kind: "witness-reachable",
			Message: message.New("witness.reachable",
				"witness", c.Back, "after", tx.age(since), "quorum", c.present()),
		})
	}
}

func (tx Tx) silent(c *Attendance) {
	if _, known := tx.State.SilentSince(c.Silent); known {
		return
	}
	since := c.Since
	if since <= 0 || since > tx.State.Elapsed() {
		since = tx.State.Elapsed()
	}
	tx.State.Silent = append(slices.Clone(tx.State.Silent), SilentWitness{Name: c.Silent, Since: since})
	tx.Emit(entry.Event{
		Kind: "witness-unreachable", Severity: entry.SeverityWarn,
		Message: message.New("witness.unreachable",
			"witness", c.Silent, "last_seen_at", tx.clockAt(since), "quorum", c.present()),
	})
}

// present counts the witnesses, and says what that means.
func (c *Attendance) present() message.Message {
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
