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

// buildAt makes the view of a log index, of what has no faults.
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

// wantFaults wants all of the faults in one error.
func wantFaults(t *testing.T, err error, faults ...string) {
	t.Helper()
	if err == nil {
		t.Fatal("no fault found")
	}
	for _, want := range faults {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("no fault %q in:\n%v", want, err)
		}
	}
}

func in(name string, typ uint16) dns.Question {
	return dns.Question{Name: name, Qtype: typ, Qclass: dns.ClassINET}
}

func pack(t testing.TB, m *dns.Msg) []byte {
	t.Helper()
	return must.Get(m.Pack())(t)
}

func unpack(t testing.TB, raw []byte) *dns.Msg {
	t.Helper()
	m := new(dns.Msg)
	if err := m.Unpack(raw); err != nil {
		t.Fatalf("the message does not parse: %v: %x", err, raw)
	}
	return m
}

// run puts a case through the packet path, without sockets.
func (c testCase) run(t *testing.T, ix *index) {
	t.Helper()
	out, _ := responder{}.respond(ix, c.age, pack(t, c.query(t)), transportTCP)
	c.check(t, unpack(t, out))
}

func sourceOf(view *View) *StaticSource {
	source := new(StaticSource)
	source.Set(view)
	return source
}

func benchSource(t testing.TB) *StaticSource {
	return sourceOf(mustBuild(t, benchZones(), benchCluster()))
}

// newServer does not listen yet; it would on a port of loopback, unless the configuration has addresses.
func newServer(t testing.TB, cfg Config) *Server {
	t.Helper()
	if cfg.Addrs == nil {
		cfg.Addrs = []string{"127.0.0.1:0"}
	}
	return must.Get(NewServer(cfg))(t)
}

// fastServer is a server that has published the zones of the other tests.
func fastServer(t testing.TB, rate uint32) (*Server, *StaticSource) {
	t.Helper()
	source := sourceOf(buildAt(t, 42, benchZones(), []ClusterView{benchCluster()}, benchPools()...))
	s := newServer(t, Config{Source: source, ID: "w1", RateLimit: rate})
	s.publish(source.View())
	return s, source
}

// overUDP asks a server as its readers of datagrams do. The reply is empty if it is dropped, and valid until the next one.
func overUDP(s *Server) func(packet []byte, from netip.Addr) []byte {
	w, out := s.newUDPWorker(), make([]byte, ednsSize)
	return func(packet []byte, from netip.Addr) []byte {
		w.begin()
		return out[:w.answer(packet, out, netip.AddrPortFrom(from, 5353))]
	}
}

// patience bounds waits on a busy machine; nothing waits that long when it works.
const patience = 30 * time.Second

// start runs a server until the test ends and returns its addresses.
func start(t *testing.T, cfg Config) []netip.AddrPort {
	t.Helper()
	return serve(t, cfg).Addrs()
}

func serve(t *testing.T, cfg Config) *Server {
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
		case <-time.After(patience):
			t.Error("Run did not end")
		}
	})
	select {
	case <-server.Ready():
	case err := <-done:
		done <- err
		t.Fatalf("Run ended: %v", err)
	case <-time.After(patience):
		t.Fatal("server is not ready")
	}
	return server
}

// exchange asks a server that runs.
func exchange(t *testing.T, network string, m *dns.Msg, addr string) *dns.Msg {
	t.Helper()
	reply, _, err := (&dns.Client{Net: network, Timeout: patience}).Exchange(m, addr)
	must.NoError(t, err)
	return reply
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("never happened: %s", what)
		}
	}
}

func addrs(texts ...string) []netip.Addr {
	var out []netip.Addr
	for _, s := range texts {
		out = append(out, netip.MustParseAddr(s))
	}
	return out
}

// copiesOf returns the cluster of the other tests n times, named by a prefix and a number.
func copiesOf(prefix string, n int) []ClusterView {
	clusters := make([]ClusterView, n)
	for i := range clusters {
		clusters[i] = benchCluster()
		clusters[i].Name = fmt.Sprint(prefix, i)
	}
	return clusters
}
