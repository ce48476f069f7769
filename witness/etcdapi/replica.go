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

// Node is what a [Replica] needs of the replicated log.
type Node interface {
	State() *witness.State
	Changed() <-chan struct{} // closed by every entry: a client may wait for any
	Propose(ctx context.Context, cmd entry.Command) (witness.Result, error)
	Barrier(ctx context.Context) error
	KeepAlive(ctx context.Context, id int64) (ttl int64, err error)
	TimeToLive(ctx context.Context, id int64) (remaining, granted int64, err error)
	TransferLeadership(ctx context.Context, name string) error
	Leader() (name string, id uint64)
	MemberID() uint64
	IsStale() bool
}

// RaftBackend is the [Backend] of a witness: it turns calls into commands of the log, and its errors into those of etcd.
type RaftBackend struct {
	Node
	Voters func() []Member

	// Name and Site are those of this witness; Site may be empty. View returns the witnesses that are
	// alive. Without View, no standby is moved to another witness.
	Name string
	Site string
	View func() witness.View
}

func (e *RaftBackend) Members() []Member { return e.Voters() }

var _ Backend = (*RaftBackend)(nil)

func (e *RaftBackend) Store() *kv.Store { return e.State().KV }

func (e *RaftBackend) Barrier(ctx context.Context) error { return logError(e.Node.Barrier(ctx)) }

// waitedKey marks the context of a request that may be much older than it seems, because this
// witness was paused or had no leader.
type waitedKey struct{}

func (e *RaftBackend) Txn(ctx context.Context, t kv.TxnRequest) (kv.TxnResult, error) {
	arrived := time.Now()
	ageKnown := ctx.Value(waitedKey{}) == nil
	cmd := cluster.Txn{Req: t, Remote: true, SourceAddress: host.CanonicalAddress(connOf(ctx))}
	if acc := accountOf(ctx); acc != nil {
		cmd.AllowedMembers = acc.members
	}
	res, err := e.propose(ctx, cmd)

	// The release of a leader key takes further entries, and each requires that the client has not
	// given up. See cluster.ReleaseTimeout.
	isPrompt := func() bool {
		return ageKnown && ctx.Err() == nil && time.Since(arrived) <= cluster.ReleaseTimeout
	}
	isAnnounced := res.Err != nil && res.Err.Rule == cluster.RuleReleaseAnnounced
	if isAnnounced && isPrompt() {
		cmd.AnnouncedIndex = res.Index
		if res, err = e.propose(ctx, cmd); err == nil && isPrompt() {
			// Without this entry the client only has to take a new lease, so its error is dropped.
			_, _ = e.Propose(ctx, cluster.ReleaseDone{Index: res.Index})
		}
	}
	if err != nil {
		return kv.TxnResult{}, err
	}
	return *res.Txn, nil
}

func (e *RaftBackend) Compact(ctx context.Context, rev int64) error {
	_, err := e.propose(ctx, cluster.Compact{Rev: rev})
	return err
}

// Grant makes a lease. The TTL has the floor that an election needs.
func (e *RaftBackend) Grant(ctx context.Context, id, ttl int64, owner string) (int64, int64, error) {
	if id == 0 {
		id = newLeaseID()
	}
	grant := cluster.LeaseGrant{ID: id, TTL: ttl, Owner: owner}
	if _, err := e.propose(ctx, grant); err != nil {
		return 0, 0, err
	}
	lease, ok := e.State().KV.Lease(id)
	if !ok {
		return 0, 0, kv.ErrLeaseNotFound // it ended within the same moment
	}
	return id, lease.TTL, nil
}

// newLeaseID returns a positive random id, as etcd's own are.
func newLeaseID() int64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // it never fails
	return int64(binary.LittleEndian.Uint64(b[:])&(1<<62-1)) | 1<<40
}

func (e *RaftBackend) Revoke(ctx context.Context, id int64) error {
	_, err := e.propose(ctx, cluster.LeaseRevoke{ID: id})
	return err
}

func (e *RaftBackend) KeepAlive(ctx context.Context, id int64) (int64, error) {
	ttl, err := e.Node.KeepAlive(ctx, id)
	return ttl, logError(err)
}

// IsBeingFenced says whether the holder that lived by a lease is being powered off.
func (e *RaftBackend) IsBeingFenced(id int64) bool { return e.State().IsFencingPrimary(id) }

func (e *RaftBackend) TimeToLive(ctx context.Context, id int64) (int64, error) {
	left, _, err := e.Node.TimeToLive(ctx, id)
	if err == nil && left < 0 {
		return 0, kv.ErrLeaseNotFound
	}
	return left, logError(err)
}

// MoveLeader hands leadership to the witness with that id.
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
		return logError(err)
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

func (e *RaftBackend) Identity() Identity {
	return Identity{ClusterID: e.State().ClusterID, MemberID: e.MemberID()}
}

func (e *RaftBackend) Status() Status {
	s := e.State()
	_, leader := e.Leader()
	return Status{
		Term: s.Term, AppliedIndex: s.Index, LeaderID: leader,
		HasLeader: leader != 0 && !e.IsStale(),
	}
}

// propose commits a command and returns once it is applied here too, so that
// the client's next local read sees it.
func (e *RaftBackend) propose(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	res, err := e.Propose(ctx, cmd)
	if err != nil {
		return res, logError(err)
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

// logError puts an error of the log into the words of the etcd API.
func logError(err error) error {
	we, ok := errors.AsType[*entry.Error](err)
	if !ok {
		return err
	}
	switch we.Code {
	case entry.CodeNoQuorum:
		return fmt.Errorf("%w: %s", ErrNoLeader, we.Msg)
	case entry.CodeGuarded:
		return fmt.Errorf("%w: %s", ErrLeaderKeyProtected, strings.TrimSpace(we.Error()))
	}
	return err // errors of the key space match their kv sentinels as they are
}
