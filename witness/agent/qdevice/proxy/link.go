package proxy

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
)

// link is a connection to a witness. The proxy's session is on at most one link at a time. The
// lease is the time for which that session stays valid after a witness has confirmed it.
type link struct {
	id, witness int
	state       linkState
	// seq is the number of the last request. The witness never sees qdevice's own numbers.
	seq           uint32
	initSentAt    time.Duration // initSentAt is when INIT was sent.
	echoSentAt    time.Duration // echoSentAt is when the last echo request was sent.
	echoSeq       uint32
	pendingEchoes []sentEcho // pendingEchoes holds the unanswered echo requests, oldest first.
	// pendingReplies maps the sequence number of each unanswered request to the request of qdevice
	// that the reply will answer. The value is nil if only the proxy has asked.
	pendingReplies map[uint32]*pendingRequest
}

// sentEcho is an echo request to a witness. Its reply confirms the session as of sentAt, not as of
// its arrival, because the reply may have waited in a buffer for any length of time.
type sentEcho struct {
	seq    uint32
	sentAt time.Duration
}

type linkState int

const (
	linkDialing      linkState = iota
	linkReady                  // The handshake is complete, so INIT can be sent.
	linkInitializing           // INIT was sent and is not answered yet.
	linkLive                   // The link has the session.
	linkDraining               // The link had the session, and only its NACKs still count.
)

// redialInterval is the time between two connection attempts to the same witness.
const redialInterval = 500 * time.Millisecond

func (l *link) nextSeq() uint32 { l.seq++; return l.seq }

func (c *Core) sendUpstream(l *link, m wire.Message) { c.addAction(SendUpstream{ID: l.id, Message: m}) }

// sendEchoIfDue sends an echo request to the witness once per echoInterval. The reply confirms the
// session and so extends the lease.
//
// It does not wait for the previous reply, because isSuspect uses the age of the oldest request.
func (c *Core) sendEchoIfDue(l *link) {
	if c.now-l.echoSentAt < c.echoInterval() {
		return
	}
	l.echoSentAt = c.now
	l.echoSeq++
	l.pendingEchoes = append(l.pendingEchoes, sentEcho{seq: l.echoSeq, sentAt: c.now})
	c.sendUpstream(l, wire.NewEchoRequest(l.echoSeq))
}

// isSuspect reports whether the witness has left an echo request unanswered for at least
// echoTimeout.
func (c *Core) isSuspect(l *link) bool {
	return len(l.pendingEchoes) > 0 && c.now-l.pendingEchoes[0].sentAt >= c.echoTimeout()
}

// needsDial reports whether the witness with the index w has no usable link. The suspected link and
// draining links do not count. A suspect witness is therefore dialed again too, because only the
// old connection may be broken.
func (c *Core) needsDial(w int, suspected *link) bool {
	isUsable := func(l *link) bool { return l.witness == w && l.state != linkDraining && l != suspected }
	return !slices.ContainsFunc(c.links, isUsable)
}

// seekWitness dials all witnesses in parallel, and sends INIT to the first that is ready in order
// to move the session there. suspected is the live link, which is too slow, or nil. It stays open
// until it has been replaced.
func (c *Core) seekWitness(suspected *link) {
	if l := c.initializingLink(); l != nil && c.now-l.initSentAt >= c.initTimeout() {
		c.handleLinkFailure(l, "the witness did not reply to the request for a quorum device session (INIT)")
	}
	for w := range c.witnesses {
		if c.now >= c.witnesses[w].nextDialAt && c.needsDial(w, suspected) {
			// Every attempt has its own ID, so that late events of an earlier attempt match no
			// link.
			c.witnesses[w].nextDialAt = c.now + redialInterval
			l := &link{id: c.nextLinkID, witness: w, seq: 2} // The handshake uses the numbers 1 and 2.
			c.nextLinkID++
			c.links = append(c.links, l)
			c.addAction(DialUpstream{ID: l.id, Witness: w})
		}
	}
	l := c.findLink(func(l *link) bool { return l.state == linkReady })
	// Only one INIT may be pending. Each INIT replaces the node's session, so two would end each
	// other.
	if l == nil || c.initializingLink() != nil || c.local.init == nil {
		return
	}
	// The new INIT ends the session of the suspected link. An ACK from that link may be older than
	// the vote of the new session, so it is ignored from now on. A NACK is safe at any time.
	if suspected != nil {
		suspected.state = linkDraining
	}
	// The node ID, the algorithm and the tie breaker come from qdevice. Only the timing is the
	// proxy's. Hold asks the witness to keep the vote reserved for this node if the connection is
	// lost. The announced heartbeat is longer than qdevice's, to cover the time that the proxy
	// adds.
	init := *c.local.init
	init.Seq = l.nextSeq()
	init.Hold = true
	init.HeartbeatMS = uint32(UpstreamHeartbeat(c.local.heartbeat, c.config.Lease).Milliseconds())
	// The ring (corosync membership) in qdevice's own INIT may be out of date.
	if c.local.membership != nil {
		init.Ring = c.local.membership.Ring
	}
	l.state = linkInitializing
	l.initSentAt = c.now
	c.sendUpstream(l, init)
}

// closeUnusedLinks closes every link except the live one. This ends the search for another witness
// once the live link is no longer suspect.
func (c *Core) closeUnusedLinks() {
	for _, l := range slices.Clone(c.links) {
		if l.state != linkLive {
			c.closeLink(l)
		}
	}
}

func (c *Core) closeLink(l *link) {
	c.addAction(CloseUpstream{ID: l.id})
	c.links = slices.DeleteFunc(c.links, func(x *link) bool { return x == l })
}

// handleLinkFailure closes a link that has failed or that the witness has closed, and delays the
// next attempt to dial that witness. If the link had the session and its witness has not reserved
// the vote, the session with qdevice ends too.
func (c *Core) handleLinkFailure(l *link, reason string) {
	peer := &c.witnesses[l.witness]
	peer.nextDialAt = c.now + redialInterval
	c.closeLink(l)
	// An INIT_REPLY that has not been sent to qdevice yet belongs to the session that was just
	// lost.
	if l.state == linkLive {
		c.local.pendingInitReply = nil
	}
	// A witness that does not reserve the vote treats a closed connection as a vote that was given
	// up, and may give it to another partition at once. This node must therefore stop using the
	// vote.
	if l.state == linkLive && c.established && !c.voteReserved {
		c.endSession(fmt.Sprintf("this node gives up the quorum device's vote. It lost the connection to witness %s. "+
			"That witness may already have given the vote to another partition. Connection error: "+
			"%s", c.witnessName(l.witness), reason))
		return
	}
	// Log each reason only once, because the attempt is repeated every half second.
	if l.state != linkDraining && peer.lastFailure != reason {
		peer.lastFailure = reason
		c.logWarning("no connection to witness %s. Reason: %s", c.witnessName(l.witness), reason)
	}
}

// handleWitnessMessage handles a message from a witness according to the state of its link. A
// draining link may only withdraw the vote. An error, or a message that violates the protocol,
// closes the link.
func (c *Core) handleWitnessMessage(l *link, m wire.Message) {
	// A SERVER_ERROR is never forwarded. qdevice would exit, although another witness may work.
	if e, is := m.(wire.ServerError); is {
		c.handleLinkFailure(l, "the witness returned SERVER_ERROR "+e.Code.String())
		return
	}
	switch l.state {
	case linkInitializing:
		if reply, is := m.(wire.InitReply); is {
			c.handleInitReply(l, reply)
		} else {
			c.handleLinkFailure(l,
				"protocol error: the witness replied to the session request (INIT) with "+m.Type().String())
		}
	case linkDraining:
		if v, is := m.(wire.VoteInfo); is && v.Vote == wire.NACK {
			c.forwardVote(l, v.Vote, v.Ring, &v.Seq)
		}
	case linkLive:
		c.handleSessionMessage(l, m)
	default:
		c.handleLinkFailure(l, "protocol error: the witness sent an unexpected "+m.Type().String()+
			". The proxy had not requested a session (INIT) yet")
	}
}

// handleInitReply handles a witness's reply to INIT. On success, the link becomes the live one. If
// qdevice already has a session, its state is replayed to the new witness. Otherwise the reply is
// kept for qdevice until the witness has given a recent confirmation. A refusal is forwarded only
// if qdevice has no session yet.
func (c *Core) handleInitReply(l *link, m wire.InitReply) {
	switch {
	case m.Seq != l.seq:
		c.handleLinkFailure(l, "protocol error: the witness's reply (INIT_REPLY) does not match the proxy's "+
			"session request")
		return
	case c.now-l.initSentAt >= c.initTimeout(): // The process was paused.
		c.handleLinkFailure(l, "the witness replied too late to the request for a quorum device session (INIT)")
		return
	case m.Code != wire.NoError && c.established:
		// qdevice already has a session, so the refusal cannot be forwarded. If all witnesses
		// refuse, the lease expires and ends the session.
		c.handleLinkFailure(l, "the witness refused the quorum device session: "+m.Code.String())
		return
	case m.Code != wire.NoError:
		c.sendLocal(c.toLocalInitReply(m))
		c.endSession(fmt.Sprintf("witness %s refused the quorum device session: %v", c.witnessName(l.witness), m.Code))
		return
	}
	// echoSentAt is backdated, so that the first echo request is sent in this step.
	l.state = linkLive
	l.echoSentAt = c.now - c.echoInterval()
	l.pendingReplies = map[uint32]*pendingRequest{}
	c.witnesses[l.witness].lastFailure = ""
	// Like an echo reply, the reply to INIT confirms the session as of when the request was sent.
	c.confirmedAt = max(c.confirmedAt, l.initSentAt)
	// The option is checked for each witness, because witnesses can differ during an upgrade.
	c.voteReserved = slices.Contains(m.Options, wire.OptHold)
	if !c.voteReserved {
		c.logWarning("witness %s cannot keep the quorum device's vote reserved while this node reconnects. If that "+
			"witness fails, this node will lose the vote. Check that the witness and the agent run the same Quorate "+
			"version",
			c.witnessName(l.witness))
	}
	c.logInfo("established a quorum device session with witness %s", c.witnessName(l.witness))
	if c.established {
		c.replaySession(l)
		return
	}
	// INIT may have taken long, so its confirmation may be too old to start qdevice's session.
	c.local.pendingInitReply = new(c.toLocalInitReply(m))
}

// toLocalInitReply converts a witness's INIT_REPLY into the reply to qdevice's own INIT. It
// restores qdevice's sequence number and removes the HOLD option, which qdevice did not request.
func (c *Core) toLocalInitReply(m wire.InitReply) wire.InitReply {
	m.Seq = c.local.init.Seq
	m.Options = slices.DeleteFunc(slices.Clone(m.Options), func(o wire.Option) bool { return o == wire.OptHold })
	return m
}

// handleSessionMessage handles a message on the live link. An echo reply extends the lease. Votes
// and other replies are forwarded to qdevice. Any other message closes the link.
func (c *Core) handleSessionMessage(l *link, m wire.Message) {
	switch m := m.(type) {
	case wire.EchoReply:
		seq, _ := m.Seq()
		// A reply that matches no request has no send time, so it cannot confirm the session.
		if len(l.pendingEchoes) == 0 || l.pendingEchoes[0].seq != seq {
			c.handleLinkFailure(l, fmt.Sprintf("the witness replied out of order to a heartbeat (echo request "+
				"%d)", seq))
			return
		}
		sentAt := l.pendingEchoes[0].sentAt
		c.confirmedAt = max(c.confirmedAt, sentAt)
		l.pendingEchoes = l.pendingEchoes[1:]
		// qdevice gets its INIT_REPLY only after a recent confirmation, because it then keeps a
		// vote for two heartbeat intervals before it needs a reply to its first echo request. Until
		// then, it does not ask for a vote.
		if c.local.pendingInitReply != nil && c.now-sentAt <= maxInitialConfirmationAge {
			c.established = true
			c.sendLocal(*c.local.pendingInitReply)
			c.local.pendingInitReply = nil
		}
	case wire.VoteInfo:
		c.forwardVote(l, m.Vote, m.Ring, &m.Seq)
	case wire.NodeListReply:
		// In this case and the following ones, the forwarded reply gets the sequence number of
		// qdevice's request. The vote and the ring come from the witness.
		c.handleReply(l, m.Seq, wire.TypeNodeList, m.Vote, m.Ring, func(w pendingRequest) wire.Message {
			return wire.NodeListReply{Seq: w.seq, List: w.list, Ring: m.Ring, Vote: m.Vote}
		})
	case wire.HeuristicsChangeReply:
		c.handleReply(l, m.Seq, wire.TypeHeuristicsChange, m.Vote, m.Ring, func(w pendingRequest) wire.Message {
			return wire.HeuristicsChangeReply{Seq: w.seq, Vote: m.Vote, Ring: m.Ring, Heuristics: m.Heuristics}
		})
	case wire.AskForVoteReply:
		c.handleReply(l, m.Seq, wire.TypeAskForVote, m.Vote, m.Ring, func(w pendingRequest) wire.Message {
			return wire.AskForVoteReply{Seq: w.seq, Vote: m.Vote, Ring: m.Ring}
		})
	case wire.SetOptionReply:
		c.handleReply(l, m.Seq, wire.TypeSetOption, 0, wire.RingID{}, func(w pendingRequest) wire.Message {
			return wire.SetOptionReply{Seq: w.seq, KeepActive: m.KeepActive}
		})
	default:
		c.handleLinkFailure(l, "protocol error: the witness sent an unexpected "+m.Type().String()+" during a session")
	}
}

// handleReply handles a witness's reply to the request with the number seq. If qdevice is waiting
// for the reply, it gets the message that buildReply returns. Otherwise, as after a request that
// the proxy replayed, an ACK or NACK in the reply is forwarded as a separate vote, and any other
// value leaves the vote unchanged. A reply that matches no request closes the link.
func (c *Core) handleReply(
	l *link, seq uint32, kind wire.Type, vote wire.Vote, ring wire.RingID, buildReply func(pendingRequest) wire.Message,
) {
	request, known := l.pendingReplies[seq]
	delete(l.pendingReplies, seq)
	switch {
	case !known || request != nil && request.kind != kind:
		c.handleLinkFailure(l, fmt.Sprintf(
			"protocol error: the witness replied to a request that the proxy did not "+
				"send. The reply refers to %v, sequence number %d", kind, seq,
		))
	case request != nil && c.removePendingRequest(*request):
		c.sendLocal(buildReply(*request))
	case vote == wire.ACK || vote == wire.NACK:
		c.forwardVote(l, vote, ring, nil)
	}
}
