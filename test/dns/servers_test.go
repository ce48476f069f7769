//go:build integration

package dns

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// serverVariable makes this test binary a DNS server; see serve.
const (
	serverVariable  = "QUORATE_DNS_SERVE"
	changesVariable = "QUORATE_DNS_CHANGES" // state changes per second
	signedVariable  = "QUORATE_DNS_SIGNED"  // not empty: the zone is signed, and secondaries may take it
)

func TestMain(m *testing.M) {
	if addr := os.Getenv(serverVariable); addr != "" {
		if err := serve(addr); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// serve runs our server until it is killed: everything is on as shipped,
// with a rate limit that counts but is never reached.
func serve(addr string) error {
	source := new(dnsfailover.StaticSource)
	cfg := dnsfailover.Config{Addrs: []string{addr}, Source: source, ID: "bench", RateLimit: 100_000_000}
	var keys []dnsfailover.SigningKey
	if os.Getenv(signedVariable) != "" {
		key, err := dnsfailover.NewSigningKey(Apex, true)
		if err != nil {
			return err
		}
		keys, cfg.Transfer.Keys = append(keys, key), []dnsfailover.TSIGKey{{Name: keyName, Secret: keySecret}}
	}
	view, err := ourView(1, keys...)
	if err != nil {
		return err
	}
	source.Set(view)
	server, err := dnsfailover.NewServer(cfg)
	if err != nil {
		return err
	}

	if rate, _ := strconv.Atoi(os.Getenv(changesVariable)); rate > 0 {
		go func() {
			for index, tick := uint64(2), time.Tick(time.Second/time.Duration(rate)); ; index++ {
				<-tick
				if view, err := ourView(index, keys...); err == nil {
					source.Set(view)
				}
			}
		}()
	}
	return server.Run(context.Background())
}

// ourView is the zone that the others read from a file; h0 carries the index in
// its last two bytes, so that each state has an answer of its own.
func ourView(index uint64, keys ...dnsfailover.SigningKey) (*dnsfailover.View, error) {
	zone := dnsfailover.ZoneSpec{Name: Apex, Serial: uint32(index), Keys: keys, SignedAt: time.Now(), NS: []dnsfailover.NameServer{
		{Name: "ns1." + Apex, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}},
		{Name: "ns2." + Apex, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.2")}},
	}}
	parser := dns.NewZoneParser(strings.NewReader(ZoneText()), "", "")
	for rr, ok := parser.Next(); ok; rr, ok = parser.Next() {
		h := rr.Header()
		if h.Rrtype == dns.TypeSOA || h.Rrtype == dns.TypeNS || strings.HasPrefix(h.Name, "ns") {
			continue
		}
		value := strings.TrimPrefix(rr.String(), h.String())
		if h.Name == "h0."+Apex && h.Rrtype == dns.TypeA && index > 1 {
			value = fmt.Sprintf("10.0.%d.%d", byte(index>>8), byte(index))
		}
		zone.Records = append(zone.Records, dnsfailover.RRset{Name: h.Name, Type: h.Rrtype, TTL: h.Ttl, Values: []string{value}})
	}
	if err := parser.Err(); err != nil {
		return nil, err
	}
	return dnsfailover.Build(index, []dnsfailover.ZoneSpec{zone}, nil)
}

// server is one process that answers DNS on loopback.
type server struct {
	name string
	addr netip.AddrPort
	pid  int
}

// answering waits until a server that was started answers for our zone.
func answering(t *testing.T, name string, port int, p *lab.Process) *server {
	t.Helper()
	s := &server{name: name, addr: loopback(port), pid: p.PID}
	s.wait(t, time.Minute, "h1."+Apex, dns.TypeA, func(reply *dns.Msg) bool { return len(reply.Answer) == 1 })
	return s
}

// wait waits for an answer that is as wanted.
func (s *server) wait(t *testing.T, bound time.Duration, name string, typ uint16, want func(*dns.Msg) bool) {
	t.Helper()
	lab.Wait(t, bound, s.name+" to answer for "+name, func(context.Context) error {
		reply, _, err := (&dns.Client{Timeout: time.Second}).Exchange(new(dns.Msg).SetQuestion(name, typ), s.addr.String())
		return cmp.Or(err, lab.ErrorUnless(err == nil && want(reply), reply))
	})
}

func startOurs(t *testing.T, changes int, env ...string) *server {
	port := ports.Port(t)
	exe := must.Get(os.Executable())(t)
	env = append(env, fmt.Sprintf("%s=127.0.0.1:%d", serverVariable, port), fmt.Sprintf("%s=%d", changesVariable, changes))
	return answering(t, "quorate", port, lab.LocalHost(t).MustStart(t, lab.Command{Env: env, Argv: []string{"taskset", "-c", "0", exe}}))
}

// zoneFile is our zone with more lines.
func zoneFile(more []string) lab.Files {
	return lab.Files{"zone": ZoneText() + strings.Join(more, "\n") + "\n"}
}

func startNSD(t *testing.T, more ...string) *server {
	port := ports.Port(t)
	return answering(t, "nsd", port, lab.StartNSD(t, port, "zone:\n\tname: bench.test\n\tzonefile: zone", zoneFile(more)))
}

func startKnot(t *testing.T, more ...string) *server {
	port := ports.Port(t)
	return answering(t, "knot", port, lab.StartKnot(t, port, "zone:\n  - domain: bench.test\n    storage: DIR\n    file: zone\n", zoneFile(more)))
}

func startGdnsd(t *testing.T) *server {
	port := ports.Port(t)
	return answering(t, "gdnsd", port, lab.StartGdnsd(t, port, "", lab.Files{"zones/bench.test": ZoneText()}))
}

// busy returns the processor time that a server, its threads and its children have
// used: /proc/PID/task/TID/schedstat, proc(5).
func (s *server) busy(t *testing.T) time.Duration {
	t.Helper()
	var sum time.Duration
	for _, pid := range family(s.pid) {
		stats, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
		for _, path := range stats {
			raw, err := os.ReadFile(path)
			if err != nil {
				continue // the thread has ended
			}
			ns := must.Get(strconv.ParseInt(strings.Fields(string(raw))[0], 10, 64))(t)
			sum += time.Duration(ns)
		}
	}
	if sum == 0 {
		t.Fatalf("%s: no processor time found for process %d", s.name, s.pid)
	}
	return sum
}

// family returns a process and all below it.
func family(pid int) []int {
	out := []int{pid}
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, path := range lists {
		raw, _ := os.ReadFile(path)
		for _, field := range strings.Fields(string(raw)) {
			if child, err := strconv.Atoi(field); err == nil {
				out = append(out, family(child)...)
			}
		}
	}
	return out
}
