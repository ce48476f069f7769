package proxy

import (
	"slices"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
)

// localSession holds the state that corosync-qdevice has reported, and the messages that are
// pending on its connection. The reported state is replayed to each new witness.
type localSession struct {
	lastMessageAt time.Duration // lastMessageAt is when qdevice last sent a message.
	preinitDone   bool          // preinitDone is true once PREINIT was accepted.
	init          *wire.Init    // init is nil until qdevice has sent a valid INIT.
	// pendingInitReply is held back until a witness has given a recent confirmation.
	pendingInitReply *wire.InitReply
	heartbeat        time.Duration

	// These fields hold the newest message of each kind. A witness decides on these alone, so they
	// describe the whole session.
	keepActive *bool
	config     *wire.NodeList
	membership *wire.NodeList
	quorum     *wire.NodeList
	heuristics wire.Heuristics // heuristics is the newest result of qdevice's heuristics.

	echoes          []delayedEcho
	pendingRequests []pendingRequest // pendingRequests holds the unanswered requests of qdevice.
	voteSeq         uint32           // voteSeq is the number of the last VOTE_INFO that was sent to qdevice.
	pendingVotes    []pendingVote    // pendingVotes holds the votes for which a witness awaits qdevice's reply.
}

// delayedEcho is the reply to an echo request of qdevice, with the time at which to send it.
type delayedEcho struct {
	reply wire.EchoReply
	due   time.Duration
}

// pendingRequest is a request of qdevice that a witness has to answer.
type pendingRequest struct {
	seq  uint32
	kind wire.Type
	list wire.ListType
}

// pendingVote is a VOTE_INFO that was forwarded to qdevice and is not answered yet.
type pendingVote struct {
	localSeq    uint32 // localSeq is the sequence number that qdevice sees.
	linkID      int
	upstreamSeq uint32 // upstreamSeq is the sequence number that the witness used.
}

// These limits bound the memory that qdevice can make the proxy use. The real corosync-qdevice has
// at most one echo request and a few other requests pending.
const (
	maxEchoes          = 4
	maxPendingRequests = 32
	maxVotes           = 32
)

// These are the limits that corosync-qnetd puts on heartbeat intervals.
const (
	minHeartbeat = time.Second
	maxHeartbeat = 2 * time.Minute
)

// handleLocalMessage handles a message from qdevice. A protocol violation closes the connection
// without a SERVER_ERROR, because qdevice exits after a SERVER_ERROR but reconnects after a close.
func (c *Core) handleLocalMessage(m wire.Message) {
	if m.Type().FromServer() {
		c.endSession("corosync-qdevice sent a message that only a qnetd server may send: " + m.Type().String())
		return
	}
	switch m := m.(type) {
	case wire.Preinit:
		c.handlePreinit(m)
		return
	case wire.StartTLS:
		c.endSession("corosync-qdevice requested TLS. " +
			"Set `tls: off` in corosync.conf, because the proxy handles TLS to the witnesses")
		return
	case wire.Init:
		c.handleInit(m)
		return
	}
	// c.established is set when qdevice gets the reply to its INIT. qdevice sends nothing between
	// INIT and that reply.
	if !c.established {
		c.endSession("corosync-qdevice sent " + m.Type().String() + " before its quorum device session was established")
		return
	}
	switch m := m.(type) {
	case wire.EchoRequest:
		if len(c.local.echoes) == maxEchoes {
			c.endSession("corosync-qdevice sent too many heartbeats (echo requests) without waiting for replies")
			return
		}
		// The proxy answers echo requests itself and does not forward them. It sends its own echo
		// requests to the witness, at a shorter interval. The reply is delayed, which shortens the
		// time for which qdevice keeps its vote if the proxy stops right afterwards.
		c.local.echoes = append(c.local.echoes, delayedEcho{
			reply: m.Reply(),
			due:   c.now + echoDelay(c.local.heartbeat),
		})
	case wire.VoteInfoReply:
		c.forwardVoteReply(m)
	default:
		c.handleRequest(m)
	}
}

// handlePreinit accepts qdevice's PREINIT and replies that TLS is not supported, because the proxy
// handles TLS to the witnesses. It ends the session if qdevice names another cluster or has already
// sent INIT.
func (c *Core) handlePreinit(m wire.Preinit) {
	switch {
	case c.local.init != nil:
		c.endSession("corosync-qdevice sent the handshake message PREINIT although it already has a session")
	case m.Cluster != c.config.Cluster:
		// The witnesses would count this node as a member of the cluster in the proxy's
		// certificate.
		c.endSession("corosync-qdevice belongs to cluster \"" + m.Cluster +
			"\". However, this proxy is configured for cluster \"" + c.config.Cluster + "\"")
	default:
		// From now on the witnesses are dialed, so that the TLS handshake is complete when INIT
		// arrives.
		c.local.preinitDone = true
		c.sendLocal(wire.PreinitReply{Seq: m.Seq, TLS: wire.TLSUnsupported})
	}
}

// handleInit validates qdevice's INIT and stores it. qdevice gets a successful reply only after a
// witness has accepted the session.
func (c *Core) handleInit(m wire.Init) {
	heartbeat := time.Duration(m.HeartbeatMS) * time.Millisecond
	switch {
	case !c.local.preinitDone:
		c.refuseInit(m, wire.PreinitRequired)
	case c.local.init != nil:
		c.endSession("corosync-qdevice sent the handshake message INIT twice")
	case heartbeat < minHeartbeat || UpstreamHeartbeat(heartbeat, c.config.Lease) > maxHeartbeat:
		// The upper limit applies to the longer interval that is announced to the witnesses.
		c.refuseInit(m, wire.InvalidHeartbeatInterval)
	default:
		c.local.init = &m
		c.local.heartbeat = heartbeat
	}
}

// refuseInit replies to INIT with an error code, as a server would, and ends the session.
func (c *Core) refuseInit(m wire.Init, code wire.ErrorCode) {
	c.sendLocal(wire.NewInitReply(m.Seq, code))
	c.endSession("the proxy refused the session request (INIT) of corosync-qdevice: " + code.String())
}

// handleRequest records a request of qdevice so that it can be replayed to a new witness, and
// forwards it to the current witness if there is one. It ends the session if too many requests are
// pending, or if qdevice tries to change its heartbeat interval.
func (c *Core) handleRequest(m wire.Message) {
	if len(c.local.pendingRequests) == maxPendingRequests {
		c.endSession("corosync-qdevice sent too many requests without waiting for replies")
		return
	}
	request := pendingRequest{kind: m.Type()}
	switch m := m.(type) {
	case wire.SetOption:
		request.seq = m.Seq
		// The interval that was announced to the witnesses was computed from the original
		// heartbeat.
		if m.HeartbeatMS != nil {
			c.endSession("corosync-qdevice tried to change its heartbeat interval, which the proxy does not support")
			return
		}
		if m.KeepActive != nil {
			c.local.keepActive = m.KeepActive
		}
	case wire.NodeList:
		request.seq = m.Seq
		request.list = m.List
		switch m.List {
		case wire.ListInitialConfig, wire.ListChangedConfig:
			c.local.config = &m
		case wire.ListMembership:
			c.local.membership = &m
			c.local.heuristics = m.Heuristics
		case wire.ListQuorum:
			c.local.quorum = &m
		}
	case wire.HeuristicsChange:
		request.seq = m.Seq
		c.local.heuristics = m.Heuristics
	case wire.AskForVote:
		request.seq = m.Seq
	}
	c.local.pendingRequests = append(c.local.pendingRequests, request)
	// Without a live link, the request waits until the session is replayed to a new witness.
	if l := c.liveLink(); l != nil {
		c.forwardRequest(l, m, &request)
	}
}

// forwardVote sends a witness's vote to qdevice as a VOTE_INFO. upstreamSeq is the sequence number
// under which the witness awaits qdevice's reply. It is nil for a vote that came in a reply,
// because the witness expects no answer to such a vote.
func (c *Core) forwardVote(l *link, v wire.Vote, ring wire.RingID, upstreamSeq *uint32) {
	// The vote gets a new number, because each witness numbers its own votes, and one session of
	// qdevice can span several witnesses.
	c.local.voteSeq++
	if upstreamSeq != nil {
		if len(c.local.pendingVotes) == maxVotes {
			// Dropping a reply is safe: the witness keeps waiting, and gives the vote to no other
			// node.
			c.local.pendingVotes = c.local.pendingVotes[1:]
		}
		c.local.pendingVotes = append(c.local.pendingVotes, pendingVote{
			localSeq:    c.local.voteSeq,
			linkID:      l.id,
			upstreamSeq: *upstreamSeq,
		})
	}
	c.sendLocal(wire.VoteInfo{Seq: c.local.voteSeq, Vote: v, Ring: ring})
}

// forwardVoteReply forwards qdevice's reply to a vote to the witness that gave the vote, and to no
// other. The proxy must never reply in place of qdevice. The reply to a NACK confirms that the node
// has given up the vote, and allows the witness to give it to the other partition.
func (c *Core) forwardVoteReply(m wire.VoteInfoReply) {
	i := slices.IndexFunc(c.local.pendingVotes, func(v pendingVote) bool { return v.localSeq == m.Seq })
	// No witness awaits this reply, typically because the vote came in a reply.
	if i < 0 {
		return
	}
	if l := c.linkByID(c.local.pendingVotes[i].linkID); l != nil {
		c.sendUpstream(l, wire.VoteInfoReply{Seq: c.local.pendingVotes[i].upstreamSeq})
	}
	c.local.pendingVotes = slices.Delete(c.local.pendingVotes, i, i+1)
}

// removePendingRequest removes a request from qdevice's unanswered requests, and reports whether it
// was among them. A request that was sent to two witnesses is therefore answered only once.
func (c *Core) removePendingRequest(w pendingRequest) bool {
	i := slices.Index(c.local.pendingRequests, w)
	if i >= 0 {
		c.local.pendingRequests = slices.Delete(c.local.pendingRequests, i, i+1)
	}
	return i >= 0
}
