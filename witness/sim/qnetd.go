package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/expiry"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
)

// qnetdServer models witness/cluster/corosync/qnetd, the quorum device server of a witness. It
// holds the in-memory state of the witness's qdevice clients. On the Raft leader, it also tracks
// which witnesses are alive.
type qnetdServer struct {
	boot          uint64
	listening     bool
	lastContactAt time.Duration // When the latest acknowledged report to the Raft leader was sent.
	hadContact    bool
	conns         []*qnetdConn
	queue         []*queuedOp
	busy          bool

	tracker  expiry.Tracker  // Only the Raft leader uses the tracker.
	reported map[string]bool // The witnesses that have reported in this leader's term.
}

// queuedOp is a client's message that is waiting to be committed to the Raft log.
type queuedOp struct {
	op    corosync.QnetdOp
	since time.Duration
	conn  *qnetdConn
	done  func(corosync.QnetdReply, uint64)
}

// startQnetd starts the quorum device server with a new boot ID, if the run has a corosync cluster.
func (n *witnessNode) startQnetd() {
	if len(n.w.corosyncClusters) == 0 {
		return
	}
	n.w.bootSeq++
	n.qnetd = &qnetdServer{boot: n.w.bootSeq, tracker: expiry.Tracker{ContactTimeout: leaderContactTimeout}}
	n.scheduleAliveReport()
	n.scheduleConnCheck()
	n.reconcileConnsLater()
}

// hasLeaderContact reports whether the Raft leader has recently acknowledged a report of this
// witness. Without that contact, the witness must not serve clients, because the leader may expire
// their sessions and give the vote to another partition.
func (n *witnessNode) hasLeaderContact() bool {
	return n.qnetd.hadContact && n.w.now-n.qnetd.lastContactAt < leaderContactTimeout || n.w.opt.Bugs.EchoWithoutLeader
}

func (n *witnessNode) scheduleAliveReport() {
	n.w.schedule(aliveReportInterval, &n.actor, n.reportAlive)
}

// reportAlive periodically tells the Raft leader that this witness is alive. The leader records the
// arrival time, verifies its leadership and acknowledges the report.
func (n *witnessNode) reportAlive() {
	n.scheduleAliveReport()
	w := n.w
	if n.knownLeader < 0 && !n.ready {
		return
	}
	raftLeader := n
	if !n.ready {
		raftLeader = w.witnesses[n.knownLeader]
	}
	sent := w.now
	server := n.qnetd
	boot := server.boot
	w.send(n.place(), raftLeader.place(), &raftLeader.actor, func() {
		if !raftLeader.ready {
			return
		}
		at := w.now
		term := raftLeader.term
		w.schedule(w.randomLatency(), &raftLeader.actor, func() {
			if !raftLeader.ready || raftLeader.term != term || !raftLeader.hasQuorum() {
				return
			}
			raftLeader.qnetd.reported[n.name] = true
			raftLeader.qnetd.tracker.RecordAlive(n.name, boot, leaderContactTimeout, toTime(at))
			w.send(raftLeader.place(), n.place(), &n.actor, func() {
				if n.qnetd == server && sent > server.lastContactAt {
					server.lastContactAt = sent
					server.hadContact = true
				}
			})
		})
	})
}

func (n *witnessNode) scheduleConnCheck() {
	n.w.schedule(100*time.Millisecond, &n.actor, n.dropStaleConns)
}

// dropStaleConns runs periodically. It drops all connections while the witness has no contact with
// the Raft leader, and otherwise those whose client has timed out.
func (n *witnessNode) dropStaleConns() {
	n.scheduleConnCheck()
	o := n.qnetd
	o.listening = n.hasLeaderContact()
	limit := corosync.PeerTimeout(uint32(qdeviceHeartbeat / time.Millisecond))
	if n.w.opt.Bugs.ExpireQdeviceEarly {
		limit = limit * 2 / 3 // This is the timeout of stock corosync-qnetd.
	}
	for _, c := range slices.Clone(o.conns) {
		switch {
		case !o.listening:
			n.dropConn(c, corosync.EndDropped)
		case n.w.now-c.lastHeardAt > limit:
			n.dropConn(c, corosync.EndExpired)
		}
	}
}

// acceptConn handles a new connection, and commits its INIT message. When the client has received
// the reply, it sends its options, its configured nodes and its membership. A reply with a code
// other than 0 refuses the client.
func (n *witnessNode) acceptConn(c *qnetdConn) {
	if !n.hasLeaderContact() {
		n.dropConn(c, corosync.EndDropped)
		return
	}
	c.lastHeardAt = n.w.now
	n.qnetd.conns = append(n.qnetd.conns, c)
	op := corosync.QnetdOp{
		Kind:       corosync.QnetdInit,
		Algorithm:  c.client.cluster.algorithm,
		TieBreaker: vote.TieBreaker{Mode: vote.TieLowest},
		Heartbeat:  uint32(qdeviceHeartbeat / time.Millisecond),
		Ring:       c.client.ring,
		Addr:       fmt.Sprintf("10.1.0.%d:1", c.client.id),
		Verified:   true,
		TLS:        true,
	}
	n.submitOp(c, op, func(r corosync.QnetdReply, index uint64) {
		if r.Code != 0 {
			n.dropConn(c, corosync.EndDropped)
			return
		}
		c.committed = true
		c.initIndex = index
		c.toClient.send(func() {
			if !c.open {
				return
			}
			c.initialized = true
			c.awaitsReply = false
			var all []uint32
			for _, d := range c.client.cluster.nodes {
				all = append(all, d.id)
			}
			c.sendOp(corosync.QnetdOp{Kind: corosync.QnetdOption, KeepActive: true})
			c.sendOp(corosync.QnetdOp{Kind: corosync.QnetdConfig, Nodes: all, Initial: true})
			c.client.sendMembership()
		})
	})
}

// handleEcho replies to a client's heartbeat. Without contact with the Raft leader, it drops the
// connection instead, so that the client does not keep relying on its vote.
func (n *witnessNode) handleEcho(c *qnetdConn) {
	if c.dropped || n.qnetd == nil {
		return
	}
	c.lastHeardAt = n.w.now
	if !n.hasLeaderContact() {
		n.dropConn(c, corosync.EndDropped)
		return
	}
	c.toClient.send(func() { c.awaitsReply = false })
}

// dropConn ends a connection on the witness's side, and records the end of its session in the Raft
// log.
func (n *witnessNode) dropConn(c *qnetdConn, cause string) {
	if c.dropped || n.qnetd == nil {
		return
	}
	c.dropped = true
	n.qnetd.conns = slices.DeleteFunc(n.qnetd.conns, func(o *qnetdConn) bool { return o == c })
	c.toClient.send(func() { c.client.loseConn(c, "ended by the witness") })
	n.submitOp(c, corosync.QnetdOp{Kind: corosync.QnetdDown, Cause: cause}, nil)
}

// submitOp queues a client's message for the Raft log. Messages that wait at the same time are
// committed in one batch. If done is not nil, it receives the reply and the log index.
func (n *witnessNode) submitOp(c *qnetdConn, op corosync.QnetdOp, done func(corosync.QnetdReply, uint64)) {
	op.Cluster = c.client.cluster.name
	op.Node = c.client.id
	op.Conn = c.number
	if op.Kind != corosync.QnetdInit && op.Kind != corosync.QnetdDown {
		c.lastOpNumber++
		op.Number = c.lastOpNumber
	}
	n.qnetd.queue = append(n.qnetd.queue, &queuedOp{op, n.w.now, c, done})
	n.commitNext()
}

// commitNext starts to commit the next batch of queued messages, unless a batch is already in
// progress.
func (n *witnessNode) commitNext() {
	o := n.qnetd
	if o == nil || o.busy || len(o.queue) == 0 {
		return
	}
	batch := o.queue[:min(len(o.queue), 8)]
	o.queue = o.queue[len(batch):]
	o.busy = true
	n.commitBatch(batch)
}

// commitBatch proposes a batch repeatedly until it receives the result. Committing a batch twice is
// harmless. After batchTimeout, it gives up and drops the connections of the batch.
func (n *witnessNode) commitBatch(batch []*queuedOp) {
	w := n.w
	server := n.qnetd
	cmd := corosync.QnetdCmd{Owner: n.name, Boot: server.boot}
	for _, queued := range batch {
		cmd.Ops = append(cmd.Ops, queued.op)
	}
	finished := false
	done := func(res witness.Result) {
		if finished || n.qnetd != server {
			return
		}
		finished = true
		server.busy = false
		for i, queued := range batch {
			reply := res.Qnetd[i]
			switch {
			case queued.op.Kind == corosync.QnetdDown:
			case reply.SessionGone:
				n.dropConn(queued.conn, corosync.EndDropped)
			case queued.done != nil:
				queued.done(reply, res.Index)
			}
		}
		n.commitNext()
	}
	raftLeader := n
	if !n.ready && n.knownLeader >= 0 {
		raftLeader = w.witnesses[n.knownLeader]
	}
	w.send(n.place(), raftLeader.place(), &raftLeader.actor, func() {
		raftLeader.propose(cmd, func(res witness.Result) {
			w.send(raftLeader.place(), n.place(), &n.actor, func() { done(res) })
		})
	})
	w.schedule(proposeRetryInterval, &n.actor, func() {
		switch {
		case finished:
		case w.now-batch[0].since < batchTimeout:
			finished = true
			n.commitBatch(batch)
		default:
			finished = true
			server.busy = false
			for _, queued := range batch {
				n.dropConn(queued.conn, corosync.EndDropped)
			}
			n.commitNext()
		}
	})
}

// sendVotes sends each client of this witness the vote that the state has for it, if that vote is
// new. It drops connections whose session is no longer in the state.
func (n *witnessNode) sendVotes() {
	if n.qnetd == nil {
		return
	}
	for _, c := range slices.Clone(n.qnetd.conns) {
		// This witness's state does not have the session yet.
		if !c.committed || n.state.Index < c.initIndex {
			continue
		}
		voter := corosync.QuorumOf(n.state.Cluster(c.client.cluster.name)).Node(c.client.id)
		hasSession := voter != nil && voter.Session != nil
		if !hasSession || voter.Session.Boot != n.qnetd.boot || voter.Session.Conn != c.number {
			n.dropConn(c, corosync.EndDropped)
			continue
		}
		session := *voter.Session
		if session.VoteSeq == c.sentVoteSeq || session.Vote == vote.None {
			continue
		}
		c.sentVoteSeq = session.VoteSeq
		c.sentVote = session.Vote
		c.toClient.send(func() { c.client.handleVote(c, session.VoteSeq, session.Vote, session.VoteRing) })
	}
}

func (n *witnessNode) reconcileConnsLater() { n.w.schedule(time.Second, &n.actor, n.reconcileConns) }

// reconcileConns periodically ends the sessions that the state assigns to this witness but that
// have no connection here, such as those from before a restart.
func (n *witnessNode) reconcileConns() {
	n.reconcileConnsLater()
	if !n.hasLeaderContact() {
		return
	}
	for _, c := range n.w.corosyncClusters {
		for _, voter := range corosync.QuorumOf(n.state.Cluster(c.name)).Nodes {
			session := voter.Session
			if session == nil || session.Owner != n.name {
				continue
			}
			if session.Boot == n.qnetd.boot && n.hasConn(session.Conn) {
				continue
			}
			cmd := corosync.QnetdCmd{Owner: n.name, Boot: session.Boot, Ops: []corosync.QnetdOp{{
				Kind:    corosync.QnetdDown,
				Cluster: c.name,
				Node:    voter.ID,
				Conn:    session.Conn,
				Cause:   corosync.EndDropped,
			}}}
			if raftLeader := n.w.findLeader(); raftLeader != nil {
				n.w.send(n.place(), raftLeader.place(), &raftLeader.actor, func() { raftLeader.propose(cmd, nil) })
			}
		}
	}
}

// hasConn reports whether a connection is open or may still have uncommitted messages. It returns
// true for any connection while a batch is in progress.
func (n *witnessNode) hasConn(number uint64) bool {
	if slices.ContainsFunc(n.qnetd.conns, func(c *qnetdConn) bool { return c.number == number }) {
		return true
	}
	return slices.ContainsFunc(n.qnetd.queue, func(s *queuedOp) bool { return s.conn.number == number }) || n.qnetd.busy
}

// startSessionExpiry makes a new Raft leader start tracking the deadlines of qdevice sessions.
func (n *witnessNode) startSessionExpiry() {
	if n.qnetd != nil {
		n.qnetd.reported = map[string]bool{}
		n.qnetd.tracker.Advance(n.term, toTime(n.w.now))
		n.scheduleSessionExpiry(n.term)
	}
}

// scheduleSessionExpiry runs expireSessions at each tick, for as long as this witness leads the
// given term.
func (n *witnessNode) scheduleSessionExpiry(term uint64) {
	n.w.schedule(expiry.TickInterval, &n.actor, func() {
		if n.ready && n.term == term {
			n.expireSessions()
			n.scheduleSessionExpiry(term)
		}
	})
}

// expireSessions proposes the expiry of the sessions and votes whose timers have run out, and any
// alert that is due. The injected bugs shorten those timers. A timer without an owner tracks the
// vote (ACK) of a session that has ended.
func (n *witnessNode) expireSessions() {
	w, o := n.w, n.qnetd
	if !w.opt.Bugs.IgnorePauses {
		o.tracker.Advance(n.term, toTime(w.now))
	}
	timers := o.tracker.Timers(n.state, toTime(w.now))
	for i := range timers {
		switch timer := &timers[i]; {
		case timer.Owner == "" && w.opt.Bugs.RevokeVoteEarly:
			timer.Timeout = 0
		case timer.Owner != "" && w.opt.Bugs.ExpireSessionsEarly:
			timer.Timeout = leaderContactTimeout
		case timer.Owner != "" && w.opt.Bugs.InheritSessions && !o.reported[timer.Owner]:
			timer.Age = time.Hour
		}
	}
	if cmd := expiry.ExpireCommand(timers, n.term); cmd != nil {
		n.propose(cmd, nil)
	}
	if cmd := o.tracker.AlertCommand(n.state, toTime(w.now)); cmd != nil {
		n.propose(cmd, nil)
	}
}
