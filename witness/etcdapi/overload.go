package etcdapi

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/kv"
)

// A witness that cannot keep up must not let calls run out of time: each breaks a connection, and the client comes back with
// more work. So the reports that Patroni repeats at each turn go through a narrow door, and are the first to be refused.
// Members that start go through it too, with more patience. Renewals, elections and all else never wait there.
const (
	reportsAtOnce = 32
	reportWait    = 500 * time.Millisecond
	grantWait     = time.Second
	overloadShown = 30 * time.Second // after the last refusal
)

type reports struct {
	door          chan struct{}
	refused, shut atomic.Pointer[time.Time]
}

// isReport says whether a put only brings a position up to date.
func isReport(store *kv.Store, r *pb.PutRequest) bool {
	key := string(r.Key)
	if !strings.HasSuffix(key, "/status") && !strings.Contains(key, "/members/") {
		return false
	}
	old := store.Get(key)
	return old != nil && old.Lease == r.Lease && (strings.HasSuffix(key, "/status") || eligibility.SameReplicaStatus(old.Value, r.Value))
}

func (q *reports) enter(ctx context.Context, patience time.Duration) error {
	door := q.door
	if at := q.shut.Load(); at != nil && time.Since(*at) < reportWait && patience <= reportWait {
		door = nil
	}
	select {
	case door <- struct{}{}:
		return nil
	case <-ctx.Done():
	case <-time.After(patience):
	}
	q.refused.Store(new(time.Now()))
	return rpctypes.ErrGRPCRequestTooManyRequests
}

func (q *reports) leave() { <-q.door }

// renewed shuts the door to reports for a moment when it is crowded, and a renewal was slow all the same.
func (q *reports) renewed(began time.Time) {
	if at := q.refused.Load(); time.Since(began) > reportWait && (len(q.door) == cap(q.door) || at != nil && at.After(began)) {
		q.shut.Store(new(time.Now()))
	}
}

// use is half full when all places are taken, and full when reports are refused.
func (q *reports) use() connlimit.Usage {
	u := connlimit.Usage{Resource: "load", Used: int64(len(q.door)), Limit: 2 * reportsAtOnce}
	if at := q.refused.Load(); at != nil && time.Since(*at) < overloadShown {
		u.Used = u.Limit
	}
	return u
}
