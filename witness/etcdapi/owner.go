package etcdapi

import (
	"bytes"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/quorate/quorate/witness/kv"
)

// ownsLease reports whether the account has full control of a lease. An admin always has. Other
// accounts must be its owner and must be allowed to write all its keys. A lease that was granted
// before access control was on has no owner, and belongs to every account that may write its keys.
//
// An owner that may no longer write the keys loses the lease, because by keeping the lease alive it
// could prevent a failover.
func (acc *account) ownsLease(lease *kv.Lease) bool {
	if acc.admin {
		return true
	}
	isOwnOrUnowned := lease.Owner == acc.ownerName() || lease.Owner == ""
	return isOwnOrUnowned && len(acc.writable) > 0 && acc.writable.coversKeys(lease.Keys())
}

// mayKeepLease reports whether the account may renew a lease and attach the keys in more to it. The
// owner of the lease may always do so.
//
// Patroni keeps its lease when it is given another principal, or its first one, and a primary whose
// renewal is rejected gets fenced. Any account that may write the keys of a Patroni lease may
// therefore use that lease as Patroni does, and in no other way. The account gains nothing from
// this, because it could move those keys to a lease of its own.
func (acc *account) mayKeepLease(lease *kv.Lease, more ...string) bool {
	if acc.ownsLease(lease) {
		return true
	}
	keys := lease.Keys()
	return len(keys) > 0 && acc.writable.coversKeys(keys) && areLeasedKeysOfOneCluster(append(keys, more...))
}

// maySeeLease reports whether the account may see a lease. An account that may read all keys of a
// lease may see it, because the keys reveal their lease anyway. A lease without keys is visible
// only to its owner.
func (acc *account) maySeeLease(lease *kv.Lease) bool {
	keys := lease.Keys()
	return acc.readable.coversKeys(keys) && (len(keys) > 0 || acc.ownsLease(lease))
}

// areLeasedKeysOfOneCluster reports whether all keys are of the kinds that Patroni attaches to its
// lease, PREFIX/leader and PREFIX/members/NAME, with the same PREFIX. keys must not be empty.
func areLeasedKeysOfOneCluster(keys []string) bool {
	// The first key determines the prefix. It can contain both markers, so both are tried.
	for _, marker := range [...]string{"/leader", "/members/"} {
		end := strings.LastIndex(keys[0], marker)
		if end >= 0 && areLeaderOrMemberKeys(keys, keys[0][:end]) {
			return true
		}
	}
	return false
}

// areLeaderOrMemberKeys reports whether every key is the leader key or a member key of the Patroni
// cluster with the given prefix.
func areLeaderOrMemberKeys(keys []string, prefix string) bool {
	for _, key := range keys {
		rest, hasPrefix := strings.CutPrefix(key, prefix)
		isLeaderOrMember := rest == "/leader" || strings.HasPrefix(rest, "/members/")
		if !hasPrefix || !isLeaderOrMember {
			return false
		}
	}
	return true
}

// coversKeys reports whether every key lies within the ranges.
func (list keyRanges) coversKeys(keys []string) bool {
	return !slices.ContainsFunc(keys, func(key string) bool { return !list.coversRange([]byte(key), nil) })
}

// permitsLease returns the result of isPermitted for the lease with the given ID. If that lease
// does not exist, it permits any account that may write keys and could thus own a lease, so that
// the handler can report "lease not found".
func (a *api) permitsLease(writable keyRanges, id int64, isPermitted func(*kv.Lease) bool) bool {
	if lease, ok := a.backend.Store().Lease(id); ok {
		return isPermitted(lease)
	}
	return len(writable) > 0
}

// breaksForeignLock reports whether a write to a key range would overwrite or delete another user's
// lock or election candidacy. etcd clients implement both as a key whose name ends in the
// hexadecimal ID of its lease. Admins may break any lock.
func (a *api) breaksForeignLock(acc *account, key, end []byte) bool {
	if acc.admin {
		return false
	}
	store := a.backend.Store()
	// An invalid range is rejected later.
	found, _ := store.Range(kv.RangeRequest{Key: key, RangeEnd: end, KeysOnly: true})
	for _, k := range found.KVs {
		lease, ok := store.Lease(k.Lease)
		isForeign := ok && lease.Owner != acc.ownerName() && lease.Owner != ""
		if isForeign && bytes.HasSuffix(k.Key, []byte("/"+strconv.FormatInt(k.Lease, 16))) {
			return true
		}
	}
	return false
}

// noLease is a lease ID that is never granted while access control is on.
const noLease = math.MinInt64

// resolveLeaseIDs ensures that a request acts on the same leases for which its permissions are
// checked. This witness may not have applied a new lease yet, so for unknown IDs it first waits
// until its state is up to date.
//
// An ID that is still unknown is replaced by noLease in place. Otherwise another user could create
// that lease before the request reaches the Raft log, and the request would act on it unchecked.
func (a *api) resolveLeaseIDs(ctx context.Context, ids ...*int64) error {
	isKnown := func(id *int64) bool { _, ok := a.backend.Store().Lease(*id); return ok || *id == 0 }
	if ids = slices.DeleteFunc(ids, isKnown); len(ids) == 0 {
		return nil
	}
	err := a.awaitReadBarrier(ctx, false)
	for _, id := range slices.DeleteFunc(ids, isKnown) {
		*id = noLease
	}
	return err
}

// leaseIDsIn returns pointers to the IDs of the leases that a request revokes or attaches keys to,
// so that resolveLeaseIDs can replace them. ids accumulates the result across nested transactions.
func leaseIDsIn(req any, ids ...*int64) []*int64 {
	switch r := req.(type) {
	case *pb.LeaseRevokeRequest:
		return []*int64{&r.ID}
	case *pb.PutRequest:
		return []*int64{&r.Lease}
	case *pb.TxnRequest:
		for _, op := range slices.Concat(r.GetSuccess(), r.GetFailure()) {
			if put := op.GetRequestPut(); put != nil {
				ids = append(ids, &put.Lease)
			}
			ids = leaseIDsIn(op.GetRequestTxn(), ids...)
		}
	}
	return ids
}
