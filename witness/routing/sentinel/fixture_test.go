package sentinel

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/access/authn"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/host"
)

const testTimeout = 30 * time.Second

// laggingNode is a witness that can be made to fall behind. It then catches up only in a barrier.
type laggingNode struct {
	*memlog.Node
	oldState atomic.Pointer[witness.State]
}

func (n *laggingNode) State() *witness.State {
	if old := n.oldState.Load(); old != nil {
		return old
	}
	return n.Node.State()
}

func (n *laggingNode) Barrier(ctx context.Context) error {
	err := n.Node.Barrier(ctx)
	if err == nil {
		n.oldState.Store(nil)
	}
	return err
}

// fixture is a server with the clusters cache and queue. Their master names are mycache and myqueue.
// Both have the members a (10.0.0.1, the primary) and b (10.0.0.2).
type fixture struct {
	t            *testing.T
	node         *laggingNode
	server       *Server
	outOfService atomic.Bool
	rejections   atomic.Int64
}

func newFixture(t *testing.T, settings Access) *fixture {
	f := &fixture{t: t, node: &laggingNode{Node: memlog.New("w1", "w2", "w3")}}
	cfg := witness.Config{Devices: []host.Device{{Name: "bmc", Driver: "redfish"}}}
	for i, name := range []string{"a", "b"} {
		cfg.Sites = append(cfg.Sites, host.Site{Name: name})
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name: name, Site: name, Addresses: []string{fmt.Sprint("10.0.0.", i+1)},
			Fence: []host.FenceStep{{Level: 1, Device: "bmc"}},
		})
	}
	for _, name := range []string{"cache", "queue"} {
		spec := cluster.ClusterSpec{Name: name, Kind: lease.Name}
		spec.SentinelName = "my" + name
		spec.Members = []cluster.MemberSpec{{Name: "a", Host: "a", Port: 6379}, {Name: "b", Host: "b", Port: 6379}}
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	f.node.Must(t, witness.Configure{Config: cfg})
	for _, name := range []string{"cache", "queue"} {
		f.acquireLease(name, "a")
		f.finishPromotion(name, "a")
		join := newUpdate(name, "b", false)
		join.Acquire = true // Only this kind of request starts a session.
		f.node.Must(t, join)
	}
	log := slog.New(slog.DiscardHandler)
	settings.Authenticator = authn.New(authn.Options{Node: f.node, Log: log})
	f.server = must.Get(New(Options{
		Listen:    ports.Addr(t),
		Node:      f.node,
		InService: func() bool { return !f.outOfService.Load() },
		Witnesses: func() []Witness {
			return []Witness{{"w1", "w1:1", true, true}, {"w2", "[::2]:2", true, false}, {"w3", "", true, true}}
		},
		Access:         settings,
		Limiter:        &connlimit.Limiter{},
		Log:            log,
		ConfirmTimeout: testTimeout,
		QuorumTimeout:  time.Second,
		OnRejected:     func(string, string) { f.rejections.Add(1) },
	}))(t)
	must.Run(t, f.server.Run)
	return f
}

func newUpdate(name, member string, isPrimary bool) lease.MemberUpdate {
	return lease.MemberUpdate{
		Lease:   name,
		Member:  member,
		Session: lease.SessionID(name, &api.LeaseRequest{Member: member, Session: "1"}),
		Report: lease.MemberReport{
			Ready: true, Primary: isPrimary, SelfFencing: api.SelfFencingWatchdog, SelfFencingTimeout: 4,
		},
	}
}

func (f *fixture) acquireLease(name, member string) {
	update := newUpdate(name, member, false)
	update.Acquire = true
	f.node.Must(f.t, update)
	must.Equal(f.t, f.node.Node.State().Cluster(name).Primary, member)
}

func (f *fixture) finishPromotion(name, member string) {
	f.node.Must(f.t, newUpdate(name, member, true))
}

func (f *fixture) releaseLease(name string) {
	c := f.node.Node.State().Cluster(name)
	update := newUpdate(name, c.Primary, false)
	update.Release = true
	update.Epoch = c.Epoch
	f.node.Must(f.t, update)
}

func (f *fixture) switchOver(name, to string) {
	f.releaseLease(name)
	f.acquireLease(name, to)
	f.finishPromotion(name, to)
}

// addPrincipal returns the token of a new principal.
func (f *fixture) addPrincipal(name string, grant access.Grant) string {
	principal := access.Principal{Name: name, Kind: access.KindUser, Roles: []access.Grant{grant}}
	text := access.FormatSecret(access.TokenPrefix, "id"+name, strings.Repeat("s", 40))
	token := access.Token{CreatedBy: "test"}
	token.ID, token.Hash, _ = access.ParseSecret(access.TokenPrefix, text)
	f.node.Must(f.t, access.SetPrincipal{Principal: principal, By: "test"},
		access.AddToken{Principal: name, Token: token})
	return text
}

func (f *fixture) waitUntil(what string, condition func() bool) {
	f.t.Helper()
	for deadline := time.Now().Add(testTimeout); !condition(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			f.t.Fatal("timed out waiting for ", what)
		}
	}
}

// testClient sends inline commands, and formats each reply as one line.
type testClient struct {
	t      *testing.T
	conn   net.Conn
	reader *bufio.Reader
}

// closedReply stands for the end of the connection.
const closedReply = "(closed)"

func (f *fixture) connectClient() *testClient {
	c := &testClient{t: f.t}
	f.waitUntil("the port to open", func() bool {
		c.conn, _ = net.Dial("tcp", f.server.Listen)
		return c.conn != nil
	})
	f.t.Cleanup(func() { _ = c.conn.Close() })
	c.reader = bufio.NewReader(c.conn)
	return c
}

func (c *testClient) readReply() string {
	c.t.Helper()
	must.NoError(c.t, c.conn.SetDeadline(time.Now().Add(testTimeout)))
	line, err := c.reader.ReadString('\n')
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatal("the server stayed silent")
	} else if err != nil {
		return closedReply
	}
	line = strings.TrimSpace(line)
	n, _ := strconv.Atoi(line[1:])
	switch {
	case n < 0 || !strings.Contains("$*%>", line[:1]):
		return line
	case line[0] == '$':
		data := make([]byte, n+2)
		must.Get(io.ReadFull(c.reader, data))(c.t)
		return string(data[:n])
	case line[0] == '%':
		n *= 2
	}
	items := make([]string, n)
	for i := range items {
		items[i] = c.readReply()
	}
	return line[:1] + "[" + strings.Join(items, " ") + "]"
}

// expectReply sends a command, and requires a reply that contains want.
func (c *testClient) expectReply(command, want string) {
	c.t.Helper()
	_, _ = io.WriteString(c.conn, command+"\r\n") // A closed connection shows in the reply.
	if got := c.readReply(); !strings.Contains(got, want) {
		c.t.Errorf("%s: got %q, want %q", command, got, want)
	}
}
