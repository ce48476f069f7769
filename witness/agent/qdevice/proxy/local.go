package proxy

import (
	"slices"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
)

// local is what corosync-qdevice has said. It is what a new witness is told.
type local struct {
	heard     time.Duration   // when it last said something
	cluster   bool            // PREINIT was taken
	init      *wire.Init      // nil until qdevice has sent one that is in order
	welcome   *wire.InitReply // waits for a prompt confirmation
	heartbeat time.Duration

	// The newest of each kind. A witness decides on these alone, so they are the whole
	// session.
	keepActive *bool
	config     *wire.NodeList
	membership *wire.NodeList
	quorum     *wire.NodeList
	heuristics wire.Heuristics // the newest result

	echoes  []echo
	waiting []waiting // requests of qdevice that are not answered
	voteSeq uint32    // of the last VOTE_INFO to qdevice
	votes   []vote    // those whose answer a witness waits for
}

// echo is a request of qdevice that will be answered.
type echo struct {
	reply wire.EchoReply
	due   time.Duration
}

// waiting is a request of qdevice that a witness has to answer.
type waiting struct {
	seq  uint32
	kind wire.Type
	list wire.ListType
}

// vote is a VOTE_INFO on its way.
type vote struct {
	local    uint32 // its number to qdevice
	link     int
	upstream uint32 // its number from the witness
}

// Bounds of what qdevice can make the proxy hold. The real one has at most one
// echo request and a handful of others under way.
const (
	maxEchoes  = 4
	maxWaiting = 32
	maxVotes   = 32
)

// Limits of corosync-qnetd on heartbeat intervals.
const (
	minHeartbeat = time.Second
	maxHeartbeat = 2 * time.Minute
)

// fromLocal takes a message of qdevice. Whatever is wrong ends the connection without a
// SERVER_ERROR: after that qdevice would exit, after a close it comes back.
func (c *Core) fromLocal(m wire.Message) {
	if m.Type().FromServer() {
		c.end("corosync-qdevice sent a message that only a server may send: " + m.Type().String())
		return
	}
	switch m := m.(type) {
	case wire.Preinit:
		c.preinit(m)
		return
	case wire.StartTLS:
		c.end("corosync-qdevice requested TLS. Set tls: off in corosync.conf, because the proxy handles TLS to the witnesses")
		return
	case wire.Init:
		c.localInit(m)
		return
	}
	// qdevice says nothing between INIT and its reply.
	if !c.established {
		c.end("corosync-qdevice sent " + m.Type().String() + " before its quorum device session was established")
		return
	}
	switch m := m.(type) {
	case wire.EchoRequest:
		if len(c.local.echoes) == maxEchoes {
			c.end("corosync-qdevice sent too many echo requests without waiting for replies")
			return
		}
		// Answered here and not sent on: the proxy asks the witness at its own, quicker
		// pace.
		c.local.echoes = append(c.local.echoes, echo{reply: m.Reply(), due: c.now + echoDelay(c.local.heartbeat)})
	case wire.VoteInfoReply:
		c.voteAnswered(m)
	default:
		c.request(m)
	}
}

func (c *Core) preinit(m wire.Preinit) {
	switch {
	case c.local.init != nil:
		c.end("corosync-qdevice sent the handshake message PREINIT although it already has a session")
	// The witnesses would see the certificate's cluster, and count this node into it.
	case m.Cluster != c.config.Cluster:
		c.end("corosync-qdevice belongs to cluster \"" + m.Cluster + "\", but this proxy is configured for cluster \"" + c.config.Cluster + "\"")
	default:
		// From here on witnesses are dialled, so that TLS is done when INIT comes.
		c.local.cluster = true
		c.sendLocal(wire.PreinitReply{Seq: m.Seq, TLS: wire.TLSUnsupported})
	}
}

func (c *Core) localInit(m wire.Init) {
	heartbeat := time.Duration(m.HeartbeatMS) * time.Millisecond
	switch {
	case !c.local.cluster:
		c.refuse(m, wire.PreinitRequired)
	case c.local.init != nil:
		c.end("corosync-qdevice sent the handshake message INIT twice")
	// The upper limit is for what the witnesses will be told, which is longer.
	case heartbeat < minHeartbeat || UpstreamHeartbeat(heartbeat, c.config.Lease) > maxHeartbeat:
		c.refuse(m, wire.InvalidHeartbeatInterval)
	default:
		c.local.init, c.local.heartbeat = &m, heartbeat
	}
}

// refuse answers INIT as a server would, and ends.
func (c *Core) refuse(m wire.Init, code wire.ErrorCode) {
	c.sendLocal(wire.NewInitReply(m.Seq, code))
	c.end("the proxy refused the INIT message of corosync-qdevice: " + code.String())
}

// request remembers what a new witness must be told, and tells the present one.
func (c *Core) request(m wire.Message) {
	if len(c.local.waiting) == maxWaiting {
		c.end("corosync-qdevice sent too many requests without waiting for replies")
		return
	}
	w := waiting{kind: m.Type()}
	switch m := m.(type) {
	case wire.SetOption:
		w.seq = m.Seq
		// The witnesses have been told a bound that was computed from the old one.
		if m.HeartbeatMS != nil {
			c.end("corosync-qdevice tried to change its heartbeat interval, which the proxy does not support")
			return
		}
		if m.KeepActive != nil {
			c.local.keepActive = m.KeepActive
		}
	case wire.NodeList:
		w.seq, w.list = m.Seq, m.List
		switch m.List {
		case wire.ListInitialConfig, wire.ListChangedConfig:
			c.local.config = &m
		case wire.ListMembership:
			c.local.membership, c.local.heuristics = &m, m.Heuristics
		case wire.ListQuorum:
			c.local.quorum = &m
		}
	case wire.HeuristicsChange:
		w.seq, c.local.heuristics = m.Seq, m.Heuristics
	case wire.AskForVote:
		w.seq = m.Seq
	}
	c.local.waiting = append(c.local.waiting, w)
	// Without a witness it waits for the replay.
	if l := c.live(); l != nil {
		c.forward(l, m, &w)
	}
}

// vote gives qdevice a vote of a witness. answer is the number under which the
// witness waits for it to be answered; a vote out of a reply has none.
func (c *Core) vote(l *link, v wire.Vote, ring wire.RingID, answer *uint32) {
	// Witnesses number their votes by session, and qdevice has one session with several.
	c.local.voteSeq++
	if answer != nil {
		if len(c.local.votes) == maxVotes {
			// A lost answer is safe: the witness goes on waiting, and gives nobody the
			// vote.
			c.local.votes = c.local.votes[1:]
		}
		c.local.votes = append(c.local.votes, vote{local: c.local.voteSeq, link: l.id, upstream: *answer})
	}
	c.sendLocal(wire.VoteInfo{Seq: c.local.voteSeq, Vote: v, Ring: ring})
}

// voteAnswered passes the answer on to the witness that gave the vote, and to no
// other. The proxy never answers in its place: the answer to a NACK says that the node has
// cast it, and lets the other side have the vote.
func (c *Core) voteAnswered(m wire.VoteInfoReply) {
	i := slices.IndexFunc(c.local.votes, func(v vote) bool { return v.local == m.Seq })
	// The vote came out of a reply, and nobody waits for an answer to it.
	if i < 0 {
		return
	}
	if l := c.link(c.local.votes[i].link); l != nil {
		c.sendUp(l, wire.VoteInfoReply{Seq: c.local.votes[i].upstream})
	}
	c.local.votes = slices.Delete(c.local.votes, i, i+1)
}

// answered takes a request of qdevice off the list; false = it is not there.
//
// A request that two witnesses were asked is so answered only once.
func (c *Core) answered(w waiting) bool {
	i := slices.Index(c.local.waiting, w)
	if i >= 0 {
		c.local.waiting = slices.Delete(c.local.waiting, i, i+1)
	}
	return i >= 0
}
