package lab

import (
	"fmt"
	"maps"
	"os"
	"strconv"
	"strings"
	"testing"
)

// Debian's name servers, each on a port of 127.0.0.1 with one worker, until the test ends. Each gets the rest of its
// configuration, and files by their names; DIR in any of them is the folder where they lie. None is waited for.

// StartNSD starts one. The rest goes on with its section "server".
func StartNSD(t testing.TB, port int, rest string, files Files) *Process {
	return files.with("conf", `server:
	ip-address: 127.0.0.1
	port: PORT
	server-count: 1
	username: ""
	chroot: ""
	database: ""
	zonesdir: "DIR"
	zonelistfile: "DIR/list"
	xfrdfile: "DIR/xfrd"
	xfrdir: "DIR"
	pidfile: "DIR/pid"
	rrl-ratelimit: 0
`+rest+"\nremote-control:\n\tcontrol-enable: no\n").serve(t, port, "nsd -d -c DIR/conf")
}

// StartKnot starts one. The rest is more sections.
func StartKnot(t testing.TB, port int, rest string, files Files) *Process {
	// Without the folder db, Knot 3.2 ends with a segmentation fault at its first catalog.
	return files.with("db/.made", "").with("conf", `server:
    listen: 127.0.0.1@PORT
    rundir: DIR
    udp-workers: 1
    tcp-workers: 1
    background-workers: 1
    pidfile: DIR/pid
database:
    storage: DIR/db
log:
  - target: stderr
    any: info
`+rest).serve(t, port, "knotd -c DIR/conf -s DIR/control")
}

// StartBIND starts one that does not recurse. The rest is keys and zones.
func StartBIND(t testing.TB, port int, rest string) *Process {
	return Files{"conf": `options {
	directory "DIR";
	pid-file "pid";
	session-keyfile "session.key";
	listen-on port PORT { 127.0.0.1; };
	listen-on-v6 { none; };
	recursion no;
	dnssec-validation no;
	notify no;
	allow-transfer { 127.0.0.1; };
};
controls { };
` + rest}.serve(t, port, "named -g -n 1 -c DIR/conf")
}

// StartGdnsd starts one. Its zones are files below zones/, and the rest is more sections.
func StartGdnsd(t testing.TB, port int, rest string, files Files) *Process {
	const options = "options => { listen => 127.0.0.1:PORT, run_dir => DIR/run, state_dir => DIR/state, udp_threads => 1, tcp_threads => 1 }\n"
	return files.with("run/.made", "").with("state/.made", "").with("config", options+rest).serve(t, port, "gdnsd -c DIR start")
}

// StartPowerDNS starts one. The rest names its backend.
func StartPowerDNS(t testing.TB, port int, rest string, files Files) *Process {
	const options = "local-address=127.0.0.1\nlocal-port=PORT\nsocket-dir=DIR\ndaemon=no\nguardian=no\nwrite-pid=no\ndisable-syslog=yes\n"
	return files.with("pdns.conf", options+rest).serve(t, port, "pdns_server --config-dir=DIR")
}

// StartUnbound starts a resolver that asks one server for a zone below test. The rest goes on with its section "server", and has to
// say which modules it runs.
func StartUnbound(t testing.TB, port int, zone, upstream, rest string, files Files) *Process {
	return files.with("conf", fmt.Sprintf(`server:
	interface: 127.0.0.1
	port: PORT
	username: ""
	chroot: ""
	directory: "DIR"
	pidfile: "pid"
	use-syslog: no
	do-daemonize: no
	do-not-query-localhost: no
	local-zone: "test." nodefault
%s
remote-control:
	control-enable: no
stub-zone:
	name: %q
	stub-addr: %s
`, rest, zone, strings.Replace(upstream, ":", "@", 1))).serve(t, port, "unbound -d -c DIR/conf")
}

// Files are texts by their paths in a server's folder.
type Files map[string]string

func (f Files) with(name, text string) Files {
	all := Files{name: text}
	maps.Copy(all, f)
	return all
}

func (f Files) serve(t testing.TB, port int, line string) *Process {
	t.Helper()
	here := LocalHost(t)
	place := strings.NewReplacer("DIR", here.lab.dataDir, "PORT", strconv.Itoa(port)).Replace
	for name, text := range f {
		WriteFile(t, here.lab.dataDir, name, place(text))
	}
	argv := strings.Fields(place(line))
	if os.Getenv("QUORATE_BENCH_RUNS") != "" { // servers are compared on one core; their clients have the other
		return here.MustStart(t, Command{Name: argv[0], Argv: append([]string{"taskset", "-c", "0"}, argv...)})
	}
	return here.MustStart(t, Command{Argv: argv})
}
