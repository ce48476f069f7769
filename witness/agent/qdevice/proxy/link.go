package proxy

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
)

// link is a connection to a witness.
type link struct {
	id, witness int
	state       linkState
	seq         uint32        // of the last request; the witness never sees the numbers of qdevice
	asked       time.Duration // when INIT was sent
	beaten      time.Duration // when the last echo request was sent
	echoSeq     uint32
	echoes      []sent              // requests that are not answered, oldest first
	replies     map[uint32]*waiting // by sequence number: whose answer it will be; nil = nobody's
}

// sent is an echo request to a witness. Its answer confirms the session as of at, not as
// of its arrival: it may have lain in a buffer for any time.
type sent struct {
	seq uint32
	at  time.Duration
}

type linkState int

const (
	dialling linkState = iota
	ready              // could be asked for a session
	initing            // was asked
	live               // has the session
	draining           // had it: only a NACK counts
)

// redial is the time between two attempts at one witness.
const redial = 500 * time.Millisecond

func (l *link) nextSeq() uint32 { l.seq++; return l.seq }

func (c *Core) sendUp(l *link, m wire.Message) { c.do(SendUpstream{ID: l.id, Message: m}) }

// beat asks the witness for a confirmation now and then.
//
// It does not wait for the last answer: the age of the oldest request is what makes a
// witness suspect.
func (c *Core) beat(l *link) {
	if c.now-l.beaten < c.echoInterval() {
		return
	}
	l.beaten = c.now
	l.echoSeq++
	l.echoes = append(l.echoes, sent{seq: l.echoSeq, at: c.now})
	c.sendUp(l, wire.NewEchoRequest(l.echoSeq))
}

// suspect says that a witness takes too long.
func (c *Core) suspect(l *link) bool {
	return len(l.echoes) > 0 && c.now-l.echoes[0].at >= c.patience()
}

// wanted says that a witness should be dialled. The suspected one is tried by
// another connection as well: it may be only the old one that is broken.
func (c *Core) wanted(w int, suspected *link) bool {
	return !slices.ContainsFunc(c.links, func(l *link) bool { return l.witness == w && l.state != draining && l != suspected })
}

// race tries all witnesses at once and asks the first that is ready for a
// session. The one that is suspected stays until it is replaced.
func (c *Core) race(suspected *link) {
	if l := c.initing(); l != nil && c.now-l.asked >= c.initPatience() {
		c.lost(l, "the witness did not reply to the request for a quorum device session (INIT)")
	}
	for w := range c.peers {
		if c.now >= c.peers[w].again && c.wanted(w, suspected) {
			// Every attempt has an id of its own, so that late events of the last one fit
			// nothing.
			c.peers[w].again = c.now + redial
			l := &link{id: c.next, witness: w, seq: 2} // the handshake has used up 1 and 2
			c.next++
			c.links = append(c.links, l)
			c.do(DialUpstream{ID: l.id, Witness: w})
		}
	}
	l := c.find(func(l *link) bool { return l.state == ready })
	// One INIT at a time: each takes the place of the node's session, so two would end
	// each other.
	if l == nil || c.initing() != nil || c.local.init == nil {
		return
	}
	// The new INIT ends its session, and an ACK of it may be older than what the new one
	// says. A NACK is safe whenever it comes.
	if suspected != nil {
		suspected.state = draining
	}
	// Node, algorithm and tie breaker are qdevice's; only the timing is the proxy's.
	init := *c.local.init
	init.Seq, init.Hold = l.nextSeq(), true
	init.HeartbeatMS = uint32(UpstreamHeartbeat(c.local.heartbeat, c.config.Lease).Milliseconds())
	// The ring of qdevice's own INIT may be long gone.
	if c.local.membership != nil {
		init.Ring = c.local.membership.Ring
	}
	l.state, l.asked = initing, c.now
	c.sendUp(l, init)
}

// stopRace closes what is not needed any more.
func (c *Core) stopRace() {
	for _, l := range slices.Clone(c.links) {
		if l.state != live {
			c.drop(l)
		}
	}
}

func (c *Core) drop(l *link) {
	c.do(CloseUpstream{ID: l.id})
	c.links = slices.DeleteFunc(c.links, func(x *link) bool { return x == l })
}

// lost is the end of a connection, from either side.
func (c *Core) lost(l *link, why string) {
	peer := &c.peers[l.witness]
	peer.again = c.now + redial
	c.drop(l)
	// An INIT_REPLY that still waits was of this session.
	if l.state == live {
		c.local.welcome = nil
	}
	// Such a witness takes a closed connection for a vote given up, and may pass it on at
	// once.
	if l.state == live && c.established && !c.promised {
		c.end(fmt.Sprintf("lost the connection to the witness at index %d of --witness (%s). The proxy cannot switch to another "+
			"witness, because the lost witness does not keep the quorum device's vote reserved for a "+
			"disconnected node", l.witness, why))
		return
	}
	if l.state != draining && peer.why != why { // an attempt every half second fails for the same reason
		peer.why = why
		c.warn("no connection to the witness at index %d of --witness: %s", l.witness, why)
	}
}

func (c *Core) fromWitness(l *link, m wire.Message) {
	// Never passed on: qdevice would exit, while another witness may do.
	if e, is := m.(wire.ServerError); is {
		c.lost(l, "the witness returned SERVER_ERROR "+e.Code.String())
		return
	}
	switch l.state {
	case initing:
		if reply, is := m.(wire.InitReply); is {
			c.initReply(l, reply)
		} else {
			c.lost(l, "protocol error: the witness replied to INIT with "+m.Type().String())
		}
	case draining:
		if v, is := m.(wire.VoteInfo); is && v.Vote == wire.NACK {
			c.vote(l, v.Vote, v.Ring, &v.Seq)
		}
	case live:
		c.fromLive(l, m)
	default:
		c.lost(l, "protocol error: the witness sent an unexpected "+m.Type().String()+" before INIT")
	}
}

func (c *Core) initReply(l *link, m wire.InitReply) {
	switch {
	case m.Seq != l.seq:
		c.lost(l, "protocol error: the witness sent an INIT_REPLY for a different request")
		return
	case c.now-l.asked >= c.initPatience(): // the process stood still
		c.lost(l, "the witness replied too late to the request for a quorum device session (INIT)")
		return
	// qdevice has its session and cannot be told. The lease ends it if all refuse.
	case m.Code != wire.NoError && c.established:
		c.lost(l, "the witness refused the quorum device session: "+m.Code.String())
		return
	case m.Code != wire.NoError:
		c.sendLocal(c.asLocal(m))
		c.end(fmt.Sprintf("the witness at index %d of --witness refused the quorum device session: %v", l.witness, m.Code))
		return
	}
	// Backdated, so that the first echo request leaves in this step.
	l.state, l.beaten = live, c.now-c.echoInterval()
	l.replies = map[uint32]*waiting{}
	c.peers[l.witness].why = ""
	// The answer to INIT confirms like an echo: as of when it was asked for.
	c.confirmed = max(c.confirmed, l.asked)
	// Asked of each witness anew: during an upgrade they differ.
	c.promised = slices.Contains(m.Options, wire.OptHold)
	if !c.promised {
		c.warn("the proxy cannot switch to another witness if the witness at index %d of --witness fails. "+
			"That witness does not keep the quorum device's vote reserved for a disconnected node, so "+
			"corosync-qdevice would be disconnected", l.witness)
	}
	c.note("established a quorum device session with the witness at index %d of --witness", l.witness)
	if c.established {
		c.replay(l)
		return
	}
	c.local.welcome = new(c.asLocal(m)) // INIT may have taken long, and with it the confirmation is old
}

// asLocal makes the answer of a witness one to the INIT of qdevice, which has not asked for HOLD.
func (c *Core) asLocal(m wire.InitReply) wire.InitReply {
	m.Seq = c.local.init.Seq
	m.Options = slices.DeleteFunc(slices.Clone(m.Options), func(o wire.Option) bool { return o == wire.OptHold })
	return m
}

func (c *Core) fromLive(l *link, m wire.Message) {
	switch m := m.(type) {
	case wire.EchoReply:
		seq, _ := m.Seq()
		// A reply that matches no request has no time that it could confirm.
		if len(l.echoes) == 0 || l.echoes[0].seq != seq {
			c.lost(l, fmt.Sprintf("the witness replied to echo request %d out of order", seq))
			return
		}
		at := l.echoes[0].at
		c.confirmed = max(c.confirmed, at)
		l.echoes = l.echoes[1:]
		// Only now does qdevice get its INIT_REPLY, see prompt. Before that it asks for no
		// vote.
		if c.local.welcome != nil && c.now-at <= prompt {
			c.established = true
			c.sendLocal(*c.local.welcome)
			c.local.welcome = nil
		}
	case wire.VoteInfo:
		c.vote(l, m.Vote, m.Ring, &m.Seq)
	// Replies get the number under which qdevice has asked; vote and ring are the
	// witness's.
	case wire.NodeListReply:
		c.reply(l, m.Seq, wire.TypeNodeList, m.Vote, m.Ring, func(w waiting) wire.Message {
			return wire.NodeListReply{Seq: w.seq, List: w.list, Ring: m.Ring, Vote: m.Vote}
		})
	case wire.HeuristicsChangeReply:
		c.reply(l, m.Seq, wire.TypeHeuristicsChange, m.Vote, m.Ring, func(w waiting) wire.Message {
			return wire.HeuristicsChangeReply{Seq: w.seq, Vote: m.Vote, Ring: m.Ring, Heuristics: m.Heuristics}
		})
	case wire.AskForVoteReply:
		c.reply(l, m.Seq, wire.TypeAskForVote, m.Vote, m.Ring, func(w waiting) wire.Message {
			return wire.AskForVoteReply{Seq: w.seq, Vote: m.Vote, Ring: m.Ring}
		})
	case wire.SetOptionReply:
		c.reply(l, m.Seq, wire.TypeSetOption, 0, wire.RingID{}, func(w waiting) wire.Message {
			return wire.SetOptionReply{Seq: w.seq, KeepActive: m.KeepActive}
		})
	default:
		c.lost(l, "protocol error: the witness sent an unexpected "+m.Type().String()+" during a session")
	}
}

// reply passes an answer on to the request of qdevice that it belongs to. If it
// belongs to none, because the proxy itself has asked, an ACK or NACK in it is a
// vote, and anything else leaves the vote as it is.
func (c *Core) reply(l *link, seq uint32, kind wire.Type, v wire.Vote, ring wire.RingID, as func(waiting) wire.Message) {
	w, known := l.replies[seq]
	delete(l.replies, seq)
	switch {
	case !known || w != nil && w.kind != kind:
		c.lost(l, fmt.Sprintf("protocol error: the witness replied to the request %v %d, which the proxy did not send", kind, seq))
	case w != nil && c.answered(*w):
		c.sendLocal(as(*w))
	case v == wire.ACK || v == wire.NACK:
		c.vote(l, v, ring, nil)
	}
}
