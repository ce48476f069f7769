package qnetd

import (
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
)

// serverError refuses a message. A client that gets it exits for good.
//
// So it is kept for what corosync-qnetd answers so, faults of the client that no second
// attempt would mend. Whatever may pass, or is ours, closes the connection: dropped.
func (c *session) serverError(code wire.ErrorCode, seq *uint32) *ending {
	c.send(wire.ServerError{Seq: seq, Code: code})
	return nil
}

// dropped is an end of which the client may know nothing, so its vote counts on for a
// while.
func dropped(format string, args ...any) *ending {
	return &ending{corosync.EndDropped, fmt.Sprintf(format, args...)}
}

// handle takes one message; it returns why the connection shall end, or nil.
//
// The checks come in the order of corosync-qnetd, so that a message with two faults gets
// the same code. Only echoes are answered here; all else is answered from the log.
func (c *session) handle(f wire.Frame) *ending {
	if f.Type.FromServer() {
		return c.serverError(wire.UnexpectedMessage, nil)
	}
	m, err := wire.Decode(f)
	if err != nil {
		return c.undecoded(f, err)
	}
	switch m := m.(type) {
	case wire.Preinit:
		return c.onPreinit(m)
	case wire.StartTLS:
		return c.onStartTLS(m)
	case wire.Init:
		return c.onInit(m)
	}
	if !c.init {
		return c.serverError(wire.InitRequired, seqOf(m))
	}
	// The queue to the log is shared: one client must not fill it for all.
	if c.waiting.Load() > inMax {
		return dropped("more than %d messages are waiting for a reply", inMax)
	}
	// Echoes cost no entry, and holding one back would cost the client its vote.
	if f.Type != wire.TypeEchoRequest {
		if end := c.pace(c.cluster); end != nil {
			return end
		}
	}
	switch m := m.(type) {
	case wire.EchoRequest:
		c.noteHeartbeat()
		// An echo renews the client's lease on its vote. A witness that is cut off must
		// not give it, while the others pass the vote on.
		if !c.s.contact.fresh() {
			return dropped("no contact with the Raft leader")
		}
		c.send(m.Reply())
		return nil
	case wire.SetOption:
		return c.onSetOption(m)
	case wire.NodeList:
		return c.onNodeList(m)
	// Answered from the log like all else, since this witness's state may be behind.
	case wire.AskForVote:
		c.submit(corosync.QnetdOp{Kind: corosync.QnetdAsk}, func(r corosync.QnetdReply) {
			if !c.refused(r, m.Seq) {
				c.send(wire.AskForVoteReply{Seq: m.Seq, Vote: wire.Vote(r.Vote), Ring: ringOut(r.Ring)})
			}
		})
	case wire.VoteInfoReply:
		c.mu.Lock()
		nacked := m.Seq == c.sent && c.sentAs == vote.NACK
		c.mu.Unlock()
		// Only the answer to the newest NACK frees the vote for others. That to an ACK or
		// to an overtaken vote changes nothing, and is not worth an entry.
		if nacked {
			c.submit(corosync.QnetdOp{Kind: corosync.QnetdAnswered, VoteSeq: m.Seq}, func(corosync.QnetdReply) {})
		}
	case wire.HeuristicsChange:
		c.submit(corosync.QnetdOp{Kind: corosync.QnetdHeuristics, Heuristics: vote.Heuristics(m.Heuristics)}, func(r corosync.QnetdReply) {
			if !c.refused(r, m.Seq) {
				c.send(wire.HeuristicsChangeReply{Seq: m.Seq, Vote: wire.Vote(r.Vote), Ring: ringOut(r.Ring), Heuristics: m.Heuristics})
			}
		})
	default:
		return c.serverError(wire.UnexpectedMessage, seqOf(m))
	}
	return nil
}

// undecoded answers a message that does not decode, or lacks something.
func (c *session) undecoded(f wire.Frame, err error) *ending {
	code, ok := wire.CodeOf(err)
	if !ok {
		return dropped("%v", err)
	}
	var missing *wire.MissingOptionsError
	// Nothing of it is believed, not even its sequence number.
	if !errors.As(err, &missing) {
		return c.serverError(code, nil)
	}
	var seq *uint32
	if missing.HasSeq {
		seq = &missing.Seq
	}
	switch {
	case f.Type == wire.TypePreinit:
		return c.serverError(code, seq)
	case f.Type != wire.TypeInit:
		if !c.init {
			code = wire.InitRequired
		}
		return c.serverError(code, seq)
	}
	// An INIT that lacks something is refused in an INIT_REPLY, like one with a bad value.
	if end, ok := c.mayInit(seq); !ok {
		return end
	}
	if !c.preinit {
		code = wire.PreinitRequired
	}
	c.initReply(missing.Seq, code, false)
	return nil
}

func (c *session) onPreinit(m wire.Preinit) *ending {
	// The name is what the certificate was checked against, so it cannot change any more.
	if c.init {
		return dropped("unexpected PREINIT message in an established session")
	}
	c.asked = m.Cluster
	// corosync-qnetd serves any name. Here the client is closed, and keeps trying until
	// somebody declares its cluster.
	if c.s.Node.State().QnetdCluster(m.Cluster) == nil {
		return dropped("cluster %.64q is not configured. Add it to the configuration with `kind: corosync`", m.Cluster)
	}
	c.preinit, c.name = true, m.Cluster
	c.send(wire.PreinitReply{Seq: m.Seq, TLS: c.s.TLS.supported(), CertRequired: c.s.TLS.CertRequired})
	return nil
}

func (c *session) onStartTLS(m wire.StartTLS) *ending {
	switch {
	// Without the name there is nothing to hold the client's certificate against.
	case !c.preinit:
		return c.serverError(wire.PreinitRequired, &m.Seq)
	case c.s.TLS.Mode == TLSOff || c.s.TLS.Config == nil || c.tls != nil || c.init:
		return c.serverError(wire.UnexpectedMessage, &m.Seq)
	}
	// STARTTLS has no reply, and after a failed handshake there is no stream to send an
	// error on.
	if err := c.startTLS(); err != nil {
		return dropped("TLS handshake failed: %v", err)
	}
	return nil
}

// mayInit checks what comes before an INIT is looked at.
//
// corosync-qnetd asks about TLS again with every message; here no session begins without
// it, and none can leave it. If this says no without an ending, the client was answered
// and the connection stays.
func (c *session) mayInit(seq *uint32) (*ending, bool) {
	if c.init {
		return dropped("unexpected second INIT message"), false
	}
	if c.tls == nil && c.s.TLS.Mode == TLSRequired {
		c.deny("no TLS")
		return c.serverError(wire.TLSIsRequired, seq), false
	}
	// One authority signs for all clusters: the handshake alone would let each vote as any
	// other.
	if c.tls != nil && c.s.TLS.CertRequired {
		if err := certificate(c.tls, c.name); err != nil {
			return dropped("%v, but a certificate for %q is required", err, c.name), false
		}
	}
	return nil, true
}

// onInit checks what one witness can tell. Whether algorithm and tie breaker agree with
// the other nodes, which may be connected elsewhere, is for the log to say.
func (c *session) onInit(m wire.Init) *ending {
	if end, ok := c.mayInit(&m.Seq); !ok {
		return end
	}
	refuse := func(code wire.ErrorCode) *ending {
		c.initReply(m.Seq, code, m.Hold)
		return nil
	}
	alg := vote.Algorithm(m.Algorithm)
	switch {
	case !c.preinit:
		return refuse(wire.PreinitRequired)
	// Every wait before a vote is passed on is a multiple of it: the client chooses how
	// long others wait.
	case m.HeartbeatMS < heartbeatMin || m.HeartbeatMS > heartbeatMax:
		return refuse(wire.InvalidHeartbeatInterval)
	case !alg.IsSupported():
		return refuse(wire.UnsupportedAlgorithm)
	// corosync has no node 0.
	case m.NodeID == 0:
		return refuse(wire.DoesntContainRequiredOption)
	}
	cl := c.s.Node.State().QnetdCluster(c.name)
	if cl == nil {
		return dropped("cluster %q is no longer configured", c.name)
	}
	if end := c.pace(cl.Name); end != nil {
		return end
	}
	if !c.s.contact.fresh() {
		return dropped("no contact with the Raft leader")
	}
	// Before the answer of the log: the entry may be committed whatever becomes of this
	// connection, and then its end has to follow it there.
	c.init, c.cluster, c.node, c.hold = true, cl.Name, m.NodeID, m.Hold
	c.hb.Store(m.HeartbeatMS)
	c.alive()
	c.s.lobby.Identify(c.raw.RemoteAddr().String(), cl.Name)
	// No longer a stranger: a flood of idle connections cannot push it out.
	c.guest.Release()
	op := corosync.QnetdOp{
		Kind: corosync.QnetdInit, Algorithm: alg, TieBreaker: vote.TieBreaker{Mode: uint8(m.TieBreaker.Mode), Node: m.TieBreaker.NodeID},
		Heartbeat: m.HeartbeatMS, Ring: ringIn(m.Ring), Addr: c.addr, TLS: c.tls != nil, Verified: c.tls != nil && certificate(c.tls, c.name) == nil,
		KeepsVote: m.Hold,
	}
	c.submit(op, func(r corosync.QnetdReply) {
		// By listing HOLD the witness promises to reckon with a vote that outlives the
		// connection, which it can only after the log has it.
		c.initReply(m.Seq, wire.ErrorCode(r.Code), m.Hold)
		if r.Code != 0 { // it is no session; the client leaves by itself
			c.hb.Store(0)
			_ = c.raw.SetReadDeadline(time.Now().Add(refusedMax))
		} else {
			c.known.Store(true)
			c.s.Log.Info("qdevice client connected", "cluster", c.cluster, "node", c.node, "remote", c.addr, "tls",
				op.TLS, "algorithm", alg.String())
		}
	})
	return nil
}

// initReply answers an INIT. It lists the option of the proxy only to a proxy.
func (c *session) initReply(seq uint32, code wire.ErrorCode, hold bool) {
	reply := wire.NewInitReply(seq, code)
	if hold {
		reply.Options = append(reply.Options, wire.OptHold)
	}
	c.send(reply)
}

func (c *session) onSetOption(m wire.SetOption) *ending {
	op := corosync.QnetdOp{Kind: corosync.QnetdOption}
	if hb := m.HeartbeatMS; hb != nil {
		if *hb < heartbeatMin || *hb > heartbeatMax {
			return c.serverError(wire.InvalidHeartbeatInterval, &m.Seq)
		}
		op.Heartbeat = *hb
	}
	if m.KeepActive != nil {
		c.keepActive = *m.KeepActive
	}
	// The entry has no way to say "unchanged", so it carries the values in force.
	op.KeepActive, op.KeepsVote = c.keepActive, c.hold
	c.submit(op, func(r corosync.QnetdReply) {
		// Only now: owner and leader have to count with the same interval.
		if op.Heartbeat != 0 {
			c.hb.Store(op.Heartbeat)
		}
		c.send(wire.SetOptionReply(m))
	})
	return nil
}

func (c *session) onNodeList(m wire.NodeList) *ending {
	if len(m.Nodes) > corosync.MaxQuorumNodes { // it would not be taken, and is too much for the log
		return dropped("the node list has %d nodes, but the limit is %d", len(m.Nodes), corosync.MaxQuorumNodes)
	}
	op := corosync.QnetdOp{Ring: ringIn(m.Ring), Heuristics: vote.Heuristics(m.Heuristics), Quorate: m.Quorate}
	for _, n := range m.Nodes {
		op.Nodes = append(op.Nodes, n.NodeID)
		// A node that leaves in good order is no loser to be fenced.
		if n.State == wire.NodeLeaving {
			op.Leaving = append(op.Leaving, n.NodeID)
		}
	}
	// config_version is optional in corosync.conf.
	if m.ConfigVersion != nil {
		op.Version = *m.ConfigVersion
	}
	// One message of the protocol, three meanings: who is configured, whom the node sees,
	// and whether votequorum calls that quorate.
	switch m.List {
	case wire.ListInitialConfig, wire.ListChangedConfig:
		op.Kind, op.Initial = corosync.QnetdConfig, m.List == wire.ListInitialConfig
	case wire.ListMembership:
		op.Kind = corosync.QnetdMembership
	default:
		// No algorithm looks at the nodes of a quorum list.
		op.Kind, op.Nodes = corosync.QnetdQuorum, nil
	}
	c.submit(op, func(r corosync.QnetdReply) {
		if !c.refused(r, m.Seq) {
			// The ring is the one that the state has decided for: the client ignores a
			// vote for another.
			c.send(wire.NodeListReply{Seq: m.Seq, List: m.List, Ring: ringOut(r.Ring), Vote: wire.Vote(r.Vote)})
		}
	})
	return nil
}

// refused answers a message that the algorithm does not take.
//
// That is a list without the sender, or 2nodelms with other than two nodes: a fault of
// corosync.conf, which connecting again would not mend.
func (c *session) refused(r corosync.QnetdReply, seq uint32) bool {
	if r.Code == 0 {
		return false
	}
	c.send(wire.ServerError{Seq: &seq, Code: wire.ErrorCode(r.Code)})
	return true
}

func ringIn(r wire.RingID) vote.Ring  { return vote.Ring{Node: r.NodeID, Seq: r.Seq} }
func ringOut(r vote.Ring) wire.RingID { return wire.RingID{NodeID: r.Node, Seq: r.Seq} }

// seqOf returns the sequence number of a client's message, for the answer.
func seqOf(m wire.Message) *uint32 {
	switch m := m.(type) {
	case wire.SetOption:
		return &m.Seq
	case wire.NodeList:
		return &m.Seq
	case wire.AskForVote:
		return &m.Seq
	case wire.VoteInfoReply:
		return &m.Seq
	case wire.HeuristicsChange:
		return &m.Seq
	case wire.EchoRequest:
		if seq, ok := m.Seq(); ok {
			return &seq
		}
	}
	return nil
}
