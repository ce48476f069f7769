package corosync_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

var seedFlag = flag.Uint64("seed", 0, "play this seed only")

// TestVotesOfModelledClients simulates clusters whose clients behave like corosync-qdevice. Nodes
// lose contact with each other and with the witnesses, are killed, and return early or late.
// Messages are delayed in every queue, and the Raft leader changes. After every step, all clients
// that count an ACK must be in one partition. The test checks the clients' view, not the replicated
// state.
func TestVotesOfModelledClients(t *testing.T) {
	last := uint64(300)
	if testing.Short() {
		last = 100
	}
	moves := 0
	memlog.RunSeeds(t, *seedFlag, last, func(seed uint64) {
		sim := newSimulation(t, seed)
		sim.run()
		moves += int(sim.State().Cluster("lab").Epoch)
	})
	if *seedFlag == 0 && !t.Failed() && moves < int(last)*5 {
		t.Errorf("the vote moved only %d times in %d games: nothing was tested", moves, last)
	}
}

// simulation is one randomized run of a corosync cluster against the witnesses' state machine.
type simulation struct {
	*memlog.Log
	rng        *rand.Rand
	alg        vote.Algorithm
	keepActive bool // The clients request keep_active_partition.
	keepsACK   bool // The clients keep their ACK when they lose the witnesses.
	clients    []*modelClient
	ringSeq    uint64 // This is the sequence number of the next ring.
	conns      uint64
	trace      []func() string // Lines are formatted lazily, because few are ever printed.
}

// modelClient is one node with its qdevice.
type modelClient struct {
	id          uint32
	group       int       // Nodes in the same group can reach each other.
	ring        vote.Ring // This is the node's current corosync ring.
	members     []uint32
	countedVote vote.Vote // Corosync counts this vote for ring. None means that it is waiting.
	off         bool
	conn        *modelConn
	killed      bool         // The qdevice was killed, but corosync still counts its vote.
	oldConns    []*modelConn // The witnesses may still hold these abandoned connections.
}

// modelConn is one connection with the messages in flight on it.
type modelConn struct {
	conn        uint64
	op          uint64
	initialized bool // The client has received the reply to its INIT.
	dead        bool // The witnesses know that the connection has ended.
	toWitness   []corosync.QnetdOp
	toClient    []wireVote
	sentVoteSeq uint32 // This is the last vote that the witness has sent.
}

type wireVote struct {
	seq  uint32
	vote vote.Vote
	ring vote.Ring
}

// newSimulation creates a cluster of two to five nodes with a random algorithm and options.
func newSimulation(t *testing.T, seed uint64) *simulation {
	sc := scenario.New(t)
	sim := &simulation{Log: sc.Log, rng: rand.New(rand.NewPCG(seed, 7)), ringSeq: 8}
	n := 2 + sim.rng.IntN(4)
	sim.alg = []vote.Algorithm{vote.FFSplit, vote.FFSplit, vote.LMS}[sim.rng.IntN(3)]
	if n == 2 && sim.rng.IntN(5) == 0 {
		sim.alg = vote.TwoNodeLMS
	}
	waitForAll := []string{"", "no"}[sim.rng.IntN(2)]
	sim.keepsACK = sim.alg == vote.TwoNodeLMS || sim.alg == vote.LMS && waitForAll == ""
	for i := range n {
		sim.clients = append(sim.clients, &modelClient{id: uint32(i + 1)})
	}
	sc.Run("corosync devices=no lab=" + strings.Join([]string{"n1", "n2", "n3", "n4", "n5"}[:n], ",") +
		" wait_for_all=" + waitForAll)
	sim.keepActive = sim.rng.IntN(2) == 0
	sim.formRings()
	return sim
}

// run executes random steps and checks the invariant after each one. On failure, it logs the last
// steps.
func (sim *simulation) run() {
	defer func() {
		for _, line := range sim.trace[max(0, len(sim.trace)-60):] {
			if sim.T.Failed() {
				sim.T.Log(line())
			}
		}
	}()
	for i := 0; i < 1200 && !sim.T.Failed(); i++ {
		sim.randomStep()
		sim.checkSinglePartitionHasVote()
	}
	sim.checkConvergence()
}

// applyCommand advances the clock randomly, and applies the command after an encoding round trip.
func (sim *simulation) applyCommand(cmd entry.Command) witness.Result {
	sim.Advance(time.Duration(sim.rng.IntN(300)) * time.Millisecond)
	return sim.Do(memlog.RoundTripCommand(sim.T, cmd))
}

func (sim *simulation) tracef(format string, args ...any) {
	sim.trace = append(sim.trace, func() string { return fmt.Sprintf(format, args...) })
}

// formRings forms new corosync memberships from the current groups. Each node whose membership
// changes reports it, and counts no vote until it receives a new one.
func (sim *simulation) formRings() {
	for _, client := range sim.clients {
		var members []uint32
		for _, other := range sim.clients {
			if !client.off && !other.off && other.group == client.group {
				members = append(members, other.id)
			}
		}
		if client.off || slices.Equal(members, client.members) && client.ring.Seq != 0 {
			continue
		}
		client.members = members
		client.ring = vote.Ring{Node: members[0], Seq: sim.ringSeq}
		client.countedVote = vote.None
		sim.tracef("node %d: ring %s %v", client.id, client.ring, members)
		sim.sendMembership(client)
	}
	sim.ringSeq += 4
}

func (sim *simulation) sendMembership(client *modelClient) {
	if client.conn != nil && client.conn.initialized {
		sim.enqueueOp(client.conn, corosync.QnetdOp{
			Kind:        corosync.QnetdMembership,
			Ring:        client.ring,
			Nodes:       client.members,
			Heuristics:  vote.Heuristics(sim.rng.IntN(3)),
			LostContact: sim.rng.IntN(3) == 0,
		})
	}
}

func (sim *simulation) enqueueOp(conn *modelConn, op corosync.QnetdOp) {
	conn.toWitness = append(conn.toWitness, op)
}

// openConn opens a new connection and queues its INIT. The client must have abandoned any earlier
// connection.
func (sim *simulation) openConn(client *modelClient) {
	sim.conns++
	client.conn = &modelConn{conn: sim.conns}
	sim.tracef("node %d: connection %d", client.id, sim.conns)
	sim.enqueueOp(client.conn, corosync.QnetdOp{
		Kind:       corosync.QnetdInit,
		Algorithm:  sim.alg,
		TieBreaker: vote.TieBreaker{Mode: vote.TieLowest},
		Heartbeat:  8000,
		Ring:       client.ring,
		Addr:       fmt.Sprintf("10.0.0.%d:1", client.id),
	})
}

// sendInitialState queues the messages that a client sends after the reply to its INIT.
func (sim *simulation) sendInitialState(client *modelClient) {
	var all []uint32
	for _, other := range sim.clients {
		all = append(all, other.id)
	}
	sim.enqueueOp(client.conn, corosync.QnetdOp{Kind: corosync.QnetdOption, KeepActive: sim.keepActive})
	sim.enqueueOp(client.conn, corosync.QnetdOp{Kind: corosync.QnetdConfig, Nodes: all, Initial: true})
	client.conn.initialized = true
	sim.sendMembership(client)
}

// abandonConn ends a connection on the client's side. With ffsplit, the client casts a NACK. With
// 2nodelms, or lms with wait_for_all, it keeps its vote.
func (sim *simulation) abandonConn(client *modelClient) {
	if client.conn == nil {
		return
	}
	client.oldConns = append(client.oldConns, client.conn)
	client.conn = nil
	if !sim.keepsACK {
		client.countedVote = vote.NACK
	}
}

func (sim *simulation) randomClient() *modelClient {
	return sim.clients[sim.rng.IntN(len(sim.clients))]
}

// randomStep simulates one random event.
func (sim *simulation) randomStep() {
	client := sim.randomClient()
	switch sim.rng.IntN(30) {
	case 0: // The network between the nodes changes.
		groups := 1 + sim.rng.IntN(3)
		for _, other := range sim.clients {
			other.group = sim.rng.IntN(groups)
		}
		sim.tracef("groups change")
		sim.formRings()
	case 1: // The client ends its session gracefully.
		if conn := client.conn; conn != nil && sim.rng.IntN(2) == 0 {
			sim.tracef("node %d: closes", client.id)
			sim.abandonConn(client)
			sim.enqueueOp(conn, corosync.QnetdOp{Kind: corosync.QnetdDown, Cause: corosync.EndClosed})
		}
	case 2: // The client times out. The witnesses notice only by their own timeout.
		if client.conn != nil {
			sim.tracef("node %d: gives up", client.id)
			sim.abandonConn(client)
		}
	case 3: // The witness drops the connection, and the client notices later.
		if conn := client.conn; conn != nil && !conn.dead {
			sim.tracef("node %d: dropped", client.id)
			conn.toWitness = nil
			conn.toClient = nil
			sim.commitOp(client, conn, corosync.QnetdOp{Kind: corosync.QnetdDown, Cause: corosync.EndDropped})
		}
	case 4: // The qdevice is killed, and the kernel resets the connection.
		if conn := client.conn; conn != nil && sim.rng.IntN(2) == 0 {
			sim.tracef("node %d: qdevice killed", client.id)
			counts := client.countedVote
			sim.abandonConn(client)
			client.countedVote, client.killed = counts, true
			sim.enqueueOp(conn, corosync.QnetdOp{Kind: corosync.QnetdDown, Cause: corosync.EndBroken})
		}
	case 28: // Votequorum drops the vote of a killed qdevice after missing its polls.
		if client.killed {
			client.countedVote, client.killed = vote.None, false
		}
	case 29:
		if client.conn != nil && client.conn.initialized {
			sim.enqueueOp(client.conn, corosync.QnetdOp{
				Kind:       corosync.QnetdHeuristics,
				Heuristics: vote.Heuristics(1 + sim.rng.IntN(2)),
			})
		}
	case 5:
		sim.SetTerm(sim.Term() + 1)
	case 6: // The node loses power. The confirmation follows later.
		if !client.off && sim.rng.IntN(4) == 0 {
			sim.tracef("node %d: power loss", client.id)
			client.off = true
			client.countedVote = vote.None
			client.members = nil
			client.ring = vote.Ring{}
			if client.conn != nil {
				client.oldConns = append(client.oldConns, client.conn)
				client.conn = nil
			}
			sim.formRings()
		}
	case 7:
		if client.off && sim.State().Host(fmt.Sprintf("h-n%d", client.id)).Fenced {
			sim.tracef("node %d: boots", client.id)
			client.off, client.oldConns = false, nil
			sim.formRings()
		}
	case 8, 9:
		sim.expireSession(client)
	case 10:
		if client.off {
			sim.confirmOff(client)
		}
	case 11, 12, 13:
		if client.conn == nil && !client.off && !client.killed {
			sim.openConn(client)
		}
	case 14, 15, 16, 17, 18, 19, 20, 21, 22:
		sim.deliverOp(client)
	default:
		sim.deliverVotes(client)
	}
}

// deliverOp commits the oldest queued message of the client's connection, or sometimes of an
// abandoned connection.
func (sim *simulation) deliverOp(client *modelClient) {
	conn := client.conn
	if len(client.oldConns) > 0 && (conn == nil || sim.rng.IntN(3) == 0) {
		conn = client.oldConns[sim.rng.IntN(len(client.oldConns))]
	}
	if conn == nil || len(conn.toWitness) == 0 {
		return
	}
	op := conn.toWitness[0]
	conn.toWitness = conn.toWitness[1:]
	sim.commitOp(client, conn, op)
	if sim.rng.IntN(8) == 0 && op.Kind != corosync.QnetdInit {
		conn.op -= min(conn.op, 1)
		sim.commitOp(client, conn, op) // The entry is repeated, as after a change of leader.
	}
}

// commitOp numbers and applies one message, and lets the connection react to the reply.
func (sim *simulation) commitOp(client *modelClient, conn *modelConn, op corosync.QnetdOp) {
	if conn.dead {
		return
	}
	op.Cluster, op.Node, op.Conn = "lab", client.id, conn.conn
	if op.Kind != corosync.QnetdInit && op.Kind != corosync.QnetdDown {
		conn.op++
		op.Number = conn.op
	}
	res := sim.applyCommand(corosync.QnetdCmd{
		Owner: fmt.Sprintf("w%d", 1+conn.conn%3),
		Boot:  1,
		Ops:   []corosync.QnetdOp{op},
	})
	r := res.Qnetd[0]
	sim.tracef("  log %d: node %d connection %d %s %s %v: %v",
		sim.State().Index, client.id, conn.conn, op.Kind, op.Ring, op.Nodes, r)
	if r.SessionGone || r.Code != 0 || op.Kind == corosync.QnetdDown {
		conn.dead = true
	} else if op.Kind == corosync.QnetdInit && client.conn == conn {
		sim.sendInitialState(client)
	}
}

// deliverVotes moves votes toward the client. The witness sends the newest vote, and the client
// counts a vote only if it is for its current ring.
func (sim *simulation) deliverVotes(client *modelClient) {
	conn := client.conn
	if conn == nil {
		return
	}
	n := corosync.QuorumOf(sim.State().Cluster("lab")).Node(client.id)
	mine := n != nil && n.Session != nil && n.Session.Conn == conn.conn
	conn.dead = conn.dead || conn.initialized && !mine // The witness notices that the session has ended.
	if !conn.dead && mine && n.Session.VoteSeq > conn.sentVoteSeq {
		conn.sentVoteSeq = n.Session.VoteSeq
		conn.toClient = append(conn.toClient, wireVote{n.Session.VoteSeq, n.Session.Vote, n.Session.VoteRing})
	}
	if len(conn.toClient) > 0 && sim.rng.IntN(2) == 0 {
		v := conn.toClient[0]
		conn.toClient = conn.toClient[1:]
		if v.ring == client.ring {
			client.countedVote = v.vote
			sim.tracef("node %d: counts %s for %s", client.id, v.vote, v.ring)
		}
		if v.vote == vote.NACK {
			sim.enqueueOp(conn, corosync.QnetdOp{Kind: corosync.QnetdAnswered, VoteSeq: v.seq})
		}
		return
	}
	// The client notices that its connection has ended.
	if conn.dead && len(conn.toClient) == 0 && sim.rng.IntN(3) == 0 {
		sim.abandonConn(client)
	}
}

// expireSession simulates a timeout on the Raft leader, sometimes from an old term. A timeout never
// passes before the client has given up or has lost power.
func (sim *simulation) expireSession(client *modelClient) {
	ref := scenario.SessionRef(sim.State(), "lab", client.id)
	isConnected := client.conn != nil && client.conn.initialized
	if ref.Index == 0 || isConnected || client.killed {
		return // The client has not noticed anything yet, or still counts its vote.
	}
	term := sim.Term()
	if sim.rng.IntN(6) == 0 {
		term--
	}
	sim.tracef("  expire node %d in term %d of %d", client.id, term, sim.Term())
	sim.applyCommand(corosync.QnetdExpire{Items: []corosync.SessionRef{ref}, Term: term})
}

// checkSinglePartitionHasVote fails the test if clients in different rings count an ACK.
func (sim *simulation) checkSinglePartitionHasVote() {
	var holder *modelClient
	for _, client := range sim.clients {
		if client.countedVote != vote.ACK || client.off {
			continue
		}
		if holder != nil && holder.ring != client.ring {
			sim.T.Fatalf("nodes %d in ring %s and %d in ring %s both count an ACK (%s, sticky %t)",
				holder.id, holder.ring, client.id, client.ring, sim.alg, sim.keepsACK)
		}
		holder = client
	}
}

// checkConvergence heals the network and delivers all messages. All nodes must then have the vote.
func (sim *simulation) checkConvergence() {
	for _, client := range sim.clients {
		if client.off {
			sim.confirmOff(client)
			client.off, client.oldConns = false, nil
		}
		client.group = 0
	}
	sim.tracef("settle")
	sim.formRings()
	for range 400 {
		for _, client := range sim.clients {
			if client.conn != nil && client.conn.dead {
				sim.abandonConn(client)
			}
			if client.conn == nil {
				client.killed = false
				sim.openConn(client)
			}
			sim.deliverOp(client)
			sim.deliverVotes(client)
			sim.checkSinglePartitionHasVote()
		}
	}
	for _, client := range sim.clients {
		if client.countedVote != vote.ACK {
			sim.T.Fatalf("all nodes are together and connected, and node %d counts %s: %s", client.id,
				client.countedVote, witness.Evaluate(
					witness.View{State: sim.State(), Presence: host.Presence{Now: sim.Now()}}, "lab",
				).Summary)
		}
	}
}

// TestUnusedNodeIDsDoNotBlockConfiguredNodes checks that node IDs that are no longer used do not
// keep configured nodes from connecting.
func TestUnusedNodeIDsDoNotBlockConfiguredNodes(t *testing.T) {
	l := scenario.Play(t, "corosync cs=n1,n2 devices=no")
	cfg := l.Config()
	cfg.Clusters[0].Members = []cluster.MemberSpec{cfg.Clusters[0].Members[0], {Name: "n2", Host: "h-n2", NodeID: 900}}
	l.MustApply(witness.Configure{Config: cfg})
	send := func(node uint32, op corosync.QnetdOp) corosync.QnetdReply {
		op.Cluster, op.Node, op.Conn = "cs", node, uint64(node)
		return l.Do(corosync.QnetdCmd{Owner: "w1", Boot: 1, Ops: []corosync.QnetdOp{op}}).Qnetd[0]
	}
	hello := corosync.QnetdOp{Kind: corosync.QnetdInit, Algorithm: vote.FFSplit, Heartbeat: 8000}
	for node := uint32(1); node <= 200; node++ {
		if r := send(node, hello); r.SessionGone {
			t.Fatalf("node %d is refused: %s", node, r.Reason)
		}
		send(node, corosync.QnetdOp{Kind: corosync.QnetdDown, Cause: corosync.EndClosed})
	}
	if r := send(900, hello); r.SessionGone {
		t.Errorf("a configured node was refused: %s", r.Reason)
	}
	if n := len(corosync.QuorumOf(l.State().Cluster("cs")).Nodes); n > corosync.MaxQuorumNodes {
		t.Errorf("the state has %d nodes", n)
	}
}

// confirmOff has an operator confirm that a node is off, and applies the leader's decision.
func (sim *simulation) confirmOff(client *modelClient) {
	request := cluster.Request{
		Kind:   cluster.RequestConfirmOff,
		Host:   fmt.Sprintf("h-n%d", client.id),
		By:     "x",
		Reason: "y",
	}
	sim.applyCommand(cluster.RequestCmd{Request: request})
	presence := host.Presence{Now: sim.State().Now, Voters: []string{"w1"}, Alive: []string{"w1"}}
	if plan := witness.Decide(witness.View{State: sim.State(), Presence: presence}); plan != nil {
		sim.applyCommand(cluster.DecisionCmd{Decision: *plan})
	}
}
