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

// singleNode is an in-memory Raft log with one witness.
type singleNode struct {
	*memlog.Node
	// replyDelay is the time in nanoseconds between applying a proposal and replying to it.
	replyDelay atomic.Int64
}

// newSingleNode returns a log with the cluster "lab" of nodes 1 and 2, which corosync calls
// "labcluster".
func newSingleNode(t *testing.T) *singleNode {
	n := &singleNode{Node: memlog.New()}
	must.Get(n.Propose(t.Context(), witness.Configure{By: "test", Config: witness.Config{
		Hosts: []host.Host{
			{Name: "h1", Addresses: []string{"10.0.0.1"}},
			{Name: "h2", Addresses: []string{"10.0.0.2"}},
		},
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

func (n *singleNode) quorumState() *corosync.Quorum {
	return corosync.QuorumOf(n.State().Cluster("lab"))
}

// waitForSessionEnd waits until the session of node 1 has ended, and returns that node.
func (n *singleNode) waitForSessionEnd(t *testing.T) *corosync.QuorumNode {
	t.Helper()
	waitUntil(t, "its session is over", func() bool { return n.quorumState().Node(1).Session == nil })
	return n.quorumState().Node(1)
}

// Propose applies the command at once, and delays the reply by replyDelay.
func (n *singleNode) Propose(ctx context.Context, c entry.Command) (witness.Result, error) {
	defer time.Sleep(time.Duration(n.replyDelay.Load()))
	return n.Node.Propose(ctx, c)
}

// setLeading makes the witness the leader of a new term, or leaves the log without a leader.
func (n *singleNode) setLeading(on bool) {
	if !on {
		n.SetLeader("")
		return
	}
	n.SetLeader("w1")
	_, _ = n.Apply(entry.Noop{})
}

// startServer runs a server on the loopback interface, and waits until it accepts connections. The
// function edit, if not nil, can change the server before it starts.
func startServer(t *testing.T, edit func(*Server)) (*Server, *singleNode) {
	t.Helper()
	n := newSingleNode(t)
	s := &Server{
		Listen:         "127.0.0.1:0",
		Node:           n,
		Log:            slog.New(slog.DiscardHandler),
		TLS:            TLS{Mode: TLSOff},
		ContactTimeout: 2 * time.Second,
	}
	if edit != nil {
		edit(s)
	}
	must.NoError(t, s.Open())
	n.SetCallHandler(func(ctx context.Context, _ string, req []byte) ([]byte, error) {
		return s.HandleAlive(ctx, "w1", req)
	})
	must.Run(t, s.Run)
	waitUntil(t, "the port is open", func() bool { return probePort(s) == nil })
	return s, n
}

// probePort returns an error if the server does not accept a TCP connection.
func probePort(s *Server) error {
	c, err := net.Dial("tcp", s.Addr())
	if err == nil {
		_ = c.Close()
	}
	return err
}

// waitUntil polls ok until it returns true, and fails the test after a minute. That is enough even
// on a very busy machine.
func waitUntil(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		if ok() {
			return
		}
	}
	t.Fatalf("not within a minute: %s", what)
}

// testClient is a client that can send arbitrary messages and bytes.
type testClient struct {
	t    *testing.T
	conn net.Conn
	r    *wire.Reader
}

func dialServer(t *testing.T, s *Server) *testClient {
	t.Helper()
	c := must.Get(net.Dial("tcp", s.Addr()))(t)
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	return &testClient{t: t, conn: c, r: wire.NewReader(c, wire.MaxMessage)}
}

func (p *testClient) sendRaw(b ...byte) *testClient {
	p.t.Helper()
	must.Get(p.conn.Write(b))(p.t)
	return p
}

func (p *testClient) send(ms ...wire.Message) *testClient {
	p.t.Helper()
	for _, m := range ms {
		p.sendRaw(must.Get(wire.Append(nil, m))(p.t)...)
	}
	return p
}

// receive returns the next message, or nil at the end of the connection.
func (p *testClient) receive() wire.Message {
	p.t.Helper()
	f, err := p.r.Next()
	if err != nil {
		var ne net.Error
		if errors.As(err, &ne) && ne.Timeout() {
			p.t.Fatal("the server sent nothing for a minute")
		}
		return nil
	}
	return must.Get(wire.Decode(f))(p.t)
}

// expectClose waits for the end of the connection. It fails the test on SERVER_ERROR, which would
// make a real client exit permanently.
func (p *testClient) expectClose() {
	p.t.Helper()
	for m := p.receive(); m != nil; m = p.receive() {
		if e, ok := m.(wire.ServerError); ok {
			p.t.Errorf("the server returned the unexpected error %v", e.Code)
		}
	}
}

// expectACK waits for the next vote, which must be an ACK because the node is alone.
func (p *testClient) expectACK() {
	p.t.Helper()
	if m := receiveUntil[wire.VoteInfo](p); m.Vote != wire.ACK {
		p.t.Fatalf("a single node received %v, want ACK", m.Vote)
	}
}

// receiveUntil discards messages until one of type M arrives, and returns that message.
func receiveUntil[M wire.Message](p *testClient) M {
	p.t.Helper()
	for {
		switch m := p.receive().(type) {
		case M:
			return m
		case nil:
			p.t.Fatalf("the connection ended; a %T was to come", *new(M))
		}
	}
}

func preinitMessage() wire.Message { return wire.Preinit{Seq: 1, Cluster: "labcluster"} }

func initMessage(node uint32) wire.Init {
	return wire.Init{
		Seq:         2,
		Messages:    wire.Types(),
		Options:     wire.Options(),
		NodeID:      node,
		Algorithm:   wire.AlgorithmFFSplit,
		HeartbeatMS: 8000,
		TieBreaker:  wire.TieBreaker{Mode: wire.TieLowest},
		Ring:        wire.RingID{NodeID: 1, Seq: 9},
	}
}

// connectNode establishes a session for a node with PREINIT and INIT.
func connectNode(t *testing.T, s *Server, node uint32) *testClient {
	t.Helper()
	p := dialServer(t, s).send(preinitMessage(), initMessage(node))
	receiveUntil[wire.PreinitReply](p)
	if r := receiveUntil[wire.InitReply](p); r.Code != wire.NoError {
		t.Fatalf("INIT of node %d: %v", node, r.Code)
	}
	return p
}

func membershipList(seq uint32, ring wire.RingID, ids ...uint32) wire.NodeList {
	l := wire.NodeList{Seq: seq, List: wire.ListMembership, Ring: ring}
	for _, id := range ids {
		l.Nodes = append(l.Nodes, wire.NodeInfo{NodeID: id})
	}
	return l
}

func configList(seq uint32) wire.NodeList {
	return wire.NodeList{Seq: seq, List: wire.ListInitialConfig, Nodes: []wire.NodeInfo{{NodeID: 1}, {NodeID: 2}}}
}
