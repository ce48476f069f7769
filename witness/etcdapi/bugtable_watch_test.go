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

// progressOvertakesEvents checks that a progress notification is never ahead of the events. A
// client that has seen progress at a revision never requests older events again.
func progressOvertakesEvents(t *testing.T) {
	s := startServer(t)
	ctx, cancel := context.WithCancel(ctxOf(t))
	w := s.watchKey(ctx, "a")
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		for ctx.Err() == nil {
			_, _ = s.backend.Txn(ctx, kv.PutTxn(kv.PutRequest{Key: []byte("a")}))
			time.Sleep(20 * time.Microsecond) // The pause leaves CPU time for the stream.
		}
	})
	seen := int64(1)
	w.requestProgress()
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
			w.requestProgress() // Request the next notification while the writes continue.
			if r.Header.Revision > seen {
				t.Fatalf("the progress notification has revision %d, but the last event had revision %d",
					r.Header.Revision, seen)
			}
		}
	}
}

// progressOfQuietWatch checks that periodic progress notifications go only to watches that
// requested them, and never precede events.
func progressOfQuietWatch(t *testing.T) {
	s := startServer(t, withProgressInterval(20*time.Millisecond))
	w := s.rawWatch(ctxOf(t))
	// The start revision is set, because the writes may overtake the creation of the watch.
	w.sendCreate(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 2, ProgressNotify: true})
	w.sendCreate(&pb.WatchCreateRequest{Key: []byte("b")}) // This watch requests no notifications.
	// seen[0] is the revision of the last event. seen[99] counts the notifications after the final
	// event.
	seen := map[int64]int64{}
	for rev := int64(2); rev < 40; rev++ {
		s.postJSON("/v3/kv/put", `{"key":"YQ=="}`)
	}
	for seen[0] < 39 || seen[99] < 3 {
		r := w.recv()
		switch {
		case r.WatchId == 1 && !r.Created:
			t.Fatalf("got a response for a watch that did not request one: %v", r)
		case len(r.Events) > 0:
			seen[0] = r.Events[len(r.Events)-1].Kv.ModRevision
		case !r.Created && r.Header.Revision > max(seen[0], 1):
			t.Fatalf("progress %d before the events after %d", r.Header.Revision, seen[0])
		case !r.Created && seen[0] == 39:
			seen[99]++
		}
	}
}

// progressWhileBehind checks that a watch that is catching up gets all its events before the
// progress response.
func progressWhileBehind(t *testing.T) {
	s := startServer(t)
	s.putRepeatedly(3000)
	w := s.rawWatch(ctxOf(t))
	w.sendCreate(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 2})
	w.requestProgress()
	seen := int64(1)
	for {
		r := w.recv()
		seen += int64(len(r.Events))
		if !r.Created && len(r.Events) == 0 {
			if r.Header.Revision != 3001 || seen != 3001 {
				t.Fatalf("got progress at revision %d after the events up to %d, want 3001 for both",
					r.Header.Revision, seen)
			}
			return
		}
	}
}

// eventsDropped checks that a watch gets every event, or is canceled at once if some were
// compacted.
func eventsDropped(t *testing.T) {
	s, ctx := startServer(t), ctxOf(t)
	s.putRepeatedly(50)
	must.NoError(t, s.backend.Compact(ctx, 40))
	w := s.rawWatch(ctx)
	w.sendCreate(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 39})
	w.recv()
	if r := w.recv(); !r.Canceled || r.CompactRevision != 40 || len(r.Events) > 0 {
		t.Fatalf("%v", r)
	}
	w.sendCreate(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 40})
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

// lostWatchIsSilent checks that watches end with an error when the Raft leader is lost. A client
// that holds a virtual IP because of a watched key must notice that its watch has stopped.
func lostWatchIsSilent(t *testing.T) {
	s, ctx := startServer(t, withTimeout(100*time.Millisecond)), ctxOf(t)
	needy := s.newClient().Watch(clientv3.WithRequireLeader(ctx), "a", clientv3.WithCreatedNotify())
	nextWatchResponse(t, needy)
	json := s.openJSONWatch(`{"create_request":{"key":"YQ=="}}`)
	json.next()
	s.backend.leaderless.Store(true)
	if r := nextWatchResponse(t, needy); !errors.Is(r.Err(), rpctypes.ErrNoLeader) {
		t.Fatalf("%+v", r)
	}
	json.wantBroken()
}

// cancelIsSilent checks that gRPC and JSON clients notice when a compaction cancels their watch.
func cancelIsSilent(t *testing.T) {
	s, ctx := startServer(t), ctxOf(t)
	s.putRepeatedly(5)
	s.postJSON("/v3/kv/compaction", `{"revision":"5"}`)
	ch := s.newClient().Watch(ctx, "a", clientv3.WithRev(2))
	if r := nextWatchResponse(t, ch); r.Err() == nil || !r.Canceled || r.CompactRevision != 5 {
		t.Fatalf("%+v", r)
	}
	if _, open := <-ch; open {
		t.Fatal("the watch goes on")
	}
	json := s.openJSONWatch(`{"create_request":{"key":"YQ==","start_revision":"2"}}`)
	json.next()
	json.wantNext("canceled")
	json.wantEnd()
}
