package etcdapi

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/kv"
)

// These constants define one quota share. A user gets one share per cluster; see
// [User.QuotaShares]. Each member of a Patroni cluster has one lease and one watch, and makes a few
// calls per loop.
const (
	shareLeases  = 256
	shareWatches = 64
	// shareRate is in units per second. A call costs one unit, plus one for each KiB that it sends
	// or receives.
	shareRate  = 200
	shareBurst = 2048 // shareBurst is in units, and is enough for the largest request.
	// writeCostFactor multiplies the cost of writes, because every witness stores them on disk and
	// in its history.
	writeCostFactor = 4
	// maxThrottleWait is how long a call may be delayed before it is rejected. Calls are delayed
	// first, because a rejected client retries at once.
	maxThrottleWait = time.Second
)

// ownerQuota tracks the call rates and the watches of one user on this witness. Lease renewals have
// their own rate limiter, so that other calls cannot make the user lose a lease. The calls with
// which a member becomes primary (elections) have their own limiter too.
type ownerQuota struct {
	calls, renewals, elections *rate.Limiter
	watches                    atomic.Int64
}

// ownerQuotas maps user names to their *ownerQuota. Only configured principals are added, which
// bounds its size.
type ownerQuotas struct{ byOwner sync.Map }

// forAccount returns the quota of an account, or nil if the account has no quota of its own. It
// creates the quota on first use, and adjusts the rates if the number of shares has changed.
func (us *ownerQuotas) forAccount(acc *account) *ownerQuota {
	if acc == nil || acc.quotaShares == 0 {
		return nil
	}
	limit, burst := rate.Limit(shareRate*acc.quotaShares), shareBurst*acc.quotaShares
	found, ok := us.byOwner.Load(acc.ownerName())
	if !ok {
		created := &ownerQuota{
			calls:     rate.NewLimiter(limit, burst),
			renewals:  rate.NewLimiter(limit, burst),
			elections: rate.NewLimiter(limit, burst),
		}
		found, _ = us.byOwner.LoadOrStore(acc.ownerName(), created)
	}
	quota := found.(*ownerQuota)
	for _, limiter := range [...]*rate.Limiter{quota.calls, quota.renewals, quota.elections} {
		if limiter.Limit() != limit { // The roles of the account have changed.
			limiter.SetLimit(limit)
			limiter.SetBurst(burst)
		}
	}
	return quota
}

// throttleRequest charges a request to the account's rate limit, and delays the request until the
// limit allows it. It returns ErrGRPCRequestTooManyRequests if that would take longer than
// maxThrottleWait. Accounts without a quota of their own are not limited.
func (a *api) throttleRequest(ctx context.Context, acc *account, req any) error {
	quota := a.quotas.forAccount(acc)
	if quota == nil {
		return nil
	}
	if err := ctx.Err(); err != nil {
		return toStatus(err) // The client has already given up, which must not be recorded as a refusal.
	}
	limiter, units := quota.calls, 1+sizeInKiB(req)
	switch req.(type) {
	case *pb.LeaseKeepAliveRequest:
		limiter = quota.renewals
	case *pb.LeaseGrantRequest:
		limiter = quota.elections
		units += writeCostFactor
	case *pb.PutRequest, *pb.DeleteRangeRequest, *pb.TxnRequest, *pb.LeaseRevokeRequest:
		// Small writes to these keys must succeed even if other calls have used up their limit.
		if key := firstKeyOf(req); units < 4 && isElectionKey(key) {
			limiter = quota.elections
		}
		units = min(units*writeCostFactor+1, shareBurst)
	}
	ctx, cancel := context.WithTimeout(ctx, maxThrottleWait)
	defer cancel()
	if limiter.WaitN(ctx, units) != nil {
		a.onDenied(acc.name, "too many requests", remoteIPOf(ctx))
		a.reportRejection(ctx, acc, "too many requests")
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	return nil
}

// isElectionKey reports whether a Patroni member writes the key when it becomes primary.
func isElectionKey(key string) bool {
	return strings.HasSuffix(key, "/leader") || strings.HasSuffix(key, "/sync") || strings.Contains(key, "/members/")
}

// chargeResponse charges the size of a response to the rate limit, which delays the user's next
// requests. It does nothing if u is nil.
func (u *ownerQuota) chargeResponse(res any) {
	// The debt is capped, so that it is repaid within seconds.
	if u != nil && u.calls.Tokens() > -shareBurst {
		u.calls.ReserveN(time.Now(), min(sizeInKiB(res), shareBurst))
	}
}

// sizeInKiB returns the encoded size of a protobuf message in KiB, rounded down. It returns 0 for
// other values.
func sizeInKiB(message any) int {
	m, _ := message.(proto.Message)
	return proto.Size(m) >> 10
}

// acquireWatchQuota counts a new watch, and returns the counter that the caller must decrement when
// the watch ends. It returns nil if the limit is reached. An account with its own quota has its own
// counter, and all other clients share one.
func (a *api) acquireWatchQuota(acc *account) *atomic.Int64 {
	count, limit := &a.sharedWatchCount, a.limits.MaxWatches
	if quota := a.quotas.forAccount(acc); quota != nil {
		count, limit = &quota.watches, shareWatches*acc.quotaShares
	}
	if count.Add(1) > int64(limit) {
		count.Add(-1)
		return nil
	}
	return count
}

// hasLeaseQuota reports whether the account may create another lease. An account without its own
// quota may do so unless the key space is full, and even then up to a reserve for the configured
// members. Grants in flight are not counted, but the rate limit bounds their number.
func (a *api) hasLeaseQuota(acc *account) bool {
	leaseCount := a.backend.Store().LeaseCount(acc.ownerName())
	if acc != nil && acc.quotaShares > 0 {
		return leaseCount < shareLeases*acc.quotaShares
	}
	return !a.isKeyspaceFull() || a.state != nil && leaseCount < a.state().ReservedLeases()
}

// usesSharedQuota reports whether a transaction can put a key that belongs to no configured
// cluster. Such keys count against the quota that all clients share.
func (a *api) usesSharedQuota(t *kv.TxnRequest) bool {
	for _, list := range [2][]kv.Op{t.Success, t.Failure} {
		for _, op := range list {
			if op.Put != nil && a.isInSharedQuota(op.Put.Key) {
				return true
			}
			if op.Txn != nil && a.usesSharedQuota(op.Txn) {
				return true
			}
		}
	}
	return false
}

// isInSharedQuota reports whether a key belongs to no configured cluster.
func (a *api) isInSharedQuota(key []byte) bool {
	return a.state == nil || !a.state().IsInClusterQuota(key)
}

// shareBytes is how much one share may store outside of configured clusters. Without this limit, a
// principal whose cluster is not configured could use up the quota that all such clusters share.
const shareBytes = 2 << 20

// fitsStorageShare reports whether the keys of an account outside of configured clusters stay
// within its share after a transaction. Writes that are in flight are not counted; their rate
// bounds them.
func (a *api) fitsStorageShare(acc *account, t *kv.TxnRequest) bool {
	if acc == nil || acc.quotaShares == 0 {
		return true
	}
	before := a.backend.Store()
	after, _, _, err := before.Txn(*t)
	// This witness may be behind, so the Raft log decides whether the transaction fails, unless the
	// share is already full.
	if err != nil {
		after = before
	}
	used := a.sharedBytes(after, acc)
	shrinks := err == nil && used <= a.sharedBytes(before, acc)
	return used <= int64(acc.quotaShares)*shareBytes || shrinks
}

// sharedBytes returns the size of the keys that an account may write outside of configured
// clusters.
func (a *api) sharedBytes(store *kv.Store, acc *account) (size int64) {
	for _, s := range acc.writable {
		// An invalid range has no keys.
		found, _ := store.Range(kv.RangeRequest{Key: []byte(s.lo), RangeEnd: []byte(s.hi)})
		for _, key := range found.KVs {
			if a.isInSharedQuota(key.Key) {
				size += kv.EntrySize(key)
			}
		}
	}
	return size
}

// QuotaUsage returns the usage of the key space and the load of this witness. For leases, watches,
// calls, connections and memory, it returns the user that is closest to its limit. It returns nil
// before Run is called.
func (s *Server) QuotaUsage() []connlimit.Usage {
	a := s.running.Load()
	if a == nil {
		return nil
	}
	store := a.backend.Store()
	leases := connlimit.Usage{Resource: "leases", Limit: shareLeases}
	watches := connlimit.Usage{Resource: "watches"}
	calls := connlimit.Usage{Resource: "calls", Limit: shareBurst}
	watches.KeepHighest("", int(a.sharedWatchCount.Load()), a.limits.MaxWatches)
	// The store also has the leases of users that are connected to other witnesses.
	for owner, leaseCount := range store.LeaseOwners() {
		// Every owner has at least one share, so an owner with this few leases cannot be the
		// highest.
		hasFewLeases := float64(leaseCount) <= leases.Ratio()*shareLeases
		if a.state == nil || owner == access.AnonymousName || hasFewLeases {
			continue
		}
		if p := a.state().Principal(owner); p != nil {
			if prefixes, admin := a.state().WritableKeyPrefixes(access.Caller{Name: p.Name, Kind: p.Kind}); !admin {
				leases.KeepHighest(owner, leaseCount, max(len(prefixes), 1)*shareLeases)
			}
		}
	}
	for name, found := range a.quotas.byOwner.Range {
		owner, quota := name.(string), found.(*ownerQuota)
		burst := quota.calls.Burst()
		watches.KeepHighest(owner, int(quota.watches.Load()), burst/shareBurst*shareWatches)
		fewestTokens := min(quota.calls.Tokens(), quota.renewals.Tokens(), quota.elections.Tokens())
		calls.KeepHighest(owner, burst-int(max(0, fewestTokens)), burst)
	}
	usages := s.Limiter.Usage()
	keys := connlimit.Usage{Resource: "keys", Used: store.Size(), Limit: a.limits.QuotaBytes}
	return append(usages, keys, leases, watches, calls, a.overload.loadUsage())
}
