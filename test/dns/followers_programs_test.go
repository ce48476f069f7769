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

// follower is a resolver, proxy or client library that finds the primary through its DNS name.
type follower struct {
	name string
	// currentServer returns the address that the follower's clients reach now, or "" for none.
	currentServer func() string
}

// prepareDebianRoot returns a root directory that contains the followers' programs from one Debian
// release.
func prepareDebianRoot(t *testing.T, suite string) string {
	cmd := exec.Command("test/root.sh", suite, "haproxy", "pgbouncer", "pdns-recursor", "dnsdist", "dnsmasq-base",
		"systemd-resolved",
		"knot-resolver", "nginx", "libnginx-mod-stream", "nscd", "python3-psycopg", "python3-psycopg-pool",
		"default-jdk-headless")
	cmd.Dir = "../.."
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v", cmd.Args, err)
	}
	return strings.TrimSpace(string(out))
}

// debianRoot is a root directory with the programs of one Debian release.
type debianRoot struct {
	suite string // suite is the name of the release, such as "bookworm".
	dir   string
}

// programVersion runs a command in the root directory, and extracts a version number from its
// output.
func (root debianRoot) programVersion(command ...string) string {
	text, _ := exec.Command("chroot", append([]string{root.dir}, command...)...).CombinedOutput()
	for word := range strings.FieldsSeq(string(text)) {
		if word[0] >= '0' && word[0] <= '9' && strings.Contains(word, ".") {
			version, _, _ := strings.Cut(word, "-")
			return version
		}
	}
	return strings.TrimPrefix(strings.Fields(string(text) + " ? ?")[1], "v")
}

// joinWitnesses repeats a template for each witness, with "IP" replaced by the witness's address,
// and joins the results with a separator.
func joinWitnesses(template, separator string) string {
	var list []string
	for _, ip := range witnessAddrs {
		list = append(list, strings.ReplaceAll(template, "IP", ip))
	}
	return strings.Join(list, separator)
}

// followerSet collects the followers while they are started, and gives each its own IP address.
type followerSet struct {
	env       *followerEnv
	lastOctet int // lastOctet belongs to the address that was allocated last.
	followers []follower
}

// startFollowers starts all followers and returns them. roots is a comma-separated list of
// suite=directory pairs, one for each Debian release.
func (env *followerEnv) startFollowers(roots string) []follower {
	set := &followerSet{env: env, lastOctet: 10}
	for pair := range strings.SplitSeq(roots, ",") {
		suite, dir, _ := strings.Cut(pair, "=")
		root := debianRoot{suite: suite, dir: dir}
		unboundIP := set.startResolvers(root)
		set.startPgBouncers(root, unboundIP)
		set.startHAProxy(root)
		set.startNGINX(root)
		set.startClientLibraries(root, unboundIP)
	}
	set.startCoreDNS()
	return set.followers
}

// allocateIP adds the next free address to the test's network interface, and returns it.
func (s *followerSet) allocateIP() string {
	s.lastOctet++
	ip := fmt.Sprintf("10.71.2.%d", s.lastOctet)
	runCommand(s.env.t, "ip addr add "+ip+"/16 dev d0")
	return ip
}

func (s *followerSet) add(name string, currentServer func() string) {
	s.followers = append(s.followers, follower{name, currentServer})
}

// startResolver starts a resolver at a new address, and returns that address. conf is written to
// file, with "LISTEN" replaced by the address.
func (s *followerSet) startResolver(root debianRoot, name, file, conf string, command ...string) string {
	ip := s.allocateIP()
	conf = strings.ReplaceAll(conf, "LISTEN", ip)
	s.env.startInRoot(root.suite+"-"+name+ip, root.dir, "10.71.2.1", map[string]string{file: conf}, command...)
	s.add(name, func() string { return resolveFollowedName(ip + ":53") })
	return ip
}

// startResolvers starts the resolvers and DNS forwarders of one Debian release, which all query the
// witnesses. It returns the address of Unbound, which other followers use as their resolver.
func (s *followerSet) startResolvers(root debianRoot) (unboundIP string) {
	zone := strings.TrimSuffix(Apex, ".")
	unboundConf := fmt.Sprintf(`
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
`, zone, joinWitnesses("stub-addr: IP", "\n\t"))
	unboundIP = s.startResolver(root, "unbound "+root.programVersion("unbound", "-V"),
		"/tmp/f/unbound.conf", unboundConf, "unbound", "-d", "-c", "/tmp/f/unbound.conf")

	recursorConf := fmt.Sprintf("local-address=LISTEN\nforward-zones=%s=%s\ndont-query=\ndnssec=off\nsetuid=\n"+
		"setgid=\ndaemon=no\nsocket-dir=/tmp/f\nallow-from=10.0.0.0/8\n%s", zone, joinWitnesses("IP", ";"),
		map[string]string{"trixie": "enable-old-settings=yes\n"}[root.suite])
	s.startResolver(root, "PowerDNS Recursor "+root.programVersion("pdns_recursor", "--version"),
		"/tmp/f/recursor.conf", recursorConf, "pdns_recursor", "--config-dir=/tmp/f")

	for variant, server := range map[string]string{
		"":                  "'IP'",
		", checks the name": "{address='IP', checkName='" + followedName + "'}",
	} {
		cacheOptions := ""
		if variant != "" {
			cacheOptions = ", {temporaryFailureTTL=0}"
		}
		conf := "setSecurityPollSuffix('')\nsetLocal('LISTEN:53')\nsetACL({'10.0.0.0/8'})\n" +
			joinWitnesses("newServer("+server+")", "\n")
		conf += "\ngetPool(''):setCache(newPacketCache(10000" + cacheOptions + "))\n"
		s.startResolver(root, "dnsdist "+root.programVersion("dnsdist", "--version")+variant,
			"/tmp/f/dnsdist.conf", conf,
			"dnsdist", "--supervised", "--disable-syslog", "-C", "/tmp/f/dnsdist.conf")
	}

	knotConf := "net.listen('LISTEN', 53)\ncache.size = 10*MB\ntrust_anchors.remove('.')\n" +
		"policy.add(policy.all(policy.STUB({" + joinWitnesses("'IP'", ",") + "})))\n"
	s.startResolver(root, "Knot Resolver "+root.programVersion("kresd", "--version"),
		"/tmp/f/kresd.conf", knotConf, "kresd", "-n", "-c", "/tmp/f/kresd.conf", "/tmp/f")

	dnsmasqConf := "no-resolv\nbind-interfaces\nlisten-address=LISTEN\nexcept-interface=lo\nuser=root\ngroup=root\n" +
		joinWitnesses("server=IP", "\n") + "\n"
	s.startResolver(root, "dnsmasq "+root.programVersion("dnsmasq", "--version"),
		"/tmp/f/dnsmasq.conf", dnsmasqConf, "dnsmasq", "-k", "-C", "/tmp/f/dnsmasq.conf", "--pid-file")

	resolvedConf := "[Resolve]\nDNS=" + joinWitnesses("IP", " ") + "\nDomains=~.\nDNSStubListenerExtra=LISTEN\n" +
		"DNSStubListener=no\nDNSSEC=no\nLLMNR=no\nMulticastDNS=no\n"
	s.startResolver(root, "systemd-resolved "+root.programVersion("resolvectl", "--version"),
		"/etc/systemd/resolved.conf", resolvedConf, "/usr/lib/systemd/systemd-resolved")
	return unboundIP
}

// startPgBouncers starts one PgBouncer with its default timeouts, and one with short timeouts.
func (s *followerSet) startPgBouncers(root debianRoot, resolverIP string) {
	for _, variant := range []string{"as shipped", "1 s"} {
		ip := s.allocateIP()
		timeouts := ""
		if variant == "1 s" {
			timeouts = "dns_max_ttl = 1\nserver_login_retry = 1\nserver_connect_timeout = 2\n"
		}
		conf := fmt.Sprintf("[databases]\npostgres = host=%s port=5432\n[pgbouncer]\nlisten_addr = %s\n"+
			"listen_port = 5432\nauth_type = trust\nauth_file = /tmp/f/users\nunix_socket_dir =\n%s",
			strings.TrimSuffix(followedName, "."), ip, timeouts)
		files := map[string]string{"/tmp/f/users": "\"postgres\" \"\"\n", "/tmp/f/pgbouncer.ini": conf}
		s.env.startInRoot("pgbouncer-"+root.suite+variant[:1], root.dir, resolverIP, files,
			"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "pgbouncer", "/tmp/f/pgbouncer.ini")
		name := "PgBouncer " + root.programVersion("pgbouncer", "--version") + ", " + variant
		s.add(name, func() string { return queryDatabaseAddress(ip) })
	}
}

// startHAProxy starts an HAProxy that queries the witnesses for the SRV record of the primary.
func (s *followerSet) startHAProxy(root debianRoot) {
	ip := s.allocateIP()
	conf := fmt.Sprintf(`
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
`, joinWitnesses("nameserver nIP IP:53", "\n\t"), ip, strings.TrimSuffix(followedName, "."))
	s.env.startInRoot("haproxy-"+root.suite, root.dir, "10.71.2.1", map[string]string{"/tmp/f/haproxy.cfg": conf},
		"haproxy", "-db", "-f", "/tmp/f/haproxy.cfg")
	s.add("HAProxy "+root.programVersion("haproxy", "-v"), func() string { return queryDatabaseAddress(ip) })
}

// startNGINX starts an NGINX stream proxy that resolves the name of the primary at the witnesses.
func (s *followerSet) startNGINX(root debianRoot) {
	ip := s.allocateIP()
	conf := fmt.Sprintf(`
load_module /usr/lib/nginx/modules/ngx_stream_module.so;
daemon off; pid /tmp/f/pid; events {}
stream { resolver %s; server { listen %s:5432; set $db %s; proxy_pass $db:5432; } }
`, joinWitnesses("IP", " "), ip, followedName)
	s.env.startInRoot("nginx-"+root.suite, root.dir, "10.71.2.1", map[string]string{"/tmp/f/nginx.conf": conf}, "nginx",
		"-e", "stderr", "-c", "/tmp/f/nginx.conf")
	s.add("NGINX, "+root.suite, func() string { return queryDatabaseAddress(ip) })
}

// startClientLibraries starts small programs that resolve the name through libpq, a connection
// pool, the JVM and nscd.
func (s *followerSet) startClientLibraries(root debianRoot, resolverIP string) {
	for name, command := range map[string]string{
		"libpq":           "exec python3 /tmp/f/follow.py",
		"psycopg_pool":    "POOL=1 exec python3 /tmp/f/follow.py",
		"JVM":             "exec java /tmp/f/Follow.java",
		"libpq with nscd": "mkdir /run/nscd; mount -t tmpfs tmpfs /var/cache/nscd; nscd; exec python3 /tmp/f/follow.py",
	} {
		ip := s.allocateIP()
		files := map[string]string{"/tmp/f/follow.py": followPy, "/tmp/f/Follow.java": followJava}
		s.env.startInRoot(name+root.suite, root.dir, resolverIP, files, "sh", "-c", command+" "+ip+" "+followedName)
		s.add(name+", "+root.suite, func() string { return queryClientProgram(ip) })
	}
}

// startCoreDNS starts CoreDNS as a caching forwarder, as Kubernetes configures it. A second
// instance also tries the next witness after a SERVFAIL.
func (s *followerSet) startCoreDNS() {
	t := s.env.t
	for variant, forwardOptions := range map[string]string{"": "", ", failover SERVFAIL": "{\nfailover SERVFAIL\n}"} {
		ip := s.allocateIP()
		corefile := fmt.Sprintf(".:53 {\nbind %s\nforward . %s %s\ncache 30\n}\n",
			ip, joinWitnesses("IP", " "), forwardOptions)
		conf := lab.WriteFile(t, t.TempDir(), "Corefile", corefile)
		startProgram(t, os.Getenv(coreDNSVariable), "-conf", conf)
		s.add("CoreDNS "+coreDNSVersion+variant, func() string { return resolveFollowedName(ip + ":53") })
	}
}

const coreDNSVersion = "1.15.0"

// buildCoreDNS builds CoreDNS with the three plugins that this test needs, and returns the path of
// the binary. Debian has no package for CoreDNS.
func buildCoreDNS(t *testing.T) string {
	dir := t.TempDir()
	lab.WriteFile(t, dir, "go.mod", "module dns\ngo 1.27\nrequire github.com/coredns/coredns v"+coreDNSVersion+"\n")
	lab.WriteFile(t, dir, "main.go", strings.ReplaceAll(`package main
import ("@/coremain"; _ "@/plugin/bind"; _ "@/plugin/cache"; _ "@/plugin/forward")
func main() { coremain.Run() }`, "@", "github.com/coredns/coredns"))
	runCommand(t, "go build -C "+dir+" -mod=mod -o coredns .")
	return filepath.Join(dir, "coredns")
}

// startInRoot starts a program with chroot in a private mount namespace. files maps paths in the
// root directory to the contents that only this program sees there. resolver is the name server in
// its /etc/resolv.conf.
func (env *followerEnv) startInRoot(name, rootDir, resolver string, files map[string]string, command ...string) {
	dir := env.t.TempDir()
	_ = os.Chmod(filepath.Dir(dir), 0o755)
	_ = os.Chmod(dir, 0o755)
	script := "set -e; mount -t tmpfs tmpfs " + rootDir + "/tmp; mount -t tmpfs tmpfs " + rootDir
	script += "/run; mkdir -p " + rootDir + "/tmp/f " + rootDir + "/run/systemd/resolve; chmod 777 " + rootDir
	script += "/tmp/f; chroot " + rootDir + " chown systemd-resolve: /run/systemd/resolve; mount --rbind /dev " +
		rootDir
	script += "/dev; mount -t proc proc " + rootDir + "/proc\n"
	files["/etc/resolv.conf"] = "nameserver " + resolver + "\n"
	n := 0
	for file, text := range files {
		n++
		from := lab.WriteFile(env.t, dir, strconv.Itoa(n), text)

		if strings.HasPrefix(file, "/tmp/") {
			script += "cp " + from + " " + rootDir + file + "\n"
		} else {
			script += "touch " + rootDir + file + "; mount --bind " + from + " " + rootDir + file + "\n"
		}
	}
	script += "exec chroot " + rootDir + ` "$@"`
	lab.LocalHost(env.t).MustStart(env.t, lab.Command{
		Name: name,
		Dir:  "/",
		Argv: append([]string{"unshare", "--mount", "sh", "-c", script, "sh"}, command...),
	})
}
