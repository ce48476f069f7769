package etcdapi

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/quorate/quorate/witness/kv"
)

// authorizeUnary is the access control of unary calls. It authenticates the caller, applies the
// rate limit and checks the permissions. If all of these pass, it calls next with the account in
// the context, and charges the response to the caller's quota.
func (a *api) authorizeUnary(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler,
) (any, error) {
	allowed := accessLevelOf(info.FullMethod)
	switch allowed {
	// The method is not listed in accessByMethod.
	case 0:
		return nil, rpctypes.ErrGRPCPermissionDenied
	case allowAnyone:
		if err := a.throttlePublicCall(ctx, req); err != nil {
			return nil, err
		}
		return next(ctx, req)
	}
	acc, err := a.authenticateAfterReplay(ctx)
	if err != nil {
		return nil, err
	}
	// A nil account means that access control is off.
	if acc == nil {
		return next(context.WithValue(ctx, authSkippedKey{}, true), req)
	}
	if err := a.throttleRequest(ctx, acc, req); err != nil {
		return nil, err
	}
	// Make sure that the permissions are checked for the leases on which the request will act. This
	// waits for leases that this witness does not know yet, and replaces the IDs of missing ones
	// with noLease, an ID that is never granted.
	if err := a.resolveLeaseIDs(ctx, leaseIDsIn(req)...); err != nil {
		return nil, err
	}
	lacksAdminRole := allowed == allowAdmins && !acc.admin
	lacksPermission := allowed == allowByPermission && !a.permitsRequest(acc, req)
	if lacksAdminRole || lacksPermission {
		return nil, a.denyAccess(ctx, acc, firstKeyOf(req))
	}
	res, err := next(context.WithValue(ctx, accountKey{}, acc), req)
	if errors.Is(err, rpctypes.ErrGRPCTimeout) {
		a.reportRejection(ctx, acc, "an etcd request timed out on the witness")
	}
	a.quotas.forAccount(acc).chargeResponse(res)
	return res, err
}

// authenticateAfterReplay is authenticateCaller for calls that can reveal keys. A starting witness
// has no principals until it has applied its Raft log, and must not conclude that access control is
// off. Until then, the call fails with ErrGRPCNoLeader.
func (a *api) authenticateAfterReplay(ctx context.Context) (*account, error) {
	if !a.accounts.isAuthEnabled() && a.checkReplayed != nil && a.checkReplayed(ctx) != nil {
		return nil, rpctypes.ErrGRPCNoLeader
	}
	return a.authenticateCaller(ctx)
}

// authenticateCaller returns the account of the caller, or nil if access control is off. It also
// marks the caller's connection as authenticated in the connection limiter, whose limits for the
// account grow with its quota shares (one share per cluster).
func (a *api) authenticateCaller(ctx context.Context) (acc *account, err error) {
	name, shares := "", 0
	if a.accounts.isAuthEnabled() {
		if acc, err = a.accounts.accountOfCall(ctx); err != nil {
			return nil, err
		}
		name, shares = acc.name, acc.quotaShares
	}
	a.connLimiter.IdentifyWithShares(remoteAddrOf(ctx), name, shares)
	return acc, nil
}

// firstKeyOf returns the key of a range, put or delete request, or the first compared key of a
// transaction. It returns "" for all other requests.
func firstKeyOf(req any) string {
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

// permitsRequest reports whether the account has the permissions for the keys and leases in a
// request. Request types that are not listed are denied.
func (a *api) permitsRequest(acc *account, req any) bool {
	switch r := req.(type) {
	case *pb.RangeRequest:
		return acc.readable.coversRange(r.Key, r.RangeEnd)
	case *pb.PutRequest:
		return a.permitsPut(acc, r)
	case *pb.DeleteRangeRequest:
		return a.permitsDelete(acc, r)
	case *pb.TxnRequest:
		return a.permitsTxn(acc, r, 0)
	case *pb.LeaseGrantRequest:
		// The ID noLease stands for a missing lease, so no client may create a lease with it.
		return len(acc.writable) > 0 && r.ID != noLease
	case *pb.LeaseLeasesRequest:
		return true // The handler lists only the leases that the account may see.
	case *pb.LeaseRevokeRequest:
		return a.permitsLease(acc.writable, r.ID, acc.ownsLease)
	case *pb.LeaseTimeToLiveRequest:
		// The handler checks the permission for the specific lease.
		return len(acc.readable)+len(acc.writable) > 0
	case *pb.AlarmRequest:
		return acc.admin || r.Action == pb.AlarmRequest_GET
	}
	return false
}

// permitsPut reports whether the account may execute a put. The put must not overwrite another
// user's etcd lock. The account also needs the permission for the lease of the put. Otherwise it
// could attach its key to another user's lease, whose expiry would then involve the keys of two
// users.
func (a *api) permitsPut(acc *account, r *pb.PutRequest) bool {
	if !acc.writable.coversRange(r.Key, nil) {
		return false
	}
	if r.PrevKv && !acc.readable.coversRange(r.Key, nil) {
		return false
	}
	if a.breaksForeignLock(acc, r.Key, nil) {
		return false
	}
	if r.Lease == 0 {
		return true
	}
	return a.permitsLease(acc.writable, r.Lease, func(l *kv.Lease) bool { return acc.mayKeepLease(l, string(r.Key)) })
}

// permitsDelete reports whether the account may delete a range. A request for the previous values
// also needs the read permission, and another user's lock must not be deleted.
func (a *api) permitsDelete(acc *account, r *pb.DeleteRangeRequest) bool {
	if !acc.writable.coversRange(r.Key, r.RangeEnd) {
		return false
	}
	if r.PrevKv && !acc.readable.coversRange(r.Key, r.RangeEnd) {
		return false
	}
	return !a.breaksForeignLock(acc, r.Key, r.RangeEnd)
}

// permitsTxn reports whether the account may read all compared keys and execute every operation in
// both branches of a transaction. depth is the nesting level, starting at 0.
func (a *api) permitsTxn(acc *account, t *pb.TxnRequest, depth int) bool {
	if depth > maxTxnDepth {
		return false
	}
	for _, c := range t.Compare {
		if !acc.readable.coversRange(c.Key, c.RangeEnd) {
			return false
		}
	}
	for _, list := range [2][]*pb.RequestOp{t.Success, t.Failure} {
		for _, op := range list {
			ok := true // An empty operation passes here, and fails later with etcd's error.
			switch {
			case op.GetRequestRange() != nil:
				ok = acc.readable.coversRange(op.GetRequestRange().Key, op.GetRequestRange().RangeEnd)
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

// accountOf returns the account of the caller, or nil if access control is off.
func accountOf(ctx context.Context) *account {
	acc, _ := ctx.Value(accountKey{}).(*account)
	return acc
}

// authorizeStream is the access control at the start of a streaming call. The permissions of
// watches and lease renewals are checked later for each message, by authorizeWatch and
// authorizeRenewal. Any client may open a watch stream, because etcd also refuses only the creation
// of a watch. All other streams are for admins.
//
// A renewal stream is authenticated like any other call, so its token must stay valid.
// Patroni 3.0.2 treats a failed renewal as lost leadership and does not fetch a new token, because
// the etcd of its time required no token for renewals.
func (a *api) authorizeStream(
	srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler,
) error {
	switch info.FullMethod {
	case pb.Watch_Watch_FullMethodName:
		return next(srv, ss)
	case pb.Lease_LeaseKeepAlive_FullMethodName:
		acc, err := a.authenticateCaller(ss.Context())
		if err != nil {
			return err
		}
		return next(srv, &authenticatedStream{ss, context.WithValue(ss.Context(), accountKey{}, acc)})
	}
	if accessLevelOf(info.FullMethod) != allowAdmins {
		return rpctypes.ErrGRPCPermissionDenied
	}
	acc, err := a.authenticateCaller(ss.Context())
	if err != nil {
		return err
	}
	if acc != nil && !acc.admin {
		return a.denyAccess(ss.Context(), acc, "")
	}
	return next(srv, ss)
}

// authorizeRenewal returns an error unless the caller may renew the lease *id. A client that kept
// another user's lease alive could prevent a failover. If the lease does not exist, *id is replaced
// by noLease; see resolveLeaseIDs.
func (a *api) authorizeRenewal(ctx context.Context, id *int64) error {
	if !a.accounts.isAuthEnabled() {
		return nil
	}
	acc, err := a.accounts.accountOfCall(ctx) // The permissions may have changed since the stream started.
	if err != nil {
		return err
	}
	if err := a.resolveLeaseIDs(ctx, id); err != nil {
		return err
	}
	if !a.permitsLease(acc.writable, *id, func(l *kv.Lease) bool { return acc.mayKeepLease(l) }) {
		a.onDenied(acc.name, "permission denied", remoteIPOf(ctx))
		return rpctypes.ErrGRPCPermissionDenied
	}
	return nil
}

// authorizeWatch returns the account of the caller, or an error if the caller may not read the keys
// from lo to hi. lo must not be empty. The account is nil if access control is off.
func (a *api) authorizeWatch(ctx context.Context, lo, hi string) (*account, error) {
	acc, err := a.authenticateAfterReplay(ctx)
	if acc != nil && !acc.readable.coversRange([]byte(lo), []byte(hi)) {
		return nil, a.denyAccess(ctx, acc, lo)
	}
	return acc, err
}
