//go:build integration

package valkey

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/driver/valkey"
)

// checkTimeout is the shortest time that the agent gives Status.
const checkTimeout = 2 * time.Second

// startSynchronousPair returns a primary that waits for its replica, and that replica.
func startSynchronousPair(t *testing.T, settings string) (a, b *node) {
	a, b = startTwoNodes(t, settings, valkey.Config{Synchronous: true})
	b.mustFollow(a.mustPromote(1))
	a.runCommand("SET", "k", "v")
	a.becomeSynchronous()
	return a, b
}

// becomeSynchronous waits until the replica has rejoined, and then makes the primary wait for that
// replica on every write.
func (n *node) becomeSynchronous() {
	n.t.Helper()
	n.waitForSyncState(driver.SyncRejoined)
	must.NoError(n.t, n.Driver.(driver.Synchronous).SetAlone(n.t.Context(), false))
	n.waitForSyncState(driver.InSync)
}

func (n *node) waitForSyncState(want driver.SyncState) driver.Status {
	n.t.Helper()
	return n.waitForStatus(func(s driver.Status) bool { return s.Sync == want })
}

// asHolder returns the description of the node as the primary of epoch 1, for its replica to
// follow.
func (n *node) asHolder() driver.Holder {
	return driver.Holder{Member: n.name, Epoch: 1, Address: n.ip, Port: n.cluster.Self.Port}
}

// restartServer ends the server with a signal, starts it again and returns its status.
func (n *node) restartServer(signal syscall.Signal) driver.Status {
	n.t.Helper()
	n.sendSignal(signal)
	n.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
	must.NoError(n.t, n.Start(n.t.Context()))
	n.waitForStatus(isEligible)
	return n.getStatus()
}

// getStatus returns the result of a single call of Status.
func (n *node) getStatus() driver.Status {
	n.t.Helper()
	return must.Get(n.Status(n.t.Context()))(n.t)
}

// waitUntilIneligible waits until the driver reports that the server cannot be the primary, for a
// reason that contains text.
func (n *node) waitUntilIneligible(text string) driver.Status {
	n.t.Helper()
	return n.waitForStatus(func(s driver.Status) bool { return strings.Contains(s.IneligibleReason, text) })
}

// waitForLinkError waits until the server does not replicate, and the driver reports a link error
// that contains text.
func (n *node) waitForLinkError(text string) driver.Status {
	n.t.Helper()
	return n.waitForStatus(func(s driver.Status) bool { return s.Source == "" && strings.Contains(s.LinkError, text) })
}

// waitForWarning waits for a warning that contains text, and fails the test if the server is also
// ineligible to be the primary.
func (n *node) waitForWarning(text string) driver.Status {
	n.t.Helper()
	s := n.waitForStatus(func(s driver.Status) bool { return strings.Contains(strings.Join(s.Warnings, "\n"), text) })
	if s.IneligibleReason != "" {
		n.t.Errorf("%s is unfit: %s", n.name, s.IneligibleReason)
	}
	return s
}

// waitForStatusError waits until Status returns an error that wraps kind and contains text.
func (n *node) waitForStatusError(kind error, text string) {
	n.t.Helper()
	lab.Wait(n.t, lab.DefaultTimeout, fmt.Sprintf("%s to fail with %q", n.name, text), func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		_, err := n.Status(ctx)
		return lab.ErrorUnless(errors.Is(err, kind) && strings.Contains(err.Error(), text), fmt.Sprint(err))
	})
}

// openConnection returns a connection that stays open until the test ends.
func (n *node) openConnection() redis.Conn {
	conn := must.Get(dialServer(n.t.Context(), n.dir))(n.t)
	n.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (n *node) getInfoField(name string) string {
	n.t.Helper()
	return infoField(must.Get(redis.String(n.runCommand("INFO", "everything"), nil))(n.t), name)
}

func (n *node) waitForInfo(name, want string) {
	n.t.Helper()
	lab.WaitFor(n.t, lab.DefaultTimeout, name+":"+want, func() bool { return n.getInfoField(name) == want })
}

// exhaustConnections opens connections until the server rejects one.
func (n *node) exhaustConnections() {
	for range 100 {
		conn := redis.NewConn(must.Get(net.Dial("tcp", fmt.Sprint(n.ip, ":", port)))(n.t), lab.DefaultTimeout,
			lab.DefaultTimeout)
		n.t.Cleanup(func() { _ = conn.Close() })
		if _, err := conn.Do("PING"); err != nil {
			return
		}
	}
	n.t.Fatal("the server accepts more connections than expected")
}
