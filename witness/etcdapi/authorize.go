package etcdapi

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/quorate/quorate/witness/kv"
)

// unary refuses calls that their client may not make.
func (a *api) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	may := audienceOf(info.FullMethod)
	switch may {
	case 0:
		return nil, rpctypes.ErrGRPCPermissionDenied
	case everybody:
		if err := a.paceStranger(ctx, req); err != nil {
			return nil, err
		}
		return next(ctx, req)
	}
	acc, err := a.caller(ctx)
	if err != nil {
		return nil, err
	}
	if acc == nil {
		return next(context.WithValue(ctx, uncheckedKey{}, true), req)
	}
	if err := a.pace(ctx, acc, req); err != nil {
		return nil, err
	}
	if err := a.settle(ctx, leasesIn(req)...); err != nil {
		return nil, err
	}
	if may == admins && !acc.admin || may == entitled && !a.permits(acc, req) {
		return nil, a.refuse(ctx, acc, keyOf(req))
	}
	res, err := next(context.WithValue(ctx, accountKey{}, acc), req)
	if errors.Is(err, rpctypes.ErrGRPCTimeout) {
		a.turnAway(ctx, acc, "its request timed out")
	}
	a.usages.of(acc).answered(res)
	return res, err
}

// caller is recognise for a call that can tell of keys: that nobody is declared holds only once the log is read.
func (a *api) caller(ctx context.Context) (*account, error) {
	if !a.authority.on() && a.replayed != nil && a.replayed(ctx) != nil {
		return nil, rpctypes.ErrGRPCNoLeader
	}
	return a.recognise(ctx)
}

// recognise returns the account behind a call, nil without access control, and gives its connection a place among the
// known.
func (a *api) recognise(ctx context.Context) (acc *account, err error) {
	name, shares := "", 0
	if a.authority.on() {
		if acc, err = a.authority.identify(ctx); err != nil {
			return nil, err
		}
		name, shares = acc.name, acc.shares
	}
	a.lobby.IdentifyWithShares(connOf(ctx), name, shares)
	return acc, nil
}

// keyOf returns the first key that a request is about, or "".
func keyOf(req any) string {
	switch r := req.(type) {
	case *pb.RangeRequest:
		return string(r.Key)
	case *pb.PutRequest:
		return string(r.Key)
	case *pb.DeleteRangeRequest:
		return string(r.Key)
	case *pb.TxnRequest:
		if len(r.Compare) > 0 {
			return string(r.Compare[0].Key)
		}
	}
	return ""
}

func (a *api) permits(acc *account, req any) bool {
	switch r := req.(type) {
	case *pb.RangeRequest:
		return acc.read.cover(r.Key, r.RangeEnd)
	case *pb.PutRequest:
		return a.permitsPut(acc, r)
	case *pb.DeleteRangeRequest:
		return a.permitsDelete(acc, r)
	case *pb.TxnRequest:
		return a.permitsTxn(acc, r, 0)
	case *pb.LeaseGrantRequest:
		return len(acc.write) > 0 && r.ID != noLease
	case *pb.LeaseLeasesRequest:
		return true // it lists those that the account sees
	case *pb.LeaseRevokeRequest:
		return a.permitsLease(acc.write, r.ID, acc.owns)
	case *pb.LeaseTimeToLiveRequest:
		return len(acc.read)+len(acc.write) > 0 // the call looks at the lease that it tells of
	case *pb.AlarmRequest:
		return acc.admin || r.Action == pb.AlarmRequest_GET
	}
	return false
}

// permitsPut also protects the lease: with a foreign key on it the end of the lease
// would be somebody else's affair.
func (a *api) permitsPut(acc *account, r *pb.PutRequest) bool {
	return acc.write.cover(r.Key, nil) && (!r.PrevKv || acc.read.cover(r.Key, nil)) && !a.breaksLock(acc, r.Key, nil) &&
		(r.Lease == 0 || a.permitsLease(acc.write, r.Lease, func(l *kv.Lease) bool { return acc.keeps(l, string(r.Key)) }))
}

func (a *api) permitsDelete(acc *account, r *pb.DeleteRangeRequest) bool {
	return acc.write.cover(r.Key, r.RangeEnd) && (!r.PrevKv || acc.read.cover(r.Key, r.RangeEnd)) && !a.breaksLock(acc, r.Key, r.RangeEnd)
}

// permitsTxn asks for the rights of both branches, and for the reading of whatever is
// compared.
func (a *api) permitsTxn(acc *account, t *pb.TxnRequest, depth int) bool {
	if depth > maxTxnDepth {
		return false
	}
	for _, c := range t.Compare {
		if !acc.read.cover(c.Key, c.RangeEnd) {
			return false
		}
	}
	for _, list := range [2][]*pb.RequestOp{t.Success, t.Failure} {
		for _, op := range list {
			ok := true // an operation without a request fails later, in etcd's words
			switch {
			case op.GetRequestRange() != nil:
				ok = acc.read.cover(op.GetRequestRange().Key, op.GetRequestRange().RangeEnd)
			case op.GetRequestPut() != nil:
				ok = a.permitsPut(acc, op.GetRequestPut())
			case op.GetRequestDeleteRange() != nil:
				ok = a.permitsDelete(acc, op.GetRequestDeleteRange())
			case op.GetRequestTxn() != nil:
				ok = a.permitsTxn(acc, op.GetRequestTxn(), depth+1)
			}
			if !ok {
				return false
			}
		}
	}
	return true
}

// accountKey is the key of an account in the context of a call.
type accountKey struct{}

// accountOf returns who makes a call; nil without access control.
func accountOf(ctx context.Context) *account {
	acc, _ := ctx.Value(accountKey{}).(*account)
	return acc
}

// stream looks up the client of a stream once; what it may do is asked for each
// message. A watch may be opened by anybody: etcd refuses it when it is created.
//
// Renewals also accept a token that has expired. Patroni 3.0.2 takes an error of a
// renewal for a lost leadership and does not fetch a new token for it, since etcd of
// its time asked for none.
func (a *api) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	switch info.FullMethod {
	case pb.Watch_Watch_FullMethodName:
		return next(srv, ss)
	case pb.Lease_LeaseKeepAlive_FullMethodName:
		acc, err := a.recognise(ss.Context())
		if err != nil {
			return err
		}
		return next(srv, &known{ss, context.WithValue(ss.Context(), accountKey{}, acc)})
	}
	if audienceOf(info.FullMethod) != admins {
		return rpctypes.ErrGRPCPermissionDenied
	}
	acc, err := a.recognise(ss.Context())
	if err != nil {
		return err
	}
	if acc != nil && !acc.admin {
		return a.refuse(ss.Context(), acc, "")
	}
	return next(srv, ss)
}

// mayRenew says whether the client of a stream of renewals may renew that lease: to
// keep a foreign lease alive would be to forbid a failover.
func (a *api) mayRenew(ctx context.Context, id *int64) error {
	if !a.authority.on() {
		return nil
	}
	acc, err := a.authority.identify(ctx) // The permissions may have changed since the stream started.
	if err != nil {
		return err
	}
	if err := a.settle(ctx, id); err != nil {
		return err
	}
	if !a.permitsLease(acc.write, *id, func(l *kv.Lease) bool { return acc.keeps(l) }) {
		a.denied(acc.name, "permission denied", remoteOf(ctx))
		return rpctypes.ErrGRPCPermissionDenied
	}
	return nil
}

// mayWatch says whether the client may watch a range, of which lo is not empty.
func (a *api) mayWatch(ctx context.Context, lo, hi string) (*account, error) {
	acc, err := a.caller(ctx)
	if acc != nil && !acc.read.cover([]byte(lo), []byte(hi)) {
		return nil, a.refuse(ctx, acc, lo)
	}
	return acc, err
}
