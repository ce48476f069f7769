package probe

import (
	"encoding/json"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
)

// lives makes witnesses w1 and w2 and a host at 127.0.0.7 whose keys name a database at
// another address, where somebody else answers.
func lives(t *testing.T, port string) (w1, w2 *LivenessProber) {
	t.Helper()
	l := memlog.New("w1", "w2")
	l.Must(t, oneMember("127.0.0.7", `{"conn_url":"postgres://127.0.0.8:`+port+`/postgres"}`)...)
	life := func(name string) *LivenessProber {
		w := &LivenessProber{Node: l.Witness(name), Sockets: &SocketTracker{}, Dial: new(net.Dialer).DialContext}
		l.Witness(name).SetCallHandler(w.HandleLiveness)
		return w
	}
	return life("w1"), life("w2")
}

func listenAt(t *testing.T, addr string) net.Listener {
	t.Helper()
	l := must.Get(net.Listen("tcp", addr))(t)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

const lookTime = 100 * time.Millisecond

// Nothing that answers in place of a host that is off makes it look alive.
func TestOnlyTheHostItselfIsAlive(t *testing.T) {
	vip := listenAt(t, "127.0.0.8:0") // an address that its keys name, and that has moved to another host
	_, port, _ := net.SplitHostPort(vip.Addr().String())
	w1, _ := lives(t, port)
	if sign := w1.SignOfLifeSince(t.Context(), "h1", time.Now(), lookTime); sign != "" { // the kernel of this machine refuses for it
		t.Fatalf("a host that refuses connections is alive: %s", sign)
	}
	own := listenAt(t, "127.0.0.7:"+port) // nobody accepts: a program that hangs
	if sign := w1.SignOfLifeSince(t.Context(), "h1", time.Now(), 10*time.Second); !strings.Contains(sign, own.Addr().String()) {
		t.Fatalf("a host whose kernel takes connections for a hung program: %q", sign)
	}
}

// A connection that another witness keeps with the host counts if it was heard after the
// moment that is asked about, and not if it is only still there.
func TestOpenConnectionsAreLife(t *testing.T) {
	w1, w2 := lives(t, "1")
	l := w2.Sockets.WrapListener(listenAt(t, "127.0.0.1:0"))
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 7)}}
	client := must.Get(from.DialContext(t.Context(), "tcp", l.Addr().String()))(t)
	defer client.Close()
	server := must.Get(l.Accept())(t)
	defer server.Close()
	time.Sleep(50 * time.Millisecond) // what was heard is older than the question
	if sign := w1.SignOfLifeSince(t.Context(), "h1", time.Now(), lookTime); sign != "" {
		t.Fatalf("a silent connection is a sign of life: %s", sign)
	}
	asked := time.Now()
	must.Get(client.Write([]byte("renew")))(t)
	if sign := w1.SignOfLifeSince(t.Context(), "h1", asked, 10*time.Second); !strings.Contains(sign, "responds to w2 by keeping its connection from 127.0.0.7") {
		t.Fatalf("after a request on an open connection: %q", sign)
	}
	_ = client.Close()
	if at := w2.Sockets.LastReceived(remote(server.(*net.TCPConn)), time.Time{}); !at.IsZero() {
		t.Error("a connection that the other side has closed is a sign of life")
	}
	_ = server.Close()
	w2.Sockets.LastReceived(remote(server.(*net.TCPConn)), time.Time{})
	if w2.Sockets.count != 0 || len(w2.Sockets.open) != 0 {
		t.Errorf("%d closed connections are kept", w2.Sockets.count)
	}
}

func TestLifeAnswersNonsense(t *testing.T) {
	w1, _ := lives(t, "1")
	if _, err := w1.HandleLiveness(t.Context(), LivenessMethod, []byte("{")); entry.ErrorCode(err) != entry.CodeInvalid {
		t.Errorf("an unreadable question: %v", err)
	}
	if raw, err := w1.HandleLiveness(t.Context(), LivenessMethod, []byte(`{"host":"nosuch","look":1}`)); err != nil || !json.Valid(raw) || string(raw) != `""` {
		t.Errorf("a host that is not declared: %s, %v", raw, err)
	}
}
