package etcdapi

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// Node is the part of the Raft node that a [RaftBackend] needs.
type Node interface {
	State() *witness.State
	// Changed is closed by every log entry, because a client may be waiting for any of them.
	Changed() <-chan struct{}
	Propose(ctx context.Context, cmd entry.Command) (witness.Result, error)
	Barrier(ctx context.Context) error
	KeepAlive(ctx context.Context, id int64) (ttl int64, err error)
	TimeToLive(ctx context.Context, id int64) (remaining, granted int64, err error)
	TransferLeadership(ctx context.Context, name string) error
	Leader() (name string, id uint64)
	MemberID() uint64
	IsStale() bool
}

// RaftBackend is the [Backend] of a witness. It turns calls into commands in the Raft log, and
// translates the errors of the log into those that Backend defines.
type RaftBackend struct {
	Node
	// Voters returns the voting witnesses in a fixed order.
	Voters func() []Member

	// Name and Site are those of this witness; Site may be empty. View returns the witnesses that
	// are alive. Without View, no standby is moved to another witness.
	Name string
	Site string
	View func() witness.View
}

// Members returns the voting witnesses.
func (e *RaftBackend) Members() []Member { return e.Voters() }

var _ Backend = (*RaftBackend)(nil)

// Store returns the key-value store of the newest applied state.
func (e *RaftBackend) Store() *kv.Store { return e.State().KV }

// Barrier waits until this witness has applied every write that was acknowledged before the call.
func (e *RaftBackend) Barrier(ctx context.Context) error {
	return translateRaftError(e.Node.Barrier(ctx))
}

// maybeDelayedKey marks the context of a request that may be much older than it seems, because this
// witness was paused or had no leader.
type maybeDelayedKey struct{}

// Txn commits a transaction to the Raft log, and returns its result once this witness has applied
// it.
//
// A transaction in which a primary releases its leader key is at first only announced, which stops
// the renewals of its lease. A second entry deletes the key, and a third makes the lease renewable
// again. Each is proposed only while the request is recent, because a Patroni that has given up
// waiting may start PostgreSQL again.
func (e *RaftBackend) Txn(ctx context.Context, t kv.TxnRequest) (kv.TxnResult, error) {
	arrived := time.Now()
	ageKnown := ctx.Value(maybeDelayedKey{}) == nil
	// Remote marks a request from a client, which may have stopped waiting for it. The source
	// address and the allowed members let the state machine check for which member the client acts.
	cmd := cluster.Txn{Req: t, Remote: true, SourceAddress: host.CanonicalAddress(remoteAddrOf(ctx))}
	if acc := accountOf(ctx); acc != nil {
		cmd.AllowedMembers = acc.allowedMembers
	}
	res, err := e.proposeAndWait(ctx, cmd)

	// The release of a leader key takes further entries, and each requires that the client has not
	// given up. See cluster.ReleaseTimeout.
	isPrompt := func() bool {
		return ageKnown && ctx.Err() == nil && time.Since(arrived) <= cluster.ReleaseTimeout
	}
	isAnnounced := res.Err != nil && res.Err.Rule == cluster.RuleReleaseAnnounced
	if isAnnounced && isPrompt() {
		cmd.AnnouncedIndex = res.Index
		if res, err = e.proposeAndWait(ctx, cmd); err == nil && isPrompt() {
			// If this entry is lost, the client only has to create a new lease, so the error is
			// ignored.
			_, _ = e.Propose(ctx, cluster.ReleaseDone{Index: res.Index})
		}
	}
	if err != nil {
		return kv.TxnResult{}, err
	}
	return *res.Txn, nil
}

// Compact discards the history before a revision on all witnesses.
func (e *RaftBackend) Compact(ctx context.Context, rev int64) error {
	_, err := e.proposeAndWait(ctx, cluster.Compact{Rev: rev})
	return err
}

// Grant creates a lease, with a random ID if id is 0. It returns the ID and the granted TTL in
// seconds. The TTL is raised to a minimum that outlasts a Raft election.
func (e *RaftBackend) Grant(ctx context.Context, id, ttl int64, owner string) (int64, int64, error) {
	if id == 0 {
		id = newLeaseID()
	}
	grant := cluster.LeaseGrant{ID: id, TTL: ttl, Owner: owner}
	if _, err := e.proposeAndWait(ctx, grant); err != nil {
		return 0, 0, err
	}
	lease, ok := e.State().KV.Lease(id)
	if !ok {
		return 0, 0, kv.ErrLeaseNotFound // The lease has already ended again.
	}
	return id, lease.TTL, nil
}

// newLeaseID returns a random lease ID. It is positive, like those of etcd.
func newLeaseID() int64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // rand.Read never fails.
	return int64(binary.LittleEndian.Uint64(b[:])&(1<<62-1)) | 1<<40
}

// Revoke ends a lease through the Raft log.
func (e *RaftBackend) Revoke(ctx context.Context, id int64) error {
	_, err := e.proposeAndWait(ctx, cluster.LeaseRevoke{ID: id})
	return err
}

// KeepAlive renews a lease at the Raft leader. It returns the TTL in seconds, or 0 if the lease has
// ended.
func (e *RaftBackend) KeepAlive(ctx context.Context, id int64) (int64, error) {
	ttl, err := e.Node.KeepAlive(ctx, id)
	return ttl, translateRaftError(err)
}

// IsBeingFenced reports whether the primary that held a lease is being powered off.
func (e *RaftBackend) IsBeingFenced(id int64) bool { return e.State().IsFencingPrimary(id) }

// TimeToLive returns the remaining seconds of a lease, or kv.ErrLeaseNotFound.
func (e *RaftBackend) TimeToLive(ctx context.Context, id int64) (int64, error) {
	left, _, err := e.Node.TimeToLive(ctx, id)
	if err == nil && left < 0 {
		return 0, kv.ErrLeaseNotFound
	}
	return left, translateRaftError(err)
}

// MoveLeader transfers the Raft leadership to the witness with that ID, and waits until this
// witness knows it as the leader.
func (e *RaftBackend) MoveLeader(ctx context.Context, id uint64) error {
	name := ""
	for _, m := range e.Voters() {
		if m.ID == id {
			name = m.Name
		}
	}
	if name == "" {
		return fmt.Errorf("no voting witness has the ID %x. The witness may have just been removed", id)
	}
	if err := e.TransferLeadership(ctx, name); err != nil {
		return translateRaftError(err)
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		if _, leader := e.Leader(); leader == id {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}

// Identity returns the ID of the witness cluster and the ID of this witness.
func (e *RaftBackend) Identity() Identity {
	return Identity{ClusterID: e.State().ClusterID, MemberID: e.MemberID()}
}

// Status returns the local view of the Raft cluster. A witness whose state is stale reports that it
// has no leader.
func (e *RaftBackend) Status() Status {
	s := e.State()
	_, leader := e.Leader()
	return Status{
		Term: s.Term, AppliedIndex: s.Index, LeaderID: leader,
		HasLeader: leader != 0 && !e.IsStale(),
	}
}

// proposeAndWait commits a command and waits until this witness has applied it, so that the
// client's next local read sees it.
func (e *RaftBackend) proposeAndWait(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	res, err := e.Propose(ctx, cmd)
	if err != nil {
		return res, translateRaftError(err)
	}
	for changed := e.Changed(); e.State().Index < res.Index; changed = e.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return res, ctx.Err()
		}
	}
	return res, nil
}

// translateRaftError converts an error of the Raft log to ErrNoLeader or ErrLeaderKeyProtected
// where one of them applies. It returns other errors unchanged.
func translateRaftError(err error) error {
	entryErr, ok := errors.AsType[*entry.Error](err)
	if !ok {
		return err
	}
	switch entryErr.Code {
	case entry.CodeNoQuorum:
		return fmt.Errorf("%w: %s", ErrNoLeader, entryErr.Msg)
	case entry.CodeLeaderKeyProtected:
		return fmt.Errorf("%w: %s", ErrLeaderKeyProtected, strings.TrimSpace(entryErr.Error()))
	}
	return err // Errors of the key space already match the sentinel errors of package kv.
}
