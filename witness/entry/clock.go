package entry

import (
	"time"

	"github.com/quorate/quorate/witness/message"
)

// Elapsed returns the time since the first entry, including the periods without a Raft leader.
// Durations in reports are based on it. Leases and rules use Now instead, which stands still
// without a leader, because no client could renew a lease then.
func (s *Log) Elapsed() Time { return s.Now.Add(s.Leaderless) }

// Noop is a command that only advances the position in the log. The leader proposes one after an
// election, so that its term becomes visible in the state.
type Noop struct {
	// Leaderless is the total time without a Raft leader since the first entry of the log. See
	// [Log.Elapsed]. Only a new leader sets it.
	Leaderless time.Duration `json:"leaderless,omitempty"`
	// Blackout is true if no witness ran for the whole period without a leader, so that its length
	// is known only from a wall clock.
	Blackout bool `json:"blackout,omitempty"`
}

// CommandName implements [Command].
func (Noop) CommandName() string { return "touch" }

// applyNoop records the time without a leader that a new leader reports, as measured by the
// monotonic clocks of the witnesses that kept running. The total only increases, so an entry that
// is proposed twice counts once.
func (tx *Tx) applyNoop(c Noop) {
	if c.Leaderless <= tx.State.Leaderless {
		return
	}
	before := tx.State.Elapsed()
	tx.State.Leaderless = c.Leaderless
	if c.Blackout {
		tx.State.Blackout = &Blackout{
			QuorumGap:  QuorumGap{From: before, To: tx.State.Elapsed()},
			Leaderless: c.Leaderless,
		}
	}
}

// QuorumGap is a period in which the witnesses had no quorum, and could therefore decide nothing.
// Both ends are in terms of [Log.Elapsed].
type QuorumGap struct {
	From Time `json:"from,omitempty"` // From is 0 if the reporting witness did not observe the start.
	To   Time `json:"to"`
}

// Blackout is a period in which no witness was running. Its length is known only from wall clocks,
// which may be wrong or may have stopped too.
type Blackout struct {
	QuorumGap                // The gap starts at the last entry before the blackout.
	Leaderless time.Duration `json:"leaderless"` // The value of Log.Leaderless after the blackout.
}

// Spans reports whether the blackout ended after from, and no later than to. It returns false if b
// is nil.
func (b *Blackout) Spans(from, to Time) bool { return b != nil && from < b.To && b.To <= to }

// MaxLeaderlessDelay is how long the witnesses may be without a Raft leader between a request and
// the start of its execution. After a few seconds at most, the author has been told that the
// outcome is unknown. A request that ran later would act on a different situation than the author
// saw. Cluster time stands still without a leader, so the limit applies to [Log.Leaderless].
const MaxLeaderlessDelay = 5 * time.Second

// LeaderlessTooLong reports whether a request is too old to start, because the witnesses have been
// without a leader for more than [MaxLeaderlessDelay] since it was made. before is the value of
// [Log.Leaderless] at the time of the request. A new leader knows the current value from its first
// entry on.
//
// A blackout always counts as too long, whatever the clocks show. absence describes an outage that
// was too long.
func (s *Log) LeaderlessTooLong(before time.Duration) (absence message.Message, yes bool) {
	if s.HadBlackoutSince(before) {
		return message.New("log.blackout"), true
	}
	gap := s.Leaderless - before
	if gap <= MaxLeaderlessDelay {
		return message.None, false
	}
	return message.New("log.no-quorum", "gap_seconds", gap), true
}

// HadBlackoutSince reports whether all witnesses have been down at the same time since
// [Log.Leaderless] had the value before.
func (s *Log) HadBlackoutSince(before time.Duration) bool {
	return s.Blackout != nil && before < s.Blackout.Leaderless
}
