package kv_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/kv"
)

// fixture holds a store under test. Its methods replace the store, and fail the test on an error.
type fixture struct {
	*testing.T
	store *kv.Store
}

func newFixture(t *testing.T) *fixture { return &fixture{t, kv.New()} }

func (w *fixture) runTxn(t kv.TxnRequest) (kv.TxnResult, []kv.Event) {
	w.Helper()
	next, res, evs, err := w.store.Txn(t)
	must.NoError(w, err)
	w.store = next
	return res, evs
}

func (w *fixture) put(key, value string, lease int64) *kv.PutResult {
	w.Helper()
	res, _ := w.runTxn(kv.PutTxn(kv.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease, PrevKV: true}))
	return res.Responses[0].Put
}

func (w *fixture) deleteRange(key, end string) *kv.DeleteResult {
	w.Helper()
	res, _ := w.runTxn(kv.DeleteTxn(kv.DeleteRequest{Key: []byte(key), RangeEnd: []byte(end), PrevKV: true}))
	return res.Responses[0].Delete
}

func (w *fixture) grantLease(id int64) {
	w.Helper()
	w.store = must.Get(w.store.Grant(id, 30, ""))(w)
}

func (w *fixture) wantRev(rev int64) {
	w.Helper()
	if w.store.Revision() != rev {
		w.Fatalf("revision %d, want %d", w.store.Revision(), rev)
	}
}

// wantTxnErr checks that the transaction fails with the error want and changes nothing.
func (w *fixture) wantTxnErr(want error, t kv.TxnRequest) {
	w.Helper()
	next, _, evs, err := w.store.Txn(t)
	if !errors.Is(err, want) || next != w.store || evs != nil {
		w.Fatalf("error %v, want %v, and no change", err, want)
	}
}

// formatKeys formats keys as name=value@create/mod/version/lease.
func formatKeys(kvs []*kv.KeyValue) string {
	var b strings.Builder
	for _, k := range kvs {
		fmt.Fprintf(&b, "%s=%s@%d/%d/%d/%d ", k.Key, k.Value, k.CreateRevision, k.ModRevision, k.Version, k.Lease)
	}
	return strings.TrimSpace(b.String())
}

// readRange returns the formatted result of r, and checks that it reports the current revision.
func (w *fixture) readRange(r kv.RangeRequest) string {
	w.Helper()
	res := must.Get(w.store.Range(r))(w)
	if res.Revision != w.store.Revision() {
		w.Fatalf("range shows revision %d, the store has %d", res.Revision, w.store.Revision())
	}
	return formatKeys(res.KVs)
}

func (w *fixture) wantRange(want string, r kv.RangeRequest) {
	w.Helper()
	if got := w.readRange(r); got != want {
		w.Fatalf("range %+v\n got %s\nwant %s", r, got, want)
	}
}

var allKeys = kv.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}

func TestRevisions(t *testing.T) {
	w := newFixture(t)
	w.wantRev(1)
	w.put("a", "1", 0)
	w.wantRev(2)
	w.put("a", "2", 0)
	w.deleteRange("b", "")
	w.wantRev(3) // A delete that matches no key creates no revision.
	w.runTxn(kv.TxnRequest{Success: []kv.Op{{Range: &allKeys}}})
	w.wantRev(3)
	_, evs := w.runTxn(kv.TxnRequest{Success: []kv.Op{
		{Put: &kv.PutRequest{Key: []byte("b")}},
		{Put: &kv.PutRequest{Key: []byte("c")}},
		{Delete: &kv.DeleteRequest{Key: []byte("a")}},
	}})
	w.wantRev(4)
	endsWithDelete := len(evs) == 3 && evs[2].Type == kv.Delete
	if !endsWithDelete || string(evs[2].Prev.Value) != "2" || evs[2].KV.ModRevision != 4 {
		t.Fatalf("events %+v", evs)
	}
	w.wantRange("b=@4/4/1/0 c=@4/4/1/0", allKeys)
	w.put("a", "3", 0)
	// The key a was created again, so its create revision and its version start over.
	w.wantRange("a=3@5/5/1/0 b=@4/4/1/0 c=@4/4/1/0", allKeys)
}

func TestComparesAndBranchesAreChosenBeforeTheFirstWrite(t *testing.T) {
	w := newFixture(t)
	nested := kv.TxnRequest{
		Compare: []kv.Compare{{Key: []byte("a"), Target: kv.CompareCreate, Number: 0}},
		Success: []kv.Op{{Put: &kv.PutRequest{Key: []byte("absent"), Value: []byte("y")}}},
		Failure: []kv.Op{{Put: &kv.PutRequest{Key: []byte("present"), Value: []byte("y")}}},
	}
	res, _ := w.runTxn(kv.TxnRequest{
		Success: []kv.Op{{Put: &kv.PutRequest{Key: []byte("a")}}, {Txn: &nested}, {Range: &allKeys}},
	})
	if !res.Responses[1].Txn.Succeeded || res.Responses[1].Txn.Revision != 0 {
		t.Fatalf("nested result %+v", res.Responses[1].Txn)
	}
	if got := formatKeys(res.Responses[2].Range.KVs); got != "a=@2/2/1/0 absent=y@2/2/1/0" {
		t.Fatalf("a read after writes of its transaction sees %s", got)
	}
}

func TestCompareTable(t *testing.T) {
	w := newFixture(t)
	w.grantLease(7)
	w.put("a", "m", 0)
	w.put("a", "n", 7)
	w.put("b", "n", 0)
	for _, c := range []struct {
		cmp  kv.Compare
		want bool
	}{
		{kv.Compare{Key: []byte("a"), Target: kv.CompareVersion, Number: 2}, true},
		{kv.Compare{Key: []byte("a"), Target: kv.CompareCreate, Number: 2}, true},
		{kv.Compare{Key: []byte("a"), Target: kv.CompareMod, Number: 2}, false},
		{kv.Compare{Key: []byte("a"), Target: kv.CompareMod, Number: 2, Result: kv.Greater}, true},
		{kv.Compare{Key: []byte("a"), Target: kv.CompareMod, Number: 3, Result: kv.Less}, false},
		{kv.Compare{Key: []byte("a"), Target: kv.CompareLease, Number: 7}, true},
		{kv.Compare{Key: []byte("a"), Target: kv.CompareValue, Value: []byte("n")}, true},
		{kv.Compare{Key: []byte("a"), Target: kv.CompareValue, Value: []byte("z"), Result: kv.Less}, true},
		{kv.Compare{Key: []byte("x"), Target: kv.CompareCreate}, true},
		{kv.Compare{Key: []byte("x"), Target: kv.CompareVersion, Result: kv.Greater}, false},
		{kv.Compare{Key: []byte("x"), Target: kv.CompareLease, Result: kv.NotEqual}, false},
		{kv.Compare{Key: []byte("x"), Target: kv.CompareValue}, false},
		{kv.Compare{Key: []byte("x"), Target: kv.CompareValue, Value: []byte("q"), Result: kv.NotEqual}, false},
		{kv.Compare{Key: []byte("a"), RangeEnd: []byte("c"), Target: kv.CompareValue, Value: []byte("n")}, true},
		{kv.Compare{Key: []byte("a"), RangeEnd: []byte("c"), Target: kv.CompareVersion, Number: 2}, false},
		{kv.Compare{Key: []byte("a"), RangeEnd: []byte{0}, Target: kv.CompareVersion, Result: kv.Greater}, true},
	} {
		res, _ := w.runTxn(kv.TxnRequest{Compare: []kv.Compare{c.cmp}})
		if res.Succeeded != c.want {
			t.Errorf("%+v: %v", c.cmp, res.Succeeded)
		}
	}
}

func TestLeases(t *testing.T) {
	w := newFixture(t)
	w.grantLease(7)
	w.grantLease(8)
	w.wantRev(1) // Granting a lease creates no revision.
	if _, err := w.store.Grant(7, 30, ""); !errors.Is(err, kv.ErrLeaseExists) {
		t.Fatalf("second grant: %v", err)
	}
	if _, err := w.store.Grant(9, kv.MaxLeaseTTL+1, ""); !errors.Is(err, kv.ErrLeaseTTLTooLarge) {
		t.Fatalf("huge ttl: %v", err)
	}
	w.wantTxnErr(kv.ErrLeaseNotFound, kv.TxnRequest{Success: []kv.Op{
		{Put: &kv.PutRequest{Key: []byte("z")}}, {Put: &kv.PutRequest{Key: []byte("y"), Lease: 99}},
	}})
	w.put("b", "", 7)
	w.put("a", "", 7)
	w.put("c", "", 7)
	w.put("c", "", 8) // This moves c to another lease.
	w.put("d", "", 8)
	w.put("d", "", 0) // This detaches d from its lease.
	l7, _ := w.store.Lease(7)
	l8, _ := w.store.Lease(8)
	if fmt.Sprint(l7.Keys(), l8.Keys()) != "[a b] [c]" {
		t.Fatalf("keys %v and %v", l7.Keys(), l8.Keys())
	}
	rev := w.store.Revision()
	next, evs, err := w.store.Revoke(7)
	must.NoError(t, err)
	if len(evs) != 2 || string(evs[0].KV.Key) != "a" || next.Revision() != rev+1 {
		t.Fatalf("revoke: %v at %d", evs, next.Revision())
	}
	w.store = next
	w.wantRange("c=@4/5/2/8 d=@6/7/2/0", allKeys)
	if _, _, err := w.store.Revoke(7); !errors.Is(err, kv.ErrLeaseNotFound) {
		t.Fatalf("second revoke: %v", err)
	}
}

func TestDeadLeaseKeepsItsKeysAndRefusesPuts(t *testing.T) {
	w := newFixture(t)
	w.grantLease(7)
	w.put("leader", "pg1", 7)
	before, _ := w.store.Lease(7)
	dead, err := w.store.MarkLeaseDead(7)
	if err != nil || dead.Revision() != 2 || dead.Get("leader") == nil {
		t.Fatalf("kill: %v", err)
	}
	w.store = dead
	w.wantTxnErr(kv.ErrLeaseNotFound, kv.PutTxn(kv.PutRequest{Key: []byte("leader"), Lease: 7}))
	if _, err := w.store.Grant(7, 30, ""); !errors.Is(err, kv.ErrLeaseExists) {
		t.Fatalf("grant over a dead lease: %v", err)
	}
	if again, err := w.store.MarkLeaseDead(7); err != nil || again != w.store {
		t.Fatalf("second kill: %v", err)
	}
	live, _ := w.store.ReviveLease(7)
	l, _ := live.Lease(7)
	if l.Dead || l.Epoch <= before.Epoch {
		t.Fatalf("revived lease %+v, before %+v", l, before)
	}
	gone, evs, err := dead.Revoke(7)
	if err != nil || len(evs) != 1 || gone.Len() != 0 {
		t.Fatalf("revoke of a dead lease: %v", err)
	}
	fresh, _ := gone.Grant(7, 30, "")
	if l2, _ := fresh.Lease(7); l2.Epoch <= before.Epoch {
		t.Fatal("a lease id that is used again has its old epoch")
	}
}

func TestIgnoreValueAndLease(t *testing.T) {
	w := newFixture(t)
	w.grantLease(7)
	w.wantTxnErr(kv.ErrKeyNotFound, kv.PutTxn(kv.PutRequest{Key: []byte("a"), IgnoreValue: true}))
	w.put("a", "1", 7)
	w.runTxn(kv.PutTxn(kv.PutRequest{Key: []byte("a"), IgnoreLease: true, Value: []byte("2")}))
	w.wantRange("a=2@2/3/2/7", allKeys)
	w.runTxn(kv.PutTxn(kv.PutRequest{Key: []byte("a"), IgnoreValue: true}))
	w.wantRange("a=2@2/4/3/0", allKeys)
}

func TestValidate(t *testing.T) {
	put := func(k string) kv.Op { return kv.Op{Put: &kv.PutRequest{Key: []byte(k)}} }
	del := func(k, e string) kv.Op {
		return kv.Op{Delete: &kv.DeleteRequest{Key: []byte(k), RangeEnd: []byte(e)}}
	}
	nest := func(then, other []kv.Op) kv.Op { return kv.Op{Txn: &kv.TxnRequest{Success: then, Failure: other}} }
	many := make([]kv.Op, 129)
	for i := range many {
		many[i] = put(fmt.Sprint(i))
	}
	deep := put("a")
	for range 200 {
		deep = nest([]kv.Op{deep}, nil)
	}
	for name, c := range map[string]struct {
		want error
		ops  []kv.Op
	}{
		"empty key":             {kv.ErrEmptyKey, []kv.Op{put("")}},
		"empty key in a delete": {kv.ErrEmptyKey, []kv.Op{del("", "")}},
		"empty key in a range":  {kv.ErrEmptyKey, []kv.Op{{Range: &kv.RangeRequest{}}}},
		"no request":            {kv.ErrKeyNotFound, []kv.Op{{}}},
		"two requests in one": {
			kv.ErrKeyNotFound,
			[]kv.Op{{Put: &kv.PutRequest{Key: []byte("a")}, Range: &allKeys}},
		},
		"value and ignore_value": {
			kv.ErrValueProvided,
			[]kv.Op{{Put: &kv.PutRequest{Key: []byte("a"), Value: []byte("v"), IgnoreValue: true}}},
		},
		"lease and ignore_lease": {
			kv.ErrLeaseProvided,
			[]kv.Op{{Put: &kv.PutRequest{Key: []byte("a"), Lease: 1, IgnoreLease: true}}},
		},
		"sort": {
			kv.ErrInvalidSort,
			[]kv.Op{{Range: &kv.RangeRequest{Key: []byte("a"), SortOrder: 3}}},
		},
		"two puts":                  {kv.ErrDuplicateKey, []kv.Op{put("a"), put("a")}},
		"put in a deleted range":    {kv.ErrDuplicateKey, []kv.Op{del("a", "c"), put("b")}},
		"put after from-key delete": {kv.ErrDuplicateKey, []kv.Op{del("a", "\x00"), put("b")}},
		"put next to a range":       {nil, []kv.Op{del("a", "c"), put("c")}},
		"two deletes":               {nil, []kv.Op{del("a", ""), del("a", "c")}},
		"both branches of one":      {nil, []kv.Op{nest([]kv.Op{put("a")}, []kv.Op{put("a")})}},
		"two nested": {
			kv.ErrDuplicateKey,
			[]kv.Op{nest([]kv.Op{put("a")}, nil), nest(nil, []kv.Op{put("a")})},
		},
		"nested put under a delete": {kv.ErrDuplicateKey, []kv.Op{nest(nil, []kv.Op{put("a")}), del("a", "")}},
		"put against nested delete": {kv.ErrDuplicateKey, []kv.Op{put("a"), nest([]kv.Op{del("a", "b")}, nil)}},
		"129 operations":            {kv.ErrTooManyOps, many},
		"128 operations":            {nil, many[1:]},
		"nested counts on top":      {kv.ErrTooManyOps, []kv.Op{nest(many[1:], nil)}},
		"200 levels":                {kv.ErrTooManyOps, []kv.Op{deep}},
		"2 MiB": {
			kv.ErrTooLarge,
			[]kv.Op{{Put: &kv.PutRequest{Key: []byte("a"), Value: make([]byte, 2<<20)}}},
		},
		"2 MiB in a nested txn": {
			kv.ErrTooLarge,
			[]kv.Op{nest(nil, []kv.Op{{Put: &kv.PutRequest{Key: []byte("a"), Value: make([]byte, 2<<20)}}})},
		},
		"nothing at all":             {nil, nil},
		"fault in the unused branch": {kv.ErrEmptyKey, []kv.Op{nest(nil, []kv.Op{put("")})}},
	} {
		if err := (kv.TxnRequest{Success: c.ops}).Validate(kv.DefaultLimits); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
	noKey := kv.TxnRequest{Compare: []kv.Compare{{}}}
	if err := noKey.Validate(kv.DefaultLimits); !errors.Is(err, kv.ErrEmptyKey) {
		t.Errorf("compare without a key: %v", err)
	}
}

func TestTxnRequestJSONRoundTrip(t *testing.T) {
	req := kv.TxnRequest{
		Compare: []kv.Compare{{Key: []byte{0xff, 0}, Target: kv.CompareMod, Result: kv.Less, Number: 1 << 60}},
		Success: []kv.Op{{Put: &kv.PutRequest{Key: []byte("a"), Value: []byte{0xfe}, Lease: -1, PrevKV: true}}},
		Failure: []kv.Op{
			{Txn: &kv.TxnRequest{Success: []kv.Op{{Range: &allKeys}}}},
			{Delete: &kv.DeleteRequest{Key: []byte("b")}},
		},
	}
	first := must.Get(json.Marshal(req))(t)
	var back kv.TxnRequest
	must.NoError(t, json.Unmarshal(first, &back))
	if second, _ := json.Marshal(back); !bytes.Equal(first, second) {
		t.Fatalf("%s became %s", first, second)
	}
}

// BenchmarkPut overwrites keys in a store of 1000 keys with a history of 10,000
// revisions, the usual size of a witness.
func BenchmarkPut(b *testing.B) {
	s := kv.New()
	keys := make([][]byte, 1000)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "/service/cluster%03d/members/pg%d", i/4, i%4)
	}
	value := make([]byte, 200)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		s, _, _, _ = s.Txn(kv.PutTxn(kv.PutRequest{Key: keys[i%len(keys)], Value: value}))
		if rev := s.Revision(); rev%1000 == 0 && rev > 11_000 {
			s, _ = s.Compact(rev - 10_000)
		}
	}
}
