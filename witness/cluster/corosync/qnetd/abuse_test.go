package qnetd

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/witness"
)

// A list that no cluster has is refused before it gets into an entry: many of them
// together would be too long for the log, and the messages of other clusters that
// happen to be in the same entry would be lost with them.
func TestLongListsStayOutOfTheLog(t *testing.T) {
	s, n := serve(t, nil)
	for _, list := range []wire.ListType{wire.ListInitialConfig, wire.ListMembership, wire.ListQuorum} {
		p := join(t, s, 1)
		long := wire.NodeList{Seq: 3, List: list, Ring: wire.RingID{NodeID: 1, Seq: 9}}
		for id := range uint32(1500) {
			long.Nodes = append(long.Nodes, wire.NodeInfo{NodeID: 4e9 + id, State: wire.NodeLeaving})
		}
		p.say(long)
		for m := p.hear(); m != nil; m = p.hear() {
			if _, ok := m.(wire.ServerError); ok {
				break
			}
			if _, ok := m.(wire.NodeListReply); ok {
				t.Errorf("list %d of 1,500 nodes is taken", list)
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

// A client whose INIT was refused has no session: it must not keep a place that
// others need, however lively it is.
func TestRefusedInitKeepsNoPlace(t *testing.T) {
	t.Parallel()
	s, _ := serve(t, nil)
	join(t, s, 1)
	p := dial(t, s)
	other := initOf(2)
	other.TieBreaker.Mode = wire.TieHighest
	p.say(preinit(), other)
	if r := hearUntil[wire.InitReply](p); r.Code != wire.TieBreakerDiffersFromOtherNodes {
		t.Fatalf("INIT is answered %v", r.Code)
	}
	if m := p.hear(); m != nil {
		t.Errorf("after that comes %v", m)
	}
	until(t, "it is forgotten", func() bool { return len(s.list()) == 1 })
}

// A reset may come from a firewall on the way, of which the client knows nothing:
// it counts its ACK until it gives up by itself.
func TestResetProvesNothing(t *testing.T) {
	s, n := serve(t, nil)
	p := join(t, s, 1)
	p.say(config(3), members(4, wire.RingID{NodeID: 1, Seq: 9}, 1))
	p.voted()
	_ = p.conn.(*net.TCPConn).SetLinger(0)
	_ = p.conn.Close()
	if g := n.ended(t).SessionEnd; g == nil || g.ACKLifetime() < 2*8*time.Second {
		t.Errorf("its vote is taken for void too early: %+v", g)
	}
}

// A node that asks too much is cut off, and the echoes of the others are answered.
func TestTooManyMessages(t *testing.T) {
	s, _ := serve(t, func(s *Server) { s.pace.Rate, s.pace.Burst = 0.001, 3 })
	calm, wild := join(t, s, 1), join(t, s, 2)
	hearUntil[wire.NodeListReply](wild.say(config(3)))
	if m := wild.say(config(4)).hear(); m != nil {
		t.Errorf("beyond the budget of its connection it gets %v", m)
	}
	hearUntil[wire.EchoReply](calm.say(wire.NewEchoRequest(1)))
}

type refusals struct{ atomic.Int32 }

func (r *refusals) RecordRejection(_, _, _ string) { r.Add(1) }
func (*refusals) RecordError(error) bool           { return false }

// Neither messages nor new sessions of a host beyond its budget get into the log, and the witness owns up to both.
func TestHostBeyondItsBudget(t *testing.T) {
	var told refusals
	s, _ := serve(t, func(s *Server) { s.Overload, s.entries.Rate, s.entries.Burst = &told, 0.001, 1 })
	first := join(t, s, 1)
	second := dial(t, s).say(preinit())
	second.hear()
	if a, b := first.say(config(3)).hear(), second.say(initOf(2)).hear(); a != nil || b != nil || told.Load() != 2 {
		t.Errorf("answers %v and %v, %d turned away", a, b, told.Load())
	}
}
