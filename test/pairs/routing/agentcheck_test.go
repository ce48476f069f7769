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

// TestAgentCheck tests HAProxy with `witness-agent agent-check`. HAProxy must start with no usable
// server, follow a switchover although one witness is cut off, and end the sessions on the old
// primary. It must keep the sessions on the new primary when the witnesses or the agent-check
// process are lost.
func TestAgentCheck(t *testing.T) {
	t.Parallel()
	r := newFixture(t, "ttl: 30s")
	for port, m := range map[int]*member{5433: r.a, 5434: r.b} {
		m.MustStart(t, lab.Command{
			Name: "server",
			Argv: []string{"/usr/bin/python3", "-c", `import socketserver as s, sys
class H(s.StreamRequestHandler):
    def handle(self):
        for _ in self.rfile: self.wfile.write(sys.argv[1].encode() + b"\n")
s.ThreadingTCPServer(("", int(sys.argv[2])), H).serve_forever()`, m.Name(), fmt.Sprint(port)},
		})
		r.Client.WaitPort(t, lab.DefaultTimeout, fmt.Sprint(m.IP(), ":", port))
	}
	r.startAgents(t, "")
	askServerName := func(c net.Conn) string {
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
	// waitRoutedTo checks two connections, because HAProxy uses its servers in turn.
	waitRoutedTo := func(want string) (c net.Conn) {
		t.Helper()
		lab.WaitFor(t, lab.DefaultTimeout, "HAProxy to lead to "+want, func() bool {
			c = dial()
			return askServerName(c) == want && askServerName(dial()) == want
		})
		return c
	}
	r.startHAProxy(t, r.Client, 5432, readExample(t, "haproxy.cfg"))
	r.Client.WaitPort(t, lab.DefaultTimeout, "127.0.0.1:5432")
	if got := askServerName(dial()); got != "" {
		t.Errorf("HAProxy routed to %s before any primary was reported", got)
	}
	responder := r.startAgentCheck(t, r.Client)
	old := waitRoutedTo("a")

	stale := r.Nodes[2] // This is the witness that witnessctl and the test query last.
	r.Lab.Partition(t, []*lab.Host{stale.Host}, []*lab.Host{r.Nodes[0].Host, r.Nodes[1].Host, r.a.Host, r.b.Host})
	lab.Wait(t, lab.DefaultTimeout, "a majority, and one without", func(ctx context.Context) error {
		s, err := stale.Status(ctx)
		return errors.Join(err, lab.ErrorUnless(s.ReadOnly, s), r.Nodes[0].Get(ctx, "/v1/status?consistent=1", nil))
	})
	r.switchTo(t, r.b)
	session := waitRoutedTo("b")
	if got := askServerName(old); got != "" {
		t.Errorf("a session stays with %s", got)
	}
	for _, loss := range []func(){func() { r.Nodes[0].Kill(); r.Nodes[1].Kill() }, stale.Kill, responder.Kill} {
		loss()
		lab.Sleep(t, 2500*time.Millisecond) // HAProxy runs two checks in this time.
		if open, fresh := askServerName(session), askServerName(dial()); open != "b" || fresh != "b" {
			t.Fatalf("the session is at %q, a new one at %q", open, fresh)
		}
	}
}
