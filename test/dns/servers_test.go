//go:build integration

package dns

import (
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

// These environment variables make the test binary run as a DNS server. See serveBenchZone.
const (
	serverVariable  = "QUORATE_DNS_SERVE"
	changesVariable = "QUORATE_DNS_CHANGES" // changesVariable is the number of state changes per second.
	// If it is set, the zone is signed and secondaries may transfer it.
	signedVariable = "QUORATE_DNS_SIGNED"
)

func TestMain(m *testing.M) {
	if addr := os.Getenv(serverVariable); addr != "" {
		if err := serveBenchZone(addr); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// serveBenchZone runs Quorate's DNS server until the process is killed. All default features are
// on. The rate limiter counts queries, but its limit is never reached.
func serveBenchZone(addr string) error {
	source := new(dnsfailover.StaticSource)
	cfg := dnsfailover.Config{Addrs: []string{addr}, Source: source, ID: "bench", RateLimit: 100_000_000}
	var keys []dnsfailover.SigningKey
	if os.Getenv(signedVariable) != "" {
		key, err := dnsfailover.NewSigningKey(Apex, true)
		if err != nil {
			return err
		}
		keys = append(keys, key)
		cfg.Transfer.Keys = []dnsfailover.TSIGKey{{Name: keyName, Secret: keySecret}}
	}
	view, err := buildBenchView(1, keys...)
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
				if view, err := buildBenchView(index, keys...); err == nil {
					source.Set(view)
				}
			}
		}()
	}
	return server.Run(context.Background())
}

// buildBenchView returns the zone that the other servers read from a file. If index is above 1, the
// last two bytes of h0's address are the index, so that each state has a different answer.
func buildBenchView(index uint64, keys ...dnsfailover.SigningKey) (*dnsfailover.View, error) {
	zone := dnsfailover.ZoneSpec{
		Name:     Apex,
		Serial:   uint32(index),
		Keys:     keys,
		SignedAt: time.Now(),
		NS: []dnsfailover.NameServer{
			{Name: "ns1." + Apex, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}},
			{Name: "ns2." + Apex, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.2")}},
		},
	}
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
		zone.Records = append(zone.Records, dnsfailover.RRset{
			Name:   h.Name,
			Type:   h.Rrtype,
			TTL:    h.Ttl,
			Values: []string{value},
		})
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

// waitUntilServing waits until a server that has just been started answers for the zone Apex, and
// returns the server.
func waitUntilServing(t *testing.T, name string, port int, p *lab.Process) *server {
	t.Helper()
	s := &server{name: name, addr: loopbackAddr(port), pid: p.PID}
	s.waitForReply(t, time.Minute, "h1."+Apex, dns.TypeA, func(reply *dns.Msg) bool { return len(reply.Answer) == 1 })
	return s
}

// waitForReply repeats a query until want accepts the reply. It fails the test after the timeout.
func (s *server) waitForReply(t *testing.T, timeout time.Duration, name string, typ uint16, want func(*dns.Msg) bool) {
	t.Helper()
	lab.Wait(t, timeout, s.name+" to answer for "+name, func(context.Context) error {
		reply, _, err := (&dns.Client{Timeout: time.Second}).Exchange(new(dns.Msg).SetQuestion(name, typ),
			s.addr.String())
		if err != nil {
			return err
		}
		return lab.ErrorUnless(want(reply), reply)
	})
}

// startQuorate starts this test binary as a DNS server on core 0. env has further environment
// variables.
func startQuorate(t *testing.T, changesPerSecond int, env ...string) *server {
	port := ports.Port(t)
	exe := must.Get(os.Executable())(t)
	env = append(env, fmt.Sprintf("%s=127.0.0.1:%d", serverVariable, port),
		fmt.Sprintf("%s=%d", changesVariable, changesPerSecond))
	return waitUntilServing(t, "quorate", port, lab.LocalHost(t).MustStart(t, lab.Command{
		Env:  env,
		Argv: []string{"taskset", "-c", "0", exe},
	}))
}

// zoneFile returns the zone file of Apex with additional lines.
func zoneFile(more []string) lab.Files {
	return lab.Files{"zone": ZoneText() + strings.Join(more, "\n") + "\n"}
}

func startNSD(t *testing.T, more ...string) *server {
	port := ports.Port(t)
	return waitUntilServing(t, "nsd", port,
		lab.StartNSD(t, port, "zone:\n\tname: bench.test\n\tzonefile: zone", zoneFile(more)))
}

func startKnot(t *testing.T, more ...string) *server {
	port := ports.Port(t)
	return waitUntilServing(t, "knot", port,
		lab.StartKnot(t, port, "zone:\n  - domain: bench.test\n    storage: DIR\n    file: zone\n", zoneFile(more)))
}

func startGdnsd(t *testing.T) *server {
	port := ports.Port(t)
	return waitUntilServing(t, "gdnsd", port, lab.StartGdnsd(t, port, "", lab.Files{"zones/bench.test": ZoneText()}))
}

// readCPUTime returns the CPU time that a server has used, including its threads and child
// processes. The source is /proc/PID/task/TID/schedstat; see proc(5).
func (s *server) readCPUTime(t *testing.T) time.Duration {
	t.Helper()
	var sum time.Duration
	for _, pid := range listProcessTree(s.pid) {
		stats, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
		for _, path := range stats {
			raw, err := os.ReadFile(path)
			if err != nil {
				continue // The thread has exited.
			}
			ns := must.Get(strconv.ParseInt(strings.Fields(string(raw))[0], 10, 64))(t)
			sum += time.Duration(ns)
		}
	}
	if sum == 0 {
		t.Fatalf("%s: no CPU time found for process %d", s.name, s.pid)
	}
	return sum
}

// listProcessTree returns the IDs of a process and of all its descendants.
func listProcessTree(pid int) []int {
	out := []int{pid}
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, path := range lists {
		raw, _ := os.ReadFile(path)
		for _, field := range strings.Fields(string(raw)) {
			if child, err := strconv.Atoi(field); err == nil {
				out = append(out, listProcessTree(child)...)
			}
		}
	}
	return out
}
