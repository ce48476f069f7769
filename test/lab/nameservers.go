package lab

import (
	"fmt"
	"maps"
	"os"
	"strconv"
	"strings"
	"testing"
)

// The functions in this file start Debian's name servers. Each server listens on a port of
// 127.0.0.1 with one worker, and runs until the test ends. The caller supplies additional
// configuration and files, in which DIR stands for the server's directory. The functions do not
// wait until the server is ready.

// StartNSD starts NSD. The text of extraConfig continues its "server" section.
func StartNSD(t testing.TB, port int, extraConfig string, files Files) *Process {
	return files.withDefault("conf", `server:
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
`+extraConfig+"\nremote-control:\n\tcontrol-enable: no\n").startServer(t, port, "nsd -d -c DIR/conf")
}

// StartKnot starts Knot DNS. The text of extraConfig contains additional sections.
func StartKnot(t testing.TB, port int, extraConfig string, files Files) *Process {
	// Without the directory db, Knot 3.2 crashes with a segmentation fault at its first catalog
	// zone.
	return files.withDefault("db/.made", "").withDefault("conf", `server:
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
`+extraConfig).startServer(t, port, "knotd -c DIR/conf -s DIR/control")
}

// StartBIND starts BIND with recursion disabled. The text of extraConfig defines keys and zones.
func StartBIND(t testing.TB, port int, extraConfig string) *Process {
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
` + extraConfig}.startServer(t, port, "named -g -n 1 -c DIR/conf")
}

// StartGdnsd starts gdnsd. Its zones are the files below zones/, and extraConfig contains
// additional sections.
func StartGdnsd(t testing.TB, port int, extraConfig string, files Files) *Process {
	const options = "options => { listen => 127.0.0.1:PORT, run_dir => DIR/run, state_dir => DIR/state, " +
		"udp_threads => 1, tcp_threads => 1 }\n"
	files = files.withDefault("run/.made", "").withDefault("state/.made", "")
	return files.withDefault("config", options+extraConfig).startServer(t, port, "gdnsd -c DIR start")
}

// StartPowerDNS starts PowerDNS. The text of extraConfig must select a backend.
func StartPowerDNS(t testing.TB, port int, extraConfig string, files Files) *Process {
	const options = "local-address=127.0.0.1\nlocal-port=PORT\nsocket-dir=DIR\ndaemon=no\nguardian=no\nwrite-pid=no\n" +
		"disable-syslog=yes\n"
	return files.withDefault("pdns.conf", options+extraConfig).startServer(t, port, "pdns_server --config-dir=DIR")
}

// StartUnbound starts the resolver Unbound, which sends queries for a zone below "test." to the
// upstream server. The text of extraConfig continues the "server" section, and must list the
// modules to run.
func StartUnbound(t testing.TB, port int, zone, upstream, extraConfig string, files Files) *Process {
	return files.withDefault("conf", fmt.Sprintf(`server:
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
`, extraConfig, zone, strings.Replace(upstream, ":", "@", 1))).startServer(t, port, "unbound -d -c DIR/conf")
}

// Files maps paths in a server's directory to file contents.
type Files map[string]string

// withDefault returns a copy of f with one more file, unless f already has a file of that name.
func (f Files) withDefault(name, text string) Files {
	all := Files{name: text}
	maps.Copy(all, f)
	return all
}

// startServer writes the files to a new directory, and starts the command line on the local
// machine. It replaces DIR and PORT in both the files and the command line.
func (f Files) startServer(t testing.TB, port int, commandLine string) *Process {
	t.Helper()
	host := LocalHost(t)
	expand := strings.NewReplacer("DIR", host.lab.dataDir, "PORT", strconv.Itoa(port)).Replace
	for name, text := range f {
		WriteFile(t, host.lab.dataDir, name, expand(text))
	}
	argv := strings.Fields(expand(commandLine))
	// Benchmarks pin the server to one CPU core, and leave the other to the clients.
	if os.Getenv("QUORATE_BENCH_RUNS") != "" {
		return host.MustStart(t, Command{Name: argv[0], Argv: append([]string{"taskset", "-c", "0"}, argv...)})
	}
	return host.MustStart(t, Command{Argv: argv})
}
