package witness

import (
	"context"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// Node is one witness's interface to the Raft log. Adapters, the packages that do I/O, use the log
// only through it. Package consensus implements it for witnessd, and package memlog for tests.
type Node interface {
	// Name returns the name of this witness.
	Name() string
	// State returns the state after the last entry that was applied here.
	State() *State
	// Changed returns a channel that is closed when a newer state than the current one is
	// published. Call Changed before State, or a change between the two calls is missed. Routine
	// client traffic (writes and leases that cause no event and change no DNS response or route)
	// need not close the channel.
	Changed() <-chan struct{}
	// View returns the state together with the cluster time and the reachable witnesses.
	View() View
	// ElapsedAt returns the value of [State.Elapsed] at the time t on this process's clock.
	ElapsedAt(t time.Time) entry.Time

	// Leader returns the Raft leader as far as this witness knows. The name is "" if none is known.
	Leader() (name string, id uint64)
	// IsLeader reports whether this witness believes that it is the leader. The result may be out
	// of date. Use VerifyLeader to be certain.
	IsLeader() bool
	// VerifyLeader returns nil only if a quorum has confirmed, after the call began, that this
	// witness is the leader.
	VerifyLeader(ctx context.Context) error
	// Barrier returns nil once the local state includes every entry that was acknowledged before
	// the call. It returns [entry.ErrNoQuorum] if there is no leader.
	Barrier(ctx context.Context) error
	// SinceRenewal returns how long ago a lease was renewed or its timer was started. Only the
	// leader tracks this, so the second result is false on other witnesses. It is also false shortly
	// after the leader has lost contact with the majority.
	SinceRenewal(lease int64) (time.Duration, bool)
	// LastRenewal is like SinceRenewal, but counts only renewals by a client under this leader.
	LastRenewal(lease int64) (time.Duration, bool)

	// Renew renews at least one lease, and returns the TTLs in seconds. The TTL is 0 if a lease has
	// ended. When it returns, State is as recent as after a Barrier.
	Renew(ctx context.Context, leases ...int64) (ttls []int64, err error)

	// Propose commits a command through the current leader. An error in the result is also returned
	// as the error.
	//
	// The command is never sent twice. After a no-quorum error other than [entry.ErrNoQuorum]
	// itself, it is unknown whether the command was applied.
	Propose(ctx context.Context, c entry.Command) (Result, error)
	// ProposeLocal is like Propose, for commands that only the leader may issue. It fails if this
	// witness is not the leader, or has recently lost contact with the majority.
	ProposeLocal(ctx context.Context, c entry.Command) (Result, error)
	// Call calls a method on the named witness, which may be this one, without using the Raft log.
	Call(ctx context.Context, node, method string, req []byte) ([]byte, error)
}
