package etcdapi_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
	"github.com/quorate/quorate/witness/kv"
)

// backend is one node without a log, with faults to switch on.
type backend struct {
	self etcdapi.Member

	mu        sync.Mutex
	store     *kv.Store
	index     uint64
	changed   chan struct{}
	deadlines map[int64]time.Time // of leases that live

	peer       atomic.Pointer[etcdapi.Member]
	leaderless atomic.Bool
	guarded    atomic.Pointer[string] // key that nobody may put
	refusal    error                  // of the guarded key, nil = ErrLeaderKeyProtected
	stuck      atomic.Bool            // writes hang until the caller gives up
	txns       atomic.Int64
	returning  atomic.Bool   // nobody is powering the holder off
	moved      atomic.Uint64 // member that was made the leader
	extra      atomic.Int64  // seconds that leases have on top
	together   atomic.Int64  // renewals that wait for each other
	renewing   atomic.Int64
}

func newBackend(url string) *backend {
	return &backend{
		self:  etcdapi.Member{ID: 7, Name: "w1", ClientURLs: []string{url}},
		store: kv.New(), index: 1, changed: make(chan struct{}), deadlines: map[int64]time.Time{},
	}
}

// lock is for "defer b.lock()()".
func (b *backend) lock() (unlock func()) {
	b.mu.Lock()
	return b.mu.Unlock
}

// publish takes the result of a write, and needs the lock.
func (b *backend) publish(next *kv.Store, err error) error {
	if err == nil {
		close(b.changed)
		b.store, b.index, b.changed = next, b.index+1, make(chan struct{})
	}
	return err
}

// expire ends leases that were not renewed, until ctx ends.
func (b *backend) expire(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		b.mu.Lock()
		for id, at := range b.deadlines {
			if time.Until(at) <= 0 {
				_ = b.revoke(id)
			}
		}
		b.mu.Unlock()
	}
}

func (b *backend) revoke(id int64) error {
	delete(b.deadlines, id)
	next, _, err := b.store.Revoke(id)
	return b.publish(next, err)
}

func (b *backend) renew(id, ttl int64) {
	const century = 100 * 365 * 24 * 3600 // a time.Duration cannot hold every TTL
	b.deadlines[id] = time.Now().Add(time.Duration(min(ttl, century)) * time.Second)
}

// kill marks a lease dead behind the API's back; its keys stay.
func (b *backend) kill(t *testing.T, id int64) {
	defer b.lock()()
	delete(b.deadlines, id)
	must.NoError(t, b.publish(b.store.MarkLeaseDead(id)))
}

func (b *backend) Store() *kv.Store {
	defer b.lock()()
	return b.store
}

func (b *backend) Changed() <-chan struct{} {
	defer b.lock()()
	return b.changed
}

func (b *backend) Barrier(context.Context) error {
	if b.leaderless.Load() {
		return etcdapi.ErrNoLeader
	}
	return nil
}

func (b *backend) Txn(ctx context.Context, t kv.TxnRequest) (kv.TxnResult, error) {
	b.txns.Add(1)
	if b.stuck.Load() {
		<-ctx.Done()
		return kv.TxnResult{}, ctx.Err()
	}
	if g := b.guarded.Load(); g != nil && len(t.Success) == 1 && (t.Success[0].Put != nil && string(t.Success[0].Put.Key) == *g || t.Success[0].Delete != nil) {
		if b.refusal != nil {
			return kv.TxnResult{}, b.refusal
		}
		return kv.TxnResult{}, fmt.Errorf("%w: pg1 is being fenced", etcdapi.ErrLeaderKeyProtected)
	}
	defer b.lock()()
	next, res, _, err := b.store.Txn(t)
	return res, b.publish(next, err)
}

func (b *backend) Compact(_ context.Context, rev int64) error {
	defer b.lock()()
	return b.publish(b.store.Compact(rev))
}

func (b *backend) Grant(_ context.Context, id, ttl int64, owner string) (int64, int64, error) {
	for id == 0 {
		id = rand.Int64()
	}
	ttl = max(ttl, 1)
	defer b.lock()()
	if err := b.publish(b.store.Grant(id, ttl, owner)); err != nil {
		return 0, 0, err
	}
	b.renew(id, ttl)
	return id, ttl, nil
}

func (b *backend) Revoke(_ context.Context, id int64) error {
	defer b.lock()()
	return b.revoke(id)
}

func (b *backend) KeepAlive(ctx context.Context, id int64) (int64, error) {
	for b.renewing.Add(1); b.renewing.Load() < b.together.Load(); time.Sleep(time.Millisecond) {
		if ctx.Err() != nil {
			return 0, ctx.Err()
		}
	}
	defer b.lock()()
	l, ok := b.store.Lease(id)
	if !ok || l.Dead {
		return 0, nil
	}
	b.renew(id, l.TTL)
	return l.TTL, nil
}

func (b *backend) TimeToLive(_ context.Context, id int64) (int64, error) {
	defer b.lock()()
	at, ok := b.deadlines[id]
	if !ok {
		return 0, kv.ErrLeaseNotFound
	}
	return max(0, int64(time.Until(at)/time.Second)) + b.extra.Load(), nil
}

func (b *backend) MoveLeader(_ context.Context, id uint64) error {
	b.moved.Store(id)
	return nil
}

func (b *backend) Status() etcdapi.Status {
	defer b.lock()()
	if b.leaderless.Load() {
		return etcdapi.Status{Term: 1, AppliedIndex: b.index}
	}
	return etcdapi.Status{Term: 1, AppliedIndex: b.index, LeaderID: b.self.ID, HasLeader: true}
}

func (b *backend) IsBeingFenced(int64) bool { return !b.returning.Load() }
func (b *backend) Members() []etcdapi.Member {
	if peer := b.peer.Load(); peer != nil {
		return []etcdapi.Member{b.self, *peer}
	}
	return []etcdapi.Member{b.self}
}

func (b *backend) Identity() etcdapi.Identity {
	return etcdapi.Identity{ClusterID: 1, MemberID: b.self.ID}
}
