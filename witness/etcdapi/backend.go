package etcdapi

import (
	"context"
	"errors"

	"github.com/quorate/quorate/witness/kv"
)

// Backend is the replicated state behind the API. All methods are safe for concurrent use. Methods
// that take a context return soon after the context ends.
//
// In addition to the errors named below, methods return the errors of package kv when the state
// machine rejects a request. They return [ErrNoLeader] if no Raft leader was reachable, or if the
// leader could not verify its leadership. An operation that failed in any other way may or may not
// have taken effect, so it is reported to the client and never retried.
type Backend interface {
	// Store returns the newest state that this witness has applied. It never returns an older state
	// than an earlier call did.
	Store() *kv.Store
	// Changed returns a channel that is closed when the next state is applied. Call it before
	// Store, or a change between the two calls is missed.
	Changed() <-chan struct{}
	// Barrier waits until Store contains every write that any witness acknowledged before the call.
	// Linearizable reads depend on it.
	Barrier(ctx context.Context) error

	// Txn runs a transaction on the replicated state, and returns after this witness has applied
	// it. The request must be valid within kv.DefaultLimits. Txn returns the errors of
	// kv.Store.Txn, or ErrLeaderKeyProtected.
	Txn(ctx context.Context, t kv.TxnRequest) (kv.TxnResult, error)
	// Compact discards the history before a revision; see kv.Store.Compact.
	Compact(ctx context.Context, rev int64) error

	// Grant creates a lease and returns its ID and its TTL in seconds, which may be longer than
	// requested. If id is 0, the Backend chooses an ID. Grant can fail with kv.ErrLeaseExists or
	// kv.ErrLeaseTTLTooLarge.
	Grant(ctx context.Context, id, ttl int64, owner string) (grantedID, grantedTTL int64, err error)
	// Revoke ends a lease and deletes its keys. It can fail with kv.ErrLeaseNotFound or
	// ErrLeaderKeyProtected.
	Revoke(ctx context.Context, id int64) error
	// KeepAlive renews a lease and returns its TTL in seconds. The TTL is 0 if the lease does not
	// exist or is dead (expired or revoked, with its keys still present). The Raft leader must have
	// verified its leadership after the call started.
	KeepAlive(ctx context.Context, id int64) (ttl int64, err error)
	// IsBeingFenced reports whether a dead lease belongs to a primary whose host is being powered
	// off now. A primary that is not being fenced may return with a new lease.
	IsBeingFenced(id int64) bool
	// TimeToLive returns the remaining seconds of a lease, which are at least 0. It can fail with
	// kv.ErrLeaseNotFound.
	TimeToLive(ctx context.Context, id int64) (remaining int64, err error)

	// MoveLeader transfers the Raft leadership to the witness with that ID, which must be one of
	// Members. It returns when this witness knows the new leader.
	MoveLeader(ctx context.Context, id uint64) error

	// Identity returns the IDs of this witness. They never change.
	Identity() Identity
	// Status returns this witness's current view of the Raft cluster. The call is cheap.
	Status() Status
	// Members returns all voting witnesses in a fixed order.
	Members() []Member
}

// Identity identifies a witness in etcd's terms. Both IDs are non-zero, and ClusterID is the same
// on all witnesses.
type Identity struct {
	ClusterID, MemberID uint64
}

// Status is one witness's view of the Raft cluster.
type Status struct {
	// Term is the Raft term of the last applied log entry. It never decreases, and a candidate does
	// not raise it, because Patroni compares the terms of servers to detect stale ones.
	Term uint64
	// AppliedIndex is the log index of the last applied entry.
	AppliedIndex uint64
	// LeaderID is the MemberID of the leader, 0 if there is none.
	LeaderID uint64
	// HasLeader is true if this witness is the leader, or has heard from the leader within an
	// election timeout.
	HasLeader bool
}

// Member is a witness as it appears in etcd's member list. Clients must be able to reach
// ClientURLs, because Patroni replaces its configured host list with them.
type Member struct {
	ID         uint64
	Name       string
	ClientURLs []string
	PeerURLs   []string
}

var (
	// ErrNoLeader means that there is no Raft leader, or that this witness cannot reach it.
	ErrNoLeader = errors.New("no leader")
	// ErrLeaderKeyProtected means that a change would give the leader key of a protected cluster to
	// a member that is being fenced or that was never promoted. The leader key is the etcd key that
	// names the primary. Errors that wrap this one contain an explanation for the operator.
	ErrLeaderKeyProtected = errors.New("the witnesses rejected the change")
)
