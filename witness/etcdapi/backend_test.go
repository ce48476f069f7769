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

// fakeBackend is an in-memory Backend for a single witness without a Raft log. Tests can inject
// faults through its fields.
type fakeBackend struct {
	self etcdapi.Member

	mu        sync.Mutex
	store     *kv.Store
	index     uint64
	changed   chan struct{}
	deadlines map[int64]time.Time // deadlines has the expiry times of the live leases.

	peer            atomic.Pointer[etcdapi.Member]
	leaderless      atomic.Bool
	protectedKey    atomic.Pointer[string] // protectedKey rejects puts of this key, and all deletes.
	refusal         error                  // refusal is the error for protectedKey. Nil means ErrLeaderKeyProtected.
	stuck           atomic.Bool            // stuck makes writes hang until the caller gives up.
	txns            atomic.Int64
	notFencing      atomic.Bool   // notFencing makes IsBeingFenced return false.
	movedTo         atomic.Uint64 // movedTo is the target of the last MoveLeader call.
	extraTTL        atomic.Int64  // extraTTL is added to the result of TimeToLive, in seconds.
	awaitedRenewals atomic.Int64  // awaitedRenewals blocks renewals until this many have started.
	startedRenewals atomic.Int64
}

func newFakeBackend(url string) *fakeBackend {
	return &fakeBackend{
		self:  etcdapi.Member{ID: 7, Name: "w1", ClientURLs: []string{url}},
		store: kv.New(), index: 1, changed: make(chan struct{}), deadlines: map[int64]time.Time{},
	}
}

// lock locks the backend and returns the unlock function, for use as "defer b.lock()()".
func (b *fakeBackend) lock() (unlock func()) {
	b.mu.Lock()
	return b.mu.Unlock
}

// publishStore installs the result of a successful write and wakes the watchers. It returns err.
// The caller must hold the lock.
func (b *fakeBackend) publishStore(next *kv.Store, err error) error {
	if err == nil {
		close(b.changed)
		b.store = next
		b.index++
		b.changed = make(chan struct{})
	}
	return err
}

// expireLeases revokes leases that were not renewed in time, until ctx ends.
func (b *fakeBackend) expireLeases(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		b.mu.Lock()
		for id, at := range b.deadlines {
			if time.Until(at) <= 0 {
				_ = b.revokeLocked(id)
			}
		}
		b.mu.Unlock()
	}
}

func (b *fakeBackend) revokeLocked(id int64) error {
	delete(b.deadlines, id)
	next, _, err := b.store.Revoke(id)
	return b.publishStore(next, err)
}

func (b *fakeBackend) renewLocked(id, ttl int64) {
	const century = 100 * 365 * 24 * 3600 // The TTL is capped, because a time.Duration cannot hold every TTL.
	b.deadlines[id] = time.Now().Add(time.Duration(min(ttl, century)) * time.Second)
}

// markLeaseDead marks a lease as expired directly in the store. Its keys stay.
func (b *fakeBackend) markLeaseDead(t *testing.T, id int64) {
	defer b.lock()()
	delete(b.deadlines, id)
	must.NoError(t, b.publishStore(b.store.MarkLeaseDead(id)))
}

func (b *fakeBackend) Store() *kv.Store {
	defer b.lock()()
	return b.store
}

func (b *fakeBackend) Changed() <-chan struct{} {
	defer b.lock()()
	return b.changed
}

func (b *fakeBackend) Barrier(context.Context) error {
	if b.leaderless.Load() {
		return etcdapi.ErrNoLeader
	}
	return nil
}

// touchesProtectedKey reports whether a key is protected and the transaction is a single put of
// that key or any single delete.
func (b *fakeBackend) touchesProtectedKey(t kv.TxnRequest) bool {
	key := b.protectedKey.Load()
	if key == nil || len(t.Success) != 1 {
		return false
	}
	op := t.Success[0]
	return (op.Put != nil && string(op.Put.Key) == *key) || op.Delete != nil
}

func (b *fakeBackend) Txn(ctx context.Context, t kv.TxnRequest) (kv.TxnResult, error) {
	b.txns.Add(1)
	if b.stuck.Load() {
		<-ctx.Done()
		return kv.TxnResult{}, ctx.Err()
	}
	if b.touchesProtectedKey(t) {
		if b.refusal != nil {
			return kv.TxnResult{}, b.refusal
		}
		return kv.TxnResult{}, fmt.Errorf("%w: pg1 is being fenced", etcdapi.ErrLeaderKeyProtected)
	}
	defer b.lock()()
	next, res, _, err := b.store.Txn(t)
	return res, b.publishStore(next, err)
}

func (b *fakeBackend) Compact(_ context.Context, rev int64) error {
	defer b.lock()()
	return b.publishStore(b.store.Compact(rev))
}

func (b *fakeBackend) Grant(_ context.Context, id, ttl int64, owner string) (int64, int64, error) {
	for id == 0 {
		id = rand.Int64()
	}
	ttl = max(ttl, 1)
	defer b.lock()()
	if err := b.publishStore(b.store.Grant(id, ttl, owner)); err != nil {
		return 0, 0, err
	}
	b.renewLocked(id, ttl)
	return id, ttl, nil
}

func (b *fakeBackend) Revoke(_ context.Context, id int64) error {
	defer b.lock()()
	return b.revokeLocked(id)
}

// KeepAlive waits until awaitedRenewals renewals have started, and then renews the lease.
func (b *fakeBackend) KeepAlive(ctx context.Context, id int64) (int64, error) {
	for b.startedRenewals.Add(1); b.startedRenewals.Load() < b.awaitedRenewals.Load(); time.Sleep(time.Millisecond) {
		if ctx.Err() != nil {
			return 0, ctx.Err()
		}
	}
	defer b.lock()()
	l, ok := b.store.Lease(id)
	if !ok || l.Dead {
		return 0, nil
	}
	b.renewLocked(id, l.TTL)
	return l.TTL, nil
}

func (b *fakeBackend) TimeToLive(_ context.Context, id int64) (int64, error) {
	defer b.lock()()
	at, ok := b.deadlines[id]
	if !ok {
		return 0, kv.ErrLeaseNotFound
	}
	return max(0, int64(time.Until(at)/time.Second)) + b.extraTTL.Load(), nil
}

func (b *fakeBackend) MoveLeader(_ context.Context, id uint64) error {
	b.movedTo.Store(id)
	return nil
}

func (b *fakeBackend) Status() etcdapi.Status {
	defer b.lock()()
	if b.leaderless.Load() {
		return etcdapi.Status{Term: 1, AppliedIndex: b.index}
	}
	return etcdapi.Status{Term: 1, AppliedIndex: b.index, LeaderID: b.self.ID, HasLeader: true}
}

func (b *fakeBackend) IsBeingFenced(int64) bool { return !b.notFencing.Load() }
func (b *fakeBackend) Members() []etcdapi.Member {
	if peer := b.peer.Load(); peer != nil {
		return []etcdapi.Member{b.self, *peer}
	}
	return []etcdapi.Member{b.self}
}

func (b *fakeBackend) Identity() etcdapi.Identity {
	return etcdapi.Identity{ClusterID: 1, MemberID: b.self.ID}
}
