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

// wantJSON sends a JSON read over the transport, and checks that it succeeds with the given major
// HTTP version.
func (s *server) wantJSON(scheme string, tr *http.Transport, major int) {
	s.Helper()
	defer tr.CloseIdleConnections()
	res, body := s.doHTTP(tr, "POST", scheme+"://"+s.addr+"/v3/kv/range", `{"key":"YQ==","count_only":true}`,
		"Content-Type", "application/json")
	if res.ProtoMajor != major || !strings.Contains(body, `"raft_term"`) {
		s.Fatal(res.Proto, body)
	}
}

// onlyHTTP2 returns a transport that uses only HTTP/2. It is unencrypted if conf is nil.
func onlyHTTP2(conf *tls.Config) *http.Transport {
	tr := &http.Transport{TLSClientConfig: conf, Protocols: new(http.Protocols)}
	tr.Protocols.SetHTTP2(conf != nil)
	tr.Protocols.SetUnencryptedHTTP2(conf == nil)
	return tr
}

// JSON must also work over HTTP/2, because curl negotiates that protocol over TLS.
func TestJSONOverHTTP2(t *testing.T) { startServer(t).wantJSON("http", onlyHTTP2(nil), 2) }

func TestTLS(t *testing.T) {
	s, ca := startTLSServer(t)
	conf, ctx := &tls.Config{RootCAs: ca.pool}, ctxOf(t)
	s.wantJSON("https", &http.Transport{TLSClientConfig: conf.Clone(), ForceAttemptHTTP2: true}, 2)
	s.wantJSON("https", onlyHTTP2(conf.Clone()), 2)
	s.wantJSON("https", &http.Transport{TLSClientConfig: conf.Clone()}, 1) // Patroni's urllib3 uses HTTP/1.
	c := s.newClient(func(cfg *clientv3.Config) { cfg.TLS, cfg.Endpoints = conf, []string{"https://" + s.addr} })
	ch := c.Watch(ctx, "a", clientv3.WithCreatedNotify())
	nextWatchResponse(t, ch)
	must.Get(c.Put(ctx, "a", "1"))(t)
	if r := nextWatchResponse(t, ch); len(r.Events) != 1 {
		t.Fatalf("%+v", r)
	}
}

// vip-manager pings its connection often. With grpc-go's defaults, the third ping would end the
// connection with "too_many_pings".
func TestFrequentPingsAreAccepted(t *testing.T) {
	f := beginHTTP2(t, startServer(t).dialTCP(), nil, "", "")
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
	s := startServer(t)
	host := netip.MustParseAddr("127.0.0.1")
	waitFor := func(conns, watches int) {
		t.Helper()
		eventually(t, fmt.Sprint(conns, " connections and ", watches, " watches"), func() bool {
			list := s.srv.Sessions()
			if conns == 0 && len(list) == 0 {
				return true
			}
			return len(list) == 1 && list[0] == (etcdapi.SessionInfo{Remote: host, Conns: conns, Watches: watches})
		})
	}
	waitFor(0, 0)
	conn := s.dialTCP()
	waitFor(1, 0)
	w := s.openJSONWatch(`{"create_request":{"key":"YQ=="}}`)
	waitFor(2, 1)
	ctx, cancel := context.WithCancel(t.Context())
	s.rawWatch(ctx)
	waitFor(3, 2)
	cancel()
	waitFor(3, 1)
	_ = w.body.Close()
	_ = conn.Close()
	waitFor(1, 0) // The gRPC connection is still open.
}

// A shutdown ends all watches and connections before Run returns.
func TestStopWithOpenStreams(t *testing.T) {
	s := startServer(t)
	json := s.openJSONWatch(`{"create_request":{"key":"YQ=="}}`)
	json.next()
	raw := s.rawWatch(ctxOf(t))
	s.stop()
	json.wantBroken()
	if _, err := raw.stream.Recv(); err == nil {
		t.Fatal("the stream goes on")
	}
	if list := s.srv.Sessions(); len(list) != 0 {
		t.Fatalf("sessions %+v", list)
	}
	if _, err := net.Dial("tcp", s.addr); err == nil {
		t.Fatal("the port is still open")
	}
}

// beginHTTP2 sends the HTTP/2 client preface and the settings. If contentType is not empty, it also
// sends the headers of a POST request on stream 1.
func beginHTTP2(t *testing.T, conn net.Conn, settings []http2.Setting, path, contentType string) *http2.Framer {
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
			_ = e.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]}) // Writing to a buffer cannot fail.
		}
		must.NoError(t, f.WriteHeaders(http2.HeadersFrameParam{
			StreamID:      1,
			BlockFragment: b.Bytes(),
			EndHeaders:    true,
		}))
	}
	return f
}

// The server closes connections that send nothing or only the start of a request.
func TestSilentConnectionsAreClosed(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t)
	for name, conf := range map[string]*tls.Config{"plain": nil, "TLS": ca.serverTLSConfig(tls.NoClientCert)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startServer(t, withTLS(conf))
			var conns []net.Conn
			for _, words := range []string{
				"", "P", http2.ClientPreface[:20], http2.ClientPreface + "\x00\x00", "GET / HTTP/1.1\r\n",
			} {
				conn := s.dialTCP()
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

// A shutdown does not wait for connections that have sent no request.
func TestStopWithSilentConnections(t *testing.T) {
	s := startServer(t)
	conn := s.dialTCP()
	eventually(t, "it is counted", func() bool { return len(s.srv.Sessions()) == 1 })
	s.stop()
	wantClosed(t, conn)
}

func TestClearTextOnATLSPortIsExplained(t *testing.T) {
	s, _ := startTLSServer(t)
	conn := s.dialTCP()
	_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
	if b, err := io.ReadAll(conn); err != nil || !strings.Contains(string(b), "Use https") {
		t.Fatalf("%q %v", b, err)
	}
}

// The server resets the stream of a client that does not read its response.
func TestUnreadLargeResponseIsReset(t *testing.T) {
	s := startServer(t, withLimits(etcdapi.Limits{WriteTimeout: 300 * time.Millisecond}))
	must.Get(s.newClient().Put(ctxOf(t), "a", strings.Repeat("x", 1<<20)))(t)
	conn := s.dialTCP()
	f := beginHTTP2(t, conn, nil, "/etcdserverpb.KV/Range", "application/grpc")
	// The message is RangeRequest{Key: "a"}.
	must.NoError(t, f.WriteData(1, true, []byte("\x00\x00\x00\x00\x03\x0a\x01a")))
	// This client never opens its flow control window, so the server has to reset the stream.
	must.NoError(t, conn.SetReadDeadline(time.Now().Add(time.Minute)))
	for must.Get(f.ReadFrame())(t).Header().Type != http2.FrameRSTStream {
	}
	s.postJSON("/v3/kv/range", `{"key":"YQ=="}`)
}

// A gRPC stream on a connection that has already served a plain HTTP request gets one response per
// message.
func TestGRPCStreamAfterAPlainHTTPRequest(t *testing.T) {
	s := startServer(t)
	tr := onlyHTTP2(nil)
	defer tr.CloseIdleConnections()
	var answers string
	for _, call := range [][2]string{
		{"/version", "text/plain"},
		{"/etcdserverpb.Lease/LeaseKeepAlive", "application/grpc"},
	} {
		_, answers = s.doHTTP(tr, "POST", "http://"+s.addr+call[0], string(make([]byte, 100*5)), "Content-Type",
			call[1])
	}
	if len(answers) < 5 || len(answers) != 100*(5+int(answers[4])) {
		t.Errorf("%d bytes for 100 renewals", len(answers))
	}
}
