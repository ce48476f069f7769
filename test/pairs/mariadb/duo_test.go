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

// node is a server with its driver, in a test that plays the agent itself.
type node struct {
	*pairs.Member
	driver.Synchronous
	t      *testing.T
	s      *service
	config mariadb.Config
}

// two marks the test as parallel and calls [twoServers].
func two(t *testing.T, options, keys string) (a, b *node) {
	t.Parallel()
	return twoServers(t, options, keys)
}

// twoServers sets up two servers, and starts neither.
func twoServers(t *testing.T, options, keys string) (a, b *node) {
	s := &service{options: options, driver: keys}
	both := lab.Map(pairs.NewMembers(t, lab.OpenLoopback(t)), func(m *pairs.Member) *node {
		var entry struct{ MariaDB mariadb.Config }
		s.options = options + "\nreport_host = " + m.Host.IP() // on loopback all connections come from one address
		must.NoError(t, yaml.Unmarshal([]byte(s.SetUp(t, m)), &entry))
		n := &node{Member: m, t: t, s: s, config: entry.MariaDB}
		n.forget()
		t.Cleanup(func() {
			must.NoError(t, n.Stop(context.Background()))
			n.removeFirewall()
		})
		return n
	})
	s.options = options
	return both[0], both[1]
}

// duo is two whose b follows a, and has row 1.
func duo(t *testing.T, options, keys string) (a, b *node) {
	a, b = two(t, options, keys)
	a.do(a.Start)
	b.do(b.Start)
	b.follows(a.promote(1))
	a.write(1)
	b.has(1)
	return a, b
}

// forget replaces the driver, as a restart of the agent does.
func (n *node) forget() {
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

func (n *node) do(step func(context.Context) error) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), lab.DefaultTimeout)
	defer cancel()
	must.NoError(n.t, step(ctx))
}

func (n *node) status() driver.Status {
	n.t.Helper()
	return must.Get(n.Status(n.t.Context()))(n.t)
}

// logged is all that its binary log has. The position of a primary follows that with a delay.
func (n *node) logged() string {
	var state string
	must.NoError(n.t, n.s.as("root", n.Member).QueryRow("SELECT @@gtid_binlog_pos").Scan(&state))
	dash := strings.LastIndex(state, "-")
	return state[:dash] + ":" + state[dash+1:]
}

// becomes waits for a status that has all these words.
func (n *node) becomes(want ...string) {
	n.t.Helper()
	lab.WaitText(n.t, lab.DefaultTimeout/4, func(ctx context.Context) (string, error) {
		st, err := n.Status(ctx)
		return fmt.Sprintf("%+v", st), err
	}, want...)
}

func (n *node) promote(epoch uint64) driver.Holder {
	n.t.Helper()
	h := driver.Holder{Member: n.Name, Epoch: epoch, Address: n.Host.IP(), Base: n.status().Position}
	n.do(func(ctx context.Context) error { return n.Promote(ctx, h) })
	return h
}

func (n *node) follows(h driver.Holder) {
	n.t.Helper()
	if lost, err := n.Follow(n.t.Context(), h); lost != "" || err != nil {
		n.t.Fatalf("%s does not follow: %q, %v", n.Name, lost, err)
	}
	n.becomes("Unfit: Warnings:", "Source:"+h.Address)
}

// waits takes a primary to where each commit is on its replica.
func (n *node) waits() {
	n.t.Helper()
	n.becomes("Sync:joined")
	must.NoError(n.t, n.SetAlone(n.t.Context(), false))
	n.becomes("Sync:in-sync")
}

func (n *node) write(rows ...int64) {
	n.t.Helper()
	for _, row := range rows {
		n.do(func(ctx context.Context) error { return n.s.Write(ctx, n.Member, row) })
	}
}

// send writes rows side by side, and returns when all of them are running. Each sends its outcome.
func (n *node) send(rows ...int64) <-chan error {
	outcomes := make(chan error, len(rows))
	for i, row := range rows {
		go func() { outcomes <- n.s.Write(n.t.Context(), n.Member, row) }()
		n.says("SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO LIKE 'INSERT%' AND STATE RLIKE 'ommit|ACK|lock'", fmt.Sprint(i+1))
	}
	return outcomes
}

func (n *node) has(want ...int64) {
	n.t.Helper()
	lab.Wait(n.t, lab.DefaultTimeout/4, fmt.Sprint(n.Name, " to have ", want), func(ctx context.Context) error {
		rows, err := n.s.Rows(ctx, n.Member)
		return lab.ErrorUnless(err == nil && slices.Equal(rows, want), fmt.Sprint(rows, err))
	})
}

func (n *node) sql(text string) {
	n.t.Helper()
	n.s.root(n.t, n.Member, text)
}

// says waits for a question to have this answer.
func (n *node) says(question, want string) {
	n.t.Helper()
	lab.Wait(n.t, lab.DefaultTimeout/4, question+" = "+want, func(ctx context.Context) error {
		var got string
		err := n.s.as("root", n.Member).QueryRowContext(ctx, question).Scan(&got)
		return lab.ErrorUnless(err == nil && got == want, fmt.Sprint(got, err))
	})
}

// hold runs statements in a session that stays open, until the function is called or the session is killed.
func (n *node) hold(user, text string) (next func(text string) error) {
	conn := must.Get(n.s.as(user, n.Member).Conn(n.t.Context()))(n.t)
	n.t.Cleanup(func() { conn.Close() })
	next = func(text string) error {
		_, err := conn.ExecContext(n.t.Context(), text)
		return err
	}
	must.NoError(n.t, next(text))
	return next
}

// signal returns, for SIGSTOP, when the last thread has stopped.
func (n *node) signal(s syscall.Signal) {
	pid := n.s.PID(n.Member)
	must.NoError(n.t, syscall.Kill(pid, s))
	lab.WaitFor(n.t, lab.DefaultTimeout, "the server to stop", func() bool {
		return s != syscall.SIGSTOP || strings.Trim(lab.LocalHost(n.t).Run(n.t, "ps", "-L", "-o", "state=", "-p", fmt.Sprint(pid)), "T\n") == ""
	})
}
