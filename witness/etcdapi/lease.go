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

// leases implements etcd's Lease service.
type leases struct {
	pb.UnimplementedLeaseServer
	*api

	renewers renewers
}

func (l *leases) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if !l.leaseRoom(accountOf(ctx)) {
		l.turnAway(ctx, accountOf(ctx), "its lease quota is used up")
		l.denied(accountOf(ctx).owner(), "too many leases", remoteOf(ctx))
		return nil, rpctypes.ErrGRPCNoSpace
	}
	if fromGateway(ctx) {
		if err := l.reports.enter(ctx, grantWait); err != nil {
			l.turnAway(ctx, accountOf(ctx), "its request for a new lease timed out")
			return nil, err
		}
		defer l.reports.leave()
	}
	ctx, cancel := l.limit(ctx)
	defer cancel()
	if err := l.wait(ctx); err != nil {
		return nil, toStatus(err)
	}
	id, ttl, err := l.backend.Grant(ctx, r.ID, r.TTL, accountOf(ctx).owner())
	if err != nil {
		return nil, toStatus(err)
	}
	return &pb.LeaseGrantResponse{Header: l.headerNow(), ID: id, TTL: ttl}, nil
}

func (l *leases) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	if err := l.led(ctx, func(ctx context.Context) error { return l.backend.Revoke(ctx, r.ID) }); err != nil {
		return nil, toStatus(err)
	}
	return &pb.LeaseRevokeResponse{Header: l.headerNow()}, nil
}

// renewalsAtOnce is how many renewals of a stream wait for the leader's proof side by side. One after
// the other, a client with a thousand leases would lose them as soon as a proof takes some milliseconds.
const renewalsAtOnce = 64

// renewal is what a request for one comes to.
type renewal struct {
	res *pb.LeaseKeepAliveResponse
	err error
}

// LeaseKeepAlive answers renewals in the order of the requests. A JSON client sends one, half-closes,
// and expects the end of the stream after the reply.
func (l *leases) LeaseKeepAlive(stream grpc.BidiStreamingServer[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse]) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	renewals := make(chan chan renewal, renewalsAtOnce)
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
	return ctx.Err() // nil if the client has nothing more to say
}

// readRenewals starts what the client asks for, and closes to when it has nothing more to say.
func (l *leases) readRenewals(ctx context.Context, stream grpc.BidiStreamingServer[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse], to chan<- chan renewal) {
	defer close(to)
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return
		}
		done := make(chan renewal, 1)
		select {
		case to <- done:
		case <-ctx.Done():
			return
		}
		if err == nil {
			err = panics.Try(func() error { return l.pace(ctx, accountOf(ctx), req) })
		}
		if err != nil {
			done <- renewal{err: err}
			return
		}
		l.readers.Go(func() {
			var r renewal
			if err := panics.Catch(func() { r.res, r.err = l.renew(ctx, req.ID) }); err != nil {
				r.err = toStatus(err)
			}
			done <- r
		})
	}
}

// renew confirms a lease, or leaves TTL at 0 (absent in JSON) if it is gone.
//
// A lease that is dead while its holder is being powered off is a special case.
// Patroni 3.0.2 answers a missing TTL with a new grant and a put of `leader` in the
// same step; an error that it does not repeat ends its leader update at once, and it
// demotes itself, in failsafe mode too. So JSON clients get NotFound here. While
// nobody is powering the holder off, that put is just what brings it back, and the
// missing TTL is right. For gRPC clients an error would end the renewals of all
// leases on the stream, and TTL 0 says what is meant.
func (l *leases) renew(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error) {
	ctx, cancel := l.limit(ctx)
	defer cancel()
	if err := l.wait(ctx); err != nil {
		return nil, toStatus(err)
	}
	defer l.reports.renewed(time.Now())
	asked := id
	if err := l.mayRenew(ctx, &id); err != nil {
		return nil, err
	}
	if refusal := l.admitRenewal(ctx, id); refusal != nil {
		l.denied(accountOf(ctx).owner(), refusal.Msg, remoteOf(ctx))
		if fromGateway(ctx) {
			return nil, rpctypes.ErrGRPCLeaseNotFound
		}
		return &pb.LeaseKeepAliveResponse{Header: l.headerNow(), ID: asked}, nil
	}
	// The header first: its revision must not be newer than the confirmation.
	res := &pb.LeaseKeepAliveResponse{Header: l.headerNow(), ID: asked}
	ttl, err := l.backend.KeepAlive(ctx, id)
	if err != nil && !errors.Is(err, kv.ErrLeaseNotFound) {
		if ctx.Err() != nil {
			l.turnAway(ctx, accountOf(ctx), "its lease renewal timed out")
		}
		return nil, toStatus(err)
	}
	if ttl == 0 && fromGateway(ctx) {
		// The leader may know of the death before this node does.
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

func (l *leases) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	if err := l.beforeRead(ctx, false); err != nil {
		return nil, err
	}
	ctx, cancel := l.limit(ctx)
	defer cancel()
	store := l.backend.Store()
	res := &pb.LeaseTimeToLiveResponse{Header: l.header(store.Revision()), ID: r.ID, TTL: -1}
	lease, ok := store.Lease(r.ID)
	if acc := accountOf(ctx); ok && acc != nil && !acc.sees(lease) && (r.Keys || !acc.owns(lease)) {
		return nil, l.refuse(ctx, acc, "")
	}
	if !ok || lease.Dead {
		return res, nil
	}
	left, err := l.backend.TimeToLive(ctx, r.ID)
	if errors.Is(err, kv.ErrLeaseNotFound) {
		return res, nil
	}
	if err != nil {
		return nil, toStatus(err)
	}
	// A new leader gives some time on top, which is nobody's to count on.
	res.TTL, res.GrantedTTL = min(left, lease.TTL), lease.TTL
	if r.Keys {
		for _, key := range lease.Keys() {
			res.Keys = append(res.Keys, []byte(key))
		}
	}
	return res, nil
}

func (l *leases) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	if err := l.beforeRead(ctx, false); err != nil {
		return nil, err
	}
	store := l.backend.Store()
	res := &pb.LeaseLeasesResponse{Header: l.header(store.Revision())}
	for lease := range store.Leases() {
		if acc := accountOf(ctx); !lease.Dead && (acc == nil || acc.sees(lease)) {
			res.Leases = append(res.Leases, &pb.LeaseStatus{ID: lease.ID})
		}
	}
	return res, nil
}
