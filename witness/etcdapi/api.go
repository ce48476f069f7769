package etcdapi

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/peer"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
)

// api is what the services share.
type api struct {
	backend Backend
	leader  *leaderWatch
	log     *slog.Logger
	limits  Limits

	authority *authority    // nil = everybody may do everything
	timeout   time.Duration // of one request
	progress  time.Duration // between progress notifications of a quiet watch

	state      func() *witness.State // may be nil
	lobby      *connlimit.Limiter
	sessions   *sessions
	index      watchIndex
	reports    reports
	usages     usages
	watchCount atomic.Int64 // of all who have no budget

	strangers connlimit.RateLimiter
	denied    func(who, reason, from string)
	behind    func() bool                             // may be nil
	replayed  func(context.Context) error             // may be nil
	renewed   func(host string, within time.Duration) // may be nil

	stopping  <-chan struct{} // closed when streams must end
	inService func() bool     // may be nil
	readers   panics.Jobs     // goroutines that read client streams
}

// header is that of a reply of this node. Revision is 0 where etcd sends none.
func (a *api) header(rev int64) *pb.ResponseHeader {
	id := a.backend.Identity()
	return &pb.ResponseHeader{ClusterId: id.ClusterID, MemberId: id.MemberID, Revision: rev, RaftTerm: a.backend.Status().Term}
}

// headerNow is the header of a reply that has no revision of its own.
func (a *api) headerNow() *pb.ResponseHeader { return a.header(a.backend.Store().Revision()) }

// turnAway owns up to a call that failed for a reason of this node, so that the silence of its client is not held against it.
func (a *api) turnAway(ctx context.Context, acc *account, why string) {
	if a.lobby.OnReject != nil && !errors.Is(ctx.Err(), context.Canceled) { // else the client has left by itself
		a.lobby.OnReject(connOf(ctx), acc.owner(), why)
	}
}

// limit bounds what one request may take. Patroni gives a node 2.5 s (two nodes) or
// 3.3 s (three nodes) before it tries the next.
func (a *api) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, a.timeout)
}

// uncheckedKey marks the context of a call that was let in because nobody was declared.
type uncheckedKey struct{}

// wait returns when there is a leader. A witness that starts reads its log only then, and may learn that clients have to
// say who they are: one that was not asked is sent away, and comes again.
func (a *api) wait(ctx context.Context) error {
	err := a.leader.wait(ctx)
	if err == nil && ctx.Value(uncheckedKey{}) != nil && a.authority.on() {
		return ErrNoLeader
	}
	return err
}

// led runs what needs a leader, within the time of one request. Its error is not yet a status.
func (a *api) led(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := a.limit(ctx)
	defer cancel()
	if err := a.wait(ctx); err != nil {
		return err
	}
	return do(ctx)
}

// before makes the local state fit for a read.
func (a *api) before(ctx context.Context, serializable bool) error {
	if serializable {
		return nil
	}
	return toStatus(a.led(ctx, a.backend.Barrier))
}

// beforeRead is before for a read of keys or leases. A witness that has had no leader for
// leaderGrace rejects even a serializable read at once, so that the client tries another witness.
func (a *api) beforeRead(ctx context.Context, serializable bool) error {
	if a.leader.isLost() {
		return toStatus(ErrNoLeader)
	}
	if serializable {
		return nil
	}
	ctx, cancel := a.limit(ctx)
	defer cancel()
	if err := a.leader.waitUnlessLost(ctx); err != nil {
		return toStatus(err)
	}
	return a.before(ctx, false)
}

// full says that the quota is used up: only what makes the key space smaller is
// served, and the alarm is on. Since the size is part of the replicated state, all
// nodes agree on it, and the alarm goes off by itself when there is room again.
func (a *api) full() bool { return a.backend.Store().Size() > a.limits.QuotaBytes }

// gatewayNetwork is the network of the peer of calls that come through the JSON gateway.
const gatewayNetwork = "gateway"

// fromGateway says whether a call comes from a JSON client.
func fromGateway(ctx context.Context) bool {
	p, ok := peer.FromContext(ctx)
	return ok && p.Addr.Network() == gatewayNetwork
}
