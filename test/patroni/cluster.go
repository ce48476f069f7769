package patroni

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/probe"
)

const (
	// scope and namespace determine the prefix of the cluster's keys in the store (etcd or the
	// witnesses).
	scope     = "demo"
	namespace = "service"

	restPort     = "8008"
	postgresPort = "5432"
	postgresUser = "postgres"
)

// Settings are the parts of Patroni's configuration that the tests vary.
type Settings struct {
	// Endpoints are the host:port addresses of the store's nodes.
	Endpoints []string
	// Failsafe turns Patroni's failsafe_mode on.
	Failsafe bool
	// Scope is the name of the cluster. The default is "demo".
	Scope string
	// Size is the number of members. The default is three.
	Size int
	// LoopWait is Patroni's loop_wait in seconds. The default is the value that the benchmarks use.
	LoopWait int
	// TTL and RetryTimeout are Patroni's ttl and retry_timeout in seconds. The defaults are the
	// values that the benchmarks use.
	TTL, RetryTimeout int
	// Identity is Patroni's client certificate for the store. If it is nil, Patroni uses no TLS.
	Identity *lab.Identity
	// HostOffset is the number of hosts that other clusters in the test environment have. The names
	// and addresses of this cluster are numbered after those.
	HostOffset int
	// Synchronous is Patroni's synchronous_mode: "true", "quorum", or "" for asynchronous
	// replication.
	Synchronous string
	// Watchdog gives each host an emulated watchdog, which Patroni requires.
	Watchdog bool
	// SmallWAL uses WAL segments of 1 MB. pg_rewind copies every segment, and with the default size
	// that traffic saturates an emulated WAN after a few failovers.
	SmallWAL bool
	// LogicalWAL sets wal_level to logical, which logical replication slots require.
	LogicalWAL bool
	// ExtraListenAddress is a second address on which PostgreSQL listens, such as a service address.
	ExtraListenAddress string
	// PasswordRole is a role that must log in with its password. All other roles need none.
	PasswordRole string
}

// Cluster is a set of hosts that run Patroni and PostgreSQL.
type Cluster struct {
	Members []*Member

	client   *lab.Host
	settings Settings
}

// Member is one database host.
type Member struct {
	Name     string
	Host     *lab.Host
	Watchdog *lab.Watchdog // Watchdog is nil unless Settings.Watchdog is set.

	dir     string
	config  string
	binDir  string // This directory contains PostgreSQL's programs.
	tags    string // These are Patroni's tags, as YAML.
	patroni *lab.Process
}

// Dir is the directory that contains all files of the member. PostgreSQL's data is in its
// subdirectory "data".
func (m *Member) Dir() string { return m.dir }

// SocketDir is the directory of the member's PostgreSQL socket.
func (m *Member) SocketDir() string { return filepath.Join(m.dir, "sock") }

// Signal sends a signal to the member's Patroni, but not to its PostgreSQL.
func (m *Member) Signal(s syscall.Signal) { m.patroni.Signal(s) }

// ConfigFile is the path of the member's patroni.yml.
func (m *Member) ConfigFile() string { return m.config }

// Renewals counts the loops in which the member has renewed the leader key.
func (m *Member) Renewals() int { return strings.Count(m.patroni.Output(), "the leader with the lock") }

// RejectedHandshakes returns the number of TLS connections that the running Patroni has rejected because
// the client sent no certificate.
func (m *Member) RejectedHandshakes() int {
	return strings.Count(m.patroni.Output(), "PEER_DID_NOT_RETURN_A_CERTIFICATE")
}

// Connect opens a superuser's session over the socket, which no network failure affects.
func (m *Member) Connect(ctx context.Context) (*pgx.Conn, error) {
	return pgx.Connect(ctx, m.socketDSN())
}

// socketDSN returns the connection string for the member's PostgreSQL socket.
func (m *Member) socketDSN() string {
	return "host=" + m.SocketDir() + " port=" + postgresPort + " user=" + postgresUser + " dbname=postgres"
}

// NewCluster creates the hosts (db1, db2 and so on) and writes their configuration, but starts
// nothing. client is the host from which the cluster is queried.
func NewCluster(t testing.TB, l *lab.Lab, client *lab.Host, s Settings) *Cluster {
	t.Helper()
	c := &Cluster{client: client, settings: s}
	for i := s.HostOffset + 1; i <= s.HostOffset+cmp.Or(s.Size, 3); i++ {
		host := l.AddHost(t, fmt.Sprint("db", i), 20+i)
		m := &Member{
			Name:   fmt.Sprint("pg", i),
			Host:   host,
			dir:    filepath.Join(l.DataDir(), host.Name()),
			binDir: lab.PostgresBinDir(t),
			tags:   defaultTags,
		}
		host.Run(t, "install", "-d", "-o", postgresUser, "-g", postgresUser, m.dir, m.SocketDir())
		if id := s.Identity; id != nil {
			for name, source := range map[string]string{"ca.pem": id.CA, "client.pem": id.Cert, "client.key": id.Key} {
				host.Run(t, "install", "-o", postgresUser, "-m", "600", source, filepath.Join(m.dir, name))
			}
		}
		if s.Watchdog {
			m.Watchdog = host.AddWatchdog(t)
		}
		m.writeConfig(t, s)
		c.Members = append(c.Members, m)
	}
	return c
}

func (m *Member) writeConfig(t testing.TB, s Settings) {
	m.config = lab.WriteFile(t, m.dir, "patroni.yml", m.renderConfig(s))
}

// SetTags changes the tags (YAML) of a running member as an operator would: it rewrites patroni.yml
// and sends SIGHUP.
func (c *Cluster) SetTags(t testing.TB, m *Member, tags string) {
	if m.tags != tags {
		m.tags = tags
		m.writeConfig(t, c.settings)
		m.patroni.Signal(syscall.SIGHUP) // A stopped Patroni reads the tags at its next start.
	}
}

// Start starts Patroni on the given members. Patroni then starts PostgreSQL.
func (c *Cluster) Start(t testing.TB, members ...*Member) {
	t.Helper()
	for _, m := range members {
		m.patroni = m.Host.MustStart(t, lab.Command{
			Name: "patroni", User: postgresUser, Dir: m.dir,
			Env:  []string{"PATRONI_LOG_LEVEL=INFO"},
			Argv: []string{"/usr/bin/python3", "/usr/bin/patroni", m.config},
		})
	}
}

// RestartFailed starts each Patroni again that has exited with an error on a running host. Debian's
// systemd unit does the same with Restart=on-failure. Patroni 3.0.2 and 4.1.5 exit if their
// DCS does not respond while they request their first lease.
func (c *Cluster) RestartFailed(t testing.TB) {
	t.Helper()
	for _, m := range c.Members {
		if m.Host.IsDown() || m.patroni == nil || !m.patroni.Exited() {
			continue
		}
		// A process that was killed by a simulated power loss has no exit code.
		var exit *exec.ExitError
		if errors.As(m.patroni.Err(), &exit) && exit.ExitCode() == 1 {
			t.Logf("Restarting the Patroni of %s, which has exited with an error.", m.Name)
			c.Start(t, m)
		}
	}
}

// SetEndpoints points the member's Patroni at another store, and restarts Patroni as its supervisor
// would.
func (c *Cluster) SetEndpoints(t testing.TB, m *Member, endpoints []string) {
	t.Helper()
	s := c.settings
	s.Endpoints = endpoints
	m.writeConfig(t, s)
	m.patroni.Stop(t)
	c.Start(t, m)
}

// Bootstrap starts the first member, waits until it is the leader, and starts the others. It then
// waits until the cluster is healthy, and creates the tables of package probe.
func (c *Cluster) Bootstrap(t testing.TB) {
	t.Helper()
	c.Start(t, c.Members[0])
	lab.WaitValue(t, lab.DefaultTimeout, "the first leader", c.Leader)
	c.Start(t, c.Members[1:]...)
	c.WaitHealthy(t)
	must.NoError(t, c.execSQL(t.Context(), c.Members[0], probe.Schema))
}

// Exec runs statements on the leader as its superuser.
func (c *Cluster) Exec(t testing.TB, sql string) {
	t.Helper()
	must.NoError(t, c.execSQL(t.Context(), lab.WaitValue(t, lab.DefaultTimeout, "a leader", c.Leader), sql))
}

// execSQL runs statements on a member as its superuser.
func (c *Cluster) execSQL(ctx context.Context, m *Member, sql string) error {
	conn, err := pgx.Connect(ctx, m.socketDSN())
	if err != nil {
		return err
	}
	_, err = conn.Exec(ctx, sql)
	return errors.Join(err, conn.Close(ctx))
}

// memberView is one member in the response to Patroni's GET /cluster.
type memberView struct {
	Name     string          `json:"name"`
	Role     string          `json:"role"`
	State    string          `json:"state"`
	Timeline int64           `json:"timeline"`
	Lag      json.RawMessage `json:"lag"`
}

// Leader returns the member whose own Patroni reports it as the leader, by answering GET /leader
// with 200. It returns an error unless exactly one member does.
func (c *Cluster) Leader(ctx context.Context) (*Member, error) {
	var leaders []*Member
	var errs []error
	for _, m := range c.Members {
		status, _, err := c.Get(ctx, m, "/leader", nil)
		errs = append(errs, err)
		if status == http.StatusOK {
			leaders = append(leaders, m)
		}
	}
	if len(leaders) != 1 {
		return nil, fmt.Errorf("%d members report that they are the leader: %w", len(leaders), errors.Join(errs...))
	}
	return leaders[0], nil
}

// WaitHealthy waits until one member is the leader, and all others are its replicas on the same
// timeline and stream its WAL. Patroni's status alone is not enough: it reports a replica as
// running without lag before streaming has started, and a switchover to such a replica loses rows
// (seen with Patroni 3.0.2).
func (c *Cluster) WaitHealthy(t testing.TB) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout, "a healthy Patroni cluster", func(ctx context.Context) error {
		leader, err := c.Leader(ctx)
		if err != nil {
			return err
		}
		var answer struct {
			Members []memberView `json:"members"`
		}
		if _, _, err := c.Get(ctx, leader, "/cluster", &answer); err != nil {
			return err
		}
		if err := checkHealthy(answer.Members, len(c.Members)); err != nil {
			return err
		}
		if err := c.checkStreams(ctx, leader); err != nil {
			return err
		}
		return c.checkStreamingPublished(ctx, answer.Members)
	})
}

// checkStreamingPublished returns an error if a replica streams, but its member key does not say so
// yet. Patroni 3.0.4 and later publish that state in their next loop, and the witnesses refuse a
// switchover to the replica until then.
func (c *Cluster) checkStreamingPublished(ctx context.Context, published []memberView) error {
	for _, m := range c.Members {
		var own struct {
			ReplicationState string `json:"replication_state"`
		}
		if _, _, err := c.Get(ctx, m, "/patroni", &own); err != nil {
			return err
		}
		isPublished := func(v memberView) bool { return v.Name == m.Name && v.State == "streaming" }
		if own.ReplicationState == "streaming" && !slices.ContainsFunc(published, isPublished) {
			return fmt.Errorf("%s has not yet published that it is streaming", m.Name)
		}
	}
	return nil
}

// checkStreams returns an error unless the leader's PostgreSQL reports that every other member
// streams and is less than 64 KiB behind.
func (c *Cluster) checkStreams(ctx context.Context, leader *Member) error {
	conn, err := pgx.Connect(ctx, leader.socketDSN())
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	rows, err := conn.Query(ctx, `SELECT application_name FROM pg_stat_replication
		WHERE state = 'streaming' AND pg_wal_lsn_diff(pg_current_wal_lsn(), replay_lsn) < 65536`)
	if err != nil {
		return err
	}
	streaming, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return err
	}
	if len(streaming) != len(c.Members)-1 {
		return fmt.Errorf("only %v stream from %s", streaming, leader.Name)
	}
	return nil
}

// checkHealthy returns an error unless there is one leader, and want-1 replicas that run on the
// leader's timeline without lag.
func checkHealthy(members []memberView, want int) error {
	var leaders, replicas []string
	var timeline int64
	for _, m := range members {
		if m.Role == "leader" {
			leaders = append(leaders, m.Name)
			timeline = m.Timeline
		}
	}
	for _, m := range members {
		isReplica := slices.Contains([]string{"replica", "sync_standby", "quorum_standby"}, m.Role)
		isRunning := m.State == "running" || m.State == "streaming"
		isCaughtUp := m.Timeline == timeline && string(m.Lag) == "0"
		if isReplica && isRunning && isCaughtUp {
			replicas = append(replicas, m.Name)
		}
	}
	if len(leaders) != 1 || len(replicas) != want-1 {
		b, _ := json.Marshal(members)
		return fmt.Errorf("leaders %v, replicas in step %v: %s", leaders, replicas, b)
	}
	return nil
}

// Member returns the member with the given name, and fails the test if there is none.
func (c *Cluster) Member(t testing.TB, name string) *Member {
	t.Helper()
	i := slices.IndexFunc(c.Members, func(m *Member) bool { return m.Name == name })
	if i < 0 {
		t.Fatalf("no member %q", name)
	}
	return c.Members[i]
}

// Replica returns a member that is not the given one.
func (c *Cluster) Replica(not *Member) *Member {
	return c.Members[slices.IndexFunc(c.Members, func(m *Member) bool { return m != not })]
}

// ProbeTargets returns the members as targets for a [probe.SplitBrainProbe].
func (c *Cluster) ProbeTargets() []probe.Target {
	return lab.Map(c.Members, func(m *Member) probe.Target {
		return probe.Target{Name: m.Name, SocketDir: m.SocketDir(), Port: postgresPort}
	})
}

// IPs returns the addresses of the members.
func (c *Cluster) IPs() []string {
	return lab.Map(c.Members, func(m *Member) string { return m.Host.IP() })
}

// Patronictl runs Debian's patronictl on the client host. A failure ends the test.
func (c *Cluster) Patronictl(t testing.TB, argv ...string) {
	t.Helper()
	c.Members[0].runPatronictl(t, c.client, argv...)
}

// runPatronictl runs patronictl on the given host, with the member's configuration.
func (m *Member) runPatronictl(t testing.TB, host *lab.Host, argv ...string) {
	t.Helper()
	out, err := host.Exec(t.Context(), lab.Command{
		User: postgresUser, Env: []string{"LC_ALL=C.UTF-8"},
		Argv: append([]string{"/usr/bin/python3", "/usr/bin/patronictl", "-c", m.config}, argv...),
	})
	t.Logf("patronictl %s\n%s", strings.Join(argv, " "), out)
	must.NoError(t, err)
}

// Get sends a GET request to the member's REST API, and returns the status code and the body. It
// also decodes the body into the value into, unless that is nil.
func (c *Cluster) Get(ctx context.Context, m *Member, path string, into any) (status int, text string, err error) {
	return c.client.APIClient(3*time.Second, nil).Call(ctx, "GET", "http://"+m.Host.IP()+":"+restPort+path, "", into)
}

// yamlList formats items as a YAML list in flow style.
func yamlList(items []string) string { return "[" + strings.Join(items, ", ") + "]" }
