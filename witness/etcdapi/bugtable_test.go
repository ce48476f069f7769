package etcdapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/kv"
)

// TestBugTable has a regression test for each known bug of etcd, of kine (which serves the same API
// on top of databases) and of their clients that this API must not have. Cases that need several
// witnesses or pauses are tested in other packages. For those, it only checks that the test exists.
func TestBugTable(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*testing.T){
		"kine731-progress-overtakes-events":   progressOvertakesEvents,
		"kine268-progress-of-quiet-watch":     progressOfQuietWatch,
		"kine250-progress-while-behind":       progressWhileBehind,
		"kine238-events-dropped":              eventsDropped,
		"kine215-old-revision-read-as-new":    oldRevisionReadAsNew,
		"kine231-future-revision-answered":    futureRevisionAnswered,
		"kine595-header-of-asked-revision":    headerOfAskedRevision,
		"kine391-created-key-missing":         createdKeyMissing,
		"kine408-deleted-keys-reappear":       deletedKeysReappear,
		"kine311-restart-after-compaction":    restartAfterCompaction,
		"kine386-lease-calls-unsupported":     leaseCallsUnsupported,
		"kine-design-any-transaction":         anyTransaction,
		"kine-design-lease-id-is-ttl":         leaseIDIsTTL,
		"kine-design-watch-ends-on-eof":       TestWatchGoesOnAfterHalfClose,
		"kine-design-headers":                 fullHeaders,
		"kine-design-read-options":            readOptions,
		"etcd18089-deletion-at-compaction":    TestWatchFromTheCompactedRevision,
		"etcd19179-deletion-at-compaction":    deletionInTheMiddleOfCompaction,
		"etcd21671-keepalive-without-leader":  keepaliveWithoutLeader,
		"vip-manager394-lost-watch-is-silent": lostWatchIsSilent,
		"vip-manager431-cancel-is-silent":     cancelIsSilent,

		"etcd12528-expiry-of-a-stale-leader":   coveredByTest("../consensus", "TestExpiryIsNeverForwarded"),
		"etcd15247-renewal-by-a-stale-leader":  coveredByTest("../consensus", "TestIsolatedLeaderAcknowledgesNothing"),
		"etcd9395-ttl-reset-by-leader-changes": coveredByTest("../consensus", "TestFlappingLeadersDoNotKeepALease"),
		"etcd13294-ttl-reset-by-crashes":       coveredByTest("../consensus", "TestUnrenewedLeaseEndsAfterLeaderCrash"),
		"etcd13491-checkpoint-shortens":        coveredByTest("../consensus", "TestLateRenewalsOutliveLeaderChanges"),
		"etcd17132-checkpoint-wrong-lease":     coveredByTest("../cluster", "TestLeaseCheckpoint"),
		"etcd17642-ttl-garbage":                coveredByTest("../daemon", "TestTimeToLiveDuringLeaderChanges"),
		"etcd9496-cost-of-promotion":           coveredByTest("../daemon", "TestPromotionWithManyLeases"),
		"patroni3420-inflated-term":            coveredByTest("../daemon", "TestTermOfAWitnessAlone"),
	} {
		t.Run(name, test)
	}
}

// coveredByTest returns a test that checks that the package in dir has a test whose name starts
// with prefix.
func coveredByTest(dir, prefix string) func(*testing.T) {
	return func(t *testing.T) {
		files := must.Get(filepath.Glob(filepath.Join(dir, "*_test.go")))(t)
		for _, name := range files {
			if raw, err := os.ReadFile(name); err == nil && strings.Contains(string(raw), "\nfunc "+prefix) {
				return
			}
		}
		t.Errorf("no test in %s is called %s…: this row has lost its test", dir, prefix)
	}
}

// oldRevisionReadAsNew checks that a read at an old revision returns the old value, or fails after
// a compaction.
func oldRevisionReadAsNew(t *testing.T) {
	_, c, ctx := startWithClient(t)
	for i := range 5 {
		must.Get(c.Put(ctx, "a", fmt.Sprint(i)))(t)
	}
	if r, err := c.Get(ctx, "a", clientv3.WithRev(3)); err != nil || string(r.Kvs[0].Value) != "1" ||
		r.Kvs[0].ModRevision != 3 {
		t.Fatalf("%v %v", r, err)
	}
	if r, err := c.Get(ctx, "a", clientv3.WithRev(1)); err != nil || len(r.Kvs) != 0 || r.Count != 0 {
		t.Fatalf("before the key was there: %v %v", r, err)
	}
	must.Get(c.Compact(ctx, 4))(t)
	wantError(c.Get(ctx, "a", clientv3.WithRev(3)))(t, rpctypes.ErrCompacted)
}

// futureRevisionAnswered checks that reads of a future revision fail, and that such a read aborts
// its transaction.
func futureRevisionAnswered(t *testing.T) {
	s, c, ctx := startWithClient(t)
	for _, opts := range [][]clientv3.OpOption{
		nil,
		{clientv3.WithSerializable()},
		{clientv3.WithPrefix(), clientv3.WithCountOnly()},
	} {
		wantError(c.Get(ctx, "a", append(opts, clientv3.WithRev(2))...))(t, rpctypes.ErrFutureRev)
	}
	txn := c.Txn(ctx).Then(clientv3.OpPut("a", ""), clientv3.OpGet("a", clientv3.WithRev(2)))
	wantError(txn.Commit())(t, rpctypes.ErrFutureRev)
	if s.backend.Store().Revision() != 1 {
		t.Fatal("a refused transaction has written")
	}
}

// headerOfAskedRevision checks that the header has the current revision, not the requested one.
func headerOfAskedRevision(t *testing.T) {
	_, c, ctx := startWithClient(t)
	for range 4 {
		must.Get(c.Put(ctx, "a", ""))(t)
	}
	for rev := int64(2); rev <= 5; rev++ {
		r, err := c.Get(ctx, "a", clientv3.WithRev(rev))
		if err != nil || r.Header.Revision != 5 {
			t.Fatalf("%v %v", r, err)
		}
		n, err := c.Get(ctx, "a", clientv3.WithRev(rev), clientv3.WithCountOnly())
		if err != nil || n.Header.Revision != 5 {
			t.Fatalf("%v %v", n, err)
		}
	}
}

// createdKeyMissing checks that reads find a key immediately after its creation.
func createdKeyMissing(t *testing.T) {
	_, c, ctx := startWithClient(t)
	for i := range 50 {
		key := fmt.Sprint("k", i)
		isAbsent := clientv3.Compare(clientv3.CreateRevision(key), "=", 0)
		txn, err := c.Txn(ctx).If(isAbsent).Then(clientv3.OpPut(key, "v")).Else(clientv3.OpGet(key)).Commit()
		if err != nil || !txn.Succeeded {
			t.Fatalf("%v %v", txn, err)
		}
		r, err := c.Get(ctx, key)
		must.NoError(t, err)
		if len(r.Kvs) != 1 || r.Kvs[0].CreateRevision != txn.Header.Revision || r.Kvs[0].Version != 1 {
			t.Fatalf("want the key that the transaction created: %v", r)
		}
		all, err := c.Get(ctx, "k", clientv3.WithPrefix(), clientv3.WithSerializable())
		if err != nil || len(all.Kvs) != i+1 || all.Count != int64(i+1) {
			t.Fatalf("%v %v", all, err)
		}
	}
}

// deletedKeysReappear checks that a compaction does not bring deleted keys back.
func deletedKeysReappear(t *testing.T) {
	_, c, ctx := startWithClient(t)
	for _, op := range []clientv3.Op{
		clientv3.OpPut("a", "1"),
		clientv3.OpPut("b", "1"),
		clientv3.OpDelete("a"),
		clientv3.OpPut("a", "2"),
		clientv3.OpDelete("a"),
		clientv3.OpPut("c", ""),
	} {
		must.Get(c.Do(ctx, op))(t)
	}
	for rev := int64(3); rev <= 7; rev++ {
		must.Get(c.Compact(ctx, rev))(t)
		for at := rev; at <= 7; at++ {
			r, err := c.Get(ctx, "a", clientv3.WithRev(at))
			if err != nil || (len(r.Kvs) == 1) != (at == 2 || at == 3 || at == 5) {
				t.Fatalf("compacted %d, read at %d: %v %v", rev, at, r, err)
			}
		}
		if r, err := c.Get(ctx, "", clientv3.WithFromKey()); err != nil || r.Count != 2 || string(r.Kvs[0].Key) != "b" {
			t.Fatalf("%v %v", r, err)
		}
	}
}

// restartAfterCompaction checks that a store is restored correctly when all its keys are older than
// the compacted revision.
func restartAfterCompaction(t *testing.T) {
	s, ctx := startServer(t), ctxOf(t)
	for i := range 10 {
		_, _ = s.backend.Txn(ctx, kv.PutTxn(kv.PutRequest{Key: fmt.Appendf(nil, "k%d", i)}))
	}
	_, _ = s.backend.Txn(ctx, kv.PutTxn(kv.PutRequest{Key: []byte("x")}))
	_, _ = s.backend.Txn(ctx, kv.DeleteTxn(kv.DeleteRequest{Key: []byte("x")}))
	must.NoError(t, s.backend.Compact(ctx, 13))
	raw := must.Get(json.Marshal(s.backend.Store()))(t)
	var again kv.Store
	must.NoError(t, json.Unmarshal(raw, &again))
	if again.Revision() != 13 || again.Len() != 10 || again.Digest() != s.backend.Store().Digest() {
		t.Fatalf("revision %d with %d keys", again.Revision(), again.Len())
	}
	next, res, _, err := again.Txn(kv.PutTxn(kv.PutRequest{Key: []byte("k0"), PrevKV: true}))
	if err != nil || next.Revision() != 14 || res.Responses[0].Put.Prev.ModRevision != 2 {
		t.Fatalf("%v %v", res, err)
	}
}

// leaseCallsUnsupported checks that all lease calls are implemented.
func leaseCallsUnsupported(t *testing.T) {
	s := startServer(t)
	s.wantResponse("/v3/lease/grant", `{"ID":"5","TTL":"60"}`, 200, `{`+headerJSON(1)+`,"ID":"5","TTL":"60"}`)
	s.wantResponse("/v3/lease/keepalive", `{"ID":"5"}`, 200, `{"result":{`+headerJSON(1)+`,"ID":"5","TTL":"60"}}`)
	if code, o := s.postJSON("/v3/lease/timetolive", `{"ID":"5","keys":true}`); code != 200 || o["grantedTTL"] != "60" {
		t.Fatal(code, o)
	}
	s.wantResponse("/v3/lease/leases", `{}`, 200, `{`+headerJSON(1)+`,"leases":[{"ID":"5"}]}`)
	s.wantResponse("/v3/lease/revoke", `{"ID":"5"}`, 200, `{`+headerJSON(1)+`}`)
}

// anyTransaction checks that arbitrary transactions work, not only known patterns.
func anyTransaction(t *testing.T) {
	s, c, ctx := startWithClient(t)
	r, err := c.Txn(ctx).If(
		// This is false, because an absent key has no value.
		clientv3.Compare(clientv3.Value("none"), "!=", "x"),
	).Else(
		clientv3.OpPut("a", "1"), clientv3.OpPut("b", "2"), clientv3.OpDelete("c", clientv3.WithPrefix()),
		clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.ModRevision("a"), "<", 9).WithPrefix()},
			[]clientv3.Op{clientv3.OpPut("d", "")}, nil),
		clientv3.OpGet("", clientv3.WithFromKey(), clientv3.WithSort(clientv3.SortByVersion, clientv3.SortDescend)),
	).Commit()
	if err != nil || r.Succeeded || len(r.Responses) != 5 {
		t.Fatalf("%v %v", r, err)
	}
	if r.Responses[4].GetResponseRange().Count != 3 || s.backend.Store().Revision() != 2 {
		t.Fatalf("%v %v", r, err)
	}
}

// leaseIDIsTTL checks that two leases with the same TTL are independent, and that their IDs are not
// the TTL.
func leaseIDIsTTL(t *testing.T) {
	s, c, ctx := startWithClient(t)
	a, errA := c.Grant(ctx, 60)
	b, errB := c.Grant(ctx, 60)
	if errA != nil || errB != nil {
		t.Fatalf("%v %v", a, b)
	}
	if a.ID == b.ID || a.ID == 60 || b.ID == 60 {
		t.Fatalf("%v %v", a, b)
	}
	must.Get(c.Put(ctx, "a", "", clientv3.WithLease(a.ID)))(t)
	if _, err := c.Revoke(ctx, b.ID); err != nil || s.backend.Store().Len() != 1 {
		t.Fatal("the end of one lease has taken the key of another: ", err)
	}
}

// fullHeaders checks that all fields of the response headers are set.
func fullHeaders(t *testing.T) {
	_, c, ctx := startWithClient(t)
	put := must.Get(c.Put(ctx, "a", ""))(t)
	get, _ := c.Get(ctx, "a")
	del, _ := c.Delete(ctx, "a")
	txn, _ := c.Txn(ctx).Then(clientv3.OpPut("a", "")).Commit()
	l, _ := c.Grant(ctx, 60)
	ka, _ := c.KeepAliveOnce(ctx, l.ID)
	for i, h := range []*pb.ResponseHeader{
		put.Header, get.Header, del.Header, txn.Header, l.ResponseHeader, ka.ResponseHeader,
	} {
		hasIDs := h.GetClusterId() != 0 && h.MemberId != 0
		if !hasIDs || h.RaftTerm == 0 || h.Revision == 0 {
			t.Errorf("reply %d: %v", i, h)
		}
	}
	if txn.Responses[0].GetResponsePut().Header.Revision != 4 {
		t.Error("Stolon reads the revision of the nested header")
	}
}

// readOptions checks the sorting, the revision filters and the limit of range requests.
func readOptions(t *testing.T) {
	_, c, ctx := startWithClient(t)
	for _, k := range []string{"b", "a", "c", "a"} {
		must.Get(c.Put(ctx, k, "v"))(t)
	}
	for want, opts := range map[string][]clientv3.OpOption{
		"cba": {clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend)},
		"acb": {clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortDescend)},
		"bac": {clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend)},
		"ac":  {clientv3.WithMinModRev(4)},
		"b":   {clientv3.WithMaxModRev(2), clientv3.WithSerializable()},
		"c":   {clientv3.WithMinCreateRev(4), clientv3.WithKeysOnly()},
		"ab":  {clientv3.WithMaxCreateRev(3)},
		"a":   {clientv3.WithLimit(1)},
	} {
		r := must.Get(c.Get(ctx, "", append(opts, clientv3.WithFromKey())...))(t)
		got := ""
		for _, k := range r.Kvs {
			got += string(k.Key)
		}
		if got != want || r.Count != 3 {
			t.Errorf("%q, want %q (count %d)", got, want, r.Count)
		}
	}
}

// deletionInTheMiddleOfCompaction checks that a watch from the compacted revision gets all
// deletions at and after that revision, of single keys and of ranges.
func deletionInTheMiddleOfCompaction(t *testing.T) {
	_, c, ctx := startWithClient(t)
	for i := range 6 {
		must.Get(c.Put(ctx, fmt.Sprint("k", i), ""))(t)
	}
	for _, k := range []string{"k0", "k1", "k2"} { // These are revisions 8, 9 and 10.
		must.Get(c.Delete(ctx, k))(t)
	}
	must.Get(c.Delete(ctx, "k", clientv3.WithPrefix()))(t) // This is revision 11.
	for rev := int64(8); rev <= 11; rev++ {
		must.Get(c.Compact(ctx, rev))(t)
		wctx, cancel := context.WithCancel(ctx)
		ch, got := c.Watch(wctx, "k", clientv3.WithPrefix(), clientv3.WithRev(rev)), 0
		for want := int(11-rev) + 3; got < want; {
			for _, ev := range nextWatchResponse(t, ch).Events {
				if ev.Type != mvccpb.Event_DELETE {
					t.Fatal(ev)
				}
				got++
			}
		}
		cancel()
	}
}

// keepaliveWithoutLeader checks that a witness without a Raft leader confirms no renewal.
func keepaliveWithoutLeader(t *testing.T) {
	s, c, ctx := startWithClient(t, withTimeout(100*time.Millisecond))
	l := must.Get(c.Grant(ctx, 600))(t)
	s.backend.leaderless.Store(true)
	stream := must.Get(pb.NewLeaseClient(s.dialGRPC()).LeaseKeepAlive(ctx))(t)
	must.NoError(t, stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(l.ID)}))
	if r, err := stream.Recv(); status.Code(err) != codes.Unavailable {
		t.Fatalf("%v %v", r, err)
	}
}
