package dnsfailover

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/must"
)

// buildAt builds the view at a Raft log index, and fails the test on any error.
func buildAt(t testing.TB, index uint64, zones []ZoneSpec, clusters []ClusterView, pools ...PoolView) *View {
	t.Helper()
	return must.Get(Build(index, zones, clusters, pools...))(t)
}

func mustBuild(t testing.TB, zones []ZoneSpec, clusters ...ClusterView) *View {
	t.Helper()
	return buildAt(t, 42, zones, clusters)
}

func mustCompile(t testing.TB, view *View) *index {
	t.Helper()
	return must.Get(compile(view, nil))(t)
}

func mustIndex(t testing.TB, zones []ZoneSpec, clusters ...ClusterView) *index {
	t.Helper()
	return mustCompile(t, mustBuild(t, zones, clusters...))
}

// wantErrors checks that the message of err contains each of the given texts.
func wantErrors(t *testing.T, err error, errs ...string) {
	t.Helper()
	if err == nil {
		t.Fatal("no fault found")
	}
	for _, want := range errs {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("no fault %q in:\n%v", want, err)
		}
	}
}

func newQuestion(name string, typ uint16) dns.Question {
	return dns.Question{Name: name, Qtype: typ, Qclass: dns.ClassINET}
}

func mustPack(t testing.TB, m *dns.Msg) []byte {
	raw, err := m.Pack()
	if err != nil {
		t.Helper() // Helper walks the stack, which is too slow to do for every message.
		t.Fatal(err)
	}
	return raw
}

func mustUnpack(t testing.TB, raw []byte) *dns.Msg {
	m := new(dns.Msg)
	if err := m.Unpack(raw); err != nil {
		t.Helper()
		t.Fatalf("the message does not parse: %v: %x", err, raw)
	}
	return m
}

// run sends the case's query through the slow path, without sockets, and checks the reply.
func (c testCase) run(t *testing.T, ix *index) {
	t.Helper()
	out, _ := responder{}.respond(ix, c.age, mustPack(t, c.buildQuery(t)), transportTCP)
	c.checkReply(t, mustUnpack(t, out))
}

func sourceOf(view *View) *StaticSource {
	source := new(StaticSource)
	source.Set(view)
	return source
}

func benchSource(t testing.TB) *StaticSource {
	return sourceOf(mustBuild(t, benchZones(), benchCluster()))
}

// newServer returns a server that does not listen yet. Its address defaults to a free loopback
// port.
func newServer(t testing.TB, cfg Config) *Server {
	t.Helper()
	if cfg.Addrs == nil {
		cfg.Addrs = []string{"127.0.0.1:0"}
	}
	return must.Get(NewServer(cfg))(t)
}

// fastServer returns a server that has published the standard test zones, with the given rate
// limit. It does not listen.
func fastServer(t testing.TB, rate uint32) (*Server, *StaticSource) {
	t.Helper()
	source := sourceOf(buildAt(t, 42, benchZones(), []ClusterView{benchCluster()}, benchPools()...))
	s := newServer(t, Config{Source: source, ID: "w1", RateLimit: rate})
	s.publishView(source.View())
	return s, source
}

// overUDP returns a function that queries s as a UDP reader does. The reply is empty if it was
// dropped, and is valid only until the next call.
func overUDP(s *Server) func(packet []byte, from netip.Addr) []byte {
	w, out := s.newUDPWorker(), make([]byte, ednsSize)
	return func(packet []byte, from netip.Addr) []byte {
		w.beginBatch()
		return out[:w.answerDatagram(packet, out, netip.AddrPortFrom(from, 5353))]
	}
}

// testTimeout limits waits on a busy machine. A passing test never waits that long.
const testTimeout = 30 * time.Second

// startServer runs a server until the test ends, and returns its addresses.
func startServer(t *testing.T, cfg Config) []netip.AddrPort {
	t.Helper()
	return runServer(t, cfg).Addrs()
}

// runServer runs a server until the test ends, and returns it once it listens.
func runServer(t *testing.T, cfg Config) *Server {
	t.Helper()
	server := newServer(t, cfg)
	done := make(chan error, 1)
	go func() { done <- server.Run(t.Context()) }()
	t.Cleanup(func() {
		select {
		case err := <-done:
			if err != nil {
				t.Errorf("Run: %v", err)
			}
		case <-time.After(testTimeout):
			t.Error("Run did not end")
		}
	})
	select {
	case <-server.Ready():
	case err := <-done:
		done <- err
		t.Fatalf("Run ended: %v", err)
	case <-time.After(testTimeout):
		t.Fatal("server is not ready")
	}
	return server
}

// mustExchange sends m to a running server, and returns the reply.
func mustExchange(t *testing.T, network string, m *dns.Msg, addr string) *dns.Msg {
	t.Helper()
	reply, _, err := (&dns.Client{Net: network, Timeout: testTimeout}).Exchange(m, addr)
	must.NoError(t, err)
	return reply
}

// eventually polls ok until it returns true, and fails the test after testTimeout.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(testTimeout); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("never happened: %s", what)
		}
	}
}

func parseAddrs(texts ...string) []netip.Addr {
	var out []netip.Addr
	for _, s := range texts {
		out = append(out, netip.MustParseAddr(s))
	}
	return out
}

// copiesOf returns n copies of the standard test cluster, each named by prefix and a number.
func copiesOf(prefix string, n int) []ClusterView {
	clusters := make([]ClusterView, n)
	for i := range clusters {
		clusters[i] = benchCluster()
		clusters[i].Name = fmt.Sprint(prefix, i)
	}
	return clusters
}
