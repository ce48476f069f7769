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

// api holds the state and the dependencies that all etcd services of one Server share.
type api struct {
	backend Backend
	leader  *leaderMonitor
	log     *slog.Logger
	limits  Limits

	// accounts authenticates clients. While access control is off, every call is allowed.
	accounts *accountResolver
	timeout  time.Duration // timeout bounds one request.
	// progressInterval is the time between progress notifications of a watch without events.
	progressInterval time.Duration

	state       func() *witness.State // state returns the replicated state. It may be nil.
	connLimiter *connlimit.Limiter
	sessions    *sessions
	index       watchIndex
	overload    overloadLimiter
	batcher     routineBatcher
	quotas      ownerQuotas
	// sharedWatchCount counts the watches of all clients that have no quota of their own.
	sharedWatchCount atomic.Int64

	// unauthenticatedRate limits the calls that need no credentials, per client network.
	unauthenticatedRate connlimit.RateLimiter
	// onDenied records a rejected call. It is never nil.
	onDenied func(who, reason, from string)
	// isStale reports whether a client may have been given permissions that this witness has not
	// applied yet. It may be nil.
	isStale func() bool
	// checkReplayed returns an error while a starting witness has not applied its Raft log. It may
	// be nil.
	checkReplayed func(context.Context) error
	// onRenewal is called when the Patroni on a host has renewed its lease. It may be nil.
	onRenewal func(host string, within time.Duration)

	stopping  <-chan struct{} // stopping is closed at shutdown, to end all streams.
	inService func() bool     // inService reports whether this witness may serve its state at all. It may be nil.
	readers   panics.Jobs     // readers tracks the goroutines that read client streams.
}

// headerAt returns a response header of this witness with the given store revision. Callers pass 0
// where etcd sends no revision.
func (a *api) headerAt(rev int64) *pb.ResponseHeader {
	id := a.backend.Identity()
	return &pb.ResponseHeader{
		ClusterId: id.ClusterID,
		MemberId:  id.MemberID,
		Revision:  rev,
		RaftTerm:  a.backend.Status().Term,
	}
}

// currentHeader returns a response header with the current store revision, for responses that have
// no revision of their own.
func (a *api) currentHeader() *pb.ResponseHeader { return a.headerAt(a.backend.Store().Revision()) }

// reportRejection reports that a call failed because of this witness, for example because of a
// quota or a timeout. The client's host is then not fenced for the missed renewal that may follow.
// A call that the client canceled itself is not reported.
func (a *api) reportRejection(ctx context.Context, acc *account, reason string) {
	if a.connLimiter.OnReject != nil && !errors.Is(ctx.Err(), context.Canceled) {
		a.connLimiter.OnReject(remoteAddrOf(ctx), acc.ownerName(), reason)
	}
}

// withRequestTimeout returns a context that bounds the duration of one request. Patroni waits 2.5 s
// (with two servers) or 3.3 s (with three) before it tries the next server.
func (a *api) withRequestTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, a.timeout)
}

// authSkippedKey marks the context of a call that was admitted without authentication, because no
// principal was configured at that time.
type authSkippedKey struct{}

// awaitLeader waits until there is a Raft leader, and returns ErrNoLeader if ctx ends first.
//
// A starting witness applies its Raft log only once it has a leader, and may then learn that access
// control is on. A call that was admitted without authentication must not proceed in that case. It
// also gets ErrNoLeader, so that the client retries and is authenticated.
func (a *api) awaitLeader(ctx context.Context) error {
	err := a.leader.waitForLeader(ctx)
	if err == nil && ctx.Value(authSkippedKey{}) != nil && a.accounts.isAuthEnabled() {
		return ErrNoLeader
	}
	return err
}

// runWithLeader waits for a Raft leader and then runs the operation, both within one request
// timeout. The caller must convert the error with toStatus.
func (a *api) runWithLeader(ctx context.Context, operation func(context.Context) error) error {
	ctx, cancel := a.withRequestTimeout(ctx)
	defer cancel()
	if err := a.awaitLeader(ctx); err != nil {
		return err
	}
	return operation(ctx)
}

// awaitReadBarrier waits until the local state contains all acknowledged writes, which makes the
// following read linearizable. A serializable read accepts stale data and does not wait. The error
// is a gRPC status.
func (a *api) awaitReadBarrier(ctx context.Context, serializable bool) error {
	if serializable {
		return nil
	}
	return toStatus(a.runWithLeader(ctx, a.backend.Barrier))
}

// prepareRead is awaitReadBarrier for reads of keys or leases. In addition, a witness that has had
// no leader for leaderGrace rejects even a serializable read at once, so that the client tries
// another witness.
func (a *api) prepareRead(ctx context.Context, serializable bool) error {
	if a.leader.isLost() {
		return toStatus(ErrNoLeader)
	}
	if serializable {
		return nil
	}
	ctx, cancel := a.withRequestTimeout(ctx)
	defer cancel()
	if err := a.leader.waitUnlessLost(ctx); err != nil {
		return toStatus(err)
	}
	return a.awaitReadBarrier(ctx, false)
}

// isKeyspaceFull reports whether the store exceeds its quota. While it does, requests that add data
// under that quota are rejected, and the NOSPACE alarm is active. The size is part of the
// replicated state, so all witnesses agree on it, and the alarm clears automatically when space is
// freed.
func (a *api) isKeyspaceFull() bool { return a.backend.Store().Size() > a.limits.QuotaBytes }

// gatewayNetwork is the network name in the gRPC peer address of calls that come through the JSON
// gateway.
const gatewayNetwork = "gateway"

// isFromGateway reports whether a call comes from a JSON client rather than a gRPC client.
func isFromGateway(ctx context.Context) bool {
	p, ok := peer.FromContext(ctx)
	return ok && p.Addr.Network() == gatewayNetwork
}
