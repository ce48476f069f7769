package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/host"
)

// These are the timings of the simulated corosync quorum device. They are shorter than those in
// witness/cluster/corosync/qnetd, so that more happens in each run.
const (
	qdeviceHeartbeat     = 2 * time.Second
	leaderContactTimeout = 4*electionTimeout + time.Second
	aliveReportInterval  = time.Second
	batchTimeout         = 10 * time.Second
	proposeRetryInterval = 3 * time.Second
)

// corosyncCluster models a corosync cluster, and the votes that its nodes really count. The nodes
// that can communicate form a ring. The witnesses act as the quorum device, and must give their
// vote (an ACK) to at most one ring.
type corosyncCluster struct {
	w            *world
	name         string
	algorithm    vote.Algorithm
	keepsACK     bool // Clients keep their ACK when they lose the witnesses.
	nodes        []*qdevice
	ringSeq      uint64
	groupsSince  time.Duration // When the network last changed the groups of connected nodes.
	groups       [][]uint32    // The result of connectedGroup for each node.
	formingUntil time.Duration // The nodes are adopting a new ring until this time.
}

// setUpCorosync creates a corosync cluster of two to four nodes with a random algorithm, and
// returns its configuration.
func (w *world) setUpCorosync() witness.Config {
	c := &corosyncCluster{w: w, name: "lab", algorithm: pick(w, vote.FFSplit, vote.FFSplit, vote.LMS), ringSeq: 1}
	spec := cluster.ClusterSpec{
		Name:         c.name,
		Kind:         corosync.Name,
		CorosyncSpec: cluster.CorosyncSpec{WaitForAll: pick(w, "", "no")},
	}
	n := pick(w, 2, 2, 3, 4)
	if n == 2 && w.oneIn(6) {
		c.algorithm = vote.TwoNodeLMS
	}
	c.keepsACK = c.algorithm == vote.TwoNodeLMS || c.algorithm == vote.LMS && spec.WaitForAll == ""
	var cfg witness.Config
	for i := range n {
		d := &qdevice{w: w, cluster: c, id: uint32(i + 1), place: len(w.witnesses) + i}
		c.nodes = append(c.nodes, d)
		name := fmt.Sprintf("h%d", i+1)
		cfg.Hosts = append(cfg.Hosts, host.Host{Name: name, Addresses: []string{fmt.Sprintf("10.1.0.%d", i+1)}})
		spec.Members = append(spec.Members, cluster.MemberSpec{Name: fmt.Sprintf("n%d", i+1), Host: name, NodeID: d.id})
	}
	cfg.Clusters = []cluster.ClusterSpec{spec}
	w.corosyncClusters = append(w.corosyncClusters, c)
	return cfg
}

// start starts ring formation, and the quorum device client of each node.
func (c *corosyncCluster) start() {
	c.formRings()
	for _, d := range c.nodes {
		d.connectLater(c.w.randomDuration(0, time.Second))
		d.scheduleHeartbeat()
	}
}

// connectedGroup returns the IDs of the nodes that d can reach directly or through other nodes,
// including d. The IDs are in ascending order, so the first one identifies the group.
func (c *corosyncCluster) connectedGroup(d *qdevice) []uint32 {
	seen := make([]bool, len(c.nodes))
	seen[slices.Index(c.nodes, d)] = true
	for grown := true; grown; {
		grown = false
		for i, a := range c.nodes {
			for j, b := range c.nodes {
				if seen[i] && !seen[j] && c.w.net.isConnected(a.place, b.place) {
					seen[j] = true
					grown = true
				}
			}
		}
	}
	ids := make([]uint32, 0, len(c.nodes))
	for i, o := range c.nodes {
		if seen[i] {
			ids = append(ids, o.id)
		}
	}
	return ids
}

// formRings runs periodically. When the network has been unchanged for a second, it forms a new
// ring for each group of connected nodes whose membership is outdated. The nodes adopt the ring one
// by one.
func (c *corosyncCluster) formRings() {
	w := c.w
	groups := make([][]uint32, len(c.nodes))
	for i, d := range c.nodes {
		groups[i] = c.connectedGroup(d)
	}
	if !slices.EqualFunc(groups, c.groups, slices.Equal) {
		c.groups = groups
		c.groupsSince = w.now
	}
	if w.now-c.groupsSince >= time.Second && w.now >= c.formingUntil {
		done := map[uint32]bool{}
		for _, group := range groups {
			if done[group[0]] {
				continue
			}
			done[group[0]] = true
			isStale := func(m *qdevice) bool {
				if !slices.Contains(group, m.id) {
					return false
				}
				return !slices.Equal(m.members, group) || m.ring != c.nodes[group[0]-1].ring
			}
			if !slices.ContainsFunc(c.nodes, isStale) {
				continue
			}
			c.ringSeq += 4
			ring := vote.Ring{Node: group[0], Seq: c.ringSeq}
			c.formingUntil = w.now + 400*time.Millisecond
			for _, m := range c.nodes {
				if slices.Contains(group, m.id) {
					w.schedule(w.randomDuration(0, 300*time.Millisecond), nil, func() { m.adoptRing(ring, group) })
				}
			}
		}
	}
	w.schedule(250*time.Millisecond, nil, c.formRings)
}

// checkSingleQuorateRing checks that all nodes that count an ACK are in the same ring. Otherwise
// both sides of a partition could have quorum (split-brain).
func (c *corosyncCluster) checkSingleQuorateRing() {
	var quorate *qdevice
	for _, d := range c.nodes {
		if d.countedVote != vote.ACK {
			continue
		}
		if quorate != nil && quorate.ring != d.ring {
			c.w.reportViolation(
				"two sides are quorate: node %d counts an ACK in ring %s, node %d in ring %s (%s, sticky %t)",
				quorate.id, quorate.ring, d.id, d.ring, c.algorithm, c.keepsACK,
			)
			return
		}
		quorate = d
	}
}

// isSettled reports whether all nodes are in one ring and have the vote. A run counts as recovered
// from its faults only if this is true for every corosync cluster.
func (c *corosyncCluster) isSettled() bool {
	for _, d := range c.nodes {
		if d.countedVote != vote.ACK || len(d.members) != len(c.nodes) {
			return false
		}
	}
	return true
}

// qdevice models one node with its corosync process and its corosync-qdevice client.
type qdevice struct {
	w               *world
	cluster         *corosyncCluster
	id              uint32
	place           int
	ring            vote.Ring
	members         []uint32
	countedVote     vote.Vote // The vote that corosync counts for ring. vote.None means that it is waiting.
	conn            *qnetdConn
	connectAttempts int
	down            bool // The corosync-qdevice process was killed.
}

// qnetdConn holds both ends of a connection between a qdevice client and a witness.
type qnetdConn struct {
	client             *qdevice
	server             *witnessNode
	serverIncarnation  int // The incarnation of the witness when the client connected.
	number             uint64
	toServer, toClient *stream

	open        bool // The client has not closed the connection.
	initialized bool // The client has received the reply to its INIT message.
	awaitsReply bool // The client is waiting for the reply to an echo or to INIT.

	committed    bool // The session is in the Raft log.
	dropped      bool // The witness has ended the connection.
	initIndex    uint64
	lastOpNumber uint64
	sentVoteSeq  uint32
	sentVote     vote.Vote
	lastHeardAt  time.Duration
}

// stream is one direction of a TCP connection. Messages are never lost or reordered, and delivery
// is retried for as long as the stream is open.
type stream struct {
	w        *world
	from, to int
	receiver *actor
	queue    []func()
	busy     bool
	closed   bool
}

// send queues a message. The function fn runs at the receiver when the message is delivered.
func (s *stream) send(fn func()) {
	if s.closed {
		return
	}
	s.queue = append(s.queue, fn)
	s.deliverNext()
}

// deliverNext starts the delivery of the oldest queued message, unless one is already in transit. A
// message that the network loses is retransmitted after a delay.
func (s *stream) deliverNext() {
	if s.busy || s.closed || len(s.queue) == 0 {
		return
	}
	s.busy = true
	s.w.schedule(s.w.randomLatency(), s.receiver, func() {
		s.busy = false
		switch {
		case s.closed:
		case s.w.isMessageLost(s.from, s.to):
			s.w.schedule(300*time.Millisecond, nil, s.deliverNext)
		default:
			fn := s.queue[0]
			s.queue = s.queue[1:]
			fn()
			s.deliverNext()
		}
	})
}

// adoptRing moves the node into a new ring. The node counts no vote until a witness has responded
// to the new membership.
func (d *qdevice) adoptRing(ring vote.Ring, members []uint32) {
	d.ring = ring
	d.members = members
	d.countedVote = vote.None
	d.w.tracef("node %d is in ring %s %v", d.id, ring, members)
	d.sendMembership()
}

// sendMembership sends the node's ring and a random heuristics result to the witness, if the
// connection is initialized.
func (d *qdevice) sendMembership() {
	c := d.conn
	if c == nil || !c.initialized || len(d.members) == 0 {
		return
	}
	c.sendOp(corosync.QnetdOp{
		Kind:        corosync.QnetdMembership,
		Ring:        d.ring,
		Nodes:       d.members,
		Heuristics:  vote.Heuristics(d.w.rng.IntN(3)),
		LostContact: d.w.rng.IntN(3) == 0,
	})
}

// sendOp sends a client's message to the witness, which proposes it to the Raft log.
func (c *qnetdConn) sendOp(op corosync.QnetdOp) {
	c.toServer.send(func() {
		c.lastHeardAt = c.client.w.now
		if !c.dropped {
			c.server.submitOp(c, op, nil)
		}
	})
}

func (d *qdevice) connectLater(after time.Duration) { d.w.schedule(after, nil, d.connect) }

// connect tries to connect to the next witness. It tries again shortly if the witness refuses the
// connection, and after a timeout if the witness does not respond.
func (d *qdevice) connect() {
	if d.conn != nil || d.down {
		return
	}
	w := d.w
	d.connectAttempts++
	n := w.witnesses[(int(d.id)+d.connectAttempts)%len(w.witnesses)]
	switch {
	case !w.net.isConnected(d.place, n.place()) || n.paused:
		d.connectLater(qdeviceHeartbeat)
		return
	case n.down || n.qnetd == nil || !n.qnetd.listening:
		d.connectLater(w.randomDuration(20*time.Millisecond, 400*time.Millisecond))
		return
	}
	w.connSeq++
	c := &qnetdConn{
		client:            d,
		server:            n,
		serverIncarnation: n.incarnation,
		number:            w.connSeq,
		open:              true,
		lastHeardAt:       w.now,
	}
	c.toServer = &stream{w: w, from: d.place, to: n.place(), receiver: &n.actor}
	c.toClient = &stream{w: w, from: n.place(), to: d.place}
	d.conn = c
	c.toServer.send(func() { c.server.acceptConn(c) })
}

// loseConn ends a connection on the client's side, and schedules a new one. The node loses its vote
// unless the cluster's algorithm lets it keep the ACK.
func (d *qdevice) loseConn(c *qnetdConn, how string) {
	if d.conn != c || !c.open {
		return
	}
	d.w.tracef("node %d loses connection %d: %s", d.id, c.number, how)
	d.conn = nil
	c.open = false
	c.toClient.closed = true
	if !d.cluster.keepsACK {
		d.countVote(vote.NACK)
	}
	cause := corosync.EndClosed
	c.toServer.send(func() { c.server.dropConn(c, cause) })
	d.connectLater(d.w.randomDuration(0, qdeviceHeartbeat/2))
}

// countVote makes the node count a vote, and checks that at most one ring is quorate.
func (d *qdevice) countVote(v vote.Vote) {
	d.countedVote = v
	d.cluster.checkSingleQuorateRing()
}

func (d *qdevice) scheduleHeartbeat() { d.w.schedule(qdeviceHeartbeat, nil, d.sendHeartbeat) }

// sendHeartbeat sends the client's periodic echo request. The client ends the connection if the
// witness has not replied by the next heartbeat, or has crashed.
func (d *qdevice) sendHeartbeat() {
	d.scheduleHeartbeat()
	c := d.conn
	if c == nil {
		return
	}
	switch {
	case c.server.incarnation != c.serverIncarnation && d.w.net.isConnected(d.place, c.server.place()):
		d.loseConn(c, "reset by the peer")
	case !c.initialized:
		if c.awaitsReply { // This models connect_timeout.
			d.loseConn(c, "no answer to INIT")
		}
		c.awaitsReply = true
	case c.awaitsReply:
		d.loseConn(c, "echo not answered")
	default:
		c.awaitsReply = true
		c.toServer.send(func() { c.server.handleEcho(c) })
	}
}

// handleVote counts a vote from the witness if it is for the node's current ring, and confirms its
// receipt. The witness logs the confirmation of its latest NACK, which shows that the node has
// stopped using the vote.
func (d *qdevice) handleVote(c *qnetdConn, seq uint32, v vote.Vote, ring vote.Ring) {
	if !c.open {
		return
	}
	if ring == d.ring {
		d.w.tracef("node %d counts %s for ring %s", d.id, v, ring)
		d.countVote(v)
	}
	c.toServer.send(func() {
		c.lastHeardAt = c.client.w.now
		if c.sentVoteSeq == seq && c.sentVote == vote.NACK && !c.dropped {
			c.server.submitOp(c, corosync.QnetdOp{Kind: corosync.QnetdAnswered, VoteSeq: seq}, nil)
		}
	})
}

// killQdevice models kill -9 of corosync-qdevice. The kernel resets the connection, and corosync
// keeps counting the last vote until its quorum device timeout has passed.
//
// A node that is cut off from its witness is never killed, because its vote would last one such
// timeout longer than that of a client that gives up (see docs/dev/corosync.md).
func (d *qdevice) killQdevice() {
	c := d.conn
	if c == nil || d.down || c.awaitsReply {
		return
	}
	if !d.w.net.isConnected(d.place, c.server.place()) || !c.server.isRunning() {
		return
	}
	d.w.tracef("fault: the qdevice of node %d is killed", d.id)
	d.conn = nil
	d.down = true
	c.open = false
	c.toClient.closed = true
	c.toServer.send(func() { c.server.dropConn(c, corosync.EndBroken) })
	ring := d.ring
	d.w.schedule(qdeviceHeartbeat*5/4, nil, func() {
		if d.ring == ring {
			d.countVote(vote.None)
		}
	})
	restartDelay := qdeviceHeartbeat*5/4 + d.w.randomDuration(time.Second, 4*time.Second)
	d.w.schedule(restartDelay, nil, func() {
		d.down = false
		d.connect()
	})
}

// corosyncFaults lists the faults of Options.Corosync. An entry that is listed twice is twice as
// likely.
var corosyncFaults = []func(*world){
	(*world).crashWitness, (*world).pauseWitness, (*world).pauseWitness, (*world).isolateWitness,
	(*world).cutCorosyncLink,
	(*world).splitRing, (*world).splitRing, (*world).splitRing, (*world).isolateCorosyncNode,
	(*world).isolateCorosyncNode, (*world).isolateCorosyncNode,
	(*world).killRandomQdevice, (*world).degradeNetwork, (*world).repairNetwork,
}

// pickQdevice returns a random corosync node, and prefers one that has the vote.
func (w *world) pickQdevice() *qdevice {
	nodes := w.corosyncClusters[0].nodes
	for _, d := range nodes {
		if d.countedVote == vote.ACK && w.oneIn(2) {
			return d
		}
	}
	return nodes[w.rng.IntN(len(nodes))]
}

// splitRing partitions the corosync nodes into two random sides for a while.
func (w *world) splitRing() {
	nodes := w.corosyncClusters[0].nodes
	side := make([]bool, len(nodes))
	for i := range side {
		side[i] = w.oneIn(2)
	}
	side[w.rng.IntN(len(nodes))] = true
	cut := func(on bool) {
		for i, a := range nodes {
			for j, b := range nodes {
				if side[i] != side[j] {
					w.net.cut[a.place][b.place] = on
				}
			}
		}
	}
	w.tracef("fault: the ring is cut, one side is %v", side)
	cut(true)
	w.repairLater(func() { cut(false) })
}

// isolateCorosyncNode cuts a corosync node off from all witnesses, or from all but one, for a
// while.
func (w *world) isolateCorosyncNode() {
	d := w.pickQdevice()
	from := pick(w, 0, 0, 1)
	w.tracef("fault: node %d is cut from the witnesses but the first %d", d.id, from)
	w.setLinksCut(d.place, from, len(w.witnesses), true)
	w.repairLater(func() { w.setLinksCut(d.place, from, len(w.witnesses), false) })
}

// cutCorosyncLink cuts the link between two random witnesses or corosync nodes for a while, in one
// direction or in both.
func (w *world) cutCorosyncLink() {
	all := len(w.witnesses) + len(w.corosyncClusters[0].nodes)
	a, b := w.rng.IntN(all), w.rng.IntN(all)
	if a == b {
		return
	}
	w.tracef("fault: the link %d-%d is cut", a, b)
	w.net.cut[a][b] = true
	if w.oneIn(2) {
		w.net.cut[b][a] = true
	}
	w.repairLater(func() {
		w.net.cut[a][b] = false
		w.net.cut[b][a] = false
	})
}

func (w *world) killRandomQdevice() { w.pickQdevice().killQdevice() }
