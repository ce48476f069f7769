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

// synchronousPair returns a primary that waits for its replica, and that replica.
func synchronousPair(t *testing.T, settings string) (a, b *node) {
	a, b = nodes(t, settings, valkey.Config{Synchronous: true})
	b.follow(a.promote(1))
	a.do("SET", "k", "v")
	a.becomeSynchronous()
	return a, b
}

func (n *node) becomeSynchronous() {
	n.t.Helper()
	n.syncIs(driver.SyncRejoined)
	must.NoError(n.t, n.Driver.(driver.Synchronous).SetAlone(n.t.Context(), false))
	n.syncIs(driver.InSync)
}

func (n *node) syncIs(want driver.SyncState) driver.Status {
	n.t.Helper()
	return n.status(func(s driver.Status) bool { return s.Sync == want })
}

// holder describes a running primary to its replica.
func (n *node) holder() driver.Holder {
	return driver.Holder{Member: n.name, Epoch: 1, Address: n.ip, Port: n.cluster.Self.Port}
}

// restart ends the server with a signal, starts it again and returns its status.
func (n *node) restart(signal syscall.Signal) driver.Status {
	n.t.Helper()
	n.signal(signal)
	n.status(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
	must.NoError(n.t, n.Start(n.t.Context()))
	n.status(fit)
	return n.check()
}

// check returns the result of a single call of Status.
func (n *node) check() driver.Status {
	n.t.Helper()
	return must.Get(n.Status(n.t.Context()))(n.t)
}

func (n *node) unfit(text string) driver.Status {
	n.t.Helper()
	return n.status(func(s driver.Status) bool { return strings.Contains(s.IneligibleReason, text) })
}

func (n *node) linkError(text string) driver.Status {
	n.t.Helper()
	return n.status(func(s driver.Status) bool { return s.Source == "" && strings.Contains(s.LinkError, text) })
}

// warns waits for a warning, and fails if the server is unfit.
func (n *node) warns(text string) driver.Status {
	n.t.Helper()
	s := n.status(func(s driver.Status) bool { return strings.Contains(strings.Join(s.Warnings, "\n"), text) })
	if s.IneligibleReason != "" {
		n.t.Errorf("%s is unfit: %s", n.name, s.IneligibleReason)
	}
	return s
}

// fails waits until Status returns an error of a kind that contains a text.
func (n *node) fails(kind error, text string) {
	n.t.Helper()
	lab.Wait(n.t, lab.DefaultTimeout, fmt.Sprintf("%s to fail with %q", n.name, text), func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		_, err := n.Status(ctx)
		return lab.ErrorUnless(errors.Is(err, kind) && strings.Contains(err.Error(), text), fmt.Sprint(err))
	})
}

// connection returns a connection that stays open until the test ends.
func (n *node) connection() redis.Conn {
	conn := must.Get(connect(n.t.Context(), n.dir))(n.t)
	n.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (n *node) info(name string) string {
	n.t.Helper()
	return field(must.Get(redis.String(n.do("INFO", "everything"), nil))(n.t), name)
}

func (n *node) waitForInfo(name, want string) {
	n.t.Helper()
	lab.WaitFor(n.t, lab.DefaultTimeout, name+":"+want, func() bool { return n.info(name) == want })
}

// exhaustConnections opens connections until the server rejects one.
func (n *node) exhaustConnections() {
	for range 100 {
		conn := redis.NewConn(must.Get(net.Dial("tcp", fmt.Sprint(n.ip, ":", port)))(n.t), lab.DefaultTimeout, lab.DefaultTimeout)
		n.t.Cleanup(func() { _ = conn.Close() })
		if _, err := conn.Do("PING"); err != nil {
			return
		}
	}
	n.t.Fatal("the server accepts more connections than expected")
}
