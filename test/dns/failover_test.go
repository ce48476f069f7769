//go:build integration

package dns

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// The two web servers that all name servers watch.
const (
	first  = "127.0.0.31"
	second = "127.0.0.32"
	watch  = "www." + Apex
)

// contestant is a name server that follows the web servers, and a resolver in front of it.
type contestant struct {
	name             string
	direct, resolver string
}

// TestBenchFailover kills a web server at random moments, and measures how long the old address
// stays in the answers: ours, gdnsd's and PowerDNS's for the same event, asked directly and through
// an unbound of its own with default settings. Then people force a change: ours on all three
// witnesses, gdnsd's by its admin_state.
func TestBenchFailover(t *testing.T) {
	rounds := lab.BenchRuns(t)
	port := ports.Port(t)
	webServer(t, second, port)
	stop := webServer(t, first, port)
	trio := startWitnesses(t, port)
	witnesses := trio.Addrs(5353)
	state, gdnsd := failoverGdnsd(t, port)
	all := []contestant{{name: "quorate", direct: witnesses[0]}, {name: "gdnsd", direct: gdnsd}, {name: "powerdns", direct: failoverPowerDNS(t, port)}}
	for i := range all {
		all[i].resolver = plainUnbound(t, all[i].direct)
	}
	times := map[string][]time.Duration{}
	for range 2 * rounds {
		for _, c := range all {
			await(t, c.name, c.direct, first)
			await(t, c.name+" behind unbound", c.resolver, first)
		}
		stayWarm(all, rand.N(5*time.Second))
		stop()
		var mu sync.Mutex
		var wg sync.WaitGroup
		for _, c := range all {
			for how, addr := range map[string]string{"direct": c.direct, "unbound": c.resolver} {
				wg.Go(func() {
					took := await(t, c.name, addr, second)
					mu.Lock()
					defer mu.Unlock()
					times[c.name+" "+how] = append(times[c.name+" "+how], took)
				})
			}
		}
		wg.Wait()
		stop = webServer(t, first, port)
	}
	for _, c := range all {
		await(t, c.name, c.direct, first)
	}
	for range 2 * rounds {
		for _, turn := range []struct{ order, want string }{
			{`{"target":"b","state":"primary","by":"bench","reason":"bench"}`, second}, {`{"state":"clear","by":"bench","reason":"bench"}`, first},
		} {
			began := time.Now()
			must.NoError(t, lab.APIClient{Client: http.DefaultClient}.CallOK(t.Context(), "POST", trio.Nodes[0].URL()+"/v1/pools/www", turn.order, nil))
			for _, w := range witnesses {
				await(t, "a witness", w, turn.want)
			}
			times["quorate forced, all witnesses"] = append(times["quorate forced, all witnesses"], time.Since(began))
		}
		for text, want := range map[string]string{first + "/web => DOWN\n": second} {
			lab.WriteFile(t, state, "admin_state", text)
			times["gdnsd forced"] = append(times["gdnsd forced"], await(t, "gdnsd", gdnsd, want))
			lab.WriteFile(t, state, "admin_state", "")
			times["gdnsd forced"] = append(times["gdnsd forced"], await(t, "gdnsd", gdnsd, first))
		}
	}
	load, _ := os.ReadFile("/proc/loadavg")
	t.Logf("load %s", load)
	for _, name := range slices.Sorted(maps.Keys(times)) {
		d := times[name]
		slices.Sort(d)
		t.Logf("%-32s n=%-3d min %-10s median %-10s max %s", name, len(d), d[0].Round(time.Millisecond), d[len(d)/2].Round(time.Millisecond), d[len(d)-1].Round(time.Millisecond))
	}
}

// webServer runs a web server until stop.
func webServer(t *testing.T, ip string, port int) (stop func()) {
	t.Helper()
	l := must.Get(net.Listen("tcp", net.JoinHostPort(ip, strconv.Itoa(port))))(t)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "well") }), ReadHeaderTimeout: time.Second}
	done := make(chan struct{})
	go func() {
		_ = server.Serve(l)
		close(done)
	}()
	stop = sync.OnceFunc(func() { _ = server.Close(); <-done })
	t.Cleanup(stop)
	return stop
}

// look returns the address that a server answers for the name that all watch.
func look(addr string) string {
	client := &dns.Client{Timeout: time.Second}
	reply, _, err := client.Exchange(new(dns.Msg).SetQuestion(watch, dns.TypeA), addr)
	if err != nil || len(reply.Answer) == 0 {
		return ""
	}
	a, ok := reply.Answer[len(reply.Answer)-1].(*dns.A)
	if !ok {
		return ""
	}
	return a.A.String()
}

// await asks every 10 ms until a server answers want, and returns how long it took.
func await(t *testing.T, who, addr, want string) time.Duration {
	began, got := time.Now(), ""
	for ; time.Since(began) < bound; time.Sleep(10 * time.Millisecond) {
		if got = look(addr); got == want {
			return time.Since(began)
		}
	}
	t.Errorf("%s answers %q, not %s, after %s", who, got, want, bound)
	return bound
}

// stayWarm keeps the name in the resolvers' caches, as clients do.
func stayWarm(all []contestant, span time.Duration) {
	for began := time.Now(); time.Since(began) < span; time.Sleep(20 * time.Millisecond) {
		for _, c := range all {
			look(c.resolver)
		}
	}
}

// run starts a program that ends with the test.
func run(t *testing.T, command ...string) { lab.LocalHost(t).MustStart(t, lab.Command{Argv: command}) }

// startWitnesses runs three witnesses that check as often as PowerDNS does.
func startWitnesses(t *testing.T, port int) *lab.WitnessCluster {
	trio := lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{Config: `dns: {listen: "$IP:5353", rate_limit: 0}`})
	trio.Apply(t, fmt.Sprintf(`
zones: [{name: %s, ns: [{name: ns1, address: 127.0.0.1}]}]
pools:
- name: www
  zone: %s
  check: {kind: http, port: %d, interval: 1s, fall: 1, rise: 1}
  targets: [{name: a, addresses: [%s], priority: 1}, {name: b, addresses: [%s], priority: 2}]
`, Apex, Apex, port, first, second))
	return trio
}

// failoverGdnsd checks every 2 s, the shortest interval that it takes, with all thresholds at 1.
func failoverGdnsd(t *testing.T, port int) (state, addr string) {
	listen := ports.Port(t)
	p := lab.StartGdnsd(t, listen, fmt.Sprintf(`
service_types => { web => { plugin => tcp_connect, port => %d, interval => 2, timeout => 1, up_thresh => 1, ok_thresh => 1, down_thresh => 1 } }
plugins => { simplefo => { web => { service_types => web, primary => %s, secondary => %s } } }
`, port, first, second), lab.Files{"zones/bench.test": ZoneText() + "www 5 DYNA simplefo!web\n"})
	return p.Dir + "/state", fmt.Sprintf("127.0.0.1:%d", listen)
}

// failoverPowerDNS checks every second by its Lua records.
func failoverPowerDNS(t *testing.T, port int) string {
	listen := ports.Port(t)
	lua := fmt.Sprintf("www 5 IN LUA A \"ifurlup('http://%s:%d/', {{'%s'}, {'%s'}})\"\n", strings.TrimSuffix(watch, "."), port, first, second)
	lab.StartPowerDNS(t, listen, "launch=bind\nbind-config=DIR/named.conf\nenable-lua-records=yes\nlua-health-checks-interval=1\nwebserver=no\n",
		lab.Files{"zone": ZoneText() + lua, "named.conf": `zone "bench.test" { type master; file "DIR/zone"; };`})
	return fmt.Sprintf("127.0.0.1:%d", listen)
}

// plainUnbound is a resolver with default settings in front of one server.
func plainUnbound(t *testing.T, upstream string) string {
	port := ports.Port(t)
	lab.StartUnbound(t, port, Apex, upstream, "module-config: iterator", nil)
	return fmt.Sprintf("127.0.0.1:%d", port)
}
