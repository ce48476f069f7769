package probe

import (
	"context"
	"encoding/json"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
)

// newLivenessProbers returns the probers of witnesses w1 and w2. The host h1 is at 127.0.0.7, but
// its member key names a database at 127.0.0.8.
func newLivenessProbers(t *testing.T, port string) (w1, w2 *LivenessProber) {
	t.Helper()
	l := memlog.New("w1", "w2")
	l.Must(t, singleMemberCommands("127.0.0.7", `{"conn_url":"postgres://127.0.0.8:`+port+`/postgres"}`)...)
	newProber := func(name string) *LivenessProber {
		w := &LivenessProber{Node: l.Witness(name), Sockets: &SocketTracker{}, Dial: new(net.Dialer).DialContext}
		l.Witness(name).SetCallHandler(w.HandleLiveness)
		return w
	}
	return newProber("w1"), newProber("w2")
}

func listenAt(t *testing.T, addr string) net.Listener {
	t.Helper()
	l := must.Get(net.Listen("tcp", addr))(t)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

const livenessWindow = 100 * time.Millisecond

// TestOnlyTheHostItselfIsAlive checks that a response from another machine does not make a host
// seem alive.
func TestOnlyTheHostItselfIsAlive(t *testing.T) {
	// The member key names this address, but the address has moved to another host.
	vip := listenAt(t, "127.0.0.8:0")
	_, port, _ := net.SplitHostPort(vip.Addr().String())
	w1, _ := newLivenessProbers(t, port)
	// The local kernel refuses the connection in place of the host.
	if sign := w1.SignOfLifeSince(t.Context(), "h1", time.Now(), livenessWindow); sign != "" {
		t.Fatalf("a host that refuses connections is alive: %s", sign)
	}
	own := listenAt(t, "127.0.0.7:"+port) // The listener never accepts, like a hung program.
	sign := w1.SignOfLifeSince(t.Context(), "h1", time.Now(), 10*time.Second)
	if !strings.Contains(sign, own.Addr().String()) {
		t.Fatalf("got %q for a hung program whose kernel accepts connections, want its address as a sign of life", sign)
	}
}

// TestActiveConnectionIsASignOfLife checks that a connection to another witness counts only if a
// packet arrived after the requested time, not merely because it is open.
func TestActiveConnectionIsASignOfLife(t *testing.T) {
	w1, w2 := newLivenessProbers(t, "1")
	l := w2.Sockets.WrapListener(listenAt(t, "127.0.0.1:0"))
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 7)}}
	client := must.Get(from.DialContext(t.Context(), "tcp", l.Addr().String()))(t)
	defer client.Close()
	server := must.Get(l.Accept())(t)
	defer server.Close()
	time.Sleep(50 * time.Millisecond) // This makes the last packet older than the request.
	if sign := w1.SignOfLifeSince(t.Context(), "h1", time.Now(), livenessWindow); sign != "" {
		t.Fatalf("an idle connection counts as a sign of life: %s", sign)
	}
	asked := time.Now()
	// A single packet could appear older than the request, because the kernel measures its age in
	// timer ticks, and because the call to w2 takes time.
	stopSending := must.Run(t, func(ctx context.Context) (err error) {
		for err == nil && retry.Sleep(ctx, socketPollInterval) {
			_, err = client.Write([]byte("renew"))
		}
		return err
	})
	sign := w1.SignOfLifeSince(t.Context(), "h1", asked, 10*time.Second)
	stopSending()
	if !strings.Contains(sign, "responds to witness w2 by sending packets from its address 127.0.0.7") {
		t.Fatalf("after a request on an open connection: %q", sign)
	}
	_ = client.Close()
	if at := w2.Sockets.LastReceived(remoteAddr(server.(*net.TCPConn)), time.Time{}); !at.IsZero() {
		t.Error("a connection that the other side has closed is a sign of life")
	}
	_ = server.Close()
	w2.Sockets.LastReceived(remoteAddr(server.(*net.TCPConn)), time.Time{})
	if w2.Sockets.count != 0 || len(w2.Sockets.open) != 0 {
		t.Errorf("%d closed connections are kept", w2.Sockets.count)
	}
}

func TestHandleLivenessWithInvalidRequest(t *testing.T) {
	w1, _ := newLivenessProbers(t, "1")
	if _, err := w1.HandleLiveness(t.Context(), LivenessMethod, []byte("{")); entry.ErrorCode(err) !=
		entry.CodeInvalid {
		t.Errorf("an unreadable question: %v", err)
	}
	raw, err := w1.HandleLiveness(t.Context(), LivenessMethod, []byte(`{"host":"nosuch","look":1}`))
	if err != nil || !json.Valid(raw) || string(raw) != `""` {
		t.Errorf("got %s (%v) for an unconfigured host, want an empty string", raw, err)
	}
}
