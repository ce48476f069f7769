package qnetd

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// soleNode is a log of one witness.
type soleNode struct {
	*memlog.Node
	late atomic.Int64 // nanoseconds between a new state and the answer to who proposed it
}

// newSoleNode knows the cluster "lab" of nodes 1 and 2, which corosync calls "labcluster".
func newSoleNode(t *testing.T) *soleNode {
	n := &soleNode{Node: memlog.New()}
	must.Get(n.Propose(t.Context(), witness.Configure{By: "test", Config: witness.Config{
		Hosts: []host.Host{{Name: "h1", Addresses: []string{"10.0.0.1"}}, {Name: "h2", Addresses: []string{"10.0.0.2"}}},
		Clusters: []cluster.ClusterSpec{{
			Name: "lab",
			Kind: corosync.Name,
			Members: []cluster.MemberSpec{
				{Name: "n1", Host: "h1", NodeID: 1}, {Name: "n2", Host: "h2", NodeID: 2},
			},
			CorosyncSpec: cluster.CorosyncSpec{CorosyncClusterName: "labcluster"},
		}},
	}}))(t)
	return n
}

func (n *soleNode) quorum() *corosync.Quorum { return corosync.QuorumOf(n.State().Cluster("lab")) }

// ended waits until the session of node 1 is over, and returns the node.
func (n *soleNode) ended(t *testing.T) *corosync.QuorumNode {
	t.Helper()
	until(t, "its session is over", func() bool { return n.quorum().Node(1).Session == nil })
	return n.quorum().Node(1)
}

func (n *soleNode) Propose(ctx context.Context, c entry.Command) (witness.Result, error) {
	defer time.Sleep(time.Duration(n.late.Load()))
	return n.Node.Propose(ctx, c)
}

// lead makes the witness the leader of a new term, or of none.
func (n *soleNode) lead(on bool) {
	if !on {
		n.SetLeader("")
		return
	}
	n.SetLeader("w1")
	_, _ = n.Apply(entry.Noop{})
}

// serve runs a server on loopback.
func serve(t *testing.T, edit func(*Server)) (*Server, *soleNode) {
	t.Helper()
	n := newSoleNode(t)
	s := &Server{Listen: "127.0.0.1:0", Node: n, Log: slog.New(slog.DiscardHandler), TLS: TLS{Mode: TLSOff}, ContactTimeout: 2 * time.Second}
	if edit != nil {
		edit(s)
	}
	must.NoError(t, s.Open())
	n.SetCallHandler(func(ctx context.Context, _ string, req []byte) ([]byte, error) { return s.HandleAlive(ctx, "w1", req) })
	must.Run(t, s.Run)
	until(t, "the port is open", func() bool { return knock(s) == nil })
	return s, n
}

func knock(s *Server) error {
	c, err := net.Dial("tcp", s.Addr())
	if err == nil {
		_ = c.Close()
	}
	return err
}

// until waits for something; a minute is enough on the busiest machine.
func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		if ok() {
			return
		}
	}
	t.Fatalf("not within a minute: %s", what)
}

// peer is a client that says what it likes.
type peer struct {
	t    *testing.T
	conn net.Conn
	r    *wire.Reader
}

func dial(t *testing.T, s *Server) *peer {
	t.Helper()
	c := must.Get(net.Dial("tcp", s.Addr()))(t)
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	return &peer{t: t, conn: c, r: wire.NewReader(c, wire.MaxMessage)}
}

func (p *peer) raw(b ...byte) *peer {
	p.t.Helper()
	must.Get(p.conn.Write(b))(p.t)
	return p
}

func (p *peer) say(ms ...wire.Message) *peer {
	p.t.Helper()
	for _, m := range ms {
		p.raw(must.Get(wire.Append(nil, m))(p.t)...)
	}
	return p
}

// hear returns the next message, or nil at the end of the connection.
func (p *peer) hear() wire.Message {
	p.t.Helper()
	f, err := p.r.Next()
	if err != nil {
		var ne net.Error
		if errors.As(err, &ne) && ne.Timeout() {
			p.t.Fatal("the server says nothing for a minute")
		}
		return nil
	}
	return must.Get(wire.Decode(f))(p.t)
}

// cutOff waits for the end of the connection. A SERVER_ERROR would make the client exit for good.
func (p *peer) cutOff() {
	p.t.Helper()
	for m := p.hear(); m != nil; m = p.hear() {
		if e, ok := m.(wire.ServerError); ok {
			p.t.Errorf("the server says %v", e.Code)
		}
	}
}

// voted waits for the vote of a node that is alone.
func (p *peer) voted() {
	p.t.Helper()
	if m := hearUntil[wire.VoteInfo](p); m.Vote != wire.ACK {
		p.t.Fatalf("a lone node is told %v", m.Vote)
	}
}

// hearUntil drops messages until one of a type comes.
func hearUntil[M wire.Message](p *peer) M {
	p.t.Helper()
	for {
		switch m := p.hear().(type) {
		case M:
			return m
		case nil:
			p.t.Fatalf("the connection ended; a %T was to come", *new(M))
		}
	}
}

func preinit() wire.Message { return wire.Preinit{Seq: 1, Cluster: "labcluster"} }

func initOf(node uint32) wire.Init {
	return wire.Init{
		Seq: 2, Messages: wire.Types(), Options: wire.Options(), NodeID: node, Algorithm: wire.AlgorithmFFSplit, HeartbeatMS: 8000,
		TieBreaker: wire.TieBreaker{Mode: wire.TieLowest}, Ring: wire.RingID{NodeID: 1, Seq: 9},
	}
}

// join makes a whole session of a node.
func join(t *testing.T, s *Server, node uint32) *peer {
	t.Helper()
	p := dial(t, s).say(preinit(), initOf(node))
	hearUntil[wire.PreinitReply](p)
	if r := hearUntil[wire.InitReply](p); r.Code != wire.NoError {
		t.Fatalf("INIT of node %d: %v", node, r.Code)
	}
	return p
}

func members(seq uint32, ring wire.RingID, ids ...uint32) wire.NodeList {
	l := wire.NodeList{Seq: seq, List: wire.ListMembership, Ring: ring}
	for _, id := range ids {
		l.Nodes = append(l.Nodes, wire.NodeInfo{NodeID: id})
	}
	return l
}

func config(seq uint32) wire.NodeList {
	return wire.NodeList{Seq: seq, List: wire.ListInitialConfig, Nodes: []wire.NodeInfo{{NodeID: 1}, {NodeID: 2}}}
}
