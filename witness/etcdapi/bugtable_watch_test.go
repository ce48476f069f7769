package etcdapi_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/kv"
)

// A client that saw progress at a revision never looks for older events again.
func progressOvertakesEvents(t *testing.T) {
	s := start(t)
	ctx, cancel := context.WithCancel(ctxOf(t))
	w := s.watchKey(ctx, "a")
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		for ctx.Err() == nil {
			_, _ = s.b.Txn(ctx, kv.PutTxn(kv.PutRequest{Key: []byte("a")}))
			time.Sleep(20 * time.Microsecond) // leaves the processor to the stream
		}
	})
	seen := int64(1)
	w.progress()
	for answers := 0; answers < 1000; {
		r := w.recv()
		for _, ev := range r.Events {
			if ev.Kv.ModRevision != seen+1 {
				t.Fatalf("event %d after %d", ev.Kv.ModRevision, seen)
			}
			seen++
		}
		if len(r.Events) == 0 {
			answers++
			w.progress() // the next, in the midst of the writes
			if r.Header.Revision > seen {
				t.Fatalf("progress says %d, but the last event was of %d", r.Header.Revision, seen)
			}
		}
	}
}

func progressOfQuietWatch(t *testing.T) {
	s := start(t, every(20*time.Millisecond))
	w := s.rawWatch(ctxOf(t))
	w.create(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 2, ProgressNotify: true}) // the writes may overtake its creation
	w.create(&pb.WatchCreateRequest{Key: []byte("b")})                                         // has not asked for it
	seen := map[int64]int64{}
	for rev := int64(2); rev < 40; rev++ {
		s.post("/v3/kv/put", `{"key":"YQ=="}`)
	}
	for seen[0] < 39 || seen[99] < 3 {
		r := w.recv()
		switch {
		case r.WatchId == 1 && !r.Created:
			t.Fatalf("a watch that did not ask: %v", r)
		case len(r.Events) > 0:
			seen[0] = r.Events[len(r.Events)-1].Kv.ModRevision
		case !r.Created && r.Header.Revision > max(seen[0], 1):
			t.Fatalf("progress %d before the events after %d", r.Header.Revision, seen[0])
		case !r.Created && seen[0] == 39:
			seen[99]++
		}
	}
}

// While a watch catches up, progress must not claim the present.
func progressWhileBehind(t *testing.T) {
	s := start(t)
	s.fill(3000)
	w := s.rawWatch(ctxOf(t))
	w.create(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 2})
	w.progress()
	seen := int64(1)
	for {
		r := w.recv()
		seen += int64(len(r.Events))
		if !r.Created && len(r.Events) == 0 {
			if r.Header.Revision != 3001 || seen != 3001 {
				t.Fatalf("progress says %d after the events up to %d", r.Header.Revision, seen)
			}
			return
		}
	}
}

// A watch gets every event, or learns at once that some are gone.
func eventsDropped(t *testing.T) {
	s, ctx := start(t), ctxOf(t)
	s.fill(50)
	must.NoError(t, s.b.Compact(ctx, 40))
	w := s.rawWatch(ctx)
	w.create(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 39})
	w.recv()
	if r := w.recv(); !r.Canceled || r.CompactRevision != 40 || len(r.Events) > 0 {
		t.Fatalf("%v", r)
	}
	w.create(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 40})
	w.recv()
	for want := int64(40); want <= 51; {
		for _, ev := range w.recv().Events {
			if ev.Kv.ModRevision != want {
				t.Fatalf("event %d, want %d", ev.Kv.ModRevision, want)
			}
			want++
		}
	}
}

// A client that holds an address because of what it watches must notice that nobody
// watches any more.
func lostWatchIsSilent(t *testing.T) {
	s, ctx := start(t, timeout(100*time.Millisecond)), ctxOf(t)
	needy := s.client().Watch(clientv3.WithRequireLeader(ctx), "a", clientv3.WithCreatedNotify())
	next(t, needy)
	json := s.watch(`{"create_request":{"key":"YQ=="}}`)
	json.next()
	s.b.leaderless.Store(true)
	if r := next(t, needy); !errors.Is(r.Err(), rpctypes.ErrNoLeader) {
		t.Fatalf("%+v", r)
	}
	json.wantBroken()
}

func cancelIsSilent(t *testing.T) {
	s, ctx := start(t), ctxOf(t)
	s.fill(5)
	s.post("/v3/kv/compaction", `{"revision":"5"}`)
	ch := s.client().Watch(ctx, "a", clientv3.WithRev(2))
	if r := next(t, ch); r.Err() == nil || !r.Canceled || r.CompactRevision != 5 {
		t.Fatalf("%+v", r)
	}
	if _, open := <-ch; open {
		t.Fatal("the watch goes on")
	}
	json := s.watch(`{"create_request":{"key":"YQ==","start_revision":"2"}}`)
	json.next()
	json.nextIs("canceled")
	json.wantEnd()
}
