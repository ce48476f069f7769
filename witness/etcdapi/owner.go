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

// owns says whether a lease is the account's own. One that was granted while nobody had a name is of all who may write
// its keys. An owner who may not write them any more has lost it: to keep it alive would be to forbid a failover.
func (acc *account) owns(lease *kv.Lease) bool {
	return acc.admin || (lease.Owner == acc.owner() || lease.Owner == "") && len(acc.write) > 0 && acc.write.coverAll(lease.Keys())
}

// keeps says whether an account may renew a lease, and hang more keys on it.
//
// Patroni holds on to its lease when it is given another principal, or its first one, and a primary whose renewal is refused
// is powered off. So whoever may write the keys of a Patroni may do with its lease what Patroni does, and no more. They gain
// nothing: they could move those keys to a lease of their own.
func (acc *account) keeps(lease *kv.Lease, more ...string) bool {
	if acc.owns(lease) {
		return true
	}
	keys := lease.Keys()
	return len(keys) > 0 && acc.write.coverAll(keys) && ofOnePatroni(append(keys, more...))
}

// sees says whether an account may know of a lease. Keys tell their readers which lease they have.
func (acc *account) sees(lease *kv.Lease) bool {
	keys := lease.Keys()
	return acc.read.coverAll(keys) && (len(keys) > 0 || acc.owns(lease))
}

// ofOnePatroni says whether keys are those that Patroni gives a lease: of members, and of the leader, of one cluster.
func ofOnePatroni(keys []string) bool {
	return slices.ContainsFunc([]string{"/leader", "/members/"}, func(name string) bool {
		end := strings.LastIndex(keys[0], name)
		return end >= 0 && !slices.ContainsFunc(keys, func(key string) bool {
			rest, below := strings.CutPrefix(key, keys[0][:end])
			return !below || rest != "/leader" && !strings.HasPrefix(rest, "/members/")
		})
	})
}

func (list spans) coverAll(keys []string) bool {
	return !slices.ContainsFunc(keys, func(key string) bool { return !list.cover([]byte(key), nil) })
}

// permitsLease asks may about a lease. That there is none is for the call to say, to those who could have one.
func (a *api) permitsLease(open spans, id int64, may func(*kv.Lease) bool) bool {
	if lease, ok := a.backend.Store().Lease(id); ok {
		return may(lease)
	}
	return len(open) > 0
}

// breaksLock says whether a write to a range would take away somebody else's lock, or place in an election. etcd's clients
// make these of a key that is named after its lease.
func (a *api) breaksLock(acc *account, key, end []byte) bool {
	if acc.admin {
		return false
	}
	store := a.backend.Store()
	found, _ := store.Range(kv.RangeRequest{Key: key, RangeEnd: end, KeysOnly: true}) // what is no range fails later
	for _, k := range found.KVs {
		lease, ok := store.Lease(k.Lease)
		if ok && lease.Owner != acc.owner() && lease.Owner != "" && bytes.HasSuffix(k.Key, []byte("/"+strconv.FormatInt(k.Lease, 16))) {
			return true
		}
	}
	return false
}

// noLease is the id that no client with a name is granted.
const noLease = math.MinInt64

// settle makes sure that the leases which a request is judged by are those that it acts on. This witness may not have
// heard of a fresh one yet; and what is not there even then is replaced by noLease, since it may be somebody else's
// before the request is in the log.
func (a *api) settle(ctx context.Context, ids ...*int64) error {
	known := func(id *int64) bool { _, ok := a.backend.Store().Lease(*id); return ok || *id == 0 }
	if ids = slices.DeleteFunc(ids, known); len(ids) == 0 {
		return nil
	}
	err := a.before(ctx, false)
	for _, id := range slices.DeleteFunc(ids, known) {
		*id = noLease
	}
	return err
}

// leasesIn returns where a request names leases that it changes.
func leasesIn(req any, ids ...*int64) []*int64 {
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
			ids = leasesIn(op.GetRequestTxn(), ids...)
		}
	}
	return ids
}
