package etcdapi

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/quorate/quorate/witness/kv"
)

// kvService implements etcd's KV service.
type kvService struct {
	pb.UnimplementedKVServer
	*api
}

// Range reads keys from the local store. Unless the request is serializable, it first waits until
// the store is up to date.
func (k *kvService) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if err := k.prepareRead(ctx, r.Serializable); err != nil {
		return nil, err
	}
	res, err := k.backend.Store().Range(rangeFromProto(r))
	if err != nil {
		return nil, toStatus(err)
	}
	return rangeToProto(&res, k.headerAt(res.Revision)), nil
}

// Put writes one key. Patroni's periodic status updates need a slot of the overload limiter, so
// they are rejected first when the witness is overloaded.
func (k *kvService) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if isFromGateway(ctx) && isStatusUpdate(k.backend.Store(), r) {
		k.batcher.wait(ctx)
		if err := k.overload.acquireSlot(ctx); err != nil {
			return nil, err
		}
		defer k.overload.releaseSlot()
	}
	res, err := k.executeWrite(ctx, kv.PutTxn(putFromProto(r)))
	if errors.Is(err, rpctypes.ErrGRPCKeyNotFound) && r.Lease != 0 {
		// Outside a transaction, etcd checks the lease before the key.
		if _, ok := k.backend.Store().Lease(r.Lease); !ok {
			err = rpctypes.ErrGRPCLeaseNotFound
		}
	}
	if err != nil {
		return nil, err
	}
	put := res.Responses[0].Put
	return putToProto(put, k.headerAt(put.Revision)), nil
}

// DeleteRange deletes a range of keys. The deletion of a protected leader key, which names the
// primary of a cluster, fails with advice for the operator.
func (k *kvService) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	res, err := k.executeWrite(ctx, kv.DeleteTxn(deleteFromProto(r)))
	if s, ok := status.FromError(err); ok && s.Code() == codes.FailedPrecondition {
		// The caller is `patronictl remove`, because Patroni itself releases its key in a
		// transaction. With FailedPrecondition, patronictl would retry until retry_timeout and then
		// not show the reason.
		return nil, status.Error(codes.InvalidArgument,
			s.Message()+". To remove the whole cluster, first stop Patroni on all its hosts")
	}
	if err != nil {
		return nil, err
	}
	del := res.Responses[0].Delete
	return deleteToProto(del, k.headerAt(del.Revision)), nil
}

// Txn executes a transaction. A transaction with a write in either branch goes through the Raft
// log, and any other is served from the local store.
func (k *kvService) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	txn, err := txnFromProto(r, 0)
	if err != nil {
		return nil, toStatus(err)
	}
	successReadOnly, successSerializable := classifyOps(r.Success)
	failureReadOnly, failureSerializable := classifyOps(r.Failure)
	if !successReadOnly || !failureReadOnly {
		res, err := k.executeWrite(ctx, txn)
		if err != nil {
			return nil, err
		}
		return txnToProto(&res, k.headerAt(res.Revision)), nil
	}
	// A transaction without writes needs no log entry. Its compares count as reads.
	if err := txn.Validate(kv.DefaultLimits); err != nil {
		return nil, toStatus(err)
	}
	if err := k.prepareRead(ctx, successSerializable && failureSerializable); err != nil {
		return nil, err
	}
	_, res, _, err := k.backend.Store().Txn(txn)
	if err != nil {
		return nil, toStatus(err)
	}
	return txnToProto(&res, k.headerAt(res.Revision)), nil
}

// Compact discards the history before a revision on all witnesses.
func (k *kvService) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	compact := func(ctx context.Context) error { return k.backend.Compact(ctx, r.Revision) }
	if err := k.runWithLeader(ctx, compact); err != nil {
		return nil, toStatus(err)
	}
	return &pb.CompactionResponse{Header: k.currentHeader()}, nil
}

// executeWrite validates a transaction, checks the storage quotas, and commits the transaction
// through the Raft log. The error is a gRPC status.
func (k *kvService) executeWrite(ctx context.Context, txn kv.TxnRequest) (res kv.TxnResult, err error) {
	if err := txn.Validate(kv.DefaultLimits); err != nil {
		return res, toStatus(err)
	}
	// A key outside the configured clusters counts against the quota that all clients share, and
	// against the caller's own part of that quota.
	if k.usesSharedQuota(&txn) && (k.isKeyspaceFull() || !k.fitsStorageShare(accountOf(ctx), &txn)) {
		return res, rpctypes.ErrGRPCNoSpace
	}
	// The backend must know if the request may be old, because a late release of a leader key is
	// handled differently from a prompt one.
	if k.leader.mayHaveDelayedRequests(time.Now()) {
		ctx = context.WithValue(ctx, maybeDelayedKey{}, true)
	}
	err = k.runWithLeader(ctx, func(ctx context.Context) (err error) {
		res, err = k.backend.Txn(ctx, txn)
		return err
	})
	if errors.Is(err, kv.ErrLeaseNotFound) && isFromGateway(ctx) && usesDeadLease(k.backend.Store(), &txn) {
		return res, errDeadLease
	}
	return res, toStatus(err)
}

// errDeadLease rejects a put with a dead lease, which has expired or was revoked but keeps its keys
// until the old primary is fenced.
//
// Patroni 3.0.2 writes its member key before it renews its leadership. After "requested lease not
// found" it would forget its lease, create a new one, and put `leader` with that. After any other
// error it keeps the lease, tries to renew it next, and demotes itself (see
// leaseService.renewLease).
var errDeadLease = status.Error(codes.InvalidArgument,
	"quorate: cannot write with this lease, because it has expired or was revoked")

// usesDeadLease reports whether any put in the transaction, including nested ones, refers to a dead
// lease.
func usesDeadLease(s *kv.Store, t *kv.TxnRequest) bool {
	for _, list := range [2][]kv.Op{t.Success, t.Failure} {
		for _, op := range list {
			if op.Put != nil && op.Put.Lease != 0 {
				if l, ok := s.Lease(op.Put.Lease); ok && l.Dead {
					return true
				}
			}
			if op.Txn != nil && usesDeadLease(s, op.Txn) {
				return true
			}
		}
	}
	return false
}
