package daemon

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/agent/qdevice/client"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/host"
)

// startQuorumDevice starts three witnesses that serve one two-node corosync cluster without TLS.
func startQuorumDevice(t *testing.T) *testCluster {
	b := startTestCluster(t)
	b.eventually("the cluster is configured", func() error {
		_, err := b.nodes[0].node.Propose(t.Context(), witness.Configure{By: "test", Config: witness.Config{
			Hosts: []host.Host{
				{Name: "h1", Addresses: []string{"127.0.0.1"}},
				{Name: "h2", Addresses: []string{"127.0.0.2"}},
			},
			Clusters: []cluster.ClusterSpec{{
				Name: "lab",
				Kind: corosync.Name,
				Members: []cluster.MemberSpec{
					{Name: "n1", Host: "h1", NodeID: 1}, {Name: "n2", Host: "h2", NodeID: 2},
				},
				CorosyncSpec: cluster.CorosyncSpec{CorosyncClusterName: "labcluster"},
			}},
		}})
		return err
	})
	return b
}

// qdeviceClient simulates corosync-qdevice on one node, and records the votes that it receives.
type qdeviceClient struct {
	cluster *testCluster
	id      uint32
	conn    *client.Conn
	mu      sync.Mutex
	ring    wire.RingID
	vote    wire.Vote
	seen    []string // The votes in the order of their arrival.
	endErr  error
}

const heartbeatMillis = 1000

// connectQdevice opens a session for the corosync node id on one witness, and reports the given
// ring and members.
func (b *testCluster) connectQdevice(id uint32, witnessIndex int, ring wire.RingID, members ...uint32) *qdeviceClient {
	b.Helper()
	v := &qdeviceClient{cluster: b, id: id, ring: ring}
	b.eventually(fmt.Sprintf("node %d connects to %s", id, witnessName(witnessIndex)), func() error {
		fromItsHost := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(id))}}
		nc, err := fromItsHost.Dial("tcp", b.nodes[witnessIndex].QnetdAddr)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(b.Context(), 10*time.Second)
		defer cancel()
		conn, err := client.Handshake(ctx, nc, "labcluster", nil, 1)
		if err != nil {
			return err
		}
		if _, err := conn.Init(ctx, wire.Init{
			Messages:    wire.Types(),
			Options:     wire.Options(),
			NodeID:      id,
			Algorithm:   wire.AlgorithmFFSplit,
			HeartbeatMS: heartbeatMillis,
			TieBreaker:  wire.TieBreaker{Mode: wire.TieLowest},
			Ring:        ring,
		}); err != nil {
			_ = conn.Close()
			return err
		}
		v.conn = conn
		return nil
	})
	b.Cleanup(func() { _ = v.conn.Close() })
	v.send(wire.NodeList{Seq: v.conn.NextSeq(), List: wire.ListInitialConfig, Nodes: nodeInfos(1, 2)})
	v.sendMembership(ring, members...)
	go v.receiveVotes()
	go v.sendHeartbeats()
	return v
}

func nodeInfos(ids ...uint32) []wire.NodeInfo {
	var out []wire.NodeInfo
	for _, id := range ids {
		out = append(out, wire.NodeInfo{NodeID: id})
	}
	return out
}

// send sends a message. A failure is recorded as the end of the session.
func (v *qdeviceClient) send(m wire.Message) {
	if err := v.conn.Send(m); err != nil {
		v.mu.Lock()
		v.endErr = err
		v.mu.Unlock()
	}
}

// sendMembership reports a new corosync ring with its members. The client then waits for a new
// vote.
func (v *qdeviceClient) sendMembership(ring wire.RingID, members ...uint32) {
	v.mu.Lock()
	v.ring, v.vote = ring, wire.WaitForReply
	v.mu.Unlock()
	v.send(wire.NodeList{Seq: v.conn.NextSeq(), List: wire.ListMembership, Ring: ring, Nodes: nodeInfos(members...)})
}

// receiveVotes records the votes for the current ring and acknowledges all votes, until the
// connection fails.
func (v *qdeviceClient) receiveVotes() {
	for {
		m, err := v.conn.Receive()
		v.mu.Lock()
		if m, is := m.(wire.VoteInfo); is {
			if m.Ring == v.ring {
				v.vote = m.Vote
				v.seen = append(v.seen, m.Vote.String())
			}
			go v.send(wire.VoteInfoReply{Seq: m.Seq})
		}
		if err != nil {
			v.endErr, v.vote = err, wire.NACK // With ffsplit, a disconnected client loses its vote.
			v.mu.Unlock()
			return
		}
		v.mu.Unlock()
	}
}

func (v *qdeviceClient) sendHeartbeats() {
	for seq := uint32(1); v.cluster.Context().Err() == nil; seq++ {
		if v.conn.Send(wire.NewEchoRequest(seq)) != nil {
			return
		}
		time.Sleep(heartbeatMillis * time.Millisecond)
	}
}

// expectVote returns a check that fails unless the current vote of the client is want.
func (v *qdeviceClient) expectVote(want wire.Vote) func() error {
	return func() error {
		v.mu.Lock()
		defer v.mu.Unlock()
		return errorUnless(v.vote == want, "node", v.id, "counts", v.vote, "after", v.seen, v.endErr)
	}
}

// checkSessionEnded returns an error while the session is still open.
func (v *qdeviceClient) checkSessionEnded() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return errorUnless(v.endErr != nil, "the session lives of node", v.id)
}

func TestQnetdSplit(t *testing.T) {
	t.Parallel()
	b := startQuorumDevice(t)
	both := wire.RingID{NodeID: 1, Seq: 9}
	one, two := b.connectQdevice(1, 0, both, 1, 2), b.connectQdevice(2, 1, both, 1, 2)
	b.eventually("both nodes have the vote", one.expectVote(wire.ACK))
	b.eventually("both nodes have the vote", two.expectVote(wire.ACK))

	start := time.Now()
	two.sendMembership(wire.RingID{NodeID: 2, Seq: 13}, 2)
	one.sendMembership(wire.RingID{NodeID: 1, Seq: 13}, 1)
	b.eventually("the winner has the vote", one.expectVote(wire.ACK))
	t.Logf("decided after %s", time.Since(start))
	if err := two.expectVote(wire.NACK)(); err != nil {
		t.Errorf("the winner has the vote, but %v", err)
	}
	s := b.nodes[0].node.State().Cluster("lab")
	if s.Primary != "n1" || s.Epoch != 2 {
		t.Errorf("got primary %q with epoch %d, want n1 with 2", s.Primary, s.Epoch)
	}

	// A session moves to another witness: the vote stays where it is.
	again := b.connectQdevice(1, 2, wire.RingID{NodeID: 1, Seq: 13}, 1)
	b.eventually("the node has its vote again", again.expectVote(wire.ACK))
	b.eventually("its old connection ends", one.checkSessionEnded)
	if c := b.nodes[2].node.State().Cluster("lab"); c.Primary != "n1" || c.Epoch != 2 {
		t.Errorf("after the move: got primary %q with epoch %d, want n1 with 2", c.Primary, c.Epoch)
	}

	// The winner disconnects. The vote moves only after the winner has certainly stopped using it.
	quiet := time.Now()
	_ = again.conn.Close()
	b.eventually("the vote moves to the other node", two.expectVote(wire.ACK))
	t.Logf("moved %s after the end of the connection", time.Since(quiet))
}

func TestQnetdLeaderChange(t *testing.T) {
	t.Parallel()
	b := startQuorumDevice(t)
	both := wire.RingID{NodeID: 1, Seq: 9}
	leader := b.waitForLeader()
	one, two := b.connectQdevice(1, (leader+1)%3, both, 1, 2), b.connectQdevice(2, (leader+2)%3, both, 1, 2)
	b.eventually("both nodes have the vote", one.expectVote(wire.ACK))
	b.eventually("both nodes have the vote", two.expectVote(wire.ACK))
	b.stop[leader]()
	waitFor(t, "another one leads", func() bool {
		return b.nodes[(leader+1)%3].node.IsLeader() || b.nodes[(leader+2)%3].node.IsLeader()
	})
	two.sendMembership(wire.RingID{NodeID: 2, Seq: 13}, 2)
	one.sendMembership(wire.RingID{NodeID: 1, Seq: 13}, 1)
	b.eventually("the winner has the vote", one.expectVote(wire.ACK))
	if one.checkSessionEnded() == nil || two.checkSessionEnded() == nil {
		t.Errorf("a leader change broke a session: %v %v", one.endErr, two.endErr)
	}
}
