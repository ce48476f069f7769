package etcdapi

import (
	"context"
	"errors"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/kv"
)

// leaseService implements etcd's Lease service.
type leaseService struct {
	pb.UnimplementedLeaseServer
	*api

	sources renewalSources
}

// LeaseGrant creates a lease that the caller owns, if the caller's lease quota allows that. The
// request of a JSON client (Patroni) also needs a slot of the overload limiter, which limits how
// many low-priority requests run at once, so that lease renewals stay fast.
func (l *leaseService) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if !l.hasLeaseQuota(accountOf(ctx)) {
		l.reportRejection(ctx, accountOf(ctx), "the host already has the maximum number of leases")
		l.onDenied(accountOf(ctx).ownerName(), "too many leases", remoteIPOf(ctx))
		return nil, rpctypes.ErrGRPCNoSpace
	}
	if isFromGateway(ctx) {
		if err := l.overload.acquireGrantSlot(ctx); err != nil {
			l.reportRejection(ctx, accountOf(ctx), "the witness was too busy to create an etcd lease")
			return nil, err
		}
		defer l.overload.releaseGrantSlot()
	}
	ctx, cancel := l.withRequestTimeout(ctx)
	defer cancel()
	if err := l.awaitLeader(ctx); err != nil {
		return nil, toStatus(err)
	}
	id, ttl, err := l.backend.Grant(ctx, r.ID, r.TTL, accountOf(ctx).ownerName())
	if err != nil {
		return nil, toStatus(err)
	}
	return &pb.LeaseGrantResponse{Header: l.currentHeader(), ID: id, TTL: ttl}, nil
}

// LeaseRevoke ends a lease through the Raft log.
func (l *leaseService) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	if err := l.runWithLeader(ctx, func(ctx context.Context) error { return l.backend.Revoke(ctx, r.ID) }); err != nil {
		return nil, toStatus(err)
	}
	return &pb.LeaseRevokeResponse{Header: l.currentHeader()}, nil
}

// maxConcurrentRenewals is how many renewals of one stream may wait concurrently for the Raft
// leader to verify its leadership. With sequential renewals, a client with a thousand leases would
// lose them as soon as a verification takes a few milliseconds.
const maxConcurrentRenewals = 64

// renewalResult is the outcome of one renewal request.
type renewalResult struct {
	res *pb.LeaseKeepAliveResponse
	err error
}

// LeaseKeepAlive renews leases concurrently, and sends the responses in the order of the requests.
// A JSON client sends one request, half-closes the stream, and expects the stream to end after the
// response.
func (l *leaseService) LeaseKeepAlive(
	stream grpc.BidiStreamingServer[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse],
) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	renewals := make(chan chan renewalResult, maxConcurrentRenewals)
	l.readers.Go(func() { l.readRenewals(ctx, stream, renewals) })
	for done := range renewals {
		r := <-done
		if r.err != nil {
			return r.err
		}
		if err := stream.Send(r.res); err != nil {
			return err
		}
	}
	return ctx.Err() // The error is nil if the client has closed its side of the stream.
}

// readRenewals receives renewal requests, applies the rate limit, and starts a goroutine for each
// request. It sends one result channel per request to results, in the order of the requests. It
// closes results when the client stops sending or an error occurs.
func (l *leaseService) readRenewals(
	ctx context.Context,
	stream grpc.BidiStreamingServer[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse],
	results chan<- chan renewalResult,
) {
	defer close(results)
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return
		}
		done := make(chan renewalResult, 1)
		select {
		case results <- done:
		case <-ctx.Done():
			return
		}
		if err == nil {
			err = panics.Try(func() error { return l.throttleRequest(ctx, accountOf(ctx), req) })
		}
		if err != nil {
			done <- renewalResult{err: err}
			return
		}
		l.readers.Go(func() {
			var r renewalResult
			if err := panics.Catch(func() { r.res, r.err = l.renewLease(ctx, req.ID) }); err != nil {
				r.err = toStatus(err)
			}
			done <- r
		})
	}
}

// renewLease renews one lease. If the lease no longer exists, the TTL in the response is 0, which
// JSON omits.
//
// A dead lease (expired or revoked, with its keys still present) is a special case while its
// primary is being fenced. Patroni 3.0.2 reacts to a missing TTL by creating a new lease and
// putting `leader` in the same step. In contrast, an error that it does not retry ends its leader
// update at once, and it demotes itself, even in failsafe mode. JSON clients therefore get NotFound
// in this case. If the primary is not being fenced, that put is how it recovers, so the missing TTL
// is correct.
//
// gRPC clients get TTL 0 in both cases, because an error would end the renewals of all leases on
// the stream.
func (l *leaseService) renewLease(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error) {
	ctx, cancel := l.withRequestTimeout(ctx)
	defer cancel()
	if err := l.awaitLeader(ctx); err != nil {
		return nil, toStatus(err)
	}
	// If this renewal turns out to be slow under overload, Patroni's status updates are paused for
	// a moment.
	defer l.overload.recordRenewal(time.Now())
	// If the lease does not exist, authorizeRenewal replaces id with an ID that is never granted.
	// The response must still have the ID that the client sent.
	requestedID := id
	if err := l.authorizeRenewal(ctx, &id); err != nil {
		return nil, err
	}
	// Only the member itself may renew the lease of a Patroni member. Any other client is told that
	// the lease is gone.
	if refusal := l.admitRenewal(ctx, id); refusal != nil {
		l.onDenied(accountOf(ctx).ownerName(), refusal.Msg, remoteIPOf(ctx))
		if isFromGateway(ctx) {
			return nil, rpctypes.ErrGRPCLeaseNotFound
		}
		return &pb.LeaseKeepAliveResponse{Header: l.currentHeader(), ID: requestedID}, nil
	}
	if isFromGateway(ctx) {
		l.batcher.wait(ctx)
	}
	// The header is created first, because its revision must not be newer than the confirmation of
	// the lease.
	res := &pb.LeaseKeepAliveResponse{Header: l.currentHeader(), ID: requestedID}
	ttl, err := l.backend.KeepAlive(ctx, id)
	if err != nil && !errors.Is(err, kv.ErrLeaseNotFound) {
		if ctx.Err() != nil {
			l.reportRejection(ctx, accountOf(ctx), "the host's etcd lease renewal timed out on the witness")
		}
		return nil, toStatus(err)
	}
	if ttl == 0 && isFromGateway(ctx) {
		// The Raft leader may know that the lease is dead before this witness does.
		if err := l.backend.Barrier(ctx); err != nil {
			return nil, toStatus(err)
		}
		if lease, ok := l.backend.Store().Lease(id); ok && lease.Dead && l.backend.IsBeingFenced(id) {
			return nil, rpctypes.ErrGRPCLeaseNotFound
		}
	}
	res.TTL = ttl
	return res, nil
}

// LeaseTimeToLive returns the remaining seconds of a lease, and its keys if they are requested. The
// TTL is -1 if the lease does not exist or is dead (expired or revoked, with its keys still
// present).
func (l *leaseService) LeaseTimeToLive(
	ctx context.Context, r *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	if err := l.prepareRead(ctx, false); err != nil {
		return nil, err
	}
	ctx, cancel := l.withRequestTimeout(ctx)
	defer cancel()
	store := l.backend.Store()
	res := &pb.LeaseTimeToLiveResponse{Header: l.headerAt(store.Revision()), ID: r.ID, TTL: -1}
	lease, ok := store.Lease(r.ID)
	if acc := accountOf(ctx); ok && acc != nil && !acc.maySeeLease(lease) {
		// An owner that cannot read the keys may still query the TTL, but not the key names.
		if r.Keys || !acc.ownsLease(lease) {
			return nil, l.denyAccess(ctx, acc, "")
		}
	}
	if !ok || lease.Dead {
		return res, nil
	}
	remaining, err := l.backend.TimeToLive(ctx, r.ID)
	if errors.Is(err, kv.ErrLeaseNotFound) {
		return res, nil
	}
	if err != nil {
		return nil, toStatus(err)
	}
	// A new Raft leader extends all deadlines. Clients must not rely on that extra time, so the
	// result is capped at the granted TTL.
	res.TTL = min(remaining, lease.TTL)
	res.GrantedTTL = lease.TTL
	if r.Keys {
		for _, key := range lease.Keys() {
			res.Keys = append(res.Keys, []byte(key))
		}
	}
	return res, nil
}

// LeaseLeases lists the live leases that the caller may see.
func (l *leaseService) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	if err := l.prepareRead(ctx, false); err != nil {
		return nil, err
	}
	store := l.backend.Store()
	res := &pb.LeaseLeasesResponse{Header: l.headerAt(store.Revision())}
	for lease := range store.Leases() {
		if acc := accountOf(ctx); !lease.Dead && (acc == nil || acc.maySeeLease(lease)) {
			res.Leases = append(res.Leases, &pb.LeaseStatus{ID: lease.ID})
		}
	}
	return res, nil
}
