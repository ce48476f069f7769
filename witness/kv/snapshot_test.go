package kv_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/kv"
)

// randomStore returns a store after a random sequence of all kinds of operations.
func randomStore(r *rand.Rand, steps int) *kv.Store {
	s := kv.New()
	key := func() []byte { return fmt.Appendf(nil, "k%02d", r.IntN(20)) }
	for range steps {
		lease := int64(r.IntN(4))
		switch r.IntN(12) {
		case 0:
			s, _ = s.Grant(lease, 10, "")
		case 1:
			s, _, _ = s.Revoke(lease)
		case 2:
			s, _ = s.MarkLeaseDead(lease)
		case 3:
			s, _ = s.ReviveLease(lease)
		case 4:
			s, _, _, _ = s.Txn(kv.DeleteTxn(kv.DeleteRequest{Key: key(), RangeEnd: key()}))
		case 5:
			if r.IntN(10) == 0 {
				s, _ = s.Compact(r.Int64N(s.Revision() + 1))
			}
		default:
			s, _, _, _ = s.Txn(kv.TxnRequest{Success: []kv.Op{
				{Put: &kv.PutRequest{Key: key(), Value: key(), Lease: lease}},
				{Put: &kv.PutRequest{Key: append(key(), 'x')}},
			}})
		}
	}
	return s
}

// roundTrip writes a snapshot of s and returns the store that is read from it. It fails the test
// unless that store writes an identical snapshot.
func roundTrip(t *testing.T, s *kv.Store) *kv.Store {
	t.Helper()
	first, back := must.Get(json.Marshal(s))(t), kv.New()
	if err := json.Unmarshal(first, back); err != nil {
		t.Fatalf("%v\n%s", err, first)
	}
	if second, _ := json.Marshal(back); !bytes.Equal(first, second) {
		t.Fatalf("\n%s\n%s", first, second)
	}
	return back
}

// A store that is read from a snapshot must equal the original, and must respond to a later change
// in the same way.
func TestSnapshotRoundTrip(t *testing.T) {
	for n := range uint64(60) {
		r := rand.New(rand.NewPCG(n, 1))
		s := randomStore(r, 400)
		back := roundTrip(t, s)
		if back.Size() != s.Size() || back.Digest() != s.Digest() || back.Len() != s.Len() {
			t.Fatalf("seed %d: size %d and %d", n, s.Size(), back.Size())
		}
		from := max(s.CompactRevision(), 1)
		if a, b := formatHistory(t, s, from, "\x00", "\x00"), formatHistory(t, back, from, "\x00", "\x00"); a != b {
			t.Fatalf("seed %d: history\n%s\n%s", n, a, b)
		}
		for l := range s.Leases() {
			b, ok := back.Lease(l.ID)
			hasSameState := ok && b.Epoch == l.Epoch && b.Dead == l.Dead
			if !hasSameState || !reflect.DeepEqual(b.Keys(), l.Keys()) {
				t.Fatalf("seed %d: lease %+v became %+v", n, l, b)
			}
		}
		put := kv.PutTxn(kv.PutRequest{Key: []byte("k01"), Value: []byte("later")})
		s1, r1, e1, _ := s.Txn(put)
		s2, r2, e2, _ := back.Txn(put)
		if !reflect.DeepEqual(r1, r2) || !reflect.DeepEqual(e1, e2) || s1.Digest() != s2.Digest() {
			t.Fatalf("seed %d: stores part after the restore", n)
		}
	}
}

func TestSizeShrinksAfterDeleteAndCompaction(t *testing.T) {
	w := newFixture(t)
	empty := w.store.Size()
	w.grantLease(7)
	for i := range 100 {
		w.put("a", strings.Repeat("x", i), 7)
	}
	w.store, _, _ = w.store.Revoke(7)
	w.put("a", "", 0)
	w.deleteRange("a", "")
	w.store, _ = w.store.Compact(w.store.Revision())
	// One tombstone of one byte is left, at the compacted revision.
	if got := w.store.Size() - empty; got <= 0 || got > 400 {
		t.Fatalf("%d bytes are left of nothing", got)
	}
}

func TestDigestDistinguishesHistories(t *testing.T) {
	seen := map[uint64]string{}
	note := func(name string, s *kv.Store) {
		if other, dup := seen[s.Digest()]; dup {
			t.Errorf("%s and %s have the same digest", name, other)
		}
		seen[s.Digest()] = name
	}
	w := newFixture(t)
	note("empty", w.store)
	for _, v := range []string{"", "1", "12345678", "123456789"} {
		w := newFixture(t)
		w.put("a", v, 0)
		note("put "+v, w.store)
		w.deleteRange("a", "")
		note("put and delete "+v, w.store)
	}
	w.grantLease(1)
	note("grant", w.store)
	s, _ := w.store.MarkLeaseDead(1)
	note("kill", s)
	s, _ = s.ReviveLease(1)
	note("revive", s)
	s, _, _ = w.store.Revoke(1)
	note("revoke", s)
}

func TestDamagedSnapshots(t *testing.T) {
	w := newFixture(t)
	w.grantLease(7)
	w.put("a", "1", 7)
	w.put("b", "2", 0)
	w.put("a", "3", 0)
	w.store, _ = w.store.Compact(3)
	good, _ := json.Marshal(w.store)
	for name, change := range map[string][2]string{
		"format":            {`"format":1`, `"format":2`},
		"revision":          {`"revision":4`, `"revision":5`},
		"compacted":         {`"compacted":3`, `"compacted":2`},
		"negative":          {`"compacted":3`, `"compacted":-3`},
		"lease gone":        {`"leases":[{`, `"leases":[],"x":[{`},
		"lease epoch":       {`"epoch":1,"digest"`, `"epoch":0,"digest"`},
		"null key":          {`"keys":[`, `"keys":[null,`},
		"null event":        {`"boundary":[`, `"boundary":[null,`},
		"empty revision":    {`"log":[[`, `"log":[[],[`},
		"version":           {`"n":2`, `"n":3`},
		"type":              {`"log":[[{`, `"log":[[{"t":2,`},
		"delete with value": {`"log":[[{`, `"log":[[{"t":1,`},
		"unknown field":     {`{"format"`, `{"future":1,"format"`},
		"mod of boundary":   {`"m":3`, `"m":2`},
	} {
		bad := strings.Replace(string(good), change[0], change[1], 1)
		if bad == string(good) {
			t.Errorf("%s: %s is not in %s", name, change[0], good)
		}
		s := kv.New()
		if err := json.Unmarshal([]byte(bad), s); err == nil {
			t.Errorf("%s: taken: %s", name, bad)
		} else if s.Revision() != 1 || s.Len() != 0 {
			t.Errorf("%s: a refused snapshot changed the store", name)
		}
	}
	must.NoError(t, json.Unmarshal(good, kv.New()))
}

// Any input that UnmarshalJSON accepts must give a working store that survives a round trip.
func FuzzUnmarshalJSON(f *testing.F) {
	for n := range uint64(4) {
		f.Add(must.Get(json.Marshal(randomStore(rand.New(rand.NewPCG(n, 2)), 30)))(f))
	}
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, data []byte) {
		s := kv.New()
		if s.UnmarshalJSON(data) != nil {
			return
		}
		roundTrip(t, s)
		for l := range s.Leases() {
			s, _, _ = s.Revoke(l.ID)
		}
		s, _, _, _ = s.Txn(kv.DeleteTxn(kv.DeleteRequest{Key: []byte{0}, RangeEnd: []byte{0}}))
		if s.Len() != 0 {
			t.Fatal("keys are left after deleting all")
		}
	})
}
