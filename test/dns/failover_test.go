//go:build integration

package dns

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"quorate/test/ports"

	"github.com/miekg/dns"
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
	rounds, err := strconv.Atoi(os.Getenv(runsVariable))
	if err != nil || rounds < 1 {
		t.Skipf("set %s to the number of rounds", runsVariable)
	}
	port := ports.Port(t)
	webServer(t, second, port)
	stop := webServer(t, first, port)
	witnesses, api := startWitnesses(t, port)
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
			post(t, api+"/v1/pools/www", turn.order)
			for _, w := range witnesses {
				await(t, "a witness", w, turn.want)
			}
			times["quorate forced, all witnesses"] = append(times["quorate forced, all witnesses"], time.Since(began))
		}
		for text, want := range map[string]string{first + "/web => DOWN\n": second} {
			write(t, filepath.Dir(state), filepath.Base(state), text)
			times["gdnsd forced"] = append(times["gdnsd forced"], await(t, "gdnsd", gdnsd, want))
			write(t, filepath.Dir(state), filepath.Base(state), "")
			times["gdnsd forced"] = append(times["gdnsd forced"], await(t, "gdnsd", gdnsd, first))
		}
	}
	load, _ := os.ReadFile("/proc/loadavg")
	t.Logf("load %s", load)
	names := make([]string, 0, len(times))
	for name := range times {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		d := times[name]
		slices.Sort(d)
		t.Logf("%-32s n=%-3d min %-10s median %-10s max %s", name, len(d), d[0].Round(time.Millisecond), d[len(d)/2].Round(time.Millisecond), d[len(d)-1].Round(time.Millisecond))
	}
}

// webServer runs a web server until stop.
func webServer(t *testing.T, ip string, port int) (stop func()) {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(ip, strconv.Itoa(port)))
	if err != nil {
		t.Fatal(err)
	}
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
func run(t *testing.T, name string, command ...string) {
	t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	out, err := os.Create(filepath.Join(t.TempDir(), name+".log"))
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt)
		ended := time.AfterFunc(10*time.Second, func() { _ = cmd.Process.Kill() })
		_ = cmd.Wait()
		ended.Stop()
		if t.Failed() {
			text, _ := os.ReadFile(out.Name())
			t.Logf("%s:\n%.3000s", name, text)
		}
		_ = out.Close()
	})
}

func post(t *testing.T, url, body string) {
	t.Helper()
	res, err := http.Post(url, "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if raw, _ := io.ReadAll(res.Body); res.StatusCode != http.StatusOK {
		t.Fatalf("%s: %d %s", url, res.StatusCode, raw)
	}
}

// startWitnesses builds and runs three witnesses that check as often as PowerDNS does.
func startWitnesses(t *testing.T, port int) (servers []string, api string) {
	dir := t.TempDir()
	build := exec.Command("go", "build", "-o", dir, "./cmd/witnessd")
	build.Dir = "../.."
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	peers := fmt.Sprintf("{w1: 127.0.0.1:%d, w2: 127.0.0.1:%d, w3: 127.0.0.1:%d}", ports.Port(t), ports.Port(t), ports.Port(t))
	for i, peer := range strings.Split(strings.Trim(peers, "{}"), ", ") {
		name, listen, _ := strings.Cut(peer, ": ")
		web, answers := ports.Port(t), ports.Port(t)
		conf := write(t, dir, name+".yaml", fmt.Sprintf(`
node: %s
data: %s/%s
clear: [peer, http, etcd]
peers: %s
peer: {listen: "%s"}
http: {listen: "127.0.0.1:%d"}
dns: {listen: "127.0.0.1:%d", rate_limit: 0}
`, name, dir, name, peers, listen, web, answers))
		run(t, name, filepath.Join(dir, "witnessd"), "--config", conf)
		servers = append(servers, fmt.Sprintf("127.0.0.1:%d", answers))
		if i == 0 {
			api = fmt.Sprintf("http://127.0.0.1:%d", web)
		}
	}
	config := fmt.Sprintf(`
zones: [{name: %s, ns: [{name: ns1, address: 127.0.0.1}]}]
pools:
- name: www
  zone: %s
  check: {kind: http, port: %d, interval: 1s, fall: 1, rise: 1}
  targets: [{name: a, addresses: [%s], level: 1}, {name: b, addresses: [%s], level: 2}]
`, Apex, Apex, port, first, second)
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		req, err := http.NewRequest(http.MethodPut, api+"/v1/config?by=bench", bytes.NewReader([]byte(config)))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/yaml")
		res, err := http.DefaultClient.Do(req)
		if err == nil {
			raw, _ := io.ReadAll(res.Body)
			_ = res.Body.Close()
			if res.StatusCode == http.StatusOK {
				return servers, api
			}
			err = fmt.Errorf("%d %s", res.StatusCode, raw)
		}
		if time.Since(began) > bound {
			t.Fatalf("the witnesses take no configuration: %v", err)
		}
	}
}

// failoverGdnsd checks every 2 s, the shortest interval that it takes, with all thresholds at 1.
func failoverGdnsd(t *testing.T, port int) (adminState, addr string) {
	dir, listen := t.TempDir(), ports.Port(t)
	write(t, dir, "etc/zones/bench.test", ZoneText()+"www 5 DYNA simplefo!web\n")
	write(t, dir, "etc/config", fmt.Sprintf(`options => {
	listen => 127.0.0.1:%d, run_dir => %s/run, state_dir => %s/state, udp_threads => 1, tcp_threads => 1,
}
service_types => { web => { plugin => tcp_connect, port => %d, interval => 2, timeout => 1, up_thresh => 1, ok_thresh => 1, down_thresh => 1 } }
plugins => { simplefo => { web => { service_types => web, primary => %s, secondary => %s } } }
`, listen, dir, dir, port, first, second))
	for _, sub := range []string{"run", "state"} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	run(t, "gdnsd", "gdnsd", "-c", dir+"/etc", "start")
	return dir + "/state/admin_state", fmt.Sprintf("127.0.0.1:%d", listen)
}

// failoverPowerDNS checks every second by its Lua records.
func failoverPowerDNS(t *testing.T, port int) string {
	dir, listen := t.TempDir(), ports.Port(t)
	lua := fmt.Sprintf("www 5 IN LUA A \"ifurlup('http://%s:%d/', {{'%s'}, {'%s'}})\"\n", strings.TrimSuffix(watch, "."), port, first, second)
	zone := write(t, dir, "zone", ZoneText()+lua)
	write(t, dir, "named.conf", fmt.Sprintf("zone \"bench.test\" { type master; file %q; };\n", zone))
	write(t, dir, "pdns.conf", fmt.Sprintf(`
launch=bind
bind-config=%s/named.conf
enable-lua-records=yes
lua-health-checks-interval=1
local-address=127.0.0.1
local-port=%d
socket-dir=%s
daemon=no
guardian=no
webserver=no
`, dir, listen, dir))
	run(t, "powerdns", "pdns_server", "--config-dir="+dir)
	return fmt.Sprintf("127.0.0.1:%d", listen)
}

// plainUnbound is a resolver with default settings in front of one server.
func plainUnbound(t *testing.T, upstream string) string {
	dir, port := t.TempDir(), ports.Port(t)
	conf := write(t, dir, "unbound.conf", fmt.Sprintf(`
server:
	interface: 127.0.0.1
	port: %d
	username: ""
	chroot: ""
	directory: %q
	pidfile: "pid"
	use-syslog: no
	do-daemonize: no
	do-not-query-localhost: no
	local-zone: "test." nodefault
	module-config: "iterator"
remote-control:
	control-enable: no
stub-zone:
	name: %q
	stub-addr: %s
`, port, dir, Apex, strings.Replace(upstream, ":", "@", 1)))
	run(t, "unbound", "unbound", "-d", "-c", conf)
	return fmt.Sprintf("127.0.0.1:%d", port)
}
