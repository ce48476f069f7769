//go:build integration

package patronistack

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const (
	virtualIP = "10.0.5.100"
	etcdIP    = "10.0.6.11"
	proxyIP   = "10.0.5.30"
)

// isFull is set by `make integration RUN=patronistack`.
var isFull = lab.IsFullRun()

// stack is a two-member Patroni cluster that runs on etcd, and three witnesses that do not know the
// cluster yet. The host named proxy runs the applications' PgBouncer, which connects to the
// layout's entry address.
type stack struct {
	*lab.WitnessCluster
	layout  *layout
	etcd    *lab.Host
	proxy   *lab.Host
	members []*member
	primary *member
}

type member struct {
	*lab.Host
	name string // This is Patroni's name for the member.
	bmc  *lab.BMC
}

// newStack creates the hosts, installs the layout, and starts the cluster on etcd.
func newStack(t *testing.T, l *layout) *stack {
	env := lab.Open(t)
	s := &stack{WitnessCluster: env.InitWitnesses(t, lab.WitnessOptions{}), layout: l}
	s.etcd = env.AddRoutedHost(t, "etcd", etcdIP)
	s.etcd.MustStart(t, lab.Command{Argv: []string{
		"etcd", "--data-dir", "etcd", "--listen-client-urls", "http://" + etcdIP + ":2379",
		"--advertise-client-urls", "http://" + etcdIP + ":2379",
	}})
	s.proxy = env.AddRoutedHost(t, "proxy", proxyIP)
	for i := 1; i <= 2; i++ {
		m := &member{
			Host: env.AddRoutedHost(t, fmt.Sprint("db", i), fmt.Sprint("10.0.5.2", i)),
			name: fmt.Sprint("pg", i),
		}
		bmcHost := env.AddRoutedHost(t, fmt.Sprint("bmc", i), fmt.Sprint("10.0.7.2", i))
		m.bmc = bmcHost.ServeBMC(t, m.Host, "-user", "fence", "-password", "secret")
		s.members = append(s.members, m)
	}
	s.installLayout(t)
	s.startServices(t)
	return s
}

// vipManagerPath returns the path of a vip-manager that supports the etcd v3 API. See
// test/install.sh.
func vipManagerPath() string {
	const unpacked = "/usr/local/lib/quorate-test/vip-manager2/usr/bin/vip-manager"
	if _, err := os.Stat(unpacked); err == nil {
		return unpacked
	}
	return "/usr/bin/vip-manager"
}

// expandPlaceholders replaces the placeholders of a layout. m may be nil if the text is not for one
// member.
func (s *stack) expandPlaceholders(m *member, text string) string {
	m = cmp.Or(m, s.members[0])
	return strings.NewReplacer(
		"{NAME}", m.name, "{IP}", m.IP(), "{HOST}", m.Name(), "{VIP}", virtualIP, "{ETCD}", etcdIP, "{PROXY}", proxyIP,
		"{IP1}", s.members[0].IP(), "{IP2}", s.members[1].IP(),
		"{ROOT1}", s.members[0].RootDir(), "{ROOT2}", s.members[1].RootDir(),
	).Replace(text)
}

// installLayout boots systemd on the database hosts and the proxy, and writes the layout's files.
func (s *stack) installLayout(t *testing.T) {
	programs := t.TempDir()
	s.Client.Run(t, "cp", vipManagerPath(), programs)
	for _, h := range []*lab.Host{s.members[0].Host, s.members[1].Host, s.proxy} {
		h.BootSystemd(t, programs+":/usr/local/bin")
		runShell(t, h, "mkdir -p /var/log/journal && journalctl --flush")
		t.Cleanup(func() { s.saveJournal(t, h) })
		runShell(t, h, "useradd --system --home-dir /var/lib/postgresql --create-home postgres")
		lab.WriteFile(t, h.RootDir(), "etc/hosts",
			s.expandPlaceholders(nil, "127.0.0.1 localhost\n{IP1} db1.example.test\n{IP2} db2.example.test\n"))
		lab.WriteFile(t, h.RootDir(), "etc/systemd/system/pgbouncer@.service", pgbouncerUnit)
		lab.WriteFile(t, h.RootDir(), "etc/pgbouncer/users", pgbouncerUsers)
	}
	s.writeCertificates(t)
	for _, m := range s.members {
		for path, text := range s.layout.files {
			text = strings.ReplaceAll(text, "{BIN}", lab.PostgresBinDir(t))
			lab.WriteFile(t, m.RootDir(), s.expandPlaceholders(m, path), s.expandPlaceholders(m, text))
		}
		runShell(t, m.Host, s.expandPlaceholders(m, s.layout.setup)+"\nsystemctl daemon-reload")
	}
	host, port, _ := strings.Cut(s.expandPlaceholders(nil, s.layout.entry), ":")
	server := "host=" + host + " port=" + port + " dbname=" + s.layout.entryDatabase()
	lab.WriteFile(t, s.proxy.RootDir(), "etc/pgbouncer/1.ini", pgbouncerConfig("1", server, ""))
	lab.WriteFile(t, s.proxy.RootDir(), "etc/haproxy/haproxy.cfg", s.expandPlaceholders(nil, s.layout.haproxy))
}

// saveJournal adds the journal of a host to the logs of the test. The host may be off.
func (s *stack) saveJournal(t *testing.T, h *lab.Host) {
	argv := []string{
		"journalctl", "--no-pager", "--output=short-precise", "--directory", h.RootDir() + "/var/log/journal",
	}
	out, _ := s.Client.TryRun(context.WithoutCancel(t.Context()), argv...)
	lab.WriteFile(t, s.Lab.LogDir(), h.Name()+"-journal.log", out)
}

// startServices starts Patroni with the first member as the primary, creates the test table, starts
// the layout's other services, and waits until they route clients to the primary.
func (s *stack) startServices(t *testing.T) {
	primary := s.members[0]
	s.primary = primary
	runShell(t, primary.Host, "systemctl start "+s.layout.patroni)
	s.waitREST(t, primary, "/primary")
	runShell(t, s.members[1].Host, "systemctl start "+s.layout.patroni)
	s.runSQL(t, primary, "CREATE ROLE app LOGIN PASSWORD 'secret'; CREATE TABLE orders (id bigserial PRIMARY KEY);"+
		"GRANT ALL ON orders, orders_id_seq TO app")
	s.waitStreaming(t, primary, "async")
	for _, m := range s.members {
		runShell(t, m.Host, "systemctl start "+strings.Join(s.layout.services, " "))
	}
	if !s.layout.hasMemberPoolers() {
		runShell(t, s.proxy, "systemctl start haproxy")
	}
	runShell(t, s.proxy, "systemctl start pgbouncer@1")
	s.waitRouted(t, primary)
}

func tryShell(ctx context.Context, h *lab.Host, line, stdin string) (string, error) {
	return h.Exec(ctx, lab.Command{Dir: "/", Argv: []string{"sh", "-ec", line}, Stdin: stdin, Combined: true})
}

func runShell(t *testing.T, h *lab.Host, line string) string {
	t.Helper()
	out, err := tryShell(t.Context(), h, line, "")
	if err != nil {
		t.Fatalf("%s: %v\n%s", h.Name(), err, out)
	}
	return out
}

func psqlCommand(t *testing.T) string {
	return lab.PostgresBinDir(t) + "/psql -XAtq -v ON_ERROR_STOP=1 -h /var/lib/postgresql -U postgres"
}

// runSQL runs statements on a member as the superuser.
func (s *stack) runSQL(t *testing.T, m *member, statements string) string {
	t.Helper()
	out, err := tryShell(t.Context(), m.Host, psqlCommand(t), statements)
	if err != nil {
		t.Fatalf("%s: %v\n%s", m.name, err, out)
	}
	return strings.TrimSpace(out)
}

// callREST sends a request to the REST API of a member, and fails unless the status is 200.
func (s *stack) callREST(ctx context.Context, m *member, path, options string) (string, error) {
	const curl = "curl -sSf -m 10 -u patroni:secret --cacert /pg/cert/ca.pem --cert /pg/cert/both.pem "
	return tryShell(ctx, m.Host, curl+options+" "+s.expandPlaceholders(m, s.layout.restURL)+path, "")
}

// waitREST waits until a request to the member's REST API succeeds, and the response contains all
// of want.
func (s *stack) waitREST(t *testing.T, m *member, path string, want ...string) {
	t.Helper()
	lab.WaitText(t, lab.DefaultTimeout,
		func(ctx context.Context) (string, error) { return s.callREST(ctx, m, path, "") }, want...)
}

// setPaused does what `patronictl pause --wait` and `patronictl resume --wait` do.
func (s *stack) setPaused(t *testing.T, paused bool) {
	t.Helper()
	must.Get(s.callREST(t.Context(), s.members[0], "/config", fmt.Sprintf(`-X PATCH -d '{"pause": %t}'`, paused)))(t)
	for _, m := range s.members {
		lab.Wait(t, lab.DefaultTimeout, m.name+" to notice the pause", func(ctx context.Context) error {
			out, err := s.callREST(ctx, m, "/health", "")
			if err != nil {
				return err
			}
			return lab.ErrorUnless(strings.Contains(out, `"pause": true`) == paused, out)
		})
	}
}

// waitStreaming waits until the primary has a standby with the given sync_state.
func (s *stack) waitStreaming(t *testing.T, primary *member, syncState string) {
	t.Helper()
	const query = "SELECT '<' || sync_state || '>' FROM pg_stat_replication " +
		"WHERE state = 'streaming' AND application_name IN ('pg1', 'pg2')"
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		return tryShell(ctx, primary.Host, psqlCommand(t), query)
	}, "<"+syncState+">")
}

func hasVirtualIP(ctx context.Context, m *member) (bool, error) {
	out, err := m.TryRun(ctx, "ip", "-o", "address")
	return strings.Contains(out, " "+virtualIP+"/"), err
}

// waitRouted waits until the virtual IP and every HAProxy lead only to the primary.
func (s *stack) waitRouted(t *testing.T, primary *member) {
	t.Helper()
	for _, m := range s.members {
		lab.Wait(t, lab.DefaultTimeout, "the virtual IP on "+primary.name, func(ctx context.Context) error {
			has, err := hasVirtualIP(ctx, m)
			if err != nil {
				return err
			}
			return lab.ErrorUnless(has == (m == primary), m.name)
		})
	}
	for _, address := range s.haproxyAddresses(9999) {
		lab.Wait(t, lab.DefaultTimeout, "HAProxy at "+address, func(ctx context.Context) error {
			up, err := s.serversUp(ctx, address)
			if err != nil {
				return err
			}
			return lab.ErrorUnless(up == primary.name, up)
		})
	}
}

// haproxyAddresses returns the address of the given port on each host that runs HAProxy.
func (s *stack) haproxyAddresses(port int) []string {
	ips := []string{proxyIP}
	if s.layout.hasMemberPoolers() {
		ips = lab.Map(s.members, (*member).IP)
	}
	return lab.Map(ips, func(ip string) string { return fmt.Sprint(ip, ":", port) })
}

// serversUp returns the names of the servers to which an HAProxy sends new connections.
func (s *stack) serversUp(ctx context.Context, address string) (string, error) {
	conn, err := s.Client.DialTCP(ctx, address)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := fmt.Fprintln(conn, "show stat primary 4 -1"); err != nil {
		return "", err
	}
	stats, err := io.ReadAll(conn)
	const nameColumn, statusColumn = 1, 17
	var up []string
	for line := range strings.Lines(string(stats)) {
		columns := strings.Split(line, ",")
		if len(columns) > statusColumn && strings.HasPrefix(columns[statusColumn], "UP") {
			up = append(up, columns[nameColumn])
		}
	}
	return strings.Join(up, ","), err
}

// runClusterAdopt runs `witnessctl cluster adopt`, which configures the cluster on the witnesses
// and writes the script that moves each member from etcd to the witnesses.
func (s *stack) runClusterAdopt(t *testing.T) {
	t.Helper()
	hosts := lab.Map(s.members, func(m *member) string { return m.name })
	if s.layout == percona { // In this layout, the hosts are identified by host name, not by member name.
		hosts = lab.Map(s.members, (*member).Name)
	}
	args := []string{"cluster", "adopt", "--site-failover", "sync"}
	for i, site := range []string{"north", "south"} {
		args = append(args, "--site", hosts[i]+"="+site, "--bmc", hosts[i]+"=https://fence@"+s.members[i].bmc.Host.IP())
	}
	for _, arg := range s.layout.adoptSources {
		args = append(args, s.expandPlaceholders(nil, arg))
	}
	out, code := s.CtlWithInput(t, "secret\nsecret\n", args...)
	if code != 0 {
		t.Fatalf("cluster adopt exited with %d:\n%s", code, out)
	}
	must.Contain(t, out, "vip-manager", "confd")
}

// runScript runs the adoption script on a member. It ends the test unless the script exits with the
// given code and prints all of want.
func (s *stack) runScript(t *testing.T, m *member, args string, code int, want ...string) {
	t.Helper()
	out, err := tryShell(t.Context(), m.Host, "python3 - "+args, lab.ReadFile(t, s.Lab.DataDir(), "shop.py"))
	t.Logf("%s# python3 - %s\n%s", m.Name(), args, out)
	must.Equal(t, lab.ExitCode(err), code, "as the exit code")
	must.Contain(t, out, want...)
	if t.Failed() {
		t.FailNow()
	}
}

// moveMembers runs the script on both members of the paused cluster, and resumes it.
func (s *stack) moveMembers(t *testing.T) {
	t.Helper()
	for _, m := range s.members {
		s.runScript(t, m, "", 0, m.name+" uses the witnesses, and PostgreSQL kept running")
	}
	s.setPaused(t, false)
	s.waitHealthy(t, s.members[0])
}

// waitHealthy waits until the witnesses know the primary, and it has a synchronous standby.
func (s *stack) waitHealthy(t *testing.T, primary *member) {
	t.Helper()
	s.waitStreaming(t, primary, "sync")
	s.waitREST(t, s.otherMember(primary), "/sync")
	lab.Wait(t, lab.DefaultTimeout, primary.name+" as the primary at the witnesses", func(ctx context.Context) error {
		var body struct {
			Cluster lab.ClusterStatus
		}
		err := s.Get(ctx, "/v1/clusters/shop?consistent=true", &body)
		if err != nil {
			return err
		}
		return lab.ErrorUnless(body.Cluster.IsServing() && body.Cluster.Primary == primary.name, body)
	})
	s.waitRouted(t, primary)
}

func (s *stack) otherMember(m *member) *member {
	if m == s.members[0] {
		return s.members[1]
	}
	return s.members[0]
}
