package etcdapi_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
)

// wantJSON reads over a transport, which has to come to this version of HTTP.
func (s *server) wantJSON(scheme string, tr *http.Transport, major int) {
	s.Helper()
	defer tr.CloseIdleConnections()
	res, body := s.fetch(tr, "POST", scheme+"://"+s.addr+"/v3/kv/range", `{"key":"YQ==","count_only":true}`, "Content-Type", "application/json")
	if res.ProtoMajor != major || !strings.Contains(body, `"raft_term"`) {
		s.Fatal(res.Proto, body)
	}
}

// onlyHTTP2 speaks nothing else, in plain text or in TLS.
func onlyHTTP2(conf *tls.Config) *http.Transport {
	tr := &http.Transport{TLSClientConfig: conf, Protocols: new(http.Protocols)}
	tr.Protocols.SetHTTP2(conf != nil)
	tr.Protocols.SetUnencryptedHTTP2(conf == nil)
	return tr
}

// JSON comes over HTTP/2 too: curl negotiates it over TLS.
func TestJSONOverHTTP2(t *testing.T) { start(t).wantJSON("http", onlyHTTP2(nil), 2) }

func TestTLS(t *testing.T) {
	s, ca := secure(t)
	conf, ctx := &tls.Config{RootCAs: ca.pool}, ctxOf(t)
	s.wantJSON("https", &http.Transport{TLSClientConfig: conf.Clone(), ForceAttemptHTTP2: true}, 2)
	s.wantJSON("https", onlyHTTP2(conf.Clone()), 2)
	s.wantJSON("https", &http.Transport{TLSClientConfig: conf.Clone()}, 1) // Patroni's urllib3
	c := s.client(func(cfg *clientv3.Config) { cfg.TLS, cfg.Endpoints = conf, []string{"https://" + s.addr} })
	ch := c.Watch(ctx, "a", clientv3.WithCreatedNotify())
	next(t, ch)
	must.Get(c.Put(ctx, "a", "1"))(t)
	if r := next(t, ch); len(r.Events) != 1 {
		t.Fatalf("%+v", r)
	}
}

// vip-manager pings its connection often; grpc-go's default would end it with
// "too_many_pings" after the third.
func TestFrequentPingsAreWelcome(t *testing.T) {
	f := begin(t, start(t).connect(), nil, "", "")
	for i := range byte(50) {
		must.NoError(t, f.WritePing(false, [8]byte{i}))
		for acked := false; !acked; {
			frame := must.Get(f.ReadFrame())(t)
			switch frame := frame.(type) {
			case *http2.GoAwayFrame:
				t.Fatalf("ping %d: %v", i, frame.ErrCode)
			case *http2.PingFrame:
				acked = frame.IsAck() && frame.Data[0] == i
			}
		}
	}
}

func TestSessions(t *testing.T) {
	s := start(t)
	host := netip.MustParseAddr("127.0.0.1")
	waitFor := func(conns, watches int) {
		t.Helper()
		eventually(t, fmt.Sprint(conns, " connections and ", watches, " watches"), func() bool {
			list := s.srv.Sessions()
			return conns == 0 && len(list) == 0 || len(list) == 1 && list[0] == (etcdapi.SessionInfo{Remote: host, Conns: conns, Watches: watches})
		})
	}
	waitFor(0, 0)
	conn := s.connect()
	waitFor(1, 0)
	w := s.watch(`{"create_request":{"key":"YQ=="}}`)
	waitFor(2, 1)
	ctx, cancel := context.WithCancel(t.Context())
	s.rawWatch(ctx)
	waitFor(3, 2)
	cancel()
	waitFor(3, 1)
	_ = w.body.Close()
	_ = conn.Close()
	waitFor(1, 0) // the gRPC connection is still there
}

// A stop ends watches and connections; Run returns when nothing of it is left.
func TestStopWithOpenStreams(t *testing.T) {
	s := start(t)
	json := s.watch(`{"create_request":{"key":"YQ=="}}`)
	json.next()
	raw := s.rawWatch(ctxOf(t))
	s.stop()
	json.wantBroken()
	if _, err := raw.s.Recv(); err == nil {
		t.Fatal("the stream goes on")
	}
	if list := s.srv.Sessions(); len(list) != 0 {
		t.Fatalf("sessions %+v", list)
	}
	if _, err := net.Dial("tcp", s.addr); err == nil {
		t.Fatal("the port is still open")
	}
}

// begin sends the first bytes of an HTTP/2 client; without a content type it sends no
// request.
func begin(t *testing.T, conn net.Conn, settings []http2.Setting, path, contentType string) *http2.Framer {
	t.Helper()
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	must.Get(io.WriteString(conn, http2.ClientPreface))(t)
	f := http2.NewFramer(conn, conn)
	must.NoError(t, f.WriteSettings(settings...))
	if contentType != "" {
		var b bytes.Buffer
		e := hpack.NewEncoder(&b)
		for _, h := range [][2]string{
			{":method", "POST"},
			{":scheme", "http"},
			{":authority", "x"},
			{":path", path},
			{"content-type", contentType},
			{"te", "trailers"},
		} {
			_ = e.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]}) // into a buffer
		}
		must.NoError(t, f.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: b.Bytes(), EndHeaders: true}))
	}
	return f
}

// Whoever connects and says nothing, or not enough, is not kept for ever.
func TestSilentConnectionsAreClosed(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	for name, conf := range map[string]*tls.Config{"plain": nil, "TLS": ca.server(tls.NoClientCert)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t, withTLS(conf))
			var conns []net.Conn
			for _, words := range []string{"", "P", http2.ClientPreface[:20], http2.ClientPreface + "\x00\x00", "GET / HTTP/1.1\r\n"} {
				conn := s.connect()
				must.Get(io.WriteString(conn, words))(t)
				conns = append(conns, conn)
			}
			for _, conn := range conns {
				wantClosed(t, conn)
			}
			eventually(t, "they are not counted", func() bool { return len(s.srv.Sessions()) == 0 })
		})
	}
}

// A stop does not wait for connections that have not said what they want.
func TestStopWithSilentConnections(t *testing.T) {
	s := start(t)
	conn := s.connect()
	eventually(t, "it is counted", func() bool { return len(s.srv.Sessions()) == 1 })
	s.stop()
	wantClosed(t, conn)
}

func TestClearTextOnATLSPortIsExplained(t *testing.T) {
	s, _ := secure(t)
	conn := s.connect()
	_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
	if b, err := io.ReadAll(conn); err != nil || !strings.Contains(string(b), "Use https") {
		t.Fatalf("%q %v", b, err)
	}
}

// A client that asks and does not take the answer is dropped as well.
func TestLargeAnswersMustBeTaken(t *testing.T) {
	s := start(t, limits(etcdapi.Limits{WriteTimeout: 300 * time.Millisecond}))
	must.Get(s.client().Put(ctxOf(t), "a", strings.Repeat("x", 1<<20)))(t)
	conn := s.connect()
	f := begin(t, conn, nil, "/etcdserverpb.KV/Range", "application/grpc")
	must.NoError(t, f.WriteData(1, true, []byte("\x00\x00\x00\x00\x03\x0a\x01a"))) // RangeRequest{Key: "a"}
	// This client never opens its flow control window, so the server has to reset the stream.
	must.NoError(t, conn.SetReadDeadline(time.Now().Add(time.Minute)))
	for must.Get(f.ReadFrame())(t).Header().Type != http2.FrameRSTStream {
	}
	s.post("/v3/kv/range", `{"key":"YQ=="}`)
}

// A gRPC client that has got the HTTP server is answered message by message.
func TestStreamAtTheHTTPServer(t *testing.T) {
	s := start(t)
	tr := onlyHTTP2(nil)
	defer tr.CloseIdleConnections()
	var answers string
	for _, call := range [][2]string{{"/version", "text/plain"}, {"/etcdserverpb.Lease/LeaseKeepAlive", "application/grpc"}} {
		_, answers = s.fetch(tr, "POST", "http://"+s.addr+call[0], string(make([]byte, 100*5)), "Content-Type", call[1])
	}
	if len(answers) < 5 || len(answers) != 100*(5+int(answers[4])) {
		t.Errorf("%d bytes for 100 renewals", len(answers))
	}
}
