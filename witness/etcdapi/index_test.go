package etcdapi

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/kv"
)

// A put wakes only the watches that may cover its key. The other watches skip the revision, so that
// a compaction cannot cancel them.
func TestPutWakesOnlyMatchingWatches(t *testing.T) {
	var x watchIndex
	all := map[*watch]*waker{}
	add := func(lo, hi string) {
		w, k := &watch{lo: lo, hi: hi, nextRev: 2}, &waker{wake: make(chan struct{}, 1)}
		all[w] = k
		x.addWatch(w, k)
	}
	for i := range 1000 {
		add(fmt.Sprint("/service/", i, "/"), fmt.Sprint("/service/", i, "0"))
	}
	add("/service/7/leader", "")
	add("/service/6", "/service/8")
	add("/a", noEnd)
	store, _, _, err := kv.New().Txn(kv.PutTxn(kv.PutRequest{Key: []byte("/service/7/leader")}))
	must.NoError(t, err)
	x.advanceTo(store)
	woken := 0
	for w, k := range all {
		woken += len(k.wake)
		if x.skipIrrelevantRevisions(k, []*watch{w}); w.nextRev != int64(3-len(k.wake)) {
			t.Fatalf("%q goes on at revision %d", w.lo, w.nextRev)
		}
		x.removeWatch(w)
	}
	if woken != 4 || len(x.byPrefix) != 0 {
		t.Errorf("%d woken, %d left", woken, len(x.byPrefix))
	}
}
