//go:build integration

package qdevice

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/ports"
)

// startAgent starts witness-agent for cluster c1 and returns its address.
func startAgent(t *testing.T, tr *trio, lease string) (*lab.Process, string) {
	t.Helper()
	listen := ports.Addr(t)
	return tr.Client.MustStart(t, lab.Command{Dir: tr.dir, Argv: []string{
		lab.Build(t, "cmd/witness-agent"), "qdevice-proxy", "--grace-period", lease, "--listen", listen,
		"--witness", strings.Join(tr.Addrs(lab.QnetdPort), ","), "--ca", "ca/ca.crt", "--cert", "c1.crt", "--key", "c1.key",
	}}), listen
}

// TestProxyStops is the winner of a standing split behind a proxy that is killed,
// or stops in the middle of its work: its node must have cast a NACK before the
// other side is told ACK.
func TestProxyStops(t *testing.T) {
	for name, signal := range map[string]syscall.Signal{"killed": syscall.SIGKILL, "stopped": syscall.SIGSTOP} {
		t.Run(name, func(t *testing.T) {
			tr := newTrio(t, 1)
			config := identity(t, tr.ca, tr.dir, "c1")
			agent, listen := startAgent(t, tr, "2s")
			tr.waitServing()
			one, two := New("c1", 1, []uint32{1, 2}, listen), New("c1", 2, []uint32{1, 2}, tr.Addrs(lab.QnetdPort)...)
			two.TLS = config
			one.Heartbeat, two.Heartbeat = 4*time.Second, 4*time.Second
			casts := make(chan CastVote, 1000)
			one.OnVote = func(c CastVote) { casts <- c }
			running(t, one, two)
			lab.WaitFor(t, bound, "both nodes have the vote", casting([]*Device{one, two}, wire.ACK, wire.ACK))
			two.SetMembership(wire.RingID{NodeID: 2, Seq: 13}, 2)
			one.SetMembership(wire.RingID{NodeID: 1, Seq: 13}, 1)
			lab.WaitFor(t, bound, "node 1 alone has the vote", casting([]*Device{one, two}, wire.ACK, wire.NACK))
			for len(casts) > 0 {
				<-casts
			}
			agent.Signal(signal)
			start := time.Now()
			lab.WaitFor(t, bound, "node 2 has the vote", func() bool { return two.CurrentVote().Vote == wire.ACK })
			given := two.CurrentVote().At
			select {
			case c := <-casts:
				if c.Vote != wire.NACK || c.At.After(given) {
					t.Errorf("node 1 casts %v %v after node 2 was told ACK", c.Vote, c.At.Sub(given))
				}
				t.Logf("node 1 casts %v after %v, node 2 ACK after %v", c.Vote, c.At.Sub(start).Round(time.Millisecond), given.Sub(start).Round(time.Millisecond))
			default:
				t.Error("node 2 has the vote, and node 1 has not given it up")
			}
			if signal != syscall.SIGSTOP {
				return
			}
			agent.Signal(syscall.SIGCONT)
			lab.WaitFor(t, bound, "node 1 is connected again", func() bool { return one.SessionCount() == 2 && one.CurrentVote().Vote == wire.NACK })
			if got := two.CurrentVote().Vote; got != wire.ACK {
				t.Errorf("node 2, which has the vote, casts %v", got)
			}
		})
	}
}

// TestProxy is a lone survivor behind witness-agent: its peer is gone, it has
// the vote, and the witness that it talks to dies, again and again, of every
// witness and in both ways. It must not cast anything but ACK for a moment. The
// lease is longer than the default, for machines that are slow to elect a leader.
func TestProxy(t *testing.T) {
	tr := newTrio(t, 1)
	identity(t, tr.ca, tr.dir, "c1")
	agent, listen := startAgent(t, tr, "20s")
	survivor := New("c1", 2, []uint32{1, 2}, listen)
	survivor.SetMembership(wire.RingID{NodeID: 2, Seq: 13}, 2)
	casts := make(chan CastVote, 1000)
	survivor.OnVote = func(c CastVote) { casts <- c }
	running(t, survivor)
	lab.WaitFor(t, bound, "the survivor has the vote", func() bool { return survivor.CurrentVote().Vote == wire.ACK })
	for len(casts) > 0 {
		<-casts
	}

	for round := range 6 {
		var lost *lab.Node
		lab.WaitFor(t, bound, "a witness has the session", func() bool { lost = tr.holder(agent); return lost != nil })
		leads := lost == tr.WaitLeader(t)
		if round%2 == 0 {
			lost.Kill()
		} else {
			lost.Signal(syscall.SIGSTOP) // a black hole: its kernel still takes connections
		}
		start := time.Now()
		lab.WaitFor(t, bound, "another witness has the session", func() bool {
			now := tr.holder(agent)
			return now != nil && now != lost
		})
		t.Logf("round %d: the lost witness led: %t; moved after %v", round, leads, time.Since(start).Round(time.Millisecond))
		time.Sleep(time.Second) // for what a wrong move would bring about
		if round%2 == 0 {
			tr.Start(t, lost)
		} else {
			lost.Signal(syscall.SIGCONT)
		}
		tr.WaitLeader(t)
		tr.waitServing()
		for len(casts) > 0 {
			c := <-casts
			t.Errorf("round %d: the survivor cast %v: %s", round, c.Vote, c.Reason)
		}
		if survivor.SessionCount() != 1 {
			t.Fatalf("round %d: qdevice has noticed: %d sessions", round, survivor.SessionCount())
		}
	}

	// With no witness left the proxy is not one.
	tr.Kill()
	lab.WaitFor(t, bound, "the vote ends with the lease", func() bool { return survivor.CurrentVote().Vote == wire.NACK })
	tr.Start(t, tr.Nodes...)
	lab.WaitFor(t, bound, "the survivor has the vote again", func() bool { return survivor.CurrentVote().Vote == wire.ACK })
}
