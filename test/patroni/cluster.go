package patroni

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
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
	// scope and namespace are where the cluster keeps its keys in the store.
	scope     = "demo"
	namespace = "service"

	restPort     = "8008"
	postgresPort = "5432"
	postgresUser = "postgres"
)

// Settings are the parts of Patroni's configuration that the cases vary.
type Settings struct {
	// Endpoints are host:port of the store's nodes.
	Endpoints []string
	// Failsafe turns Patroni's failsafe_mode on.
	Failsafe bool
	// Scope names the cluster, if it is not "demo".
	Scope string
	// Size is how many members it has, if not three.
	Size int
	// LoopWait is Patroni's loop_wait in seconds, if not that of the benchmarks.
	LoopWait int
	// HostOffset is how many hosts other clusters of the laboratory have: names and addresses go on from there.
	HostOffset int
	// Synchronous is Patroni's synchronous_mode: "true", "quorum", or "" for asynchronous replication.
	Synchronous string
	// Watchdog gives each host an emulated watchdog, which Patroni requires.
	Watchdog bool
	// SmallWAL uses WAL segments of 1 MB. pg_rewind copies every segment, and with the default size
	// that traffic saturates an emulated WAN after a few failovers.
	SmallWAL bool
}

// Cluster is three hosts with Patroni and PostgreSQL.
type Cluster struct {
	Members []*Member

	client   *lab.Host
	settings Settings
}

// Member is one database host.
type Member struct {
	Name     string
	Host     *lab.Host
	Watchdog *lab.Watchdog // nil unless the settings ask for one

	dir      string
	config   string
	programs string // the folder of PostgreSQL's
	tags     string // YAML
	patroni  *lab.Process
}

// SocketDir is the directory of the member's PostgreSQL socket.
func (m *Member) SocketDir() string { return filepath.Join(m.dir, "sock") }

// Signal goes to its Patroni alone.
func (m *Member) Signal(s syscall.Signal) { m.patroni.Signal(s) }

// ConfigFile is the path of the member's patroni.yml.
func (m *Member) ConfigFile() string { return m.config }

// Renewals counts the loops in which the member has renewed the leader key.
func (m *Member) Renewals() int { return strings.Count(m.patroni.Output(), "the leader with the lock") }

// Connect opens a superuser's session over the socket, which no network failure affects.
func (m *Member) Connect(ctx context.Context) (*pgx.Conn, error) { return pgx.Connect(ctx, m.dsn()) }

// dsn connects to the member's PostgreSQL by its socket.
func (m *Member) dsn() string {
	return "host=" + m.SocketDir() + " port=" + postgresPort + " user=" + postgresUser + " dbname=postgres"
}

// NewCluster makes the hosts db1, db2, db3 and their configuration; client is
// the host from which the cluster is looked at. Nothing is started.
func NewCluster(t testing.TB, l *lab.Lab, client *lab.Host, s Settings) *Cluster {
	t.Helper()
	c := &Cluster{client: client, settings: s}
	for i := s.HostOffset + 1; i <= s.HostOffset+cmp.Or(s.Size, 3); i++ {
		host := l.AddHost(t, fmt.Sprint("db", i), 20+i)
		m := &Member{Name: fmt.Sprint("pg", i), Host: host, dir: filepath.Join(l.DataDir(), host.Name()), programs: lab.PostgresBinDir(t), tags: plainTags}
		host.Run(t, "install", "-d", "-o", postgresUser, "-g", postgresUser, m.dir, m.SocketDir())
		if s.Watchdog {
			m.Watchdog = host.AddWatchdog(t)
		}
		m.configure(t, s)
		c.Members = append(c.Members, m)
	}
	return c
}

func (m *Member) configure(t testing.TB, s Settings) {
	m.config = lab.WriteFile(t, m.dir, "patroni.yml", m.yaml(s))
}

// SetTags gives a running member other tags (YAML), as its operator does: patroni.yml, then SIGHUP.
func (c *Cluster) SetTags(t testing.TB, m *Member, tags string) {
	if m.tags != tags {
		m.tags = tags
		m.configure(t, c.settings)
		m.patroni.Signal(syscall.SIGHUP) // or its next start reads them
	}
}

// Start starts Patroni on members; Patroni starts PostgreSQL.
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

// SetEndpoints gives a member's Patroni another store and starts it anew, as its
// supervisor does.
func (c *Cluster) SetEndpoints(t testing.TB, m *Member, endpoints []string) {
	t.Helper()
	s := c.settings
	s.Endpoints = endpoints
	m.configure(t, s)
	m.patroni.Stop(t)
	c.Start(t, m)
}

// Bootstrap starts the first member, waits until it leads, starts the others and
// waits until the cluster is healthy and has the probes' tables.
func (c *Cluster) Bootstrap(t testing.TB) {
	t.Helper()
	c.Start(t, c.Members[0])
	lab.WaitValue(t, lab.DefaultTimeout, "the first leader", c.Leader)
	c.Start(t, c.Members[1:]...)
	c.WaitHealthy(t)
	must.NoError(t, c.query(t.Context(), c.Members[0], probe.Schema))
}

// Exec runs statements on the leader as its superuser.
func (c *Cluster) Exec(t testing.TB, sql string) {
	t.Helper()
	must.NoError(t, c.query(t.Context(), lab.WaitValue(t, lab.DefaultTimeout, "a leader", c.Leader), sql))
}

// query runs statements on a member as its superuser.
func (c *Cluster) query(ctx context.Context, m *Member, sql string) error {
	conn, err := pgx.Connect(ctx, m.dsn())
	if err != nil {
		return err
	}
	_, err = conn.Exec(ctx, sql)
	return errors.Join(err, conn.Close(ctx))
}

// view is what Patroni's GET /cluster tells of one member.
type view struct {
	Name     string          `json:"name"`
	Role     string          `json:"role"`
	State    string          `json:"state"`
	Timeline int64           `json:"timeline"`
	Lag      json.RawMessage `json:"lag"`
}

// Leader returns the member that its own Patroni says leads: GET /leader is 200
// only there. It fails if none does, or more than one.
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
		return nil, fmt.Errorf("%d of the members say they lead: %w", len(leaders), errors.Join(errs...))
	}
	return leaders[0], nil
}

// WaitHealthy waits until one member leads and the two others run as its
// replicas on the same timeline and stream its log. Patroni alone reports a
// replica as running without lag before its stream has begun; a switchover to
// such a replica loses rows (seen with 3.0.2).
func (c *Cluster) WaitHealthy(t testing.TB) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout, "a healthy Patroni cluster", func(ctx context.Context) error {
		leader, err := c.Leader(ctx)
		if err != nil {
			return err
		}
		var answer struct {
			Members []view `json:"members"`
		}
		if _, _, err := c.Get(ctx, leader, "/cluster", &answer); err != nil {
			return err
		}
		if err := checkHealthy(answer.Members, len(c.Members)); err != nil {
			return err
		}
		return c.checkStreams(ctx, leader)
	})
}

// checkStreams asks the leader's PostgreSQL whether every other member streams
// and has applied all but the last moments.
func (c *Cluster) checkStreams(ctx context.Context, leader *Member) error {
	conn, err := pgx.Connect(ctx, leader.dsn())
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

func checkHealthy(members []view, want int) error {
	var leaders, replicas []string
	var timeline int64
	for _, m := range members {
		if m.Role == "leader" {
			leaders = append(leaders, m.Name)
			timeline = m.Timeline
		}
	}
	for _, m := range members {
		if slices.Contains([]string{"replica", "sync_standby", "quorum_standby"}, m.Role) && (m.State == "running" || m.State == "streaming") &&
			m.Timeline == timeline && string(m.Lag) == "0" {
			replicas = append(replicas, m.Name)
		}
	}
	if len(leaders) != 1 || len(replicas) != want-1 {
		b, _ := json.Marshal(members)
		return fmt.Errorf("leaders %v, replicas in step %v: %s", leaders, replicas, b)
	}
	return nil
}

// Member returns the member of this name.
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

// ProbeTargets are the members for the probe of two writers.
func (c *Cluster) ProbeTargets() []probe.Target {
	return lab.Map(c.Members, func(m *Member) probe.Target {
		return probe.Target{Name: m.Name, SocketDir: m.SocketDir(), Port: postgresPort}
	})
}

// IPs are the members' addresses.
func (c *Cluster) IPs() []string {
	return lab.Map(c.Members, func(m *Member) string { return m.Host.IP() })
}

// Patronictl runs Debian's patronictl in the client's host.
func (c *Cluster) Patronictl(t testing.TB, argv ...string) {
	t.Helper()
	c.Members[0].patronictl(t, c.client, argv...)
}

// patronictl runs it somewhere with the member's configuration.
func (m *Member) patronictl(t testing.TB, on *lab.Host, argv ...string) {
	t.Helper()
	out, err := on.Exec(t.Context(), lab.Command{
		User: postgresUser, Env: []string{"LC_ALL=C.UTF-8"},
		Argv: append([]string{"/usr/bin/python3", "/usr/bin/patronictl", "-c", m.config}, argv...),
	})
	t.Logf("patronictl %s\n%s", strings.Join(argv, " "), out)
	must.NoError(t, err)
}

// Get reads one path of a member's REST interface into into, unless that is nil.
func (c *Cluster) Get(ctx context.Context, m *Member, path string, into any) (status int, text string, err error) {
	return c.client.APIClient(3*time.Second, nil).Call(ctx, "GET", "http://"+m.Host.IP()+":"+restPort+path, "", into)
}

// list renders addresses for YAML's flow style.
func list(items []string) string { return "[" + strings.Join(items, ", ") + "]" }
