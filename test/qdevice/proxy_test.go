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

// startAgent starts the qdevice proxy of witness-agent for cluster c1, with lease as its grace
// period. It returns the process and its address.
func startAgent(t *testing.T, env *witnessEnv, lease string) (*lab.Process, string) {
	t.Helper()
	listen := ports.Addr(t)
	return env.Client.MustStart(t, lab.Command{Dir: env.dir, Argv: []string{
		lab.Build(t, "cmd/witness-agent"),
		"qdevice-proxy",
		"--grace-period",
		lease,
		"--listen",
		listen,
		"--witness",
		strings.Join(env.Addrs(lab.QnetdPort), ","),
		"--ca",
		"ca/ca.crt",
		"--cert",
		"c1.crt",
		"--key",
		"c1.key",
	}}), listen
}

// TestProxyStops kills or freezes the proxy of the node that has won an ongoing split. That node
// must cast a NACK before the other side receives an ACK, or both sides would have quorum.
func TestProxyStops(t *testing.T) {
	for name, signal := range map[string]syscall.Signal{"killed": syscall.SIGKILL, "stopped": syscall.SIGSTOP} {
		t.Run(name, func(t *testing.T) {
			env := newWitnessEnv(t, 1)
			config := newClientTLSConfig(t, env.ca, env.dir, "c1")
			agent, listen := startAgent(t, env, "2s")
			env.waitServing()
			one, two := New("c1", 1, []uint32{1, 2}, listen), New("c1", 2, []uint32{1, 2}, env.Addrs(lab.QnetdPort)...)
			two.TLS = config
			one.Heartbeat, two.Heartbeat = 4*time.Second, 4*time.Second
			casts := make(chan CastVote, 1000)
			one.OnVote = func(c CastVote) { casts <- c }
			startDevices(t, one, two)
			lab.WaitFor(t, waitTimeout, "both nodes have the vote", votesAre([]*Device{one, two}, wire.ACK, wire.ACK))
			two.SetMembership(wire.RingID{NodeID: 2, Seq: 13}, 2)
			one.SetMembership(wire.RingID{NodeID: 1, Seq: 13}, 1)
			lab.WaitFor(t, waitTimeout, "node 1 alone has the vote", votesAre([]*Device{one, two}, wire.ACK, wire.NACK))
			for len(casts) > 0 {
				<-casts
			}
			agent.Signal(signal)
			start := time.Now()
			lab.WaitFor(t, waitTimeout, "node 2 has the vote", func() bool {
				return two.CurrentVote().Vote == wire.ACK
			})
			given := two.CurrentVote().At
			select {
			case c := <-casts:
				if c.Vote != wire.NACK || c.At.After(given) {
					t.Errorf("node 1 cast %v %v after node 2 received ACK, want an earlier NACK",
						c.Vote, c.At.Sub(given))
				}
				t.Logf("node 1 casts %v after %v, node 2 ACK after %v",
					c.Vote, c.At.Sub(start).Round(time.Millisecond), given.Sub(start).Round(time.Millisecond))
			default:
				t.Error("node 2 has the vote, and node 1 has not given it up")
			}
			if signal != syscall.SIGSTOP {
				return
			}
			agent.Signal(syscall.SIGCONT)
			lab.WaitFor(t, waitTimeout, "node 1 is connected again", func() bool {
				return one.SessionCount() == 2 && one.CurrentVote().Vote == wire.NACK
			})
			if got := two.CurrentVote().Vote; got != wire.ACK {
				t.Errorf("node 2, which has the vote, casts %v", got)
			}
		})
	}
}

// TestProxy runs the only surviving node of a cluster behind the qdevice proxy. The witness to
// which the proxy is connected is repeatedly killed or frozen, and the node must not lose its ACK
// even for a moment. The grace period is longer than the default, for machines that are slow to
// elect a Raft leader.
func TestProxy(t *testing.T) {
	env := newWitnessEnv(t, 1)
	newClientTLSConfig(t, env.ca, env.dir, "c1")
	agent, listen := startAgent(t, env, "20s")
	survivor := New("c1", 2, []uint32{1, 2}, listen)
	survivor.SetMembership(wire.RingID{NodeID: 2, Seq: 13}, 2)
	casts := make(chan CastVote, 1000)
	survivor.OnVote = func(c CastVote) { casts <- c }
	startDevices(t, survivor)
	lab.WaitFor(t, waitTimeout, "the survivor has the vote", func() bool {
		return survivor.CurrentVote().Vote == wire.ACK
	})
	for len(casts) > 0 {
		<-casts
	}

	for round := range 6 {
		var lost *lab.Node
		lab.WaitFor(t, waitTimeout, "a witness has the session", func() bool {
			lost = env.witnessConnectedTo(agent)
			return lost != nil
		})
		leads := lost == env.WaitLeader(t)
		if round%2 == 0 {
			lost.Kill()
		} else {
			// This is a black hole, because the kernel still accepts connections.
			lost.Signal(syscall.SIGSTOP)
		}
		start := time.Now()
		lab.WaitFor(t, waitTimeout, "another witness has the session", func() bool {
			now := env.witnessConnectedTo(agent)
			return now != nil && now != lost
		})
		t.Logf("round %d: the lost witness led: %t; moved after %v",
			round, leads, time.Since(start).Round(time.Millisecond))
		time.Sleep(time.Second) // This leaves time for the effects of a faulty move to appear.
		if round%2 == 0 {
			env.Start(t, lost)
		} else {
			lost.Signal(syscall.SIGCONT)
		}
		env.WaitLeader(t)
		env.waitServing()
		for len(casts) > 0 {
			c := <-casts
			t.Errorf("round %d: the survivor cast %v: %s", round, c.Vote, c.Reason)
		}
		if survivor.SessionCount() != 1 {
			t.Fatalf("round %d: qdevice has noticed: %d sessions", round, survivor.SessionCount())
		}
	}

	// Without any witness, the proxy must not keep the vote on its own.
	env.Kill()
	lab.WaitFor(t, waitTimeout, "the vote ends with the lease", func() bool {
		return survivor.CurrentVote().Vote == wire.NACK
	})
	env.Start(t, env.Nodes...)
	lab.WaitFor(t, waitTimeout, "the survivor has the vote again", func() bool {
		return survivor.CurrentVote().Vote == wire.ACK
	})
}
