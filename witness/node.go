package witness

import (
	"context"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// Node is one witness's end of the replicated log: all that a shell knows of it. witnessd hands out
// the one of package raft, tests that of package memlog.
type Node interface {
	Name() string
	// State returns the state after the last entry that was applied here.
	State() *State
	// Changed is closed when a newer state than the one now returned by State is published. Take the
	// channel before the state, or a change between the two is missed. The routine of clients (writes
	// and leases that cause no event and change no DNS answer) need not close it.
	Changed() <-chan struct{}
	// View is the state together with cluster time and the witnesses alive.
	View() View
	// ElapsedAt is [State.Elapsed] at a moment of this process.
	ElapsedAt(t time.Time) entry.Time

	// Leader names the leader as far as it is known here, or "".
	Leader() (name string, id uint64)
	// IsLeader may be out of date; VerifyLeader is not.
	IsLeader() bool
	// VerifyLeader returns nil only if a quorum confirmed, after the call, that this node leads.
	VerifyLeader(ctx context.Context) error
	// Barrier returns nil once the local state is at least as new as every entry acknowledged
	// before the call; [ErrNoQuorum] without a leader.
	Barrier(ctx context.Context) error
	// SinceRenewal returns how long ago a lease was renewed or armed. Only a leader knows.
	SinceRenewal(lease int64) (time.Duration, bool)
	// LastRenewal is like SinceRenewal, but counts only renewals by a client under this leader.
	LastRenewal(lease int64) (time.Duration, bool)

	// Renew renews a lease and returns its TTL in seconds, or 0 if it is over. By then State is as new as after a Barrier.
	Renew(ctx context.Context, lease int64) (ttl int64, err error)

	// Propose commits a command through whoever leads. It is never sent twice, so after
	// a no-quorum error other than [entry.ErrNoQuorum] itself it may have been applied or not. An error in the result is returned as error, too.
	Propose(ctx context.Context, c entry.Command) (Result, error)
	// ProposeLocal is Propose for what only a leader may say: it fails on a node that does not lead.
	ProposeLocal(ctx context.Context, c entry.Command) (Result, error)
	// Call asks another witness, or this one, outside the log.
	Call(ctx context.Context, node, method string, req []byte) ([]byte, error)
}
