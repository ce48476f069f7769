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

// These are the addresses of the two web servers that all name servers check, and the name that
// points to the healthy one.
const (
	firstWebIP  = "127.0.0.31"
	secondWebIP = "127.0.0.32"
	watchedName = "www." + Apex
)

// failoverServer is a name server that checks the web servers. direct is its own address, and
// resolver is the address of a resolver in front of it.
type failoverServer struct {
	name             string
	direct, resolver string
}

// TestBenchFailover kills a web server at random moments, and measures how long Quorate, gdnsd and
// PowerDNS keep returning its address. Each is queried directly and through a separate Unbound with
// default settings. The test then measures a change that an operator forces: in Quorate until all
// three witnesses have it, and in gdnsd through its file admin_state.
func TestBenchFailover(t *testing.T) {
	rounds := lab.BenchRuns(t)
	port := ports.Port(t)
	startWebServer(t, secondWebIP, port)
	stop := startWebServer(t, firstWebIP, port)
	cluster := startWitnesses(t, port)
	witnesses := cluster.Addrs(5353)
	stateDir, gdnsd := startFailoverGdnsd(t, port)
	servers := []failoverServer{
		{name: "quorate", direct: witnesses[0]},
		{name: "gdnsd", direct: gdnsd},
		{name: "powerdns", direct: startFailoverPowerDNS(t, port)},
	}
	for i := range servers {
		servers[i].resolver = startDefaultUnbound(t, servers[i].direct)
	}
	times := map[string][]time.Duration{}
	for range 2 * rounds {
		for _, server := range servers {
			waitForAddress(t, server.name, server.direct, firstWebIP)
			waitForAddress(t, server.name+" behind unbound", server.resolver, firstWebIP)
		}
		keepCachesWarm(servers, rand.N(5*time.Second))
		stop()
		var mu sync.Mutex
		var wg sync.WaitGroup
		for _, server := range servers {
			for how, addr := range map[string]string{"direct": server.direct, "unbound": server.resolver} {
				wg.Go(func() {
					took := waitForAddress(t, server.name, addr, secondWebIP)
					mu.Lock()
					defer mu.Unlock()
					times[server.name+" "+how] = append(times[server.name+" "+how], took)
				})
			}
		}
		wg.Wait()
		stop = startWebServer(t, firstWebIP, port)
	}
	for _, server := range servers {
		waitForAddress(t, server.name, server.direct, firstWebIP)
	}
	for range 2 * rounds {
		for _, turn := range []struct{ order, want string }{
			{`{"target":"b","state":"primary","by":"bench","reason":"bench"}`, secondWebIP},
			{`{"state":"clear","by":"bench","reason":"bench"}`, firstWebIP},
		} {
			began := time.Now()
			must.NoError(t, lab.APIClient{Client: http.DefaultClient}.CallOK(t.Context(), "POST",
				cluster.Nodes[0].URL()+"/v1/pools/www", turn.order, nil))
			for _, w := range witnesses {
				waitForAddress(t, "a witness", w, turn.want)
			}
			times["quorate forced, all witnesses"] = append(times["quorate forced, all witnesses"], time.Since(began))
		}
		lab.WriteFile(t, stateDir, "admin_state", firstWebIP+"/web => DOWN\n")
		times["gdnsd forced"] = append(times["gdnsd forced"], waitForAddress(t, "gdnsd", gdnsd, secondWebIP))
		lab.WriteFile(t, stateDir, "admin_state", "")
		times["gdnsd forced"] = append(times["gdnsd forced"], waitForAddress(t, "gdnsd", gdnsd, firstWebIP))
	}
	load, _ := os.ReadFile("/proc/loadavg")
	t.Logf("load %s", load)
	for _, name := range slices.Sorted(maps.Keys(times)) {
		durations := times[name]
		slices.Sort(durations)
		shortest := durations[0].Round(time.Millisecond)
		median := durations[len(durations)/2].Round(time.Millisecond)
		longest := durations[len(durations)-1].Round(time.Millisecond)
		t.Logf("%-32s n=%-3d min %-10s median %-10s max %s", name, len(durations), shortest, median, longest)
	}
}

// startWebServer runs a web server until stop is called or the test ends.
func startWebServer(t *testing.T, ip string, port int) (stop func()) {
	t.Helper()
	l := must.Get(net.Listen("tcp", net.JoinHostPort(ip, strconv.Itoa(port))))(t)
	server := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, "well")
		}),
		ReadHeaderTimeout: time.Second,
	}
	done := make(chan struct{})
	go func() {
		_ = server.Serve(l)
		close(done)
	}()
	stop = sync.OnceFunc(func() { _ = server.Close(); <-done })
	t.Cleanup(stop)
	return stop
}

// queryWatchedName returns the IPv4 address that the DNS server at addr returns for watchedName, or
// "" if there is none.
func queryWatchedName(addr string) string {
	client := &dns.Client{Timeout: time.Second}
	reply, _, err := client.Exchange(new(dns.Msg).SetQuestion(watchedName, dns.TypeA), addr)
	if err != nil || len(reply.Answer) == 0 {
		return ""
	}
	a, ok := reply.Answer[len(reply.Answer)-1].(*dns.A)
	if !ok {
		return ""
	}
	return a.A.String()
}

// waitForAddress queries a server every 10 ms until it returns the address want, and returns how
// long that took. After waitTimeout, it marks the test as failed.
func waitForAddress(t *testing.T, serverName, addr, want string) time.Duration {
	began, got := time.Now(), ""
	for ; time.Since(began) < waitTimeout; time.Sleep(10 * time.Millisecond) {
		if got = queryWatchedName(addr); got == want {
			return time.Since(began)
		}
	}
	t.Errorf("%s answers %q, not %s, after %s", serverName, got, want, waitTimeout)
	return waitTimeout
}

// keepCachesWarm queries all resolvers for the given time, so that the name stays in their caches
// as it would with real clients.
func keepCachesWarm(all []failoverServer, span time.Duration) {
	for began := time.Now(); time.Since(began) < span; time.Sleep(20 * time.Millisecond) {
		for _, c := range all {
			queryWatchedName(c.resolver)
		}
	}
}

// startProgram starts a program that is stopped when the test ends.
func startProgram(t *testing.T, command ...string) {
	lab.LocalHost(t).MustStart(t, lab.Command{Argv: command})
}

// startWitnesses starts three witnesses that check the web servers as often as PowerDNS does.
func startWitnesses(t *testing.T, port int) *lab.WitnessCluster {
	trio := lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{
		Config: `dns: {listen: "$IP:5353", rate_limit: 0}`,
	})
	trio.Apply(t, fmt.Sprintf(`
zones: [{name: %s, ns: [{name: ns1, address: 127.0.0.1}]}]
pools:
- name: www
  zone: %s
  check: {kind: http, port: %d, interval: 1s, fall: 1, rise: 1}
  targets: [{name: a, addresses: [%s], priority: 1}, {name: b, addresses: [%s], priority: 2}]
`, Apex, Apex, port, firstWebIP, secondWebIP))
	return trio
}

// startFailoverGdnsd starts gdnsd and returns its state directory and its address. It checks the
// web servers every 2 s, the shortest interval that it accepts, with all thresholds at 1.
func startFailoverGdnsd(t *testing.T, port int) (state, addr string) {
	listen := ports.Port(t)
	p := lab.StartGdnsd(t, listen, fmt.Sprintf(`
service_types => { web => { plugin => tcp_connect, port => %d, interval => 2, timeout => 1, up_thresh => 1, ok_thresh => 1, down_thresh => 1 } }
plugins => { simplefo => { web => { service_types => web, primary => %s, secondary => %s } } }
`, port, firstWebIP, secondWebIP), lab.Files{"zones/bench.test": ZoneText() + "www 5 DYNA simplefo!web\n"})
	return p.Dir + "/state", fmt.Sprintf("127.0.0.1:%d", listen)
}

// startFailoverPowerDNS starts PowerDNS and returns its address. It checks the web servers every
// second through a Lua record.
func startFailoverPowerDNS(t *testing.T, port int) string {
	listen := ports.Port(t)
	lua := fmt.Sprintf("www 5 IN LUA A \"ifurlup('http://%s:%d/', {{'%s'}, {'%s'}})\"\n",
		strings.TrimSuffix(watchedName, "."), port, firstWebIP, secondWebIP)
	lab.StartPowerDNS(t, listen, "launch=bind\nbind-config=DIR/named.conf\nenable-lua-records=yes\n"+
		"lua-health-checks-interval=1\nwebserver=no\n",
		lab.Files{"zone": ZoneText() + lua, "named.conf": `zone "bench.test" { type master; file "DIR/zone"; };`})
	return fmt.Sprintf("127.0.0.1:%d", listen)
}

// startDefaultUnbound starts a resolver with default settings in front of one server, and returns
// its address.
func startDefaultUnbound(t *testing.T, upstream string) string {
	port := ports.Port(t)
	lab.StartUnbound(t, port, Apex, upstream, "module-config: iterator", nil)
	return fmt.Sprintf("127.0.0.1:%d", port)
}
