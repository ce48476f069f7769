package etcdapi_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
	"github.com/quorate/quorate/witness/kv"
)

func withLimits(l etcdapi.Limits) option { return func(s *etcdapi.Server) { s.Limits = l } }

// wantClosed waits until the server closes the connection.
func wantClosed(t *testing.T, conn net.Conn) {
	t.Helper()
	_ = conn.SetReadDeadline(time.Now().Add(30 * time.Second))
	var timeout net.Error
	if _, err := io.Copy(io.Discard, conn); errors.As(err, &timeout) && timeout.Timeout() {
		t.Fatal("the connection is still open")
	}
}

func (s *server) dialTCP() net.Conn {
	s.Helper()
	conn := must.Get(net.Dial("tcp", s.addr))(s)
	s.Cleanup(func() { _ = conn.Close() })
	return conn
}

// At the connection limit, new connections evict idle unauthenticated ones, but never a connection
// that is in use.
func TestConnectionsAreBounded(t *testing.T) {
	s := startServer(t, func(s *etcdapi.Server) { s.Limiter.MaxUnauthenticated = 3 })
	w := s.openJSONWatch(`{"create_request":{"key":"YQ=="}}`)
	w.next()
	for range 10 {
		s.dialTCP()
	}
	s.wantResponse("/v3/kv/put", `{"key":"YQ=="}`, 200, `{`+headerJSON(2)+`}`)
	if strangers, known, evicted := s.srv.Limiter.Stats(); strangers > 3 || known == 0 || evicted < 7 {
		t.Errorf(
			"got %d unauthenticated, %d authenticated and %d evicted connections, want at most 3, some and at least 7",
			strangers, known, evicted,
		)
	}
	if w.next()["events"] == nil {
		t.Error("the existing watch received no events")
	}
}

func TestWatchesAreBounded(t *testing.T) {
	s := startServer(t, withLimits(etcdapi.Limits{MaxWatchesPerStream: 3, MaxWatches: 5}))
	create := func(w *rawWatch) *pb.WatchResponse {
		w.sendCreate(&pb.WatchCreateRequest{Key: []byte("a")})
		return w.recv()
	}
	first, ctx := s.rawWatch(ctxOf(t)), ctxOf(t)
	for range 3 {
		if r := create(first); r.Canceled {
			t.Fatal(r)
		}
	}
	if r := create(first); !r.Canceled || !r.Created || !strings.Contains(r.CancelReason, "too many watches") {
		t.Fatal(r)
	}
	ctx2, cancel := context.WithCancel(ctx)
	second := s.rawWatch(ctx2)
	create(second)
	create(second)
	if r := create(second); !r.Canceled {
		t.Fatalf("the sixth watch: %v", r)
	}
	w := s.openJSONWatch(`{"create_request":{"key":"YQ=="}}`)
	w.wantNext("canceled")
	w.wantEnd()
	// Canceled watches, and the watches of a closed stream, no longer count against the limit.
	first.sendCancel(0)
	first.recv()
	if r := create(first); r.Canceled {
		t.Fatal(r)
	}
	cancel()
	eventually(t, "the watches of a stream that is gone do not count", func() bool {
		w := s.openJSONWatch(`{"create_request":{"key":"YQ=="}}`)
		ok := w.next()["canceled"] != true
		_ = w.body.Close()
		return ok
	})
}

// A request whose body never completes is aborted. The same timeout must not end a watch, whose
// connection is still read after its body.
func TestTricklingBodies(t *testing.T) {
	t.Parallel()
	s := startServer(t, withLimits(etcdapi.Limits{BodyTimeout: 300 * time.Millisecond}))
	watch := s.openJSONWatch(`{"create_request":{"key":"YQ=="}}`)
	watch.next()
	begin := time.Now()
	for _, request := range []string{
		"POST /v3/kv/put", "POST /v3/watch", "GET /version", "GET /health", "GET /livez", "POST /nothing",
	} {
		conn := s.dialTCP()
		fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: 100\r\n\r\n{",
			request)
		wantClosed(t, conn)
	}
	if time.Since(begin) < 300*time.Millisecond {
		t.Fatal("the watch was not open for longer than the limit")
	}
	// Unlike a renewal stream, which may be idle between requests, a unary call must send its
	// request promptly.
	ctx := ctxOf(t)
	stream := must.Get(s.dialGRPC().NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, "/etcdserverpb.KV/Put"))(t)
	if err := stream.RecvMsg(&pb.PutResponse{}); err == nil || ctx.Err() != nil {
		t.Fatalf("a call without its request: %v", err)
	}
	s.postJSON("/v3/kv/put", `{"key":"YQ=="}`)
	if got := watch.formatEvents(watch.next()); got != ":YQ==@2" {
		t.Fatal(got)
	}
}

// The time that a body takes to arrive does not count against the request timeout.
func TestSlowBodyIsAnswered(t *testing.T) {
	t.Parallel()
	const short = 500 * time.Millisecond
	s := startServer(t, withTimeout(short), withLimits(etcdapi.Limits{BodyTimeout: time.Minute}))
	conn, body := s.dialTCP(), `{"key":"YQ=="}`
	fmt.Fprintf(conn,
		"POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
		len(body), body[:1])
	time.Sleep(2 * short)
	_, _ = io.WriteString(conn, body[1:])
	buf := make([]byte, 4<<10)
	if n, err := conn.Read(buf); err != nil || !strings.Contains(string(buf[:n]), "200 OK") {
		t.Fatalf("%s %v", buf[:n], err)
	}
}

// A watcher that does not read is disconnected, so that no events queue up and the state that it
// pins is freed.
func TestWatchersThatDoNotReadAreDropped(t *testing.T) {
	t.Parallel()
	s := startServer(t, withLimits(etcdapi.Limits{WriteTimeout: 300 * time.Millisecond}))
	conn := s.dialTCP().(*net.TCPConn)
	_ = conn.SetReadBuffer(4 << 10)
	body := `{"create_request":{"key":"YQ=="}}`
	fmt.Fprintf(conn,
		"POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
		len(body), body)
	raw := s.rawWatch(ctxOf(t)) // The gRPC library buffers only 64 KiB for this client.
	raw.sendCreate(&pb.WatchCreateRequest{Key: []byte("a")})
	watching := func() (n int) {
		for _, info := range s.srv.Sessions() {
			n += info.Watches
		}
		return n
	}
	eventually(t, "two watches", func() bool { return watching() == 2 })
	good := s.newClient().Watch(ctxOf(t), "a", clientv3.WithCreatedNotify())
	nextWatchResponse(t, good)
	value, last := b64(strings.Repeat("x", 256<<10)), int64(0)
	eventually(t, "the two are dropped", func() bool {
		s.postJSON("/v3/kv/put", `{"key":"YQ==","value":"`+value+`"}`)
		rev := s.backend.Store().Revision()
		if rev > 20 {
			s.postJSON("/v3/kv/compaction", fmt.Sprintf(`{"revision":"%d"}`, rev-10))
		}
		for last < rev {
			last = nextWatchResponse(t, good).Header.Revision
		}
		return watching() == 1
	})
}

// When the quota is used up, writes that add data are rejected, but reads, deletes and compactions
// work.
func TestQuota(t *testing.T) {
	s, c, ctx := startWithClient(t, withLimits(etcdapi.Limits{QuotaBytes: 1 << 20}))
	var err error
	for n := 0; err == nil && n < 100; n++ {
		_, err = c.Put(ctx, fmt.Sprint("k", n), strings.Repeat("x", 64<<10))
	}
	if !errors.Is(err, rpctypes.ErrNoSpace) {
		t.Fatal(err)
	}
	s.wantResponse("/v3/kv/put", `{"key":"YQ=="}`, 429,
		`{"code":8,"message":"etcdserver: mvcc: database space exceeded","error":"etcdserver: mvcc: database space `+
			`exceeded"}`)
	nested := clientv3.OpTxn(nil, nil, []clientv3.Op{clientv3.OpPut("a", "")})
	wantError(c.Txn(ctx).Then(nested).Commit())(t, rpctypes.ErrNoSpace)
	wantError(c.Grant(ctx, 60))(t, rpctypes.ErrNoSpace)
	alarms, err := c.AlarmList(ctx)
	must.NoError(t, err)
	if len(alarms.Alarms) != 1 || alarms.Alarms[0].Alarm != pb.AlarmType_NOSPACE || alarms.Alarms[0].MemberID != 7 {
		t.Fatalf("want one NOSPACE alarm for member 7: %v", alarms)
	}
	st := must.Get(c.Status(ctx, s.addr))(t)
	if len(st.Errors) != 1 || st.DbSizeQuota != 1<<20 || st.DbSize <= st.DbSizeQuota {
		t.Fatalf("want a status with one error and an exceeded quota: %v", st)
	}
	if _, err := c.AlarmDisarm(ctx, &clientv3.AlarmMember{MemberID: 7, Alarm: pb.AlarmType_NOSPACE}); err == nil {
		t.Fatal("the alarm was disarmed while the quota is used up")
	}
	must.Get(c.Get(ctx, "k0"))(t)
	del := must.Get(c.Delete(ctx, "k", clientv3.WithPrefix()))(t)
	must.Get(c.Compact(ctx, del.Header.Revision))(t)
	if alarms, err := c.AlarmList(ctx); err != nil || len(alarms.Alarms) != 0 {
		t.Fatalf("%v %v", alarms, err)
	}
	must.Get(c.AlarmDisarm(ctx, &clientv3.AlarmMember{}))(t)
	must.Get(c.Put(ctx, "a", ""))(t)
}

// Patroni sends the headers and the body in two segments, and sends the second only after the first
// is acknowledged. The server must not delay that acknowledgment by 40 ms.
func TestSmallSegmentsAreAcknowledgedAtOnce(t *testing.T) {
	s := startServer(t)
	conn := s.dialTCP().(*net.TCPConn)
	must.NoError(t, conn.SetNoDelay(false))
	body := `{"key":"YQ=="}`
	buf := make([]byte, 4<<10)
	fast := 0
	for range 50 {
		begin := time.Now()
		fmt.Fprintf(conn,
			"POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n",
			len(body))
		_, _ = io.WriteString(conn, body)
		if n, err := conn.Read(buf); err != nil || !strings.Contains(string(buf[:n]), "200 OK") {
			t.Fatalf("%s %v", buf[:n], err)
		}
		// Linux delays an acknowledgment by at least 40 ms, so a faster response did not wait for
		// one.
		if time.Since(begin) < 40*time.Millisecond {
			fast++
		}
	}
	if fast < 25 {
		t.Errorf("only %d of 50 requests were answered before a delayed acknowledgement could come", fast)
	}
}

func TestMoveLeader(t *testing.T) {
	s, c, ctx := startWithClient(t)
	if _, err := c.MoveLeader(ctx, 7); err != nil || s.backend.movedTo.Load() != 7 {
		t.Fatal(err, s.backend.movedTo.Load())
	}
	wantError(c.MoveLeader(ctx, 8))(t, rpctypes.ErrBadLeaderTransferee)
}

// blockingBackend blocks every put with a non-empty value until its context ends, and signals that
// on stuck.
type blockingBackend struct {
	etcdapi.Backend
	stuck chan struct{}
}

func (b blockingBackend) Txn(ctx context.Context, t kv.TxnRequest) (kv.TxnResult, error) {
	if len(t.Success[0].Put.Value) > 0 {
		b.stuck <- struct{}{}
		<-ctx.Done()
	}
	return b.Backend.Txn(ctx, t)
}

func TestOverloadRejectsOnlyStatusUpdates(t *testing.T) {
	stuck := make(chan struct{})
	s := startServer(t, withTimeout(time.Minute), func(s *etcdapi.Server) {
		s.Backend = blockingBackend{s.Backend, stuck}
	})
	put := func(key string, want int) {
		if code, text := s.postWithToken("", "/v3/kv/put", `{"key":"`+b64("/service/pg/"+key)+`"}`); code != want {
			t.Errorf("%s: %d %s", key, code, text)
		}
	}
	put("status", 200)
	body := `{"key":"` + b64("/service/pg/status") + `","value":"YQ=="}`
	for range 32 {
		fmt.Fprintf(s.dialTCP(), "POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		<-stuck
	}
	put("status", 429)
	put("leader", 200)
	put("members/new", 200)
	if !slices.ContainsFunc(s.srv.QuotaUsage(), func(u connlimit.Usage) bool {
		return u.Resource == "load" && u.Ratio() == 1
	}) {
		t.Error("the quota usage does not report the load quota as full")
	}
}
