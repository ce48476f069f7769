//go:build integration

package routing

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestAgentCheck: HAProxy starts with no server, follows past a witness that is cut off, ends the sessions of the old holder,
// and keeps those of the new one when the witnesses or the answerer are lost.
func TestAgentCheck(t *testing.T) {
	t.Parallel()
	r := open(t, "ttl: 30s")
	for port, m := range map[int]*member{5433: r.a, 5434: r.b} {
		m.MustStart(t, lab.Command{Name: "server", Argv: []string{"/usr/bin/python3", "-c", `import socketserver as s, sys
class H(s.StreamRequestHandler):
    def handle(self):
        for _ in self.rfile: self.wfile.write(sys.argv[1].encode() + b"\n")
s.ThreadingTCPServer(("", int(sys.argv[2])), H).serve_forever()`, m.Name(), fmt.Sprint(port)}})
		r.Client.WaitPort(t, lab.DefaultTimeout, fmt.Sprint(m.IP(), ":", port))
	}
	r.start(t, "")
	who := func(c net.Conn) string {
		_ = c.SetDeadline(time.Now().Add(lab.DefaultTimeout))
		fmt.Fprintln(c)
		line, _ := bufio.NewReader(c).ReadString('\n')
		return strings.TrimSpace(line)
	}
	dial := func() net.Conn {
		c := must.Get(r.Client.DialTCP(t.Context(), "127.0.0.1:5432"))(t)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	reaches := func(want string) (c net.Conn) { // twice, as HAProxy takes its servers in turn
		t.Helper()
		lab.WaitFor(t, lab.DefaultTimeout, "HAProxy to lead to "+want, func() bool { c = dial(); return who(c) == want && who(dial()) == want })
		return c
	}
	r.haproxy(t, r.Client, 5432, example(t, "haproxy.cfg"))
	r.Client.WaitPort(t, lab.DefaultTimeout, "127.0.0.1:5432")
	if got := who(dial()); got != "" {
		t.Errorf("before anybody said who is the primary, HAProxy leads to %s", got)
	}
	answerer := r.agentCheck(t, r.Client)
	old := reaches("a")

	stale := r.Nodes[2] // the last that witnessctl and the test ask
	r.Lab.Partition(t, []*lab.Host{stale.Host}, []*lab.Host{r.Nodes[0].Host, r.Nodes[1].Host, r.a.Host, r.b.Host})
	lab.Wait(t, lab.DefaultTimeout, "a majority, and one without", func(ctx context.Context) error {
		s, err := stale.Status(ctx)
		return errors.Join(err, lab.ErrorUnless(s.ReadOnly, s), r.Nodes[0].Get(ctx, "/v1/status?consistent=1", nil))
	})
	r.switchTo(t, r.b)
	session := reaches("b")
	if got := who(old); got != "" {
		t.Errorf("a session stays with %s", got)
	}
	for _, loss := range []func(){func() { r.Nodes[0].Kill(); r.Nodes[1].Kill() }, stale.Kill, answerer.Kill} {
		loss()
		lab.Sleep(t, 2500*time.Millisecond) // two checks
		if open, fresh := who(session), who(dial()); open != "b" || fresh != "b" {
			t.Fatalf("the session is at %q, a new one at %q", open, fresh)
		}
	}
}
