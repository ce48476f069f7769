package etcdapi_test

import (
	"io"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
)

// redirectingBackend redirects every watcher to another witness while the key "a" exists.
type redirectingBackend struct{ etcdapi.Backend }

func (b redirectingBackend) CheckRedirect(string, netip.Addr) *etcdapi.Redirect {
	return &etcdapi.Redirect{Reason: etcdapi.RedirectReason{Epoch: 1, Lease: 1}, Ready: b.Store().Get("a") != nil}
}

func TestRedirectedClientLosesItsConnectionsOnce(t *testing.T) {
	s := startServer(t, func(s *etcdapi.Server) { s.Backend = redirectingBackend{s.Backend} })
	const watchRequest = `{"create_request":{"key":"YQ==","range_end":"Yg=="}}`
	dial := func() net.Conn {
		conn := must.Get(net.Dial("tcp", s.addr))(t)
		t.Cleanup(func() { _ = conn.Close() })
		must.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
		return conn
	}
	isServed := func(conn net.Conn) bool {
		_, _ = io.WriteString(conn, "GET /version HTTP/1.0\r\n\r\n") // The read shows a failure too.
		response, _ := io.ReadAll(conn)
		return len(response) > 0
	}
	s.postJSON("/v3/kv/put", `{"key":"YQ=="}`)

	watcher := dial()
	must.Get(io.WriteString(watcher, "POST /v3/watch HTTP/1.1\r\nHost: w\r\nContent-Length: 52\r\n\r\n"+watchRequest))(
		t,
	)
	if _, err := io.ReadAll(watcher); os.IsTimeout(err) {
		t.Fatal("the watch stayed open")
	}
	must.Equal(t, isServed(dial()), false, "for a connection right after the redirect")

	// A client that cannot reach another witness comes back, and then keeps its watch.
	for attempt := 0; !isServed(dial()); attempt++ {
		if attempt == 600 {
			t.Fatal("the client is still refused")
		}
		time.Sleep(100 * time.Millisecond)
	}
	w := s.openJSONWatch(watchRequest)
	w.next()
	s.postJSON("/v3/kv/put", `{"key":"YQ=="}`)
	must.Equal(t, w.formatEvents(w.next()), ":YQ==@3")
}
