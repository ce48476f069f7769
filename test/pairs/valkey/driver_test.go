//go:build integration

package valkey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/driver/valkey"
	"github.com/quorate/quorate/witness/api"
)

// node is a real server with its driver. The test takes the place of the agent.
type node struct {
	driver.Driver
	t             *testing.T
	config        valkey.Config
	cluster       driver.Cluster
	name, dir, ip string
}

// newNode configures a server and does not start it.
func newNode(t *testing.T, l *lab.Lab, i int, settings string, c valkey.Config) *node {
	dir := must.Get(os.MkdirTemp("", "valkey"))(t) // The path of a socket must be short.
	n := &node{t: t, config: c, name: fmt.Sprint("n", i), dir: dir}
	n.ip = l.AddHost(t, n.name, i).IP()
	n.config.Socket = dir + "/s"
	n.config.StartCommand = append(configure(t, dir, n.ip, settings), parked...)
	n.restartAgent()
	t.Cleanup(func() { must.NoError(t, cmp.Or(n.Stop(context.Background()), os.RemoveAll(dir))) })
	return n
}

// restartAgent replaces the driver with one that remembers nothing.
func (n *node) restartAgent() {
	if n.Driver != nil {
		must.NoError(n.t, n.Driver.(io.Closer).Close())
	}
	n.Driver = must.Get(valkey.New(n.config))(n.t)
	n.setCluster()
}

func (n *node) setCluster() { n.Driver.(driver.ClusterAware).SetCluster(n.cluster) }

func (n *node) setMaintenance(on bool) {
	n.cluster.Maintenance = on
	n.setCluster()
}

// join makes two nodes the members of one cluster.
func join(a, b *node, port uint16) {
	endpoint := func(n *node) api.Endpoint {
		return api.Endpoint{Member: n.name, Addresses: []string{n.ip}, Port: port}
	}
	a.cluster = driver.Cluster{Self: endpoint(a), Peers: []api.Endpoint{endpoint(b)}}
	b.cluster = driver.Cluster{Self: endpoint(b), Peers: []api.Endpoint{endpoint(a)}}
	a.setCluster()
	b.setCluster()
}

// nodes returns two running members, both parked.
func nodes(t *testing.T, settings string, c valkey.Config) (a, b *node) {
	l := lab.OpenLoopback(t)
	a, b = newNode(t, l, 1, settings, c), newNode(t, l, 2, settings, c)
	join(a, b, port)
	must.NoError(t, cmp.Or(a.Start(t.Context()), b.Start(t.Context())))
	return a, b
}

// outsider returns a running server that is not a member.
func outsider(t *testing.T, settings string) *node {
	n := newNode(t, lab.OpenLoopback(t), 3, settings, valkey.Config{})
	must.NoError(t, n.Start(t.Context()))
	return n
}

// pair is a primary with the key "k", and its replica.
func pair(t *testing.T, settings string) (a, b *node) {
	a, b = nodes(t, settings, valkey.Config{})
	b.follow(a.promote(1))
	a.do("SET", "k", "v")
	b.waitFor(a)
	return a, b
}

func (n *node) do(name string, args ...any) any {
	n.t.Helper()
	return must.Get(ask(n.t.Context(), n.dir, name, args...))(n.t)
}

func (n *node) status(want func(driver.Status) bool) driver.Status {
	n.t.Helper()
	return lab.WaitValue(n.t, lab.DefaultTimeout, "the status of "+n.name, func(ctx context.Context) (driver.Status, error) {
		s, err := n.Status(ctx)
		return s, cmp.Or(err, n.Driver.(driver.Reconciler).Reconcile(ctx), lab.ErrorUnless(want(s), s))
	})
}

func fit(s driver.Status) bool { return s.IneligibleReason == "" && s.Role != driver.RoleStopped }

func (n *node) promote(epoch uint64) driver.Holder {
	h := driver.Holder{Member: n.name, Epoch: epoch, Address: n.ip, Port: n.cluster.Self.Port, Base: n.status(fit).Position}
	must.NoError(n.t, n.Promote(n.t.Context(), h))
	if at := n.status(fit).Position; !at.Covers(h.Base) {
		n.t.Errorf("promoted at %s, it has %s", h.Base, at)
	}
	return h
}

func (n *node) follow(h driver.Holder) string {
	n.status(fit)
	lost := lab.WaitValue(n.t, lab.DefaultTimeout, n.name+" to follow", func(ctx context.Context) (string, error) { return n.Follow(ctx, h) }) // as the agent tries again
	n.status(func(s driver.Status) bool { return s.Source == h.Address })
	return lost
}

// waitFor waits until it has all that the other has.
func (n *node) waitFor(other *node) {
	n.t.Helper()
	lab.Wait(n.t, lab.DefaultTimeout, n.name+" to catch up", func(ctx context.Context) error {
		other.status(fit) // a primary may write its mark
		theirs, own := other.status(fit).Position, n.status(fit).Position
		return lab.ErrorUnless(own.Covers(theirs), fmt.Sprint(own, " and ", theirs))
	})
}

func (n *node) signal(s syscall.Signal) {
	must.NoError(n.t, lab.ErrorUnless(pidOf(n.dir) > 0, "it has no pidfile"))
	must.NoError(n.t, syscall.Kill(pidOf(n.dir), s))
}

func (n *node) crash() {
	n.signal(syscall.SIGKILL)
	n.status(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
}

func TestPlannedMove(t *testing.T) {
	a, b := pair(t, "")
	client := must.Get(connect(t.Context(), a.dir))(t)
	defer client.Close()
	b.signal(syscall.SIGSTOP)
	must.Get(client.Do("SET", "big", strings.Repeat("x", 30<<20)))(t) // more than the sockets take
	must.NoError(t, a.Demote(t.Context()))
	if _, err := client.Do("GET", "k"); err == nil {
		t.Error("a client stays with the demoted server")
	}
	b.signal(syscall.SIGCONT)
	b.waitFor(a)
	if lost := a.follow(b.promote(2)); lost != "" || b.do("STRLEN", "big") != int64(30<<20) {
		t.Errorf("something is lost: %q", lost)
	}
}

func TestEmptyPrimaryLeavesItsReplicaAlone(t *testing.T) {
	a, b := pair(t, "")
	a.crash()
	must.NoError(t, a.Start(t.Context()))
	b.linkError("NOMASTERLINK")
	lab.WaitFor(t, lab.DefaultTimeout, "the replica to be turned away", func() bool { return strings.Contains(lab.ReadFile(t, b.dir, "log"), "NOMASTERLINK") })
	if empty, full := a.status(fit).Position, b.status(fit).Position; b.do("GET", "k") == nil || empty.Covers(full) || !full.Covers(empty) {
		t.Errorf("the empty one has %s, the replica %s", empty, full)
	}
}

func TestServerThatStartsAsAPrimary(t *testing.T) {
	a, _ := nodes(t, "", valkey.Config{})
	a.promote(1)
	a.crash()
	a.config.StartCommand = a.config.StartCommand[:2]
	lab.LocalHost(t).Run(t, a.config.StartCommand...) // as by Restart=always
	a.status(func(s driver.Status) bool { return strings.Contains(s.IneligibleReason, "restarted as a primary") })
	a.status(func(s driver.Status) bool { return s.Role == driver.RoleReplica })
	a.crash()
	must.NoError(t, lab.CheckContains(fmt.Sprint(must.Get(valkey.New(a.config))(t).Start(t.Context())), "configured to start as a primary"))
	a.status(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
}

func TestLoss(t *testing.T) {
	for name, c := range map[string]struct{ settings, says string }{
		"running":     {"", "exactly 31 bytes"}, // SET lost v, as it is sent
		"snapshot":    {"", "at least 31 bytes"},
		"append-only": {"appendonly yes\nappendfsync always", "at least"},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := pair(t, "repl-ping-replica-period 3600\n"+c.settings)
			a.do("SET", "k", "w")
			a.do("WAIT", 1, 0)
			lab.WaitFor(t, lab.DefaultTimeout, "the same offset", func() bool { return offset(a) == offset(b) })
			cut := offset(b)
			b.do("REPLICAOF", "127.0.0.1", 0)
			a.do("SET", "lost", "vv")
			before := a.status(fit).Position
			switch name {
			case "running":
				must.NoError(t, a.Demote(t.Context()))
			case "snapshot":
				lab.WaitValue(t, lab.DefaultTimeout, "a save", func(ctx context.Context) (any, error) { return ask(ctx, a.dir, "SAVE") })
				fallthrough
			default:
				a.crash()
				must.NoError(t, a.Start(t.Context()))
			}
			if after := a.status(fit).Position; !after.Covers(before) || b.status(fit).Position.Covers(after) {
				t.Errorf("it had %s, and has %s", before, after)
			}
			must.NoError(t, lab.CheckContains(a.follow(b.promote(2)), "after offset "+cut+" ", c.says, "lost-before-epoch-2.rdb"))
			if a.do("GET", "lost") != nil || !strings.Contains(lab.ReadFile(t, a.dir, "lost-before-epoch-2.rdb"), "lost") {
				t.Error("the lost key is still in the server, or not in the file")
			}
		})
	}
}

func offset(n *node) string {
	return field(must.Get(redis.String(n.do("INFO", "replication"), nil))(n.t), "master_repl_offset")
}

func TestSynchronous(t *testing.T) {
	a, b := nodes(t, "", valkey.Config{Synchronous: true})
	is := func(want driver.SyncState) { a.status(func(s driver.Status) bool { return s.Sync == want }) }
	h := a.promote(1)
	is(driver.SyncAlone)
	b.follow(h)
	a.do("SET", "k", "v")
	is(driver.SyncRejoined)
	b.signal(syscall.SIGSTOP)
	a.do("SET", "k", "alone")
	must.NoError(t, a.Driver.(driver.Synchronous).SetAlone(t.Context(), false))
	if s := a.status(fit); s.Sync == driver.InSync {
		t.Error("in sync with a replica that lacks a write")
	}
	is(driver.SyncStalled)
	b.signal(syscall.SIGCONT)
	is(driver.InSync)
}

func TestFullDiskIsAliveAndStops(t *testing.T) {
	a, _ := nodes(t, "save 3600 1", valkey.Config{})
	a.promote(1)
	must.NoError(t, os.MkdirAll(filepath.Join(a.dir, "dump.rdb", "in the way"), 0o755))
	a.do("BGSAVE")
	a.status(func(s driver.Status) bool {
		return s.Role == driver.RolePrimary && strings.Contains(s.IneligibleReason, "MISCONF")
	})
	must.NoError(t, a.Stop(t.Context()))
	a.status(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
}

func TestHungServerWithoutItsSocketStops(t *testing.T) {
	a, _ := nodes(t, "", valkey.Config{})
	a.signal(syscall.SIGSTOP)
	for range 2 {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		if s, err := a.Status(ctx); err == nil || errors.Is(err, driver.ErrBusy) || errors.Is(err, driver.ErrRefused) {
			t.Errorf("a hung server is reported as %+v, %v", s, err)
		}
		cancel()
		_ = os.Remove(a.config.Socket) // gone the second time
	}
	must.NoError(t, must.Get(valkey.New(a.config))(t).Stop(t.Context()))
	if lab.LocalHost(t).CheckReachable(t.Context(), fmt.Sprint(a.ip, ":", port)) == nil {
		t.Error("it still listens")
	}
}

// TestUserOfThePage shows that the rights which docs/guides/database-pairs.md gives the agent are enough.
func TestUserOfThePage(t *testing.T) {
	settings := lab.ReadExample(t, "redis/acl.conf")
	a, b := nodes(t, settings, valkey.Config{User: "quorate", PasswordFile: lab.WriteFile(t, t.TempDir(), "password", "SECRET\n"), Synchronous: true})
	b.follow(a.promote(1))
	must.NoError(t, a.Demote(t.Context()))
	a.follow(b.promote(2))
	b.becomeSynchronous()
	for _, n := range []*node{a, b} {
		if warnings := n.status(fit).Warnings; len(warnings) > 0 {
			t.Errorf("%s has warnings: %q", n.name, warnings)
		}
	}
}
