//go:build integration

package valkey

import (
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
	isCutOff      bool // isCutOff means that the witnesses receive no status of this node.
}

// newNode configures a server and does not start it.
func newNode(t *testing.T, l *lab.Lab, i int, settings string, c valkey.Config) *node {
	dir := must.Get(os.MkdirTemp("", "valkey"))(t) // The path of a socket must be short.
	n := &node{t: t, config: c, name: fmt.Sprint("n", i), dir: dir}
	n.ip = l.AddHost(t, n.name, i).IP()
	n.config.Socket = dir + "/s"
	n.config.StartCommand = append(writeServerConfig(t, dir, n.ip, settings), parkedArgs...)
	n.restartAgent()
	t.Cleanup(func() {
		stopErr := n.Stop(context.Background())
		removeErr := os.RemoveAll(dir)
		must.NoError(t, errors.Join(stopErr, removeErr))
	})
	return n
}

// restartAgent simulates a restart of the agent: it replaces the driver with one that has no state.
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

// joinCluster makes two nodes the members of one cluster.
func joinCluster(a, b *node, port uint16) {
	endpoint := func(n *node) api.Endpoint {
		return api.Endpoint{Member: n.name, Addresses: []string{n.ip}, Port: port}
	}
	a.cluster = driver.Cluster{Self: endpoint(a), Peers: []api.Endpoint{endpoint(b)}}
	b.cluster = driver.Cluster{Self: endpoint(b), Peers: []api.Endpoint{endpoint(a)}}
	a.setCluster()
	b.setCluster()
}

// startTwoNodes returns two running members. Both are parked, which means that they are replicas of
// an unusable address.
func startTwoNodes(t *testing.T, settings string, c valkey.Config) (a, b *node) {
	l := lab.OpenLoopback(t)
	a, b = newNode(t, l, 1, settings, c), newNode(t, l, 2, settings, c)
	joinCluster(a, b, port)
	must.NoError(t, errors.Join(a.Start(t.Context()), b.Start(t.Context())))
	return a, b
}

// startOutsideServer returns a running server that is not a member.
func startOutsideServer(t *testing.T, settings string) *node {
	n := newNode(t, lab.OpenLoopback(t), 3, settings, valkey.Config{})
	must.NoError(t, n.Start(t.Context()))
	return n
}

// startReplicatedPair returns a primary that has the key "k", and a replica that has caught up with
// it.
func startReplicatedPair(t *testing.T, settings string) (a, b *node) {
	a, b = startTwoNodes(t, settings, valkey.Config{})
	b.mustFollow(a.mustPromote(1))
	a.runCommand("SET", "k", "v")
	b.waitToCatchUp(a)
	return a, b
}

// runCommand sends a command directly to the server and returns the reply. An error fails the test.
func (n *node) runCommand(name string, args ...any) any {
	n.t.Helper()
	return must.Get(sendCommand(n.t.Context(), n.dir, name, args...))(n.t)
}

// waitForStatus calls the driver's Status and Reconcile in a loop, as the agent does, and returns
// the first status that satisfies want.
func (n *node) waitForStatus(want func(driver.Status) bool) driver.Status {
	n.t.Helper()
	return lab.WaitValue(n.t, lab.DefaultTimeout, "the status of "+n.name,
		func(ctx context.Context) (driver.Status, error) {
			s, err := n.Status(ctx)
			if s.Role == driver.RolePrimary && !n.isCutOff {
				n.cluster.ReportedHistory = s.CurrentHistory
				n.setCluster()
			}
			reconcileErr := n.Driver.(driver.Reconciler).Reconcile(ctx)
			isWanted := want(s)
			if err != nil {
				return s, err
			}
			if reconcileErr != nil {
				return s, reconcileErr
			}
			return s, lab.ErrorUnless(isWanted, s)
		})
}

// isEligible reports whether the server is running and may become the primary.
func isEligible(s driver.Status) bool {
	return s.IneligibleReason == "" && s.Role != driver.RoleStopped
}

// mustPromote makes the node the primary of the given epoch, and checks that its replication
// position has not gone back. It returns the description of the new primary that a replica needs.
func (n *node) mustPromote(epoch uint64) driver.Holder {
	holder := driver.Holder{
		Member:  n.name,
		Epoch:   epoch,
		Address: n.ip,
		Port:    n.cluster.Self.Port,
		Base:    n.waitForStatus(isEligible).Position,
	}
	must.NoError(n.t, n.Promote(n.t.Context(), holder))
	if at := n.waitForStatus(isEligible).Position; !at.Covers(holder.Base) {
		n.t.Errorf("promoted at %s, it has %s", holder.Base, at)
	}
	return holder
}

// mustFollow makes the node a replica of the primary h, and waits until it replicates. It returns
// the driver's report of lost writes, which is empty if nothing was lost.
func (n *node) mustFollow(h driver.Holder) string {
	n.waitForStatus(isEligible)
	// The agent also retries Follow.
	lost := lab.WaitValue(n.t, lab.DefaultTimeout, n.name+" to follow", func(ctx context.Context) (string, error) {
		return n.Follow(ctx, h)
	})
	n.waitForStatus(func(s driver.Status) bool { return s.Source == h.Address })
	return lost
}

// waitToCatchUp waits until the node has all the data that the other node has.
func (n *node) waitToCatchUp(other *node) {
	n.t.Helper()
	lab.Wait(n.t, lab.DefaultTimeout, n.name+" to catch up", func(ctx context.Context) error {
		other.waitForStatus(isEligible) // This check lets a primary write its position marker.
		theirs, own := other.waitForStatus(isEligible).Position, n.waitForStatus(isEligible).Position
		return lab.ErrorUnless(own.Covers(theirs), fmt.Sprint(own, " and ", theirs))
	})
}

func (n *node) sendSignal(s syscall.Signal) {
	must.NoError(n.t, lab.ErrorUnless(readPIDFile(n.dir) > 0, "it has no pidfile"))
	must.NoError(n.t, syscall.Kill(readPIDFile(n.dir), s))
}

// killServer kills the server, and waits until the driver reports it as stopped.
func (n *node) killServer() {
	n.sendSignal(syscall.SIGKILL)
	n.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
}

// TestSwitchover checks that a switchover disconnects the clients of the old primary and loses no
// write, even if the replica is far behind.
func TestSwitchover(t *testing.T) {
	a, b := startReplicatedPair(t, "")
	client := must.Get(dialServer(t.Context(), a.dir))(t)
	defer client.Close()
	b.sendSignal(syscall.SIGSTOP)
	must.Get(client.Do("SET", "big", strings.Repeat("x", 30<<20)))(t) // The value exceeds the socket buffers.
	must.NoError(t, a.Demote(t.Context()))
	if _, err := client.Do("GET", "k"); err == nil {
		t.Error("a client stays with the demoted server")
	}
	b.sendSignal(syscall.SIGCONT)
	b.waitToCatchUp(a)
	if lost := a.mustFollow(b.mustPromote(2)); lost != "" || b.runCommand("STRLEN", "big") != int64(30<<20) {
		t.Errorf("something is lost: %q", lost)
	}
}

// TestEmptyPrimaryLeavesItsReplicaAlone checks that a primary that restarts without data does not
// erase the data of its replica.
func TestEmptyPrimaryLeavesItsReplicaAlone(t *testing.T) {
	a, b := startReplicatedPair(t, "")
	a.killServer()
	must.NoError(t, a.Start(t.Context()))
	b.waitForLinkError("NOMASTERLINK")
	lab.WaitFor(t, lab.DefaultTimeout, "the replica to be turned away", func() bool {
		return strings.Contains(lab.ReadFile(t, b.dir, "log"), "NOMASTERLINK")
	})
	empty := a.waitForStatus(isEligible).Position
	full := b.waitForStatus(isEligible).Position
	if b.runCommand("GET", "k") == nil || empty.Covers(full) || !full.Covers(empty) {
		t.Errorf("the empty one has %s, the replica %s", empty, full)
	}
}

// TestServerThatStartsAsAPrimary checks that the driver demotes a server that was restarted as a
// primary, and refuses to run a start command that produces a primary.
func TestServerThatStartsAsAPrimary(t *testing.T) {
	a, _ := startTwoNodes(t, "", valkey.Config{})
	a.mustPromote(1)
	a.killServer()
	a.config.StartCommand = a.config.StartCommand[:2]
	lab.LocalHost(t).Run(t, a.config.StartCommand...) // This simulates systemd's Restart=always.
	a.waitForStatus(func(s driver.Status) bool {
		return strings.Contains(s.IneligibleReason, "restarted as a writable primary")
	})
	a.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RoleReplica })
	a.killServer()
	freshDriver := must.Get(valkey.New(a.config))(t)
	startErr := freshDriver.Start(t.Context())
	must.NoError(t, lab.CheckContains(fmt.Sprint(startErr), "configured to start as a primary"))
	a.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
}

// TestLostWritesAreReported checks that a former primary reports the writes that its successor
// lacks, and saves them in a file, whether it kept running or was restarted.
func TestLostWritesAreReported(t *testing.T) {
	for name, c := range map[string]struct{ settings, says string }{
		// This is the size of the lost SET in the replication stream.
		"running":     {"", "exactly 31 bytes"},
		"snapshot":    {"", "at least 31 bytes"},
		"append-only": {"appendonly yes\nappendfsync always", "has restarted"},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startReplicatedPair(t, "repl-ping-replica-period 3600\n"+c.settings)
			a.runCommand("SET", "k", "w")
			a.runCommand("WAIT", 1, 0)
			lab.WaitFor(t, lab.DefaultTimeout, "the same offset", func() bool {
				return replicationOffset(a) == replicationOffset(b)
			})
			cut := replicationOffset(b)
			b.runCommand("REPLICAOF", "127.0.0.1", 0)
			a.runCommand("SET", "lost", "vv")
			before := a.waitForStatus(isEligible).Position
			switch name {
			case "running":
				must.NoError(t, a.Demote(t.Context()))
			case "snapshot":
				lab.WaitValue(t, lab.DefaultTimeout, "a save", func(ctx context.Context) (any, error) {
					return sendCommand(ctx, a.dir, "SAVE")
				})
				fallthrough
			default:
				a.killServer()
				must.NoError(t, a.Start(t.Context()))
			}
			if after := a.waitForStatus(isEligible).Position; !after.Covers(before) ||
				b.waitForStatus(isEligible).Position.Covers(after) {
				t.Errorf("it had %s, and has %s", before, after)
			}
			must.NoError(t, lab.CheckContains(a.mustFollow(b.mustPromote(2)), "after offset "+cut+" ",
				c.says, "lost-before-epoch-2.rdb"))
			if a.runCommand("GET", "lost") != nil ||
				!strings.Contains(lab.ReadFile(t, a.dir, "lost-before-epoch-2.rdb"), "lost") {
				t.Error("the lost key is still in the server, or not in the file")
			}
		})
	}
}

func replicationOffset(n *node) string {
	return infoField(must.Get(redis.String(n.runCommand("INFO", "replication"), nil))(n.t), "master_repl_offset")
}

// TestSynchronous checks the states of synchronous replication while the replica joins, stalls and
// catches up.
func TestSynchronous(t *testing.T) {
	a, b := startTwoNodes(t, "", valkey.Config{Synchronous: true})
	waitForSync := func(want driver.SyncState) { a.waitForStatus(func(s driver.Status) bool { return s.Sync == want }) }
	h := a.mustPromote(1)
	waitForSync(driver.SyncAlone)
	b.mustFollow(h)
	a.runCommand("SET", "k", "v")
	waitForSync(driver.SyncRejoined)
	b.sendSignal(syscall.SIGSTOP)
	a.runCommand("SET", "k", "alone")
	must.NoError(t, a.Driver.(driver.Synchronous).SetAlone(t.Context(), false))
	if s := a.waitForStatus(isEligible); s.Sync == driver.InSync {
		t.Error("in sync with a replica that lacks a write")
	}
	waitForSync(driver.SyncStalled)
	b.sendSignal(syscall.SIGCONT)
	waitForSync(driver.InSync)
}

func TestServerWithAFullDiskCanBeStopped(t *testing.T) {
	a, _ := startTwoNodes(t, "save 3600 1", valkey.Config{})
	a.mustPromote(1)
	must.NoError(t, os.MkdirAll(filepath.Join(a.dir, "dump.rdb", "in the way"), 0o755))
	a.runCommand("BGSAVE")
	a.waitForStatus(func(s driver.Status) bool {
		return s.Role == driver.RolePrimary && strings.Contains(s.IneligibleReason, "MISCONF")
	})
	must.NoError(t, a.Stop(t.Context()))
	a.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
}

func TestHungServerWithoutItsSocketStops(t *testing.T) {
	a, _ := startTwoNodes(t, "", valkey.Config{})
	a.sendSignal(syscall.SIGSTOP)
	for range 2 {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		if s, err := a.Status(ctx); err == nil || errors.Is(err, driver.ErrBusy) || errors.Is(err, driver.ErrRefused) {
			t.Errorf("a hung server is reported as %+v, %v", s, err)
		}
		cancel()
		_ = os.Remove(a.config.Socket) // The second round runs without the socket.
	}
	must.NoError(t, must.Get(valkey.New(a.config))(t).Stop(t.Context()))
	if lab.LocalHost(t).CheckReachable(t.Context(), fmt.Sprint(a.ip, ":", port)) == nil {
		t.Error("it still listens")
	}
}

// TestDocumentedACLIsSufficient checks that the permissions that docs/guides/database-pairs.md
// gives the agent's user are sufficient.
func TestDocumentedACLIsSufficient(t *testing.T) {
	settings := lab.ReadExample(t, "redis/acl.conf")
	a, b := startTwoNodes(t, settings, valkey.Config{
		User:         "quorate",
		PasswordFile: lab.WriteFile(t, t.TempDir(), "password", "SECRET\n"),
		Synchronous:  true,
	})
	b.mustFollow(a.mustPromote(1))
	must.NoError(t, a.Demote(t.Context()))
	a.mustFollow(b.mustPromote(2))
	b.becomeSynchronous()
	for _, n := range []*node{a, b} {
		if warnings := n.waitForStatus(isEligible).Warnings; len(warnings) > 0 {
			t.Errorf("%s has warnings: %q", n.name, warnings)
		}
	}
}
