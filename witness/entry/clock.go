package entry

import (
	"time"

	"github.com/quorate/quorate/witness/message"
)

// Elapsed is the time that has passed since the first entry, also while nobody
// led. It is what durations in reports are made of. Leases and rules live by Now,
// which stands still without a leader: nobody could renew anything then.
func (s *Log) Elapsed() Time { return s.Now.Add(s.Leaderless) }

// Noop records that a node asks for nothing but the current position;
// the leader proposes one after an election so that its term is visible.
type Noop struct {
	// Leaderless is how long nobody led until then, since the first entry of
	// the log; see State.Elapsed. Only a new leader says so.
	Leaderless time.Duration `json:"leaderless,omitempty"`
	// Blackout: no witness ran all the time, so only a wall clock says how long it was.
	Blackout bool `json:"blackout,omitempty"`
}

func (Noop) CommandName() string { return "touch" }

// touch takes what a new leader knows of the time before its election: by the
// monotonic clocks of the witnesses that ran on. It only rises, so an entry that
// is proposed twice counts once.
func (tx *Tx) touch(c Noop) {
	if c.Leaderless <= tx.State.Leaderless {
		return
	}
	before := tx.State.Elapsed()
	tx.State.Leaderless = c.Leaderless
	if c.Blackout {
		tx.State.Blackout = &Blackout{QuorumGap: QuorumGap{From: before, To: tx.State.Elapsed()}, Leaderless: c.Leaderless}
	}
}

// QuorumGap is a time in which the witnesses had no majority, so that nothing was decided.
type QuorumGap struct {
	From Time `json:"from,omitempty"` // 0: whoever says so was not there when it began
	To   Time `json:"to"`
}

// Blackout is a time in which no witness ran. Nobody measured it: wall clocks say how
// long it was, and they may be wrong, or have stood still as well.
type Blackout struct {
	QuorumGap                // from the last entry before it
	Leaderless time.Duration `json:"leaderless"` // State.Leaderless after it
}

// Spans says whether the time between two moments contains a blackout.
func (b *Blackout) Spans(from, to Time) bool { return b != nil && from < b.To && b.To <= to }

// MaxLeaderlessDelay is how long the witnesses may be without a leader between an order and
// its beginning. Whoever gave it was answered that nobody can say what becomes of it,
// at the latest after a few seconds; an order that is carried out later hits another
// situation than the one that it was meant for. Cluster time stands still meanwhile,
// so the time without a leader is what counts.
const MaxLeaderlessDelay = 5 * time.Second

// LeaderlessTooLong says whether nobody waits any more for what was ordered when the time without
// a leader was before. A new leader knows that time from its first entry on.
// After a blackout nobody waits, and no clock has to say so.
func (s *Log) LeaderlessTooLong(before time.Duration) (absence message.Message, yes bool) {
	if s.HadBlackoutSince(before) {
		return message.New("log.blackout"), true
	}
	gap := s.Leaderless - before
	return message.New("log.no-quorum", "gap_seconds", gap), gap > MaxLeaderlessDelay
}

// HadBlackoutSince says whether all witnesses were off at once since the time without a leader was before.
func (s *Log) HadBlackoutSince(before time.Duration) bool {
	return s.Blackout != nil && before < s.Blackout.Leaderless
}
