package etcdapi_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
)

// Unfinished requests and unread responses count against the memory limit of their user. The usage
// stops at the limit, does not affect other users, and is released afterwards.
func TestMemoryLimitIsPerUser(t *testing.T) {
	t.Parallel()
	const key, size = "/service/wild/k", 1 << 20
	post := func(s *server, ctx context.Context, path, body string, missing int) {
		conn := s.dialTCP()
		_ = conn.(*net.TCPConn).SetReadBuffer(4 << 10)
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		go fmt.Fprint(conn, strings.Repeat(fmt.Sprintf(
			"POST %s HTTP/1.1\r\nHost: x\r\nAuthorization: wild\r\nContent-Length: %d\r\n\r\n%s",
			path, len(body)+missing, body,
		), 8))
	}
	for name, do := range map[string]func(*server, context.Context, *grpc.ClientConn){
		"unread, JSON": func(s *server, ctx context.Context, _ *grpc.ClientConn) {
			post(s, ctx, "/v3/kv/range", `{"key":"`+b64(key)+`"}`, 0)
		},
		"unfinished, JSON": func(s *server, ctx context.Context, _ *grpc.ClientConn) {
			post(s, ctx, "/v3/kv/put", strings.Repeat(" ", 20<<10), 2*size)
		},
		"unread, gRPC": func(_ *server, ctx context.Context, c *grpc.ClientConn) {
			if call, err := c.NewStream(ctx, &grpc.StreamDesc{}, pb.KV_Range_FullMethodName); err == nil {
				_ = call.SendMsg(&pb.RangeRequest{Key: []byte(key)})
			}
		},
		"unread, watch": func(_ *server, ctx context.Context, c *grpc.ClientConn) {
			if w, err := pb.NewWatchClient(c).Watch(ctx); err == nil {
				_ = w.Send(&pb.WatchRequest{
					RequestUnion: &pb.WatchRequest_CreateRequest{
						CreateRequest: &pb.WatchCreateRequest{Key: []byte(key), StartRevision: 1},
					},
				})
			}
		},
		"unfinished, gRPC": func(s *server, ctx context.Context, _ *grpc.ClientConn) {
			rest, never := io.Pipe()
			context.AfterFunc(ctx, func() { _ = never.Close() })
			req, _ := http.NewRequestWithContext(ctx, "POST", "http://"+s.addr+pb.KV_Put_FullMethodName,
				io.MultiReader(bytes.NewReader(append([]byte{0, 0, 0x11, 0, 0}, make([]byte, size)...)), rest))
			req.Header = http.Header{"Content-Type": {"application/grpc"}, "Token": {"wild"}}
			go func() { _, _ = onlyHTTP2(nil).RoundTrip(req) }()
		},
	} {
		t.Run(name, func(t *testing.T) {
			u := keysOf("wild")
			// With this many shares, the rate limit is not reached before the memory limit.
			u.QuotaShares = 200
			b := &fakeAuthenticator{
				tokens: map[string]string{"wild": "wild", "calm": "calm"},
				users:  map[string]etcdapi.User{"wild": u, "calm": u},
			}
			s := startServer(t, withLimits(etcdapi.Limits{BodyTimeout: time.Minute}), withAuthenticator(b))
			calm := s.newClient(withLogin("calm", "calm"))
			must.Get(calm.Put(ctxOf(t), key, strings.Repeat("x", size)))(t)
			memory := func() connlimit.Usage {
				all := s.srv.QuotaUsage()
				u := all[slices.IndexFunc(all, func(u connlimit.Usage) bool { return u.Resource == "memory" })]
				if u.Used > u.Limit+4*size {
					t.Fatalf("far beyond the ceiling: %+v", u)
				}
				return u
			}
			ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(ctxOf(t), "token", "wild"))
			for conn, i := s.dialGRPC(), 0; i < 30; i++ {
				do(s, ctx, conn)
			}
			eventually(t, "the ceiling is reached", func() bool {
				u := memory()
				return u.Owner == "wild" && u.Ratio() >= 1
			})
			if _, err := calm.Get(ctxOf(t), key); err != nil {
				t.Errorf("the request of the other tenant failed: %v", err)
			}
			memory()
			cancel()
			eventually(t, "all is given back", func() bool { return memory().Used == 0 })
		})
	}
}

// net/http sends a short response after its handler has returned, when no limit applies any more.
func TestUnreadShortResponseIsReset(t *testing.T) {
	s := startServer(t, withLimits(etcdapi.Limits{WriteTimeout: 200 * time.Millisecond}))
	closedWindow := []http2.Setting{{ID: http2.SettingInitialWindowSize, Val: 0}}
	f := beginHTTP2(t, s.dialTCP(), closedWindow, "/v3/kv/range", "application/json")
	must.NoError(t, f.WriteData(1, true, []byte(`{"key":"YQ=="}`)))
	for must.Get(f.ReadFrame())(t).Header().Type != http2.FrameRSTStream {
	}
}

func TestUnaryCallWithTwoMessagesEnds(t *testing.T) {
	f := beginHTTP2(t, startServer(t).dialTCP(), nil, pb.KV_Range_FullMethodName, "application/grpc")
	const emptyMessage = "\x00\x00\x00\x00\x00"
	must.NoError(t, f.WriteData(1, true, []byte(emptyMessage+emptyMessage)))
	for must.Get(f.ReadFrame())(t).Header().StreamID != 1 {
	}
}
