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

// One share, see [User.QuotaShares]. Each member of a Patroni cluster has a lease and a watch, and makes a few calls in a turn.
const (
	shareLeases  = 256
	shareWatches = 64
	shareRate    = 200  // units a second: a call is one, and each KiB that it sends or gets another
	shareBurst   = 2048 // the largest request fits
	entryUnits   = 4    // what every witness writes to its disk and keeps in its history counts so many times
	// shareWait is for how long a call is held back before it is refused. A client that is only refused asks again at once.
	shareWait = time.Second
)

// usage is what one owner takes of this node. Renewals count apart, so that no other call costs a lease, and so do
// the calls by which a member takes over.
type usage struct {
	calls, renewals, elections *rate.Limiter
	watches                    atomic.Int64
}

// usages has them by owner. Only declared names get here, so it is bounded.
type usages struct{ byOwner sync.Map }

// of returns the usage of an account, nil if it has no budget.
func (us *usages) of(acc *account) *usage {
	if acc == nil || acc.shares == 0 {
		return nil
	}
	limit, burst := rate.Limit(shareRate*acc.shares), shareBurst*acc.shares
	found, ok := us.byOwner.Load(acc.owner())
	if !ok {
		found, _ = us.byOwner.LoadOrStore(acc.owner(), &usage{calls: rate.NewLimiter(limit, burst), renewals: rate.NewLimiter(limit, burst), elections: rate.NewLimiter(limit, burst)})
	}
	u := found.(*usage)
	for _, l := range [...]*rate.Limiter{u.calls, u.renewals, u.elections} {
		if l.Limit() != limit { // its roles have changed
			l.SetLimit(limit)
			l.SetBurst(burst)
		}
	}
	return u
}

// pace holds a request back until its owner may make it.
func (a *api) pace(ctx context.Context, acc *account, req any) error {
	u := a.usages.of(acc)
	if u == nil {
		return nil
	}
	limiter, units := u.calls, 1+kibibytes(req)
	switch req.(type) {
	case *pb.LeaseKeepAliveRequest:
		limiter = u.renewals
	case *pb.LeaseGrantRequest:
		limiter, units = u.elections, units+entryUnits
	case *pb.PutRequest, *pb.DeleteRangeRequest, *pb.TxnRequest, *pb.LeaseRevokeRequest:
		if key := keyOf(req); units < 4 && (strings.HasSuffix(key, "/leader") || strings.HasSuffix(key, "/sync") || strings.Contains(key, "/members/")) {
			limiter = u.elections
		}
		units = min(units*entryUnits+1, shareBurst)
	}
	ctx, cancel := context.WithTimeout(ctx, shareWait)
	defer cancel()
	if limiter.WaitN(ctx, units) != nil {
		a.denied(acc.name, "too many requests", remoteOf(ctx))
		a.turnAway(ctx, acc, "too many requests")
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	return nil
}

// answered makes the next requests pay for an answer.
func (u *usage) answered(res any) {
	if u != nil && u.calls.Tokens() > -shareBurst { // a debt is paid within seconds
		u.calls.ReserveN(time.Now(), min(kibibytes(res), shareBurst))
	}
}

func kibibytes(message any) int {
	m, _ := message.(proto.Message)
	return proto.Size(m) >> 10
}

// takeWatch counts a watch, and returns the counter to give it back to; nil if there are too many. Those of owners with a
// budget are apart from the ones that all others share.
func (a *api) takeWatch(acc *account) *atomic.Int64 {
	count, limit := &a.watchCount, a.limits.MaxWatches
	if u := a.usages.of(acc); u != nil {
		count, limit = &u.watches, shareWatches*acc.shares
	}
	if count.Add(1) > int64(limit) {
		count.Add(-1)
		return nil
	}
	return count
}

// leaseRoom says whether an account gets one more lease. Grants that are under way are not counted; their rate bounds them.
func (a *api) leaseRoom(acc *account) bool {
	has := a.backend.Store().LeaseCount(acc.owner())
	if acc != nil && acc.shares > 0 {
		return has < shareLeases*acc.shares
	}
	return !a.full() || a.state != nil && has < a.state().ReservedLeases()
}

// usesQuota says whether a transaction can add to the keys that belong to no declared cluster.
func (a *api) usesQuota(t *kv.TxnRequest) bool {
	for _, list := range [2][]kv.Op{t.Success, t.Failure} {
		for _, op := range list {
			if op.Put != nil && (a.state == nil || !a.state().IsInClusterQuota(op.Put.Key)) || op.Txn != nil && a.usesQuota(op.Txn) {
				return true
			}
		}
	}
	return false
}

// shareBytes is how much one share may store outside of configured clusters. Without this limit, a
// principal whose cluster is not configured could use up the quota that all such clusters share.
const shareBytes = 2 << 20

// hasRoom reports whether the keys of an account outside of configured clusters stay within its
// share after a transaction. Writes that are in flight are not counted; their rate bounds them.
func (a *api) hasRoom(acc *account, t *kv.TxnRequest) bool {
	if acc == nil || acc.shares == 0 {
		return true
	}
	before := a.backend.Store()
	after, _, _, err := before.Txn(*t)
	if err != nil { // This witness may be behind, so the log decides, unless the share is already full.
		after = before
	}
	used := a.sharedBytes(after, acc)
	shrinks := err == nil && used <= a.sharedBytes(before, acc)
	return used <= int64(acc.shares)*shareBytes || shrinks
}

// sharedBytes returns the size of the keys that an account may write outside of configured clusters.
func (a *api) sharedBytes(store *kv.Store, acc *account) (size int64) {
	for _, s := range acc.write {
		found, _ := store.Range(kv.RangeRequest{Key: []byte(s.lo), RangeEnd: []byte(s.hi)}) // an invalid range has no keys
		for _, key := range found.KVs {
			if a.state == nil || !a.state().IsInClusterQuota(key.Key) {
				size += kv.EntrySize(key)
			}
		}
	}
	return size
}

// QuotaUsage says how full the key space is, and who has used most of their leases, watches, calls, connections and memory.
func (s *Server) QuotaUsage() []connlimit.Usage {
	a := s.running.Load()
	if a == nil {
		return nil
	}
	store := a.backend.Store()
	leases, watches, calls := connlimit.Usage{Resource: "leases", Limit: shareLeases}, connlimit.Usage{Resource: "watches"}, connlimit.Usage{Resource: "calls", Limit: shareBurst}
	watches.KeepHighest("", int(a.watchCount.Load()), a.limits.MaxWatches)
	for owner, has := range store.LeaseOwners() { // also of those who do not call here
		if a.state == nil || owner == access.AnonymousName || float64(has) <= leases.Ratio()*shareLeases {
			continue
		}
		if p := a.state().Principal(owner); p != nil {
			if prefixes, admin := a.state().WritableKeyPrefixes(access.Caller{Name: p.Name, Kind: p.Kind}); !admin {
				leases.KeepHighest(owner, has, max(len(prefixes), 1)*shareLeases)
			}
		}
	}
	for name, found := range a.usages.byOwner.Range {
		owner, u := name.(string), found.(*usage)
		burst := u.calls.Burst()
		watches.KeepHighest(owner, int(u.watches.Load()), burst/shareBurst*shareWatches)
		calls.KeepHighest(owner, burst-int(max(0, min(u.calls.Tokens(), u.renewals.Tokens(), u.elections.Tokens()))), burst)
	}
	return append(s.Limiter.Usage(), connlimit.Usage{Resource: "keys", Used: store.Size(), Limit: a.limits.QuotaBytes}, leases, watches, calls, a.reports.use())
}
