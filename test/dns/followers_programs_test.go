//go:build integration

package dns

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// follower is a program that follows the name.
type follower struct {
	name    string
	reaches func() string // the server that its clients get to now; "" = none
}

// followerRoot returns a root folder with the programs of one Debian.
func followerRoot(t *testing.T, suite string) string {
	cmd := exec.Command("test/root.sh", suite, "haproxy", "pgbouncer", "pdns-recursor", "dnsdist", "dnsmasq-base", "systemd-resolved",
		"knot-resolver", "nginx", "libnginx-mod-stream", "nscd", "python3-psycopg", "python3-psycopg-pool", "default-jdk-headless")
	cmd.Dir, cmd.Stderr = "../..", os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v", cmd.Args, err)
	}
	return strings.TrimSpace(string(out))
}

// followers starts all programs; roots is suite=folder,….
func (l *followLab) followers(roots string) []follower {
	var out []follower
	n := 10
	next := func() string {
		n++
		ip := fmt.Sprintf("10.71.2.%d", n)
		sh(l.t, "ip addr add "+ip+"/16 dev d0")
		return ip
	}
	servers := func(form, sep string) string {
		var list []string
		for _, ip := range witnessAddrs {
			list = append(list, strings.ReplaceAll(form, "IP", ip))
		}
		return strings.Join(list, sep)
	}
	zone := strings.TrimSuffix(Apex, ".")
	for root := range strings.SplitSeq(roots, ",") {
		suite, folder, _ := strings.Cut(root, "=")
		version := func(command ...string) string {
			text, _ := exec.Command("chroot", append([]string{folder}, command...)...).CombinedOutput()
			for word := range strings.FieldsSeq(string(text)) {
				if word[0] >= '0' && word[0] <= '9' && strings.Contains(word, ".") {
					v, _, _ := strings.Cut(word, "-")
					return v
				}
			}
			return strings.TrimPrefix(strings.Fields(string(text) + " ? ?")[1], "v")
		}
		resolver := func(name, file, conf string, command ...string) string {
			ip := next()
			conf = strings.ReplaceAll(conf, "LISTEN", ip)
			l.inRoot(suite+"-"+name+ip, folder, "10.71.2.1", map[string]string{file: conf}, command...)
			out = append(out, follower{name, func() string { return lookUp(ip + ":53") }})
			return ip
		}
		unbound := resolver("unbound "+version("unbound", "-V"), "/tmp/f/unbound.conf", fmt.Sprintf(`
server:
	interface: LISTEN
	username: ""
	chroot: ""
	pidfile: ""
	use-syslog: no
	do-daemonize: no
	access-control: 10.0.0.0/8 allow
	local-zone: "test." nodefault
	module-config: "iterator"
stub-zone:
	name: %q
	%s
`, zone, servers("stub-addr: IP", "\n\t")), "unbound", "-d", "-c", "/tmp/f/unbound.conf")
		resolver("PowerDNS Recursor "+version("pdns_recursor", "--version"), "/tmp/f/recursor.conf", fmt.Sprintf(
			"local-address=LISTEN\nforward-zones=%s=%s\ndont-query=\ndnssec=off\nsetuid=\nsetgid=\ndaemon=no\nsocket-dir=/tmp/f\nallow-from=10.0.0.0/8\n%s", zone, servers("IP", ";"),
			map[string]string{"trixie": "enable-old-settings=yes\n"}[suite]), "pdns_recursor", "--config-dir=/tmp/f")
		for how, server := range map[string]string{"": "'IP'", ", checks the name": "{address='IP', checkName='" + followed + "'}"} {
			conf := "setSecurityPollSuffix('')\nsetLocal('LISTEN:53')\nsetACL({'10.0.0.0/8'})\n" + servers("newServer("+server+")", "\n")
			keeps := map[bool]string{true: ", {temporaryFailureTTL=0}"}[how != ""]
			resolver("dnsdist "+version("dnsdist", "--version")+how, "/tmp/f/dnsdist.conf", conf+"\ngetPool(''):setCache(newPacketCache(10000"+keeps+"))\n",
				"dnsdist", "--supervised", "--disable-syslog", "-C", "/tmp/f/dnsdist.conf")
		}
		resolver("Knot Resolver "+version("kresd", "--version"), "/tmp/f/kresd.conf", "net.listen('LISTEN', 53)\ncache.size = 10*MB\ntrust_anchors.remove('.')\n"+
			"policy.add(policy.all(policy.STUB({"+servers("'IP'", ",")+"})))\n", "kresd", "-n", "-c", "/tmp/f/kresd.conf", "/tmp/f")
		resolver("dnsmasq "+version("dnsmasq", "--version"), "/tmp/f/dnsmasq.conf", "no-resolv\nbind-interfaces\nlisten-address=LISTEN\nexcept-interface=lo\nuser=root\ngroup=root\n"+servers("server=IP", "\n")+"\n",
			"dnsmasq", "-k", "-C", "/tmp/f/dnsmasq.conf", "--pid-file")
		resolver("systemd-resolved "+version("resolvectl", "--version"), "/etc/systemd/resolved.conf",
			"[Resolve]\nDNS="+servers("IP", " ")+"\nDomains=~.\nDNSStubListenerExtra=LISTEN\nDNSStubListener=no\nDNSSEC=no\nLLMNR=no\nMulticastDNS=no\n", "/usr/lib/systemd/systemd-resolved")
		for _, how := range []string{"as shipped", "1 s"} {
			ip, more := next(), ""
			if how == "1 s" {
				more = "dns_max_ttl = 1\nserver_login_retry = 1\nserver_connect_timeout = 2\n"
			}
			l.inRoot("pgbouncer-"+suite+how[:1], folder, unbound, map[string]string{"/tmp/f/users": "\"postgres\" \"\"\n", "/tmp/f/pgbouncer.ini": fmt.Sprintf(
				"[databases]\npostgres = host=%s port=5432\n[pgbouncer]\nlisten_addr = %s\nlisten_port = 5432\nauth_type = trust\nauth_file = /tmp/f/users\nunix_socket_dir =\n%s", strings.TrimSuffix(followed, "."), ip, more)},
				"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "pgbouncer", "/tmp/f/pgbouncer.ini")
			out = append(out, follower{"PgBouncer " + version("pgbouncer", "--version") + ", " + how, func() string { return connect(ip) }})
		}
		ip := next()
		l.inRoot("haproxy-"+suite, folder, "10.71.2.1", map[string]string{"/tmp/f/haproxy.cfg": fmt.Sprintf(`
defaults
	mode tcp
	timeout connect 2s
	timeout client 1m
	timeout server 1m
resolvers r
	%s
listen pg
	bind %s:5432
	server-template pg 2 _postgresql._tcp.%s resolvers r check inter 1s
`, servers("nameserver nIP IP:53", "\n\t"), ip, strings.TrimSuffix(followed, "."))}, "haproxy", "-db", "-f", "/tmp/f/haproxy.cfg")
		out = append(out, follower{"HAProxy " + version("haproxy", "-v"), func() string { return connect(ip) }})
		nginx := next()
		l.inRoot("nginx-"+suite, folder, "10.71.2.1", map[string]string{"/tmp/f/nginx.conf": fmt.Sprintf(`
load_module /usr/lib/nginx/modules/ngx_stream_module.so;
daemon off; pid /tmp/f/pid; events {}
stream { resolver %s; server { listen %s:5432; set $db %s; proxy_pass $db:5432; } }
`, servers("IP", " "), nginx, followed)}, "nginx", "-e", "stderr", "-c", "/tmp/f/nginx.conf")
		out = append(out, follower{"NGINX, " + suite, func() string { return connect(nginx) }})
		for name, command := range map[string]string{
			"libpq": "exec python3 /tmp/f/follow.py", "psycopg_pool": "POOL=1 exec python3 /tmp/f/follow.py", "JVM": "exec java /tmp/f/Follow.java",
			"libpq with nscd": "mkdir /run/nscd; mount -t tmpfs tmpfs /var/cache/nscd; nscd; exec python3 /tmp/f/follow.py",
		} {
			ip := next()
			l.inRoot(name+suite, folder, unbound, map[string]string{"/tmp/f/follow.py": followPy, "/tmp/f/Follow.java": followJava}, "sh", "-c", command+" "+ip+" "+followed)
			out = append(out, follower{name + ", " + suite, func() string { return told(ip) }})
		}
	}
	for how, more := range map[string]string{"": "", ", failover SERVFAIL": "{\nfailover SERVFAIL\n}"} {
		ip := next()
		conf := lab.WriteFile(l.t, l.t.TempDir(), "Corefile", fmt.Sprintf(".:53 {\nbind %s\nforward . %s %s\ncache 30\n}\n", ip, servers("IP", " "), more)) // as in Kubernetes
		run(l.t, os.Getenv(coreDNSVariable), "-conf", conf)
		out = append(out, follower{"CoreDNS " + coreDNSVersion + how, func() string { return lookUp(ip + ":53") }})
	}
	return out
}

const coreDNSVersion = "1.15.0"

// buildCoreDNS builds it with the three plugins that count here: Debian has no package of it.
func buildCoreDNS(t *testing.T) string {
	dir := t.TempDir()
	lab.WriteFile(t, dir, "go.mod", "module dns\ngo 1.26\nrequire github.com/coredns/coredns v"+coreDNSVersion+"\n")
	lab.WriteFile(t, dir, "main.go", strings.ReplaceAll(`package main
import ("@/coremain"; _ "@/plugin/bind"; _ "@/plugin/cache"; _ "@/plugin/forward")
func main() { coremain.Run() }`, "@", "github.com/coredns/coredns"))
	sh(t, "go build -C "+dir+" -mod=mod -o coredns .")
	return filepath.Join(dir, "coredns")
}

// inRoot runs a program in a root folder, with files of its own over those there.
func (l *followLab) inRoot(name, folder, resolver string, files map[string]string, command ...string) {
	dir := l.t.TempDir()
	_ = os.Chmod(filepath.Dir(dir), 0o755)
	_ = os.Chmod(dir, 0o755)
	script := "set -e; mount -t tmpfs tmpfs " + folder + "/tmp; mount -t tmpfs tmpfs " + folder + "/run; mkdir -p " + folder + "/tmp/f " + folder + "/run/systemd/resolve; chmod 777 " + folder + "/tmp/f; chroot " + folder + " chown systemd-resolve: /run/systemd/resolve; mount --rbind /dev " + folder + "/dev; mount -t proc proc " + folder + "/proc\n"
	files["/etc/resolv.conf"] = "nameserver " + resolver + "\n"
	n := 0
	for file, text := range files {
		n++
		from := lab.WriteFile(l.t, dir, strconv.Itoa(n), text)

		if strings.HasPrefix(file, "/tmp/") {
			script += "cp " + from + " " + folder + file + "\n"
		} else {
			script += "touch " + folder + file + "; mount --bind " + from + " " + folder + file + "\n"
		}
	}
	script += "exec chroot " + folder + ` "$@"`
	lab.LocalHost(l.t).MustStart(l.t, lab.Command{Name: name, Dir: "/", Argv: append([]string{"unshare", "--mount", "sh", "-c", script, "sh"}, command...)})
}
