package etcdapi_test

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/quorate/quorate/test/must"
)

// rawWatch is a gRPC watch stream without etcd's client library, which would hide the individual
// messages.
type rawWatch struct {
	testing.TB
	stream pb.Watch_WatchClient
}

func (s *server) dialGRPC() *grpc.ClientConn { return dial(s, s.addr) }

func dial(t testing.TB, addr string, opts ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	conn := must.Get(grpc.NewClient(addr, append(opts, grpc.WithTransportCredentials(insecure.NewCredentials()))...))(t)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (s *server) rawWatch(ctx context.Context, opts ...grpc.CallOption) *rawWatch {
	s.Helper()
	return &rawWatch{s.TB, must.Get(pb.NewWatchClient(s.dialGRPC()).Watch(ctx, opts...))(s)}
}

// watchKey opens a stream with one watch, and waits for the confirmation of that watch.
func (s *server) watchKey(ctx context.Context, key string) *rawWatch {
	w := s.rawWatch(ctx)
	w.sendCreate(&pb.WatchCreateRequest{Key: []byte(key)})
	w.recv()
	return w
}

func (w *rawWatch) sendCreate(r *pb.WatchCreateRequest) {
	w.Helper()
	must.NoError(w, w.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}))
}

func (w *rawWatch) sendCancel(id int64) {
	w.Helper()
	must.NoError(w, w.stream.Send(&pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}},
	}))
}

func (w *rawWatch) requestProgress() {
	w.Helper()
	must.NoError(w, w.stream.Send(&pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}},
	}))
}

func (w *rawWatch) recv() *pb.WatchResponse {
	w.Helper()
	return must.Get(w.stream.Recv())(w)
}

func TestWatchIDs(t *testing.T) {
	s := startServer(t)
	w := s.rawWatch(ctxOf(t))
	a := []byte("a")
	for _, c := range []struct{ ask, want int64 }{{0, 0}, {1, 1}, {0, 2}, {7, 7}} {
		w.sendCreate(&pb.WatchCreateRequest{Key: a, WatchId: c.ask})
		if r := w.recv(); !r.Created || r.Canceled || r.WatchId != c.want {
			t.Fatalf("asked for %d: %v", c.ask, r)
		}
	}
	w.sendCreate(&pb.WatchCreateRequest{Key: a, WatchId: 7})
	duplicate := w.recv()
	isRejected := duplicate.Created && duplicate.Canceled && duplicate.WatchId == -1
	if !isRejected || duplicate.CancelReason != "mvcc: duplicate watch ID provided on the WatchStream" {
		t.Fatal(duplicate)
	}
	w.sendCancel(99) // An unknown ID gets no response.
	for _, id := range []int64{0, 1, 2} {
		w.sendCancel(id)
		if r := w.recv(); !r.Canceled || r.WatchId != id {
			t.Fatal(r)
		}
	}
	s.postJSON("/v3/kv/put", `{"key":"YQ=="}`)
	if r := w.recv(); r.WatchId != 7 || len(r.Events) != 1 {
		t.Fatal(r)
	}
}

// A progress response must never be ahead of the events (kine#731). None is sent while a watch of
// the stream starts at a future revision.
func TestProgressOnRequest(t *testing.T) {
	s := startServer(t)
	w := s.rawWatch(ctxOf(t))
	w.requestProgress() // A stream without watches gets no response.
	w.sendCreate(&pb.WatchCreateRequest{Key: []byte("a")})
	w.recv()
	for rev := int64(2); rev < 50; rev++ {
		s.postJSON("/v3/kv/put", `{"key":"YQ=="}`)
		w.requestProgress()
		if r := w.recv(); len(r.Events) != 1 || r.Events[0].Kv.ModRevision != rev {
			t.Fatalf("revision %d: %v", rev, r)
		}
		if r := w.recv(); len(r.Events) != 0 || r.WatchId != -1 || r.Header.Revision != rev {
			t.Fatalf("revision %d: %v", rev, r)
		}
	}
	w.sendCreate(&pb.WatchCreateRequest{Key: []byte("b"), StartRevision: 60})
	w.recv()
	w.requestProgress()
	w.sendCancel(1)
	if r := w.recv(); !r.Canceled {
		t.Fatalf("progress of a stream with a watch in the future: %v", r)
	}
}

// The gateway half-closes the stream after the body of its request, and a gRPC client may do so
// too.
func TestWatchGoesOnAfterHalfClose(t *testing.T) {
	s := startServer(t)
	w := s.watchKey(ctxOf(t), "a")
	must.NoError(t, w.stream.CloseSend())
	for range 3 {
		s.postJSON("/v3/kv/put", `{"key":"YQ=="}`)
		if r := w.recv(); len(r.Events) != 1 {
			t.Fatal(r)
		}
	}
}

// Events of the compacted revision itself are still delivered.
func TestWatchFromTheCompactedRevision(t *testing.T) {
	s := startServer(t)
	s.putRepeatedly(3)
	s.postJSON("/v3/kv/deleterange", `{"key":"YQ=="}`)
	s.postJSON("/v3/kv/compaction", `{"revision":5}`)
	w := s.rawWatch(ctxOf(t))
	w.sendCreate(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 5, PrevKv: true})
	w.recv()
	if r := w.recv(); len(r.Events) != 1 || r.Events[0].Type != 1 || r.Events[0].Kv.ModRevision != 5 {
		t.Fatal(r)
	}
}

// The previous value in an event is that of the preceding revision, even if one transaction puts a
// key and deletes it. TestDifferential found this case.
func TestPrevIsOfTheRevisionBefore(t *testing.T) {
	_, c, ctx := startWithClient(t)
	ch := c.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithCreatedNotify())
	nextWatchResponse(t, ch)
	must.Get(c.Put(ctx, "b", "old"))(t)
	nextWatchResponse(t, ch)
	for _, key := range []string{"a", "b"} {
		// etcd does not detect the conflict between two nested transactions if the put comes first.
		one := clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut(key, "new")}, nil)
		two := clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpDelete(key)}, nil)
		must.Get(c.Txn(ctx).Then(one, two).Commit())(t)
		evs := nextWatchResponse(t, ch).Events
		if len(evs) != 2 || evs[1].Type != clientv3.EventTypeDelete {
			t.Fatalf("%v", evs)
		}
		prev := evs[1].PrevKv
		wrongForNewKey := key == "a" && prev != nil
		wrongForOldKey := key == "b" && (prev == nil || string(prev.Value) != "old")
		if wrongForNewKey || wrongForOldKey {
			t.Errorf("the deletion of %s has the version %v before it", key, prev)
		}
	}
}
