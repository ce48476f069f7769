//go:build integration

package mariadb

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/nftables"
	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/driver/mariadb"
	"github.com/quorate/quorate/witness/api"
)

// node is a MariaDB server with its driver, for tests that call the driver in place of the agent.
type node struct {
	*pairs.Member
	driver.Synchronous
	t       *testing.T
	service *service
	config  mariadb.Config
}

// newParallelPair marks the test as parallel and calls [newStoppedPair].
func newParallelPair(t *testing.T, options, driverKeys string) (a, b *node) {
	t.Parallel()
	return newStoppedPair(t, options, driverKeys)
}

// newStoppedPair sets up two servers and starts neither. options holds additional lines for the
// option file, and driverKeys holds additional YAML keys for the driver.
func newStoppedPair(t *testing.T, options, driverKeys string) (a, b *node) {
	s := &service{options: options, driverKeys: driverKeys}
	both := lab.Map(pairs.NewMembers(t, lab.OpenLoopback(t)), func(m *pairs.Member) *node {
		var entry struct{ MariaDB mariadb.Config }
		// On loopback, all connections come from the same address.
		s.options = options + "\nreport_host = " + m.Host.IP()
		must.NoError(t, yaml.Unmarshal([]byte(s.SetUp(t, m)), &entry))
		n := &node{Member: m, t: t, service: s, config: entry.MariaDB}
		n.recreateDriver()
		t.Cleanup(func() {
			must.NoError(t, n.Stop(context.Background()))
			n.removeFirewall()
		})
		return n
	})
	s.options = options
	return both[0], both[1]
}

// startReplicatingPair marks the test as parallel, and starts a as the primary and b as its
// replica. It returns when b has replicated row 1.
func startReplicatingPair(t *testing.T, options, driverKeys string) (a, b *node) {
	a, b = newParallelPair(t, options, driverKeys)
	a.mustRun(a.Start)
	b.mustRun(b.Start)
	b.mustFollow(a.mustPromote(1))
	a.writeRows(1)
	b.waitRows(1)
	return a, b
}

// recreateDriver replaces the driver with a new one for n.config, as a restart of the agent does.
func (n *node) recreateDriver() {
	n.Synchronous = must.Get(mariadb.New(n.config))(n.t).(driver.Synchronous)
	endpoint := func(m *pairs.Member) api.Endpoint {
		return api.Endpoint{Member: m.Name, Addresses: []string{m.Host.IP()}, Port: 3306}
	}
	cluster := driver.Cluster{Self: endpoint(n.Member), Peers: []api.Endpoint{endpoint(n.Peer)}}
	n.Synchronous.(driver.ClusterAware).SetCluster(cluster)
}

// removeFirewall deletes the member's nftables table, which would otherwise outlive the test.
func (n *node) removeFirewall() {
	name := "quorate" + regexp.MustCompile(`\W+`).ReplaceAllString(n.config.DataDir, "-")
	c := new(nftables.Conn)
	c.DelTable(c.AddTable(&nftables.Table{Family: nftables.TableFamilyINet, Name: name}))
	must.NoError(n.t, c.Flush())
}

// mustRun calls step with a timeout, and ends the test if it returns an error.
func (n *node) mustRun(step func(context.Context) error) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), lab.DefaultTimeout)
	defer cancel()
	must.NoError(n.t, step(ctx))
}

func (n *node) mustStatus() driver.Status {
	n.t.Helper()
	return must.Get(n.Status(n.t.Context()))(n.t)
}

// binlogPosition returns the last GTID in the server's binary log, formatted like a position in the
// status. The position that a primary reports follows this value with a delay.
func (n *node) binlogPosition() string {
	var state string
	must.NoError(n.t, n.service.connectAs("root", n.Member).QueryRow("SELECT @@gtid_binlog_pos").Scan(&state))
	dash := strings.LastIndex(state, "-")
	return state[:dash] + ":" + state[dash+1:]
}

// waitStatusText waits until the driver's status, formatted with %+v, contains all texts in want.
func (n *node) waitStatusText(want ...string) {
	n.t.Helper()
	lab.WaitText(n.t, lab.DefaultTimeout/4, func(ctx context.Context) (string, error) {
		st, err := n.Status(ctx)
		return fmt.Sprintf("%+v", st), err
	}, want...)
}

// mustPromote makes the node the primary of an epoch (the number of the promotion), and returns the
// description that a replica needs to follow it.
func (n *node) mustPromote(epoch uint64) driver.Holder {
	n.t.Helper()
	h := driver.Holder{Member: n.Name, Epoch: epoch, Address: n.Host.IP(), Base: n.mustStatus().Position}
	n.mustRun(func(ctx context.Context) error { return n.Promote(ctx, h) })
	return h
}

// mustFollow makes the node replicate from the primary h, and waits until its status shows that
// source and no problem. It ends the test if the driver reports an error or lost transactions.
func (n *node) mustFollow(h driver.Holder) {
	n.t.Helper()
	if lost, err := n.Follow(n.t.Context(), h); lost != "" || err != nil {
		n.t.Fatalf("%s does not follow: %q, %v", n.Name, lost, err)
	}
	n.waitStatusText("IneligibleReason: Warnings:", "Source:"+h.Address)
}

// waitInSync switches a primary to synchronous replication, and waits until every commit also
// reaches its replica.
func (n *node) waitInSync() {
	n.t.Helper()
	n.waitStatusText("Sync:joined")
	must.NoError(n.t, n.SetAlone(n.t.Context(), false))
	n.waitStatusText("Sync:in-sync")
}

func (n *node) writeRows(rows ...int64) {
	n.t.Helper()
	for _, row := range rows {
		n.mustRun(func(ctx context.Context) error { return n.service.Write(ctx, n.Member, row) })
	}
}

// startWrites starts a concurrent write for each row, and returns when all of them are blocked in
// the server. The channel receives the result of each write.
func (n *node) startWrites(rows ...int64) <-chan error {
	outcomes := make(chan error, len(rows))
	for i, row := range rows {
		go func() { outcomes <- n.service.Write(n.t.Context(), n.Member, row) }()
		n.waitQueryResult("SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO LIKE 'INSERT%' AND STATE "+
			"RLIKE 'ommit|ACK|lock'", fmt.Sprint(i+1))
	}
	return outcomes
}

// waitRows waits until the server has exactly the given rows.
func (n *node) waitRows(want ...int64) {
	n.t.Helper()
	lab.Wait(n.t, lab.DefaultTimeout/4, fmt.Sprint(n.Name, " to have ", want), func(ctx context.Context) error {
		rows, err := n.service.Rows(ctx, n.Member)
		return lab.ErrorUnless(err == nil && slices.Equal(rows, want), fmt.Sprint(rows, err))
	})
}

func (n *node) execSQL(text string) {
	n.t.Helper()
	n.service.execAsRoot(n.t, n.Member, text)
}

// waitQueryResult waits until a query for a single value returns want.
func (n *node) waitQueryResult(query, want string) {
	n.t.Helper()
	lab.Wait(n.t, lab.DefaultTimeout/4, query+" = "+want, func(ctx context.Context) error {
		var got string
		err := n.service.connectAs("root", n.Member).QueryRowContext(ctx, query).Scan(&got)
		return lab.ErrorUnless(err == nil && got == want, fmt.Sprint(got, err))
	})
}

// openSession runs statements in a new session, which keeps its locks and stays open until it is
// killed or the test ends. The returned function runs more statements in the same session.
func (n *node) openSession(user, text string) (next func(text string) error) {
	conn := must.Get(n.service.connectAs(user, n.Member).Conn(n.t.Context()))(n.t)
	n.t.Cleanup(func() { conn.Close() })
	next = func(text string) error {
		_, err := conn.ExecContext(n.t.Context(), text)
		return err
	}
	must.NoError(n.t, next(text))
	return next
}

// signalServer sends a signal to the server. For SIGSTOP, it waits until every thread has stopped.
func (n *node) signalServer(s syscall.Signal) {
	pid := n.service.PID(n.Member)
	must.NoError(n.t, syscall.Kill(pid, s))
	lab.WaitFor(n.t, lab.DefaultTimeout, "the server to stop", func() bool {
		if s != syscall.SIGSTOP {
			return true
		}
		threadStates := lab.LocalHost(n.t).Run(n.t, "ps", "-L", "-o", "state=", "-p", fmt.Sprint(pid))
		return strings.Trim(threadStates, "T\n") == ""
	})
}
