package kv_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/kv"
)

// formatHistory formats the events from revision from on, or returns the error text. For example,
// "4:+a<1" is a put of a at revision 4 whose previous value was 1. A "-" marks a deletion.
func formatHistory(t *testing.T, s *kv.Store, from int64, lo, hi string) string {
	t.Helper()
	var b strings.Builder
	err := s.Events(from, lo, hi, func(rev int64, evs []kv.Event) bool {
		fmt.Fprintf(&b, "%d:", rev)
		for _, ev := range evs {
			if ev.KV.ModRevision != rev {
				t.Fatalf("event of revision %d under %d", ev.KV.ModRevision, rev)
			}
			fmt.Fprintf(&b, "%s", map[kv.EventType]string{kv.Put: "+", kv.Delete: "-"}[ev.Type])
			b.Write(ev.KV.Key)
			if ev.Prev != nil {
				fmt.Fprintf(&b, "<%s", ev.Prev.Value)
			}
		}
		b.WriteByte(' ')
		return true
	})
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(b.String())
}

// newHistoryFixture returns a store with the revisions 2 to 6.
func newHistoryFixture(t *testing.T) *fixture {
	w := newFixture(t)
	w.put("a", "1", 0)
	w.put("b", "2", 0)
	w.put("a", "3", 0)
	w.deleteRange("a", "c") // This is revision 5, which deletes a and b.
	w.put("a", "4", 0)
	return w
}

func TestEventsInOrder(t *testing.T) {
	w := newHistoryFixture(t)
	for _, c := range []struct {
		from         int64
		lo, hi, want string
	}{
		{0, "a", "\x00", "2:+a 3:+b 4:+a<1 5:-a<3-b<2 6:+a"},
		{4, "a", "", "4:+a<1 5:-a<3 6:+a"},
		{0, "b", "c", "3:+b 5:-b<2"},
		{7, "a", "\x00", ""},
		{99, "a", "\x00", ""},
		{-5, "z", "", kv.ErrCompacted.Error()},
	} {
		if got := formatHistory(t, w.store, c.from, c.lo, c.hi); got != c.want {
			t.Errorf("from %d, %q to %q: %s, want %s", c.from, c.lo, c.hi, got, c.want)
		}
	}
}

func TestCompaction(t *testing.T) {
	w := newHistoryFixture(t)
	size := w.store.Size()
	for _, c := range []struct {
		rev  int64
		want error
	}{{7, kv.ErrFutureRevision}, {0, kv.ErrCompacted}} {
		if _, err := w.store.Compact(c.rev); !errors.Is(err, c.want) {
			t.Fatalf("compact to %d: %v", c.rev, err)
		}
	}
	old := w.store
	w.store = must.Get(w.store.Compact(5))(t)
	if w.store.CompactRevision() != 5 || w.store.Size() >= size || w.store.Digest() == old.Digest() {
		t.Fatalf("compacted to %d, size %d of %d", w.store.CompactRevision(), w.store.Size(), size)
	}
	if _, err := w.store.Compact(5); !errors.Is(err, kv.ErrCompacted) {
		t.Fatalf("compacted twice: %v", err)
	}
	// The deletions of revision 5 itself are kept, without their previous values (etcd#18089,
	// etcd#19179).
	if got := formatHistory(t, w.store, 5, "a", "\x00"); got != "5:-a-b 6:+a" {
		t.Fatalf("history %s", got)
	}
	if got := formatHistory(t, w.store, 4, "a", "\x00"); got != kv.ErrCompacted.Error() {
		t.Fatalf("history of a compacted revision: %s", got)
	}
	w.wantRange("", kv.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: 5})
	w.wantRange("a=4@6/6/1/0", allKeys)
	if got := formatHistory(t, old, 2, "a", ""); got != "2:+a 4:+a<1 5:-a<3 6:+a" {
		t.Fatalf("compaction changed the older state: %s", got)
	}
}

func TestReadsAtARevision(t *testing.T) {
	w := newHistoryFixture(t)
	at := func(rev int64) kv.RangeRequest {
		return kv.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: rev}
	}
	w.wantRange("", at(1))
	w.wantRange("a=1@2/2/1/0", at(2))
	w.wantRange("a=1@2/2/1/0 b=2@3/3/1/0", at(3))
	w.wantRange("a=3@2/4/2/0 b=2@3/3/1/0", at(4))
	w.wantRange("", at(5))
	w.wantRange("a=4@6/6/1/0", at(6))
	w.wantRange("a=4@6/6/1/0", at(-1))
	if _, err := w.store.Range(at(7)); !errors.Is(err, kv.ErrFutureRevision) {
		t.Fatalf("future revision: %v", err)
	}
	w.store, _ = w.store.Compact(4)
	w.wantRange("a=3@2/4/2/0 b=2@3/3/1/0", at(4))
	if _, err := w.store.Range(at(3)); !errors.Is(err, kv.ErrCompacted) {
		t.Fatalf("compacted revision: %v", err)
	}
	// Inside a transaction an old revision is read as it was, and checked before anything is
	// written.
	r3, r4 := at(3), at(4)
	put := kv.Op{Put: &kv.PutRequest{Key: []byte("q")}}
	w.wantTxnErr(kv.ErrCompacted, kv.TxnRequest{Success: []kv.Op{put, {Range: &r3}}})
	res, _ := w.runTxn(kv.TxnRequest{Success: []kv.Op{put, {Range: &r4}}})
	if got := res.Responses[1].Range; formatKeys(got.KVs) != "a=3@2/4/2/0 b=2@3/3/1/0" || got.Revision != 7 {
		t.Fatalf("read at 4 in a transaction: %s at %d", formatKeys(got.KVs), got.Revision)
	}
}

func TestRangeOptions(t *testing.T) {
	w := newFixture(t)
	for _, p := range []string{"a=3", "b=1", "c=2", "b=1", "d=0"} {
		w.put(p[:1], p[2:], 0)
	}
	keys := func(r kv.RangeRequest) string {
		r.Key, r.RangeEnd = []byte{0}, []byte{0}
		res := must.Get(w.store.Range(r))(t)
		var b strings.Builder
		for _, k := range res.KVs {
			b.Write(k.Key)
		}
		return fmt.Sprintf("%s %d %v", b.String(), res.Count, res.More)
	}
	for want, r := range map[string]kv.RangeRequest{
		"abcd 4 false": {},
		"ab 4 true":    {Limit: 2},
		" 4 false":     {CountOnly: true},
		"dcba 4 false": {SortOrder: kv.SortDescend},
		"dc 4 true":    {SortOrder: kv.SortDescend, Limit: 2},
		"acdb 4 false": {SortTarget: kv.SortByVersion},
		"bacd 4 false": {SortTarget: kv.SortByVersion, SortOrder: kv.SortDescend},
		// Like etcd, this sorts only the first two keys.
		"b 4 true":     {SortTarget: kv.SortByValue, Limit: 1},
		"d 4 true":     {SortTarget: kv.SortByValue, SortOrder: kv.SortAscend, Limit: 1},
		"acb 4 true":   {SortTarget: kv.SortByMod, SortOrder: kv.SortAscend, Limit: 3},
		"dbca 4 false": {SortTarget: kv.SortByValue, SortOrder: kv.SortAscend},
		"cbd 4 false":  {MinCreateRevision: 3, SortTarget: kv.SortByMod},
		"ac 4 false":   {MaxModRevision: 4},
		"d 4 false":    {MinModRevision: 6},
		"abc 4 false":  {MaxCreateRevision: 4},
	} {
		if got := keys(r); got != want {
			t.Errorf("%+v: %q, want %q", r, got, want)
		}
	}
	res, _ := w.store.Range(kv.RangeRequest{Key: []byte("a"), KeysOnly: true})
	if res.KVs[0].Value != nil || string(w.store.Get("a").Value) != "3" {
		t.Error("keys_only shows a value, or removed it from the store")
	}
}

func TestPrefixEnd(t *testing.T) {
	for prefix, want := range map[string]string{
		"a":           "b",
		"a\xff":       "b",
		"\xff\xff":    "\x00",
		"":            "\x00",
		"/service/x/": "/service/x0",
	} {
		if got := kv.PrefixEnd(prefix); got != want {
			t.Errorf("%q: %q, want %q", prefix, got, want)
		}
	}
}
