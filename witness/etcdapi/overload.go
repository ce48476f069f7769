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

// An overloaded witness must not let calls time out, because each timeout breaks a connection, and
// the client then returns with more work. The status updates that Patroni repeats in every loop
// therefore need one of a few slots, and are rejected first. The lease grants of starting members
// have their own slots, so that they do not queue behind the status updates of running members.
// Renewals, elections and all other calls never wait for a slot.
const (
	// overloadSlots is how many status updates, and how many lease grants, may run concurrently.
	overloadSlots = 32
	// statusUpdateWait is how long a status update waits for a slot.
	statusUpdateWait = 500 * time.Millisecond
	// grantWait is how long a lease grant waits for a slot.
	grantWait = time.Second
	// overloadReportPeriod is how long the load is reported as full after the last rejection.
	overloadReportPeriod = 30 * time.Second
)

// overloadLimiter sheds low-priority requests when the witness cannot keep up.
type overloadLimiter struct {
	slots         chan struct{} // slots holds one element for each running status update.
	grantSlots    chan struct{} // grantSlots holds one element for each running lease grant.
	lastRejection atomic.Pointer[time.Time]
	pausedAt      atomic.Pointer[time.Time] // pausedAt is when status updates were last paused.
}

// isStatusUpdate reports whether a put only refreshes Patroni's status, such as a replication
// position, and may therefore be rejected under overload. The put must overwrite an existing status
// key or member key with the same lease. For a member key, the role, the running state and the tags
// must be unchanged.
func isStatusUpdate(store *kv.Store, r *pb.PutRequest) bool {
	key := string(r.Key)
	if !strings.HasSuffix(key, "/status") && !strings.Contains(key, "/members/") {
		return false
	}
	old := store.Get(key)
	if old == nil || old.Lease != r.Lease {
		return false
	}
	return strings.HasSuffix(key, "/status") || eligibility.SameReplicaStatus(old.Value, r.Value)
}

// acquireSlot gets a slot for a status update. After a success, the caller must call releaseSlot.
// During a pause (see recordRenewal), status updates get no slot.
func (q *overloadLimiter) acquireSlot(ctx context.Context) error {
	slots := q.slots
	if at := q.pausedAt.Load(); at != nil && time.Since(*at) < statusUpdateWait {
		// A send on a nil channel blocks, so the request waits and is then rejected.
		slots = nil
	}
	return q.acquire(ctx, slots, statusUpdateWait)
}

// acquireGrantSlot gets a slot for a lease grant. After a success, the caller must call
// releaseGrantSlot.
func (q *overloadLimiter) acquireGrantSlot(ctx context.Context) error {
	return q.acquire(ctx, q.grantSlots, grantWait)
}

func (q *overloadLimiter) releaseGrantSlot() { <-q.grantSlots }

// acquire waits up to maxWait for one of the slots, and returns ErrGRPCRequestTooManyRequests if it
// gets none.
func (q *overloadLimiter) acquire(ctx context.Context, slots chan struct{}, maxWait time.Duration) error {
	if err := ctx.Err(); err != nil {
		return toStatus(err) // The client has already given up, which is no sign of overload.
	}
	select {
	case slots <- struct{}{}:
		return nil
	case <-ctx.Done():
	case <-time.After(maxWait):
	}
	q.lastRejection.Store(new(time.Now()))
	return rpctypes.ErrGRPCRequestTooManyRequests
}

func (q *overloadLimiter) releaseSlot() { <-q.slots }

// recordRenewal is called at the end of a lease renewal that started at began. If the renewal was
// slow while the limiter was saturated, status updates are paused for statusUpdateWait, to leave
// more capacity for renewals.
func (q *overloadLimiter) recordRenewal(began time.Time) {
	lastRejection := q.lastRejection.Load()
	if time.Since(began) <= statusUpdateWait {
		return
	}
	allSlotsTaken := len(q.slots) == cap(q.slots)
	rejectedMeanwhile := lastRejection != nil && lastRejection.After(began)
	if allSlotsTaken || rejectedMeanwhile {
		q.pausedAt.Store(new(time.Now()))
	}
}

// loadUsage returns the load as a quota usage. It is 50% when all slots are taken, and 100% if a
// request was rejected within overloadReportPeriod.
func (q *overloadLimiter) loadUsage() connlimit.Usage {
	u := connlimit.Usage{Resource: "load", Used: int64(len(q.slots)), Limit: 2 * overloadSlots}
	if at := q.lastRejection.Load(); at != nil && time.Since(*at) < overloadReportPeriod {
		u.Used = u.Limit
	}
	return u
}
