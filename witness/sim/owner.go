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

// owner is what a witness has in memory of its qdevice clients, and as a leader
// of the other witnesses; as in witness/cluster/corosync/qnetd.
type owner struct {
	boot      uint64
	listening bool
	contact   time.Duration // when the newest report was sent that was acknowledged
	met       bool
	conns     []*qconn
	queue     []*submitted
	busy      bool

	watch expiry.Tracker  // on the leader
	heard map[string]bool // witnesses that have reported in its term
}

type submitted struct {
	op    corosync.QnetdOp
	since time.Duration
	c     *qconn
	done  func(corosync.QnetdReply, uint64)
}

func (n *node) startOwner() {
	if len(n.w.quorums) == 0 {
		return
	}
	n.w.bootSeq++
	n.own = &owner{boot: n.w.bootSeq, watch: expiry.Tracker{ContactTimeout: qContact}}
	n.reportLater()
	n.gateLater()
	n.reconcileConnsLater()
}

func (n *node) fresh() bool {
	return n.own.met && n.w.now-n.own.contact < qContact || n.w.opt.Bugs.EchoWithoutLeader
}

func (n *node) reportLater() { n.w.after(qReport, &n.actor, n.report) }

// report tells the leader that this witness lives. The leader notes when that
// came, proves that it leads, and answers.
func (n *node) report() {
	n.reportLater()
	w := n.w
	if n.known < 0 && !n.ready {
		return
	}
	l := n
	if !n.ready {
		l = w.nodes[n.known]
	}
	sent, o, boot := w.now, n.own, n.own.boot
	w.send(n.place(), l.place(), &l.actor, func() {
		if !l.ready {
			return
		}
		at, term := w.now, l.term
		w.after(w.delay(), &l.actor, func() {
			if !l.ready || l.term != term || !l.hasQuorum() {
				return
			}
			l.own.heard[n.name] = true
			l.own.watch.RecordAlive(n.name, boot, qContact, instant(at))
			w.send(l.place(), n.place(), &n.actor, func() {
				if n.own == o && sent > o.contact {
					o.contact, o.met = sent, true
				}
			})
		})
	})
}

func (n *node) gateLater() { n.w.after(100*time.Millisecond, &n.actor, n.gate) }

// gate ends everything while there is no contact, and clients that are silent.
func (n *node) gate() {
	n.gateLater()
	o := n.own
	o.listening = n.fresh()
	limit := corosync.PeerTimeout(uint32(qHeartbeat / time.Millisecond))
	if n.w.opt.Bugs.ExpireQdeviceEarly {
		limit = limit * 2 / 3 // as stock corosync-qnetd
	}
	for _, c := range slices.Clone(o.conns) {
		switch {
		case !o.listening:
			n.drop(c, corosync.EndDropped)
		case n.w.now-c.heard > limit:
			n.drop(c, corosync.EndExpired)
		}
	}
}

func (n *node) accept(c *qconn) {
	if !n.fresh() {
		n.drop(c, corosync.EndDropped)
		return
	}
	c.heard = n.w.now
	n.own.conns = append(n.own.conns, c)
	op := corosync.QnetdOp{
		Kind: corosync.QnetdInit, Algorithm: c.d.c.alg, TieBreaker: vote.TieBreaker{Mode: vote.TieLowest}, Heartbeat: uint32(qHeartbeat / time.Millisecond),
		Ring: c.d.ring, Addr: fmt.Sprintf("10.1.0.%d:1", c.d.id), Verified: true, TLS: true,
	}
	n.submit(c, op, func(r corosync.QnetdReply, index uint64) {
		if r.Code != 0 {
			n.drop(c, corosync.EndDropped)
			return
		}
		c.known, c.born = true, index
		c.back.send(func() {
			if !c.open {
				return
			}
			c.init, c.outstanding = true, false
			var all []uint32
			for _, d := range c.d.c.nodes {
				all = append(all, d.id)
			}
			c.say(corosync.QnetdOp{Kind: corosync.QnetdOption, KeepActive: true})
			c.say(corosync.QnetdOp{Kind: corosync.QnetdConfig, Nodes: all, Initial: true})
			c.d.tellMembers()
		})
	})
}

func (n *node) echo(c *qconn) {
	if c.over || n.own == nil {
		return
	}
	c.heard = n.w.now
	if !n.fresh() {
		n.drop(c, corosync.EndDropped)
		return
	}
	c.back.send(func() { c.outstanding = false })
}

// drop ends a connection at the witness.
func (n *node) drop(c *qconn, cause string) {
	if c.over || n.own == nil {
		return
	}
	c.over = true
	n.own.conns = slices.DeleteFunc(n.own.conns, func(o *qconn) bool { return o == c })
	c.back.send(func() { c.d.lose(c, "ended by the witness") })
	n.submit(c, corosync.QnetdOp{Kind: corosync.QnetdDown, Cause: cause}, nil)
}

// submit puts what a client says into the log; messages that wait go together.
func (n *node) submit(c *qconn, op corosync.QnetdOp, done func(corosync.QnetdReply, uint64)) {
	op.Cluster, op.Node, op.Conn = c.d.c.name, c.d.id, c.number
	if op.Kind != corosync.QnetdInit && op.Kind != corosync.QnetdDown {
		c.op++
		op.Number = c.op
	}
	n.own.queue = append(n.own.queue, &submitted{op, n.w.now, c, done})
	n.commitNext()
}

func (n *node) commitNext() {
	o := n.own
	if o == nil || o.busy || len(o.queue) == 0 {
		return
	}
	batch := o.queue[:min(len(o.queue), 8)]
	o.queue = o.queue[len(batch):]
	o.busy = true
	n.commitBatch(batch)
}

// commitBatch proposes a batch until its fate is known; twice does no harm.
func (n *node) commitBatch(batch []*submitted) {
	w, o := n.w, n.own
	cmd := corosync.QnetdCmd{Owner: n.name, Boot: o.boot}
	for _, s := range batch {
		cmd.Ops = append(cmd.Ops, s.op)
	}
	over := false
	done := func(res witness.Result) {
		if over || n.own != o {
			return
		}
		over = true
		o.busy = false
		for i, s := range batch {
			r := res.Qnetd[i]
			switch {
			case s.op.Kind == corosync.QnetdDown:
			case r.SessionGone:
				n.drop(s.c, corosync.EndDropped)
			case s.done != nil:
				s.done(r, res.Index)
			}
		}
		n.commitNext()
	}
	l := n
	if !n.ready && n.known >= 0 {
		l = w.nodes[n.known]
	}
	w.send(n.place(), l.place(), &l.actor, func() {
		l.propose(cmd, func(res witness.Result) {
			w.send(l.place(), n.place(), &n.actor, func() { done(res) })
		})
	})
	w.after(qPropose, &n.actor, func() {
		switch {
		case over:
		case w.now-batch[0].since < qAnswer:
			over = true
			n.commitBatch(batch)
		default:
			over, o.busy = true, false
			for _, s := range batch {
				n.drop(s.c, corosync.EndDropped)
			}
			n.commitNext()
		}
	})
}

// lookConns sends the votes that the state has for the clients of this witness.
func (n *node) lookConns() {
	if n.own == nil {
		return
	}
	for _, c := range slices.Clone(n.own.conns) {
		if !c.known || n.st.Index < c.born {
			continue
		}
		q := corosync.QuorumOf(n.st.Cluster(c.d.c.name)).Node(c.d.id)
		if q == nil || q.Session == nil || q.Session.Boot != n.own.boot || q.Session.Conn != c.number {
			n.drop(c, corosync.EndDropped)
			continue
		}
		s := *q.Session
		if s.VoteSeq == c.sent || s.Vote == vote.None {
			continue
		}
		c.sent, c.sentAs = s.VoteSeq, s.Vote
		c.back.send(func() { c.d.heed(c, s.VoteSeq, s.Vote, s.VoteRing) })
	}
}

func (n *node) reconcileConnsLater() { n.w.after(time.Second, &n.actor, n.reconcileConns) }

// reconcileConns ends sessions in the state that this witness does not have.
func (n *node) reconcileConns() {
	n.reconcileConnsLater()
	if !n.fresh() {
		return
	}
	for _, c := range n.w.quorums {
		for _, q := range corosync.QuorumOf(n.st.Cluster(c.name)).Nodes {
			s := q.Session
			if s == nil || s.Owner != n.name || s.Boot == n.own.boot && n.hasConn(s.Conn) {
				continue
			}
			cmd := corosync.QnetdCmd{Owner: n.name, Boot: s.Boot, Ops: []corosync.QnetdOp{{
				Kind: corosync.QnetdDown, Cluster: c.name, Node: q.ID, Conn: s.Conn, Cause: corosync.EndDropped,
			}}}
			if l := n.w.leader(); l != nil {
				n.w.send(n.place(), l.place(), &l.actor, func() { l.propose(cmd, nil) })
			}
		}
	}
}

func (n *node) hasConn(number uint64) bool {
	if slices.ContainsFunc(n.own.conns, func(c *qconn) bool { return c.number == number }) {
		return true
	}
	return slices.ContainsFunc(n.own.queue, func(s *submitted) bool { return s.c.number == number }) || n.own.busy
}

// armConns begins the watch of a new leader.
func (n *node) armConns() {
	if n.own != nil {
		n.own.heard = map[string]bool{}
		n.own.watch.Advance(n.term, instant(n.w.now))
		n.watchConnsLater(n.term)
	}
}

func (n *node) watchConnsLater(term uint64) {
	n.w.after(expiry.TickInterval, &n.actor, func() {
		if n.ready && n.term == term {
			n.watchConns()
			n.watchConnsLater(term)
		}
	})
}

// watchConns ends what has expired.
func (n *node) watchConns() {
	w, o := n.w, n.own
	if !w.opt.Bugs.IgnorePauses {
		o.watch.Advance(n.term, instant(w.now))
	}
	waits := o.watch.Timers(n.st, instant(w.now))
	for i := range waits {
		switch wait := &waits[i]; {
		case wait.Owner == "" && w.opt.Bugs.RevokeVoteEarly:
			wait.Timeout = 0
		case wait.Owner != "" && w.opt.Bugs.ExpireSessionsEarly:
			wait.Timeout = qContact
		case wait.Owner != "" && w.opt.Bugs.InheritSessions && !o.heard[wait.Owner]:
			wait.Age = time.Hour
		}
	}
	if cmd := expiry.ExpireCommand(waits, n.term); cmd != nil {
		n.propose(cmd, nil)
	}
	if cmd := o.watch.AlertCommand(n.st, instant(w.now)); cmd != nil {
		n.propose(cmd, nil)
	}
}
