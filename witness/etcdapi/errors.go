package etcdapi

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/quorate/quorate/witness/kv"
)

// toStatus converts an error of the Backend or of package kv to the gRPC status that etcd would
// return. It returns nil and existing gRPC statuses unchanged.
func toStatus(err error) error {
	for _, e := range [...]struct{ from, to error }{
		{kv.ErrEmptyKey, rpctypes.ErrGRPCEmptyKey},
		{kv.ErrKeyNotFound, rpctypes.ErrGRPCKeyNotFound},
		{kv.ErrValueProvided, rpctypes.ErrGRPCValueProvided},
		{kv.ErrLeaseProvided, rpctypes.ErrGRPCLeaseProvided},
		{kv.ErrTooManyOps, rpctypes.ErrGRPCTooManyOps},
		{kv.ErrDuplicateKey, rpctypes.ErrGRPCDuplicateKey},
		{kv.ErrInvalidSort, rpctypes.ErrGRPCInvalidSortOption},
		{kv.ErrTooLarge, rpctypes.ErrGRPCRequestTooLarge},
		{kv.ErrNoSpace, rpctypes.ErrGRPCNoSpace},
		{kv.ErrCompacted, rpctypes.ErrGRPCCompacted},
		{kv.ErrFutureRevision, rpctypes.ErrGRPCFutureRev},
		{kv.ErrLeaseNotFound, rpctypes.ErrGRPCLeaseNotFound},
		{kv.ErrLeaseExists, rpctypes.ErrGRPCLeaseExist},
		{kv.ErrLeaseTTLTooLarge, rpctypes.ErrGRPCLeaseTTLTooLarge},
		{ErrNoLeader, rpctypes.ErrGRPCNoLeader},
		{context.DeadlineExceeded, rpctypes.ErrGRPCTimeout},
		{context.Canceled, rpctypes.ErrGRPCCanceled},
	} {
		if errors.Is(err, e.from) {
			return e.to
		}
	}
	if errors.Is(err, ErrLeaderKeyProtected) {
		return leaderKeyRejection(err)
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	return status.Error(codes.Unknown, err.Error())
}

// leaderKeyRejection returns the status for a rejected change to a leader key, which is the etcd
// key that names the primary. The code must be one that makes Patroni demote itself.
//
// After its lease has changed, Patroni 3.0.2 puts `leader` without a compare. Codes that it does
// not retry (NotFound, PermissionDenied, InvalidArgument) raise an exception that Patroni swallows,
// so the update counts as a success and the member would stay primary. FailedPrecondition is one of
// the three codes that Patroni retries until retry_timeout. The exception of the last attempt is
// not swallowed, and the member demotes itself.
func leaderKeyRejection(err error) error {
	return status.Error(codes.FailedPrecondition, "quorate: "+err.Error())
}
