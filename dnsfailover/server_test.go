package dnsfailover

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/test/must"
)

func TestServerAnswersOverBothTransports(t *testing.T) {
	for _, portable := range []bool{false, true} {
		t.Run(fmt.Sprintf("portable=%v", portable), func(t *testing.T) {
			source := benchSource(t)
			addrs := startServer(t, Config{
				Source:      source,
				PortableUDP: portable,
				Addrs:       []string{"127.0.0.1:0", "[::1]:0"},
			})
			answersOverBothTransports(t, source, addrs)
		})
	}
}

func answersOverBothTransports(t *testing.T, source *StaticSource, addrs []netip.AddrPort) {
	for _, network := range []string{"udp", "tcp"} {
		for _, addr := range addrs {
			for _, c := range slices.Concat(staticCases, managedCases) {
				t.Run(network+"/"+c.name, func(t *testing.T) {
					source.SetQuorumContactAge(c.age)
					c.checkReply(t, mustExchange(t, network, c.buildQuery(t), addr.String()))
				})
			}
		}
	}
}

func TestTruncatedThenTCP(t *testing.T) {
	addr := startServer(t, Config{Source: benchSource(t)})[0].String()
	q := testCase{question: "big.example.test. TXT"}.buildQuery(t)
	if reply := mustExchange(t, "udp", q, addr); !reply.Truncated || len(reply.Answer) != 0 {
		t.Fatalf("UDP: %v", reply)
	}
	if reply := mustExchange(t, "tcp", q, addr); reply.Truncated || len(reply.Answer) != 20 {
		t.Fatalf("TCP: %v", reply)
	}
}

// A server on the wildcard address replies from the address that was queried, even if the kernel
// would choose another one.
func TestReplyComesFromTheAddressAsked(t *testing.T) {
	for _, portable := range []bool{false, true} {
		repliesFromTheAddressAsked(t,
			startServer(t, Config{Source: benchSource(t), PortableUDP: portable, Addrs: []string{"0.0.0.0:0"}})[0])
		repliesFromTheAddressAsked(t,
			startServer(t, Config{Source: benchSource(t), PortableUDP: portable, Addrs: []string{"[::]:0"}})[0])
	}
}

func repliesFromTheAddressAsked(t *testing.T, addr netip.AddrPort) {
	for _, host := range []string{"127.0.0.1", "127.0.0.2"} {
		dialer := &net.Dialer{LocalAddr: &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}, Timeout: testTimeout}
		client := &dns.Client{Net: "udp", Dialer: dialer, Timeout: testTimeout}
		_, _, err := client.Exchange(testCase{question: "example.test. SOA"}.buildQuery(t),
			fmt.Sprintf("%s:%d", host, addr.Port()))
		if err != nil {
			t.Errorf("asked %s: %v", host, err)
		}
	}
}

func dialTCP(t *testing.T, addr netip.AddrPort) net.Conn {
	t.Helper()
	conn := must.Get(net.DialTimeout("tcp", addr.String(), testTimeout))(t)
	t.Cleanup(func() { conn.Close() })
	must.NoError(t, conn.SetDeadline(time.Now().Add(testTimeout)))
	return conn
}

// frameQuery encodes a query with the length prefix for TCP.
func frameQuery(t *testing.T, id uint16, name string, typ uint16) []byte {
	t.Helper()
	m := new(dns.Msg).SetQuestion(name, typ)
	m.Id = id
	packed := mustPack(t, m)
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(packed))), packed...)
}

func readFramed(t *testing.T, conn net.Conn) *dns.Msg {
	t.Helper()
	return must.Get((&dns.Conn{Conn: conn}).ReadMsg())(t)
}

func TestTCPPipelining(t *testing.T) {
	conn := dialTCP(t, startServer(t, Config{Source: benchSource(t)})[0])
	const n = 200
	var sent []byte
	for id := range uint16(n) {
		name := []string{"mail.example.test.", "big.example.test.", "no.example.test."}[id%3]
		sent = append(sent, frameQuery(t, id, name, dns.TypeTXT)...)
	}
	writeErr := make(chan error, 1)
	go func() { _, err := conn.Write(sent); writeErr <- err }()
	for id := range uint16(n) {
		if got := readFramed(t, conn).Id; got != id {
			t.Fatalf("reply %d has the ID %d", id, got)
		}
	}
	must.NoError(t, <-writeErr)
}

// The client sends one query and the start of the next in one segment. The first reply must arrive
// although the second query is incomplete.
func TestTCPHalfAQueryDoesNotHoldReplies(t *testing.T) {
	conn := dialTCP(t, startServer(t, Config{Source: benchSource(t), TCPIdleTimeout: testTimeout * 4})[0])
	second := frameQuery(t, 2, "mail.example.test.", dns.TypeA)
	for _, cut := range []int{1, 2, 20} {
		must.Get(conn.Write(append(frameQuery(t, 1, "mail.example.test.", dns.TypeA), second[:cut]...)))(t)
		if got := readFramed(t, conn).Id; got != 1 {
			t.Fatalf("ID %d", got)
		}
		must.Get(conn.Write(second[cut:]))(t)
		if got := readFramed(t, conn).Id; got != 2 {
			t.Fatalf("ID %d", got)
		}
	}
}

func TestTCPIdleConnectionIsClosed(t *testing.T) {
	addr := startServer(t, Config{Source: benchSource(t), TCPIdleTimeout: 50 * time.Millisecond})[0]
	for _, begin := range [][]byte{nil, {0}, frameQuery(t, 1, "mail.example.test.", dns.TypeA)[:9]} {
		conn := dialTCP(t, addr)
		// On a slow machine the server may close before this is written.
		_, _ = conn.Write(begin)
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("after %d bytes: %v, want the connection closed", len(begin), err)
		}
	}
}

func TestTCPConnectionsAreLimited(t *testing.T) {
	addr := startServer(t, Config{Source: benchSource(t), MaxTCPConns: 2, TCPIdleTimeout: 4 * testTimeout})[0]
	var held []net.Conn
	for range 3 {
		conn := dialTCP(t, addr)
		must.Get(conn.Write(frameQuery(t, 1, "mail.example.test.", dns.TypeA)))(t)
		readFramed(t, conn) // The reply shows that the connection was accepted.
		held = append(held, conn)
	}
	if _, err := held[0].Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the oldest connection, with one above the limit: %v, want it closed", err)
	}
}

// epochView returns a view in which the primary's name, port and address all encode the epoch.
func epochView(t testing.TB, epoch uint64) *View {
	t.Helper()
	primaryTarget := Target{
		Name: fmt.Sprintf("h%d", epoch), Port: uint16(epoch),
		Addrs: []netip.Addr{netip.AddrFrom4([4]byte{10, 0, byte(epoch >> 8), byte(epoch)})},
	}
	return buildAt(t, epoch, benchZones(), []ClusterView{{
		Name: "pg", Zone: "example.test", Epoch: epoch, Primary: &primaryTarget, Members: []Target{primaryTarget},
	}})
}

// Views are replaced as fast as possible while clients query an SRV record with its address. Both
// records must be from the same epoch, and the epoch must never decrease.
func TestAnswersNeverMixViews(t *testing.T) {
	source := sourceOf(epochView(t, 1))
	addr := startServer(t, Config{Source: source})[0].String()
	const views, clients = 300, 4
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var wg sync.WaitGroup
	seen := make([]int, clients)
	for i := range clients {
		client := &dns.Client{Net: []string{"udp", "tcp"}[i%2], Timeout: testTimeout}
		wg.Go(func() {
			var last uint16
			conn, err := client.Dial(addr)
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			for ctx.Err() == nil || seen[i] == 0 {
				q := testCase{question: "_postgresql._tcp.primary.pg.example.test. SRV"}.buildQuery(t)
				reply, _, err := client.ExchangeWithConn(q, conn)
				if err != nil {
					t.Error(err)
					return
				}
				epoch, err := oneEpoch(reply)
				if err != nil || epoch < last {
					t.Errorf("after epoch %d: %v\n%v", last, err, reply)
					return
				}
				if epoch != last {
					seen[i]++
				}
				last = epoch
			}
		})
	}
	for epoch := uint64(2); epoch <= views; epoch++ {
		source.Set(epochView(t, epoch))
	}
	eventually(t, "the last view is answered", func() bool {
		reply, _, err := new(dns.Client).Exchange(testCase{question: "example.test. SOA"}.buildQuery(t), addr)
		return err == nil && reply.Answer[0].(*dns.SOA).Serial == views
	})
	cancel()
	wg.Wait()
	for i, n := range seen {
		if n == 0 {
			t.Errorf("client %d got no answer", i)
		}
	}
}

// oneEpoch returns the epoch that an SRV reply encodes, or an error if its records disagree.
func oneEpoch(reply *dns.Msg) (uint16, error) {
	if len(reply.Answer) != 1 || len(reply.Extra) != 2 {
		return 0, errors.New("not one SRV with one address")
	}
	srv, ok1 := reply.Answer[0].(*dns.SRV)
	a, ok2 := reply.Extra[0].(*dns.A)
	if !ok1 || !ok2 {
		return 0, errors.New("unexpected types")
	}
	if got := binary.BigEndian.Uint16(a.A.To4()[2:]); got != srv.Port ||
		!strings.HasPrefix(srv.Target, fmt.Sprintf("h%d.", got)) {
		return 0, fmt.Errorf("SRV of epoch %d with the address of epoch %d", srv.Port, got)
	}
	return srv.Port, nil
}

func TestOlderViewIsIgnored(t *testing.T) {
	source := new(StaticSource)
	server := newServer(t, Config{Source: source})
	server.publishView(epochView(t, 9))
	server.publishView(epochView(t, 8))
	server.publishView(nil)
	if got := server.current.Load().ix.view.Index; got != 9 {
		t.Fatalf("serving the view of index %d, want 9", got)
	}
}

func TestFirstViewMayComeLate(t *testing.T) {
	source := new(StaticSource)
	addr := startServer(t, Config{Source: source})[0].String()
	c := testCase{question: "example.test. SOA", rcode: dns.RcodeServerFailure, noAA: true, ede: 14}
	c.checkReply(t, mustExchange(t, "udp", c.buildQuery(t), addr))
	source.Set(mustBuild(t, benchZones()))
	eventually(t, "the first view is served", func() bool {
		reply, _, err := new(dns.Client).Exchange(c.buildQuery(t), addr)
		return err == nil && reply.Rcode == dns.RcodeSuccess
	})
}

func TestMetrics(t *testing.T) {
	source := benchSource(t)
	reg := prometheus.NewRegistry()
	addr := startServer(t, Config{Source: source, Registerer: reg})[0].String()
	for _, q := range []string{"mail.example.test. A", "mail.example.test. A", "no.example.test. TYPE4711"} {
		mustExchange(t, "udp", testCase{question: q}.buildQuery(t), addr)
	}
	source.SetQuorumContactAge(3 * time.Second)
	for name, want := range map[string]float64{
		`quorate_dns_queries_total{rcode="NOERROR",transport="udp",type="A"}`:      2,
		`quorate_dns_queries_total{rcode="NXDOMAIN",transport="udp",type="other"}`: 1,
		`quorate_dns_view_index{}`:          42,
		`quorate_dns_view_has_errors{}`:     0,
		`quorate_dns_contact_age_seconds{}`: 3,
	} {
		// A reply leaves the socket after it has been counted.
		if got, ok := gatherMetrics(t, reg)[name]; !ok || got != want {
			t.Errorf("%s = %v (found %v), want %v", name, got, ok, want)
		}
	}
}

// gatherMetrics returns the counters and gauges of reg, keyed by name{labels}.
func gatherMetrics(t *testing.T, reg *prometheus.Registry) map[string]float64 {
	t.Helper()
	families := must.Get(reg.Gather())(t)
	out := make(map[string]float64)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			var labels []string
			for _, l := range m.GetLabel() {
				labels = append(labels, fmt.Sprintf("%s=%q", l.GetName(), l.GetValue()))
			}
			key := fmt.Sprintf("%s{%s}", f.GetName(), strings.Join(labels, ","))
			out[key] = m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return out
}

func TestRunReportsATakenAddress(t *testing.T) {
	taken := startServer(t, Config{Source: benchSource(t)})[0].String()
	server := newServer(t, Config{Source: benchSource(t), Addrs: []string{"127.0.0.1:0", taken}})
	wantErrors(t, server.Run(t.Context()), taken, "another program")
}

func TestConfigErrorsAreReportedTogether(t *testing.T) {
	_, err := NewServer(Config{Addrs: []string{"localhost:53", "::1"}})
	wantErrors(t, err, "localhost:53", `"::1"`, "no source")
}
