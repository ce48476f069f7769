package etcdapi_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
)

func TestKeyspaceOverGRPC(t *testing.T) {
	s, c, ctx := startWithClient(t)
	for i := range 5 {
		must.Get(c.Put(ctx, fmt.Sprint("k", i), "v"))(t)
	}
	put, err := c.Put(ctx, "k0", "w", clientv3.WithPrevKV())
	must.NoError(t, err)
	if string(put.PrevKv.Value) != "v" || put.Header.Revision != 7 || put.Header.MemberId != 7 {
		t.Fatalf("unexpected response to Put: %v", put)
	}
	get, err := c.Get(ctx, "k", clientv3.WithPrefix(), clientv3.WithLimit(2),
		clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortDescend))
	if err != nil || len(get.Kvs) != 2 {
		t.Fatalf("%v %v", get, err)
	}
	if string(get.Kvs[0].Key) != "k0" || get.Count != 5 || !get.More {
		t.Fatalf("%v %v", get, err)
	}
	old, err := c.Get(ctx, "k0", clientv3.WithRev(2))
	if err != nil || string(old.Kvs[0].Value) != "v" || old.Header.Revision != 7 {
		t.Fatalf("%v %v", old, err)
	}
	hasVersion2 := clientv3.Compare(clientv3.Version("k0"), "=", 2)
	hasNoLease := clientv3.Compare(clientv3.LeaseValue("k0"), "=", 0)
	txn, err := c.Txn(ctx).If(hasVersion2, hasNoLease).
		Then(clientv3.OpPut("k9", "x"), clientv3.OpGet("k9"), clientv3.OpDelete("k1")).Else().Commit()
	if err != nil || !txn.Succeeded || len(txn.Responses) != 3 {
		t.Fatalf("%v %v", txn, err)
	}
	if txn.Responses[1].GetResponseRange().Kvs[0].ModRevision != 8 ||
		txn.Responses[0].GetResponsePut().Header.Revision != 8 {
		t.Fatalf("%v %v", txn, err)
	}
	// A read-only transaction does not reach the backend's Txn.
	before := s.backend.txns.Load()
	read, err := c.Txn(ctx).Then(clientv3.OpGet("k9")).Commit()
	if err != nil || read.Header.Revision != 8 || s.backend.txns.Load() != before {
		t.Fatalf("%v %v", read, err)
	}
	del, err := c.Delete(ctx, "", clientv3.WithFromKey(), clientv3.WithPrevKV())
	if err != nil || del.Deleted != 5 || len(del.PrevKvs) != 5 {
		t.Fatalf("%v %v", del, err)
	}
	wantError(c.Put(ctx, "a", "", clientv3.WithLease(99)))(t, rpctypes.ErrLeaseNotFound)
	wantError(c.Put(ctx, "a", strings.Repeat("x", 1600<<10)))(t, rpctypes.ErrRequestTooLarge)
	wantError(c.Get(ctx, "a", clientv3.WithRev(99)))(t, rpctypes.ErrFutureRev)
}

func TestLeasesOverGRPC(t *testing.T) {
	t.Parallel()
	s, c, ctx := startWithClient(t)
	l, err := c.Grant(ctx, 600)
	if err != nil || l.ID == 0 || l.TTL != 600 {
		t.Fatalf("%v %v", l, err)
	}
	must.Get(c.Put(ctx, "a", "", clientv3.WithLease(l.ID)))(t)
	ttl, err := c.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys())
	must.NoError(t, err)
	if ttl.GrantedTTL != 600 || ttl.TTL < 500 || string(ttl.Keys[0]) != "a" {
		t.Fatalf("unexpected response to TimeToLive: %v", ttl)
	}
	alive := must.Get(c.KeepAlive(ctx, l.ID))(t)
	if ka := <-alive; ka == nil || ka.TTL != 600 {
		t.Fatalf("%v", ka)
	}
	if all, err := c.Leases(ctx); err != nil || len(all.Leases) != 1 {
		t.Fatalf("%v %v", all, err)
	}
	must.Get(c.Revoke(ctx, l.ID))(t)
	wantError(c.KeepAliveOnce(ctx, l.ID))(t, rpctypes.ErrLeaseNotFound)
	if s.backend.Store().Len() != 0 {
		t.Fatal("the key outlived its lease")
	}
	// To a gRPC client, a dead lease looks like one that does not exist, and it does not end the
	// stream.
	dead, _ := c.Grant(ctx, 600)
	s.backend.markLeaseDead(t, int64(dead.ID))
	wantError(c.KeepAliveOnce(ctx, dead.ID))(t, rpctypes.ErrLeaseNotFound)
	short, _ := c.Grant(ctx, 1)
	must.Get(c.Put(ctx, "b", "", clientv3.WithLease(short.ID)))(t)
	eventually(t, "the lease of one second has ended", func() bool { return s.backend.Store().Len() == 0 })
}

// The renewals of one stream run concurrently.
func TestRenewalsOfAStreamRunConcurrently(t *testing.T) {
	s, c, ctx := startWithClient(t)
	const leases = 50
	s.backend.awaitedRenewals.Store(leases)
	var answers []<-chan *clientv3.LeaseKeepAliveResponse
	for range leases {
		l := must.Get(c.Grant(ctx, 600))(t)
		answers = append(answers, must.Get(c.KeepAlive(ctx, l.ID))(t))
	}
	for i, alive := range answers {
		if ka := <-alive; ka == nil || ka.TTL != 600 {
			t.Fatalf("lease %d: %v", i, ka)
		}
	}
}

// nextWatchResponse returns the next response of a watch, and fails the test if none arrives.
func nextWatchResponse(t *testing.T, ch clientv3.WatchChan) clientv3.WatchResponse {
	t.Helper()
	select {
	case r, ok := <-ch:
		if !ok {
			t.Fatal("watch channel is closed")
		}
		return r
	case <-time.After(30 * time.Second):
		t.Fatal("no watch response")
	}
	return clientv3.WatchResponse{}
}

func TestWatchesOnOneStream(t *testing.T) {
	_, c, ctx := startWithClient(t)
	all := c.Watch(ctx, "k", clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithCreatedNotify())
	if r := nextWatchResponse(t, all); !r.Created || r.Header.Revision != 1 {
		t.Fatalf("%+v", r)
	}
	subCtx, cancel := context.WithCancel(ctx)
	deletes := c.Watch(subCtx, "k1", clientv3.WithFilterPut(), clientv3.WithCreatedNotify())
	nextWatchResponse(t, deletes)
	future := c.Watch(ctx, "k1", clientv3.WithRev(4), clientv3.WithCreatedNotify())
	nextWatchResponse(t, future)
	for _, v := range []string{"1", "2"} { // These are revisions 2 and 3.
		must.Get(c.Put(ctx, "k1", v))(t)
	}
	must.Get(c.Delete(ctx, "k1"))(t) // This is revision 4.
	var events []*clientv3.Event
	for len(events) < 3 { // A busy server sends several events in one response.
		events = append(events, nextWatchResponse(t, all).Events...)
	}
	for i, want := range []string{"", "1", "2"} {
		ev := events[i]
		if want != "" && string(ev.PrevKv.GetValue()) != want || ev.Kv.ModRevision != int64(i+2) {
			t.Fatalf("event %d: %v", i, ev)
		}
	}
	for _, ch := range []clientv3.WatchChan{deletes, future} {
		r := nextWatchResponse(t, ch)
		if len(r.Events) != 1 {
			t.Fatalf("%+v", r)
		}
		if ev := r.Events[0]; ev.Type != mvccpb.Event_DELETE || ev.Kv.ModRevision != 4 || ev.PrevKv != nil {
			t.Fatalf("%+v", r)
		}
	}
	cancel()
	for range deletes { // The canceled watch ends, and the others continue.
	}
	must.Get(c.Put(ctx, "k1", "3"))(t)
	if r := nextWatchResponse(t, future); r.Events[0].Kv.ModRevision != 5 {
		t.Fatalf("%+v", r)
	}
	must.Get(c.Compact(ctx, 5))(t)
	if r := nextWatchResponse(t, c.Watch(ctx, "k1", clientv3.WithRev(2))); r.CompactRevision != 5 ||
		!errors.Is(r.Err(), rpctypes.ErrCompacted) {
		t.Fatalf("%+v", r)
	}
}

func TestLongCatchUpComesInOrder(t *testing.T) {
	s, c, ctx := startWithClient(t)
	const n = 2500
	s.putRepeatedly(n)
	ch := c.Watch(ctx, "a", clientv3.WithRev(2), clientv3.WithFragment())
	for want := int64(2); want < n+2; {
		for _, ev := range nextWatchResponse(t, ch).Events {
			if ev.Kv.ModRevision != want {
				t.Fatalf("revision %d, want %d", ev.Kv.ModRevision, want)
			}
			want++
		}
	}
}

func TestLargeRevisionsAreFragmentedOnlyIfAsked(t *testing.T) {
	s, c, ctx := startWithClient(t)
	value := strings.Repeat("x", 1<<20)
	l := must.Get(c.Grant(ctx, 600))(t)
	for i := range 4 {
		must.Get(c.Put(ctx, fmt.Sprint("k", i), value, clientv3.WithLease(l.ID)))(t)
	}
	// The revocation deletes all keys in one revision, whose events are 4 MiB with the previous
	// values.
	must.Get(c.Revoke(ctx, l.ID))(t)
	// The client library joins fragments. Its receive limit of 2 MiB proves that the response was
	// fragmented.
	small := s.newClient(func(cfg *clientv3.Config) { cfg.MaxCallRecvMsgSize = 2 << 20 })
	fragmented := small.Watch(ctx, "k", clientv3.WithFragment(), clientv3.WithPrefix(), clientv3.WithPrevKV(),
		clientv3.WithRev(6))
	r := nextWatchResponse(t, fragmented)
	if len(r.Events) != 4 {
		t.Fatalf("%d events", len(r.Events))
	}
	raw := s.rawWatch(ctx, grpc.MaxCallRecvMsgSize(2<<20))
	raw.sendCreate(&pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: true, StartRevision: 6})
	raw.recv()
	if _, err := raw.stream.Recv(); status.Code(err) != codes.ResourceExhausted {
		t.Fatalf("a message of 4 MiB came through 2 MiB: %v", err)
	}
	unfragmented := c.Watch(ctx, "k", clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(6))
	if r := nextWatchResponse(t, unfragmented); len(r.Events) != 4 {
		t.Fatalf("%d events", len(r.Events))
	}
}

func TestProgressNotifications(t *testing.T) {
	_, c, ctx := startWithClient(t, withProgressInterval(50*time.Millisecond))
	quiet := c.Watch(ctx, "quiet", clientv3.WithProgressNotify())
	if r := nextWatchResponse(t, quiet); !r.IsProgressNotify() || r.Header.Revision != 1 {
		t.Fatalf("%+v", r)
	}
	must.Get(c.Put(ctx, "other", ""))(t)
	for r := nextWatchResponse(t, quiet); r.Header.Revision != 2; r = nextWatchResponse(t, quiet) {
		if !r.IsProgressNotify() {
			t.Fatalf("%+v", r)
		}
	}
}

func TestConcurrencyRecipes(t *testing.T) {
	_, c, ctx := startWithClient(t)
	first := must.Get(concurrency.NewSession(c, concurrency.WithTTL(60)))(t)
	second := must.Get(concurrency.NewSession(c, concurrency.WithTTL(60)))(t)
	m1, m2 := concurrency.NewMutex(first, "/lock"), concurrency.NewMutex(second, "/lock")
	must.NoError(t, m1.Lock(ctx))
	if err := m2.TryLock(ctx); !errors.Is(err, concurrency.ErrLocked) {
		t.Fatal(err)
	}
	got := make(chan error, 1)
	go func() { got <- m2.Lock(ctx) }()
	must.NoError(t, first.Close()) // Closing the session revokes its lease.
	must.NoError(t, <-got)
	e := concurrency.NewElection(second, "/election")
	must.NoError(t, e.Campaign(ctx, "me"))
	if r, err := e.Leader(ctx); err != nil || string(r.Kvs[0].Value) != "me" {
		t.Fatalf("%v %v", r, err)
	}
	must.NoError(t, e.Resign(ctx))
}

func TestLeaderlessOverGRPC(t *testing.T) {
	t.Parallel()
	s, c, ctx := startWithClient(t, withTimeout(300*time.Millisecond))
	plain := c.Watch(ctx, "a", clientv3.WithCreatedNotify())
	nextWatchResponse(t, plain)
	needy := c.Watch(clientv3.WithRequireLeader(ctx), "a", clientv3.WithCreatedNotify())
	nextWatchResponse(t, needy)
	s.backend.leaderless.Store(true)
	if r := nextWatchResponse(t, needy); !errors.Is(r.Err(), rpctypes.ErrNoLeader) {
		t.Fatalf("%+v %v", r, r.Err())
	}
	wantError(c.Get(clientv3.WithRequireLeader(ctx), "a", clientv3.WithSerializable()))(t, rpctypes.ErrNoLeader)
	wantError(c.Put(ctx, "a", ""))(t, rpctypes.ErrNoLeader)
	st, err := c.Status(ctx, s.addr)
	if err != nil || st.Leader != 0 || len(st.Errors) != 1 {
		t.Fatalf("%v %v", st, err)
	}
	s.backend.leaderless.Store(false)
	must.Get(c.Put(ctx, "a", ""))(t)
	if r := nextWatchResponse(t, plain); len(r.Events) != 1 {
		t.Fatalf("the watch that does not require a leader was not resumed: %+v", r)
	}
}

func TestMaintenanceAndCluster(t *testing.T) {
	s, c, ctx := startWithClient(t)
	if err := c.Sync(ctx); err != nil || c.Endpoints()[0] != "http://"+s.addr {
		t.Fatalf("%v %v", c.Endpoints(), err)
	}
	st, err := c.Status(ctx, s.addr)
	must.NoError(t, err)
	if st.Version != etcdapi.Version || st.Leader != 7 || st.RaftTerm != 1 {
		t.Fatalf("unexpected response to Status: %v", st)
	}
	if a, err := c.AlarmList(ctx); err != nil || len(a.Alarms) != 0 {
		t.Fatalf("%v %v", a, err)
	}
	h1, err := c.HashKV(ctx, s.addr, 0)
	if err != nil || h1.HashRevision != 1 {
		t.Fatalf("%v %v", h1, err)
	}
	must.Get(c.Put(ctx, "a", ""))(t)
	if h2, err := c.HashKV(ctx, s.addr, 0); err != nil || h2.Hash == h1.Hash {
		t.Fatalf("%v %v", h2, err)
	}
	must.Get(c.Defragment(ctx, s.addr))(t)
	if _, err := c.MemberAdd(ctx, []string{"http://127.0.0.1:1"}); err == nil {
		t.Fatal("a member was added over the etcd API")
	}
	// A client with a password can connect while access control is off.
	p := s.newClient(withLogin("patroni", "secret"))
	must.Get(p.Get(ctx, "a"))(t)
}

// A put with both an unknown lease and a missing key fails as in etcd. The error is about the lease
// outside a transaction, and about the key inside one.
func TestUnknownLeaseComesFirst(t *testing.T) {
	s, c, ctx := startWithClient(t)
	put := clientv3.OpPut("absent", "", clientv3.WithLease(99), clientv3.WithIgnoreValue())
	wantError(c.Do(ctx, put))(t, rpctypes.ErrLeaseNotFound)
	wantError(c.Txn(ctx).Then(put).Commit())(t, rpctypes.ErrKeyNotFound)
	// A new Raft leader may extend a lease, but the reported TTL never exceeds the granted one.
	l := must.Get(c.Grant(ctx, 60))(t)
	s.backend.extraTTL.Store(5)
	if r, err := c.TimeToLive(ctx, l.ID); err != nil || r.TTL != 60 {
		t.Errorf("%v %v", r, err)
	}
}
