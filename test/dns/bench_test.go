//go:build integration

package dns

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// sample is what one server did in one cell.
type sample struct {
	cpu, qps, p50, p99 float64 // µs of processor time per query, queries/s, µs, µs
}

// cell is one way to ask.
type cell struct {
	name        string
	outstanding int // 0: dnsperf
	edns        bool
	cookie      bool
	signed      bool
}

// TestBenchDNS asks each server in turn in each round: ours, NSD, Knot and gdnsd on
// one core, with the same zone and the same questions. Nothing is asserted but that
// the answers come.
func TestBenchDNS(t *testing.T) {
	rounds := lab.BenchRuns(t)
	servers := []*server{startOurs(t, 0), startNSD(t), startKnot(t), startGdnsd(t), changing(t)}
	for _, c := range []cell{
		{name: "burst", outstanding: 64},
		{name: "burst-edns", outstanding: 64, edns: true},
		{name: "burst-cookie", outstanding: 64, edns: true, cookie: true},
		{name: "one", outstanding: 1},
		{name: "dnsperf"},
	} {
		compare(t, servers, c, rounds)
	}
	compare(t, signing(t), cell{name: "burst-dnssec", outstanding: 64, signed: true}, rounds)
}

// compare measures the first server beside all others, in turn in each round.
func compare(t *testing.T, servers []*server, c cell, rounds int) {
	t.Helper()
	got := map[string][]sample{}
	for range rounds {
		for _, s := range servers {
			got[s.name] = append(got[s.name], measure(t, s, c, time.Second))
		}
	}
	for _, s := range servers[1:] {
		publish(t, c.name+"-cpu", s.name, "µs/query", got, func(x sample) float64 { return x.cpu })
		publish(t, c.name+"-qps", s.name, "queries/s", got, func(x sample) float64 { return x.qps })
		if c.outstanding > 0 {
			publish(t, c.name+"-p50", s.name, "µs", got, func(x sample) float64 { return x.p50 })
			publish(t, c.name+"-p99", s.name, "µs", got, func(x sample) float64 { return x.p99 })
		}
	}
}

// signing is our server with a signed zone, and NSD and Knot with what they have taken from it. gdnsd has no DNSSEC.
func signing(t *testing.T) []*server {
	t.Helper()
	ours := startOurs(t, 0, signedVariable+"=1")
	return []*server{ours, nsdSecondary(t, ports.Port(t), ours.addr), knotSecondary(t, ports.Port(t), ours.addr)}
}

// All that are measured with signatures give them, in every answer.
func TestSignedAnswersAreMeasured(t *testing.T) {
	packets := must.Get(Packets(false, false, true))(t)
	for _, s := range signing(t) {
		for _, packet := range packets {
			m := new(dns.Msg)
			must.NoError(t, m.Unpack(packet))
			reply, _, err := (&dns.Client{Timeout: bound}).Exchange(m, s.addr.String())
			if err != nil {
				t.Fatal(s.name, err)
			}
			signatures := slices.ContainsFunc(slices.Concat(reply.Answer, reply.Ns), func(rr dns.RR) bool { return rr.Header().Rrtype == dns.TypeRRSIG })
			if !signatures || reply.Truncated {
				t.Errorf("%s answers\n%s", s.name, reply)
			}
		}
	}
}

// changing is our server during 100 state changes a second.
func changing(t *testing.T) *server {
	s := startOurs(t, 100)
	s.name = "quorate-changing"
	return s
}

func measure(t *testing.T, s *server, c cell, length time.Duration) sample {
	t.Helper()
	before := s.busy(t)
	var answered int
	var out sample
	if c.outstanding == 0 {
		answered, out.qps = dnsperf(t, s, length)
	} else {
		packets := must.Get(Packets(c.edns, c.cookie, c.signed))(t)
		client := Burst{Addr: s.addr, Packets: packets, Outstanding: c.outstanding, CPU: 1}
		res, err := client.Run(length)
		if err != nil {
			t.Fatalf("%s: %v", s.name, err)
		}
		answered, out.qps = res.Answered, float64(res.Answered)/res.Duration.Seconds()
		out.p50, out.p99 = micros(res.P50), micros(res.P99)
	}
	if answered == 0 {
		t.Fatalf("%s answered nothing", s.name)
	}
	out.cpu = micros(s.busy(t)-before) / float64(answered)
	return out
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

var (
	completed = regexp.MustCompile(`Queries completed:\s+(\d+)`)
	perSecond = regexp.MustCompile(`Queries per second:\s+([0-9.]+)`)
)

// dnsperf sends one query in each system call, 100 outstanding.
func dnsperf(t *testing.T, s *server, length time.Duration) (answered int, qps float64) {
	t.Helper()
	var b strings.Builder
	for _, q := range QueryMix() {
		fmt.Fprintf(&b, "%s %s\n", q.Name, dns.TypeToString[q.Type])
	}
	data := lab.WriteFile(t, t.TempDir(), "queries", b.String())
	out, err := exec.Command("taskset", "-c", "1", "dnsperf", "-s", s.addr.Addr().String(), "-p", strconv.Itoa(int(s.addr.Port())),
		"-d", data, "-l", strconv.Itoa(int(length/time.Second)), "-c", "4", "-T", "1", "-q", "100").CombinedOutput()
	if err != nil {
		t.Fatalf("dnsperf: %v\n%s", err, out)
	}
	match := func(re *regexp.Regexp) float64 {
		found := re.FindSubmatch(out)
		if found == nil {
			t.Fatalf("dnsperf said nothing of %s:\n%s", re, out)
		}
		v := must.Get(strconv.ParseFloat(string(found[1]), 64))(t)
		return v
	}
	return int(match(completed)), match(perSecond)
}

// publish prints one figure of ours beside one peer's and appends it to
// out/bench.jsonl.
func publish(t *testing.T, name, peer, unit string, got map[string][]sample, of func(sample) float64) {
	t.Helper()
	var ours, theirs, ratios []float64
	for i := range got["quorate"] {
		a, b := of(got["quorate"][i]), of(got[peer][i])
		ours, theirs, ratios = append(ours, a), append(theirs, b), append(ratios, a/b)
	}
	r := lab.MedianResult("dns-"+name+"-"+peer, unit, "one core, loopback; ours with counters, rate limit and cookies on; the median of each round's ratio", ours, theirs)
	r.Ratio = lab.Percentile(ratios, 50)
	r.Publish(t)
}
