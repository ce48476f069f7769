//go:build integration

package bgp

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/test/routing/routerlab"
)

// These are the ways in which a round replaces the primary.
const (
	powerLoss   = "power loss"
	switchover  = "switchover"
	serverCrash = "server crash"
)

// These are the faults that last while a round replaces the primary.
const (
	frozenDaemon       = "frozen witnessd"
	partitionedWitness = "partitioned witness"
	restartingRouter   = "restarting router"
	frozenWitness      = "frozen witnessd and witness-bgp"
	noFault            = "no other fault"
)

// TestClientsFollowFailovers replaces the primary 50 times, or three times in a short run. Every 15
// rounds combine each cause with each fault.
func TestClientsFollowFailovers(t *testing.T) {
	t.Parallel()
	causes := []string{powerLoss, switchover, serverCrash}
	faults := []string{frozenDaemon, partitionedWitness, restartingRouter, frozenWitness, noFault}
	rounds := 3
	if lab.IsFullRun() {
		rounds = 50
	}
	f := newFixture(t, options{})
	for i := range rounds {
		cause, fault := causes[i%len(causes)], faults[i%len(faults)]
		f.runRound(t, i/len(faults), cause, fault)
	}
}

// runRound replaces the primary during a fault. turn selects the witness or the router that has the fault.
func (f *fixture) runRound(t *testing.T, turn int, cause, fault string) {
	old := f.Heal(t)
	f.waitReceived(t, old.Host, old.Host, old.Host)
	began := time.Now()
	t.Logf("%s %s of %s with %s", began.Format(time.TimeOnly), cause, old.Name, fault)

	connections := lab.Map(f.routers, func(r *routerlab.Router) net.Conn {
		return must.Get(r.Client.DialTCP(t.Context(), fmt.Sprint(routerlab.ServiceIPv4, ":", routerlab.RedisPort)))(t)
	})

	witness := f.Witnesses.Nodes[turn%len(f.Witnesses.Nodes)]
	var stale []*lab.Node
	var restarting *routerlab.Router
	switch fault {
	case frozenDaemon:
		witness.Signal(syscall.SIGSTOP)
		stale = append(stale, witness)
	case frozenWitness:
		signalHost(t, witness.Host, syscall.SIGSTOP)
		stale = append(stale, witness)
	case partitionedWitness:
		f.partitionWitness(t, witness)
		stale = append(stale, witness)
	case restartingRouter:
		restarting = f.routers[turn%len(f.routers)]
		restarting.Stop(t)
	}

	switch cause {
	case powerLoss:
		f.CutPower(t, old)
	case serverCrash:
		old.Signal(t, syscall.SIGKILL, f.Service.PID(old))
	case switchover:
		f.switchTo(t, old.Peer, stale...)
	}
	if restarting != nil {
		restarting.Start(t)
	}
	lab.Wait(t, lab.DefaultTimeout/2, "the promotion", func(context.Context) error {
		return f.Client.CheckAckedSince(began, old.Peer.Name)
	})
	f.waitFollowed(t, old.Peer)
	for _, conn := range connections {
		expectClosed(t, conn)
	}
	if len(stale) > 0 {
		// The round proves something only if the stale route still competes with the current ones.
		f.waitReceived(t, old.Host, old.Peer.Host, old.Peer.Host)
	}

	signalHost(t, witness.Host, syscall.SIGCONT)
	f.Lab.Heal(t, witness.Host)
	f.waitReceived(t, old.Peer.Host, old.Peer.Host, old.Peer.Host)
	f.checkNeverReturned(t, began, old)
}

// expectClosed checks that the next request on a connection to the old primary fails instead of hanging.
// The new primary does not know the connection, and resets it.
func expectClosed(t *testing.T, conn net.Conn) {
	defer conn.Close()
	must.NoError(t, conn.SetDeadline(time.Now().Add(lab.DefaultTimeout/4)))
	_, err := io.WriteString(conn, "PING\r\n")
	if err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	if err == nil || os.IsTimeout(err) {
		t.Errorf("the connection from %s to the old primary was not closed: %v", conn.LocalAddr(), err)
	}
}

// checkNeverReturned fails the test if a router has pointed to the old primary again after it had pointed
// to the new one.
func (f *fixture) checkNeverReturned(t *testing.T, since time.Time, old *pairs.Member) {
	for _, r := range f.routers {
		for _, address := range serviceAddresses {
			hasMoved := false
			for _, change := range r.Changes(t, address, since) {
				if hasMoved && slices.Contains(change.NextHops, routerlab.AddressFor(old.Host, address)) {
					t.Errorf("%s routed %s to the old primary again at %s", r, address, change.At)
				}
				hasMoved = hasMoved || slices.Contains(change.NextHops, routerlab.AddressFor(old.Peer.Host, address))
			}
		}
	}
}

// signalHost sends a signal to all processes of a host.
func signalHost(t *testing.T, h *lab.Host, s syscall.Signal) {
	for _, pid := range must.Get(h.PIDs())(t) {
		_ = syscall.Kill(pid, s) // The process may have exited.
	}
}
