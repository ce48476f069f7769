//go:build integration

package dns

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/miekg/dns"
)

// follower is a program that follows the name.
type follower struct {
	name    string
	reaches func() string // the server that its clients get to now; "" = none
}

// followerRoot returns a root folder with the programs of one Debian.
func followerRoot(t *testing.T, suite string) string {
	if own := os.Getenv("QUORATE_FOLLOWER_ROOTS"); own != "" {
		return filepath.Join(own, suite)
	}
	cmd := exec.Command("test/root.sh", suite, "haproxy", "pgbouncer", "pdns-recursor", "dnsdist", "dnsmasq-base", "systemd-resolved")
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
		resolver("dnsdist "+version("dnsdist", "--version"), "/tmp/f/dnsdist.conf", "setLocal('LISTEN:53')\nsetACL({'10.0.0.0/8'})\n"+servers("newServer('IP')", "\n")+
			"\ngetPool(''):setCache(newPacketCache(10000))\n", "dnsdist", "--supervised", "--disable-syslog", "-C", "/tmp/f/dnsdist.conf")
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
	}
	if path := os.Getenv("QUORATE_COREDNS"); path != "" {
		ip, dir := next(), l.t.TempDir()
		conf := write(l.t, dir, "Corefile", fmt.Sprintf(".:53 {\n\tbind %s\n\tforward . %s\n\tcache 30\n}\n", ip, strings.Join(witnessAddrs, " "))) // as in Kubernetes
		run(l.t, "coredns", path, "-conf", conf)
		out = append(out, follower{"CoreDNS", func() string { return lookUp(ip + ":53") }})
	}
	return out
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
		from := write(l.t, dir, strconv.Itoa(n), text)
		_ = os.Chmod(from, 0o644)
		if strings.HasPrefix(file, "/tmp/") {
			script += "cp " + from + " " + folder + file + "\n"
		} else {
			script += "touch " + folder + file + "; mount --bind " + from + " " + folder + file + "\n"
		}
	}
	script += "exec chroot " + folder + ` "$@"`
	run(l.t, strings.ReplaceAll(name, " ", "-"), append([]string{"unshare", "--mount", "sh", "-c", script, "sh"}, command...)...)
}

// lookUp asks a resolver for the name as a program does.
func lookUp(server string) string {
	client := &dns.Client{Timeout: 2 * time.Second}
	reply, _, err := client.Exchange(new(dns.Msg).SetQuestion(followed, dns.TypeA), server)
	if err != nil {
		return ""
	}
	for _, rr := range reply.Answer {
		if a, ok := rr.(*dns.A); ok {
			return a.A.String()
		}
	}
	return ""
}

// connect asks a database behind a proxy for its address.
func connect(ip string) string {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	conn, err := pgx.Connect(ctx, "host="+ip+" port=5432 user=postgres dbname=postgres sslmode=disable default_query_exec_mode=simple_protocol")
	if err != nil {
		return ""
	}
	defer conn.Close(context.Background())
	var addr string
	if conn.QueryRow(ctx, "select host(inet_server_addr())").Scan(&addr) != nil {
		return ""
	}
	return addr
}

// postgres is a real database at one address.
type postgres struct {
	t        *testing.T
	ip, data string
	cmd      *exec.Cmd
	as       *syscall.Credential
}

func newPostgres(t *testing.T, ip string) *postgres {
	u, err := user.Lookup("postgres")
	if err != nil {
		t.Fatal(err)
	}
	uid, _ := strconv.Atoi(u.Uid)
	gid, _ := strconv.Atoi(u.Gid)
	dir, err := os.MkdirTemp("", "followers")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err := os.Chown(dir, uid, gid); err != nil {
		t.Fatal(err)
	}
	p := &postgres{t: t, ip: ip, data: dir, as: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	initdb := exec.Command("/usr/lib/postgresql/15/bin/initdb", "-N", "-A", "trust", "-D", dir+"/data")
	initdb.SysProcAttr, initdb.Dir = &syscall.SysProcAttr{Credential: p.as}, dir
	if out, err := initdb.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	write(t, dir+"/data", "pg_hba.conf", "host all all 0.0.0.0/0 trust\n")
	_ = os.Chown(dir+"/data/pg_hba.conf", uid, gid)
	t.Cleanup(p.stop)
	p.start()
	return p
}

func (p *postgres) start() {
	if p.cmd != nil {
		return
	}
	p.cmd = exec.Command("/usr/lib/postgresql/15/bin/postgres", "-D", p.data+"/data", "-c", "listen_addresses="+p.ip, "-c", "unix_socket_directories=", "-c", "fsync=off")
	p.cmd.SysProcAttr, p.cmd.Dir = &syscall.SysProcAttr{Credential: p.as}, p.data
	if err := p.cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	if !until(bound, func() bool { return connect(p.ip) == p.ip }) {
		p.t.Fatalf("the database at %s does not start", p.ip)
	}
}

func (p *postgres) stop() {
	if p.cmd != nil {
		_ = p.cmd.Process.Signal(syscall.SIGQUIT)
		_ = p.cmd.Wait()
		p.cmd = nil
	}
}
