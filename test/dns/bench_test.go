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

// sample is one measurement of one server under one workload.
type sample struct {
	// cpu is the CPU time per query in µs, and qps is queries per second. The latencies p50 and p99
	// are in µs.
	cpu, qps, p50, p99 float64
}

// workload describes how a client sends queries.
type workload struct {
	name        string
	outstanding int // With 0, dnsperf sends the queries instead of Burst.
	edns        bool
	cookie      bool
	signed      bool
}

// TestBenchDNS measures Quorate, NSD, Knot and gdnsd in turn in each round, on one core, with the
// same zone and the same questions. It asserts only that the servers respond.
func TestBenchDNS(t *testing.T) {
	rounds := lab.BenchRuns(t)
	servers := []*server{startQuorate(t, 0), startNSD(t), startKnot(t), startGdnsd(t), startChangingServer(t)}
	for _, c := range []workload{
		{name: "burst", outstanding: 64},
		{name: "burst-edns", outstanding: 64, edns: true},
		{name: "burst-cookie", outstanding: 64, edns: true, cookie: true},
		{name: "one", outstanding: 1},
		{name: "dnsperf"},
	} {
		compareServers(t, servers, c, rounds)
	}
	compareServers(t, startSigningServers(t), workload{name: "burst-dnssec", outstanding: 64, signed: true}, rounds)
}

// compareServers measures all servers in turn in each round, and publishes a comparison of the
// first server with each of the others.
func compareServers(t *testing.T, servers []*server, load workload, rounds int) {
	t.Helper()
	samples := map[string][]sample{}
	for range rounds {
		for _, s := range servers {
			samples[s.name] = append(samples[s.name], measureServer(t, s, load, time.Second))
		}
	}
	for _, s := range servers[1:] {
		publishComparison(t, load.name+"-cpu", s.name, "µs/query", samples, func(x sample) float64 { return x.cpu })
		publishComparison(t, load.name+"-qps", s.name, "queries/s", samples, func(x sample) float64 { return x.qps })
		if load.outstanding > 0 {
			publishComparison(t, load.name+"-p50", s.name, "µs", samples, func(x sample) float64 { return x.p50 })
			publishComparison(t, load.name+"-p99", s.name, "µs", samples, func(x sample) float64 { return x.p99 })
		}
	}
}

// startSigningServers starts Quorate with a signed zone, and NSD and Knot as its secondaries. gdnsd
// does not support DNSSEC.
func startSigningServers(t *testing.T) []*server {
	t.Helper()
	ours := startQuorate(t, 0, signedVariable+"=1")
	return []*server{
		ours,
		startNSDSecondary(t, ports.Port(t), ours.addr),
		startKnotSecondary(t, ports.Port(t), ours.addr),
	}
}

// TestSignedAnswersAreMeasured checks that every server in the DNSSEC benchmark includes signatures
// in every answer.
func TestSignedAnswersAreMeasured(t *testing.T) {
	packets := must.Get(Packets(false, false, true))(t)
	for _, s := range startSigningServers(t) {
		for _, packet := range packets {
			m := new(dns.Msg)
			must.NoError(t, m.Unpack(packet))
			reply, _, err := (&dns.Client{Timeout: waitTimeout}).Exchange(m, s.addr.String())
			if err != nil {
				t.Fatal(s.name, err)
			}
			signatures := slices.ContainsFunc(slices.Concat(reply.Answer, reply.Ns), func(rr dns.RR) bool {
				return rr.Header().Rrtype == dns.TypeRRSIG
			})
			if !signatures || reply.Truncated {
				t.Errorf("%s answers\n%s", s.name, reply)
			}
		}
	}
}

// startChangingServer starts Quorate's DNS server with a state that changes 100 times a second.
func startChangingServer(t *testing.T) *server {
	s := startQuorate(t, 100)
	s.name = "quorate-changing"
	return s
}

// measureServer sends a workload to a server for the given time, and returns the measurements.
// Latencies are not measured with dnsperf.
func measureServer(t *testing.T, s *server, load workload, length time.Duration) sample {
	t.Helper()
	before := s.readCPUTime(t)
	var answered int
	var out sample
	if load.outstanding == 0 {
		answered, out.qps = runDnsperf(t, s, length)
	} else {
		packets := must.Get(Packets(load.edns, load.cookie, load.signed))(t)
		client := Burst{Addr: s.addr, Packets: packets, Outstanding: load.outstanding, CPU: 1}
		res, err := client.Run(length)
		if err != nil {
			t.Fatalf("%s: %v", s.name, err)
		}
		answered = res.Answered
		out.qps = float64(res.Answered) / res.Duration.Seconds()
		out.p50 = toMicroseconds(res.P50)
		out.p99 = toMicroseconds(res.P99)
	}
	if answered == 0 {
		t.Fatalf("%s answered nothing", s.name)
	}
	out.cpu = toMicroseconds(s.readCPUTime(t)-before) / float64(answered)
	return out
}

func toMicroseconds(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

var (
	completedPattern = regexp.MustCompile(`Queries completed:\s+(\d+)`)
	perSecondPattern = regexp.MustCompile(`Queries per second:\s+([0-9.]+)`)
)

// runDnsperf loads a server with dnsperf, which sends one query per system call and keeps 100
// outstanding. It returns the number of answered queries and the queries per second.
func runDnsperf(t *testing.T, s *server, length time.Duration) (answered int, qps float64) {
	t.Helper()
	var b strings.Builder
	for _, q := range QueryMix() {
		fmt.Fprintf(&b, "%s %s\n", q.Name, dns.TypeToString[q.Type])
	}
	data := lab.WriteFile(t, t.TempDir(), "queries", b.String())
	address := s.addr.Addr().String()
	port := strconv.Itoa(int(s.addr.Port()))
	seconds := strconv.Itoa(int(length / time.Second))
	out, err := exec.Command("taskset", "-c", "1", "dnsperf", "-s", address, "-p", port,
		"-d", data, "-l", seconds, "-c", "4", "-T", "1", "-q", "100").CombinedOutput()
	if err != nil {
		t.Fatalf("dnsperf: %v\n%s", err, out)
	}
	match := func(re *regexp.Regexp) float64 {
		found := re.FindSubmatch(out)
		if found == nil {
			t.Fatalf("the output of dnsperf does not match %s:\n%s", re, out)
		}
		v := must.Get(strconv.ParseFloat(string(found[1]), 64))(t)
		return v
	}
	return int(match(completedPattern)), match(perSecondPattern)
}

// publishComparison prints one metric of Quorate next to that of one peer, and appends the result
// to out/bench.jsonl. samples has the measurements of each server, one per round.
func publishComparison(
	t *testing.T, name, peer, unit string, samples map[string][]sample, metric func(sample) float64,
) {
	t.Helper()
	var ours, theirs, ratios []float64
	for i := range samples["quorate"] {
		a, b := metric(samples["quorate"][i]), metric(samples[peer][i])
		ours = append(ours, a)
		theirs = append(theirs, b)
		ratios = append(ratios, a/b)
	}
	r := lab.MedianResult("dns-"+name+"-"+peer, unit,
		"one core, loopback; ours with counters, rate limit and cookies on; the median of each round's ratio",
		ours, theirs)
	r.Ratio = lab.Percentile(ratios, 50)
	r.Publish(t)
}
