package etcdapi

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"quorate/witness"
	"quorate/witness/kv"
)

// unary refuses calls that their client may not make. It is the one place where the
// calls are listed; what is not listed is for administrators.
func (a *api) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	switch req.(type) {
	case *pb.AuthenticateRequest, *pb.AuthStatusRequest, *pb.StatusRequest:
		return next(ctx, req)
	case *pb.MemberListRequest:
		// Patroni before 4.1 asks for the members before it has a token.
		return next(ctx, req)
	}
	acc, err := a.recognise(ctx, false)
	if err != nil {
		return nil, err
	}
	if acc == nil {
		return next(context.WithValue(ctx, uncheckedKey{}, true), req)
	}
	used := a.usages.of(acc)
	if err := a.pace(ctx, acc, req); err != nil {
		return nil, err
	}
	if !a.permits(acc, req) {
		if key := keyOf(req); key != "" && a.authority.live != nil && !acc.anonymous { // who is nobody yet may fetch a token
			a.authority.live.Refused(acc.name, key, remoteOf(ctx))
		}
		return nil, acc.refusal()
	}
	res, err := next(context.WithValue(ctx, accountKey{}, acc), req)
	used.answered(res)
	return res, err
}

// recognise returns the account behind a call, nil without access control, and gives its connection a place among the
// known. For late see authority.identify.
func (a *api) recognise(ctx context.Context, late bool) (acc *account, err error) {
	name, shares := "", 0
	if a.authority.on() {
		if acc, err = a.authority.identify(ctx, late); err != nil {
			return nil, err
		}
		name, shares = acc.name, acc.shares
	}
	a.lobby.RecogniseShares(connOf(ctx), name, shares)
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
		return permitsDelete(acc, r)
	case *pb.TxnRequest:
		return a.permitsTxn(acc, r, 0)
	case *pb.LeaseGrantRequest:
		return len(acc.write) > 0
	case *pb.LeaseLeasesRequest:
		return true // it lists those that the account reaches
	case *pb.LeaseRevokeRequest:
		return a.permitsLease(acc, acc.write, r.ID)
	case *pb.LeaseTimeToLiveRequest:
		return !r.Keys || a.permitsLease(acc, acc.read, r.ID)
	case *pb.AlarmRequest:
		return acc.admin || r.Action == pb.AlarmRequest_GET
	}
	return acc.admin
}

// permitsPut also protects the lease: with a foreign key on it the end of the lease
// would be somebody else's affair.
func (a *api) permitsPut(acc *account, r *pb.PutRequest) bool {
	return acc.write.cover(r.Key, nil) && (!r.PrevKv || acc.read.cover(r.Key, nil)) &&
		(r.Lease == 0 || a.permitsLease(acc, acc.write, r.Lease))
}

func permitsDelete(acc *account, r *pb.DeleteRangeRequest) bool {
	return acc.write.cover(r.Key, r.RangeEnd) && (!r.PrevKv || acc.read.cover(r.Key, r.RangeEnd))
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
				ok = permitsDelete(acc, op.GetRequestDeleteRange())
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

func (a *api) permitsLease(acc *account, open spans, id int64) bool {
	lease, ok := a.backend.Store().Lease(id)
	if !ok {
		return len(open) > 0 // "not found" is for the call to say
	}
	return acc.reaches(lease, open)
}

// reaches says whether a lease is within what an account may read, or write. All its keys have to be, and without keys it
// is its owner's alone, if that has a name. Whoever may overwrite all its keys gains nothing by it; and a Patroni that is given another
// principal while it runs must not lose its lease.
func (acc *account) reaches(lease *kv.Lease, open spans) bool {
	keys := lease.Keys()
	if len(keys) == 0 {
		return acc.admin || len(open) > 0 && slices.Contains([]string{acc.owner(), "", witness.AnonymousName}, lease.Owner)
	}
	return !slices.ContainsFunc(keys, func(key string) bool { return !open.cover([]byte(key), nil) })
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
		acc, err := a.recognise(ss.Context(), true)
		if err != nil {
			return err
		}
		return next(srv, &known{ss, context.WithValue(ss.Context(), accountKey{}, acc)})
	}
	acc, err := a.recognise(ss.Context(), false)
	if err != nil {
		return err
	}
	if acc != nil && !acc.admin {
		return acc.refusal()
	}
	return next(srv, ss)
}

// mayRenew says whether the client of a stream of renewals may renew that lease: to
// keep a foreign lease alive would be to forbid a failover.
func (a *api) mayRenew(ctx context.Context, id int64) error {
	if !a.authority.on() {
		return nil
	}
	acc := accountOf(ctx)
	if acc == nil || a.authority.live != nil { // what it may do can have changed since the stream began
		var err error
		if acc, err = a.authority.identify(ctx, true); err != nil {
			return err
		}
	}
	if !a.permitsLease(acc, acc.write, id) {
		return rpctypes.ErrGRPCPermissionDenied
	}
	return nil
}

// mayWatch says whether the client may watch a range, of which lo is not empty. Late
// is for a watch that runs: the token that it began with may have expired.
func (a *api) mayWatch(ctx context.Context, lo, hi string, late bool) (*account, error) {
	acc, err := a.recognise(ctx, late)
	if acc != nil && !acc.read.cover([]byte(lo), []byte(hi)) {
		return nil, acc.refusal()
	}
	return acc, err
}
