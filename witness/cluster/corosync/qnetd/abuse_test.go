package qnetd

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/witness"
)

// An oversized node list is refused before it enters the Raft log. Many such lists would make an
// entry too large, and the messages of other clusters in the same entry would be lost.
func TestLongListsStayOutOfTheLog(t *testing.T) {
	s, n := startServer(t, nil)
	for _, list := range []wire.ListType{wire.ListInitialConfig, wire.ListMembership, wire.ListQuorum} {
		p := connectNode(t, s, 1)
		long := wire.NodeList{Seq: 3, List: list, Ring: wire.RingID{NodeID: 1, Seq: 9}}
		for id := range uint32(1500) {
			long.Nodes = append(long.Nodes, wire.NodeInfo{NodeID: 4e9 + id, State: wire.NodeLeaving})
		}
		p.send(long)
		for m := p.receive(); m != nil; m = p.receive() {
			if _, ok := m.(wire.ServerError); ok {
				break
			}
			if _, ok := m.(wire.NodeListReply); ok {
				t.Errorf("list %d of 1,500 nodes was accepted, want it refused", list)
				break
			}
		}
		_ = p.conn.Close()
	}
	for _, e := range n.Entries() {
		if raw, err := witness.EncodeCommand(e.Cmd, e.Stamp); err != nil || len(raw) > 4096 {
			t.Errorf("an entry has %d bytes: %v", len(raw), err)
		}
	}
}

// A client whose INIT was refused has no session, and must not keep a connection slot, even if it
// stays active.
func TestRefusedInitKeepsNoConnectionSlot(t *testing.T) {
	t.Parallel()
	s, _ := startServer(t, nil)
	connectNode(t, s, 1)
	p := dialServer(t, s)
	other := initMessage(2)
	other.TieBreaker.Mode = wire.TieHighest
	p.send(preinitMessage(), other)
	if r := receiveUntil[wire.InitReply](p); r.Code != wire.TieBreakerDiffersFromOtherNodes {
		t.Fatalf("INIT is answered %v", r.Code)
	}
	if m := p.receive(); m != nil {
		t.Errorf("after that comes %v", m)
	}
	waitUntil(t, "it is forgotten", func() bool { return len(s.listSessions()) == 1 })
}

// A TCP reset may come from a firewall without the client's knowledge. The client then counts its
// ACK until its own timeout, so the witnesses must wait that long.
func TestTCPResetDoesNotShortenTheSessionTimeout(t *testing.T) {
	s, n := startServer(t, nil)
	p := connectNode(t, s, 1)
	p.send(configList(3), membershipList(4, wire.RingID{NodeID: 1, Seq: 9}, 1))
	p.expectACK()
	_ = p.conn.(*net.TCPConn).SetLinger(0)
	_ = p.conn.Close()
	if g := n.waitForSessionEnd(t).SessionEnd; g == nil || g.ACKLifetime() < 2*8*time.Second {
		t.Errorf("the vote of the node expires too early: %+v", g)
	}
}

// A node that exceeds the message rate is disconnected, and other nodes still get echo replies.
func TestTooManyMessages(t *testing.T) {
	s, _ := startServer(t, func(s *Server) { s.messageLimiter.Rate, s.messageLimiter.Burst = 0.001, 3 })
	normal, flooding := connectNode(t, s, 1), connectNode(t, s, 2)
	receiveUntil[wire.NodeListReply](flooding.send(configList(3)))
	if m := flooding.send(configList(4)).receive(); m != nil {
		t.Errorf("beyond the budget of its connection it gets %v", m)
	}
	receiveUntil[wire.EchoReply](normal.send(wire.NewEchoRequest(1)))
}

type rejectionCounter struct{ atomic.Int32 }

func (r *rejectionCounter) RecordRejection(_, _, _ string) { r.Add(1) }
func (*rejectionCounter) RecordError(error) bool           { return false }

// Neither the messages nor the new sessions of a host over its rate limit enter the Raft log, and
// the witness records both rejections.
func TestHostOverRateLimit(t *testing.T) {
	var rejections rejectionCounter
	s, _ := startServer(t, func(s *Server) {
		s.Overload, s.logLimiter.Rate, s.logLimiter.Burst = &rejections, 0.001, 1
	})
	first := connectNode(t, s, 1)
	second := dialServer(t, s).send(preinitMessage())
	second.receive()
	a := first.send(configList(3)).receive()
	b := second.send(initMessage(2)).receive()
	if a != nil || b != nil || rejections.Load() != 2 {
		t.Errorf("answers %v and %v, %d turned away", a, b, rejections.Load())
	}
}
