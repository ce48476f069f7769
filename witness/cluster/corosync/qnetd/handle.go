package qnetd

import (
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
)

// sendServerError rejects a message with SERVER_ERROR. It returns nil, so the connection stays
// open.
//
// A client that receives SERVER_ERROR exits permanently. The reply is therefore used only where
// corosync-qnetd uses it, for client errors that a retry would not fix. Temporary problems and
// problems of the witness close the connection with droppedEnd instead.
func (c *session) sendServerError(code wire.ErrorCode, seq *uint32) *connEnd {
	c.send(wire.ServerError{Seq: seq, Code: code})
	return nil
}

// droppedEnd returns a connection end that the client may not notice, so its vote is assumed to
// count for a while longer.
func droppedEnd(format string, args ...any) *connEnd {
	return &connEnd{corosync.EndDropped, fmt.Sprintf(format, args...)}
}

// handleFrame handles one message. It returns why the connection must end, or nil.
//
// The checks run in the same order as in corosync-qnetd, so that a message with two errors gets the
// same code. In an established session, only heartbeats (echo requests) are answered locally. All
// other messages are answered from the Raft log.
func (c *session) handleFrame(frame wire.Frame) *connEnd {
	if frame.Type.FromServer() {
		return c.sendServerError(wire.UnexpectedMessage, nil)
	}
	m, err := wire.Decode(frame)
	if err != nil {
		return c.handleDecodeError(frame, err)
	}
	switch m := m.(type) {
	case wire.Preinit:
		return c.onPreinit(m)
	case wire.StartTLS:
		return c.onStartTLS(m)
	case wire.Init:
		return c.onInit(m)
	}
	if !c.initSubmitted {
		return c.sendServerError(wire.InitRequired, seqOf(m))
	}
	// The queue to the Raft log is shared, so one client must not be able to fill it.
	if c.pendingOps.Load() > maxPendingOps {
		return droppedEnd("the client sends messages too fast. More than %d messages are waiting for a reply",
			maxPendingOps)
	}
	// An echo request needs no log entry, and delaying it could cost the client its vote.
	if frame.Type != wire.TypeEchoRequest {
		if end := c.limitLogWrites(c.cluster); end != nil {
			return end
		}
	}
	switch m := m.(type) {
	case wire.EchoRequest:
		c.reportHeartbeat()
		// An echo reply renews the client's lease on its vote. An isolated witness must not send
		// one, because the other witnesses may be giving the vote to another partition.
		if !c.server.contact.isFresh() {
			return droppedEnd("this witness has no contact with the Raft leader")
		}
		c.send(m.Reply())
		return nil
	case wire.SetOption:
		return c.onSetOption(m)
	case wire.NodeList:
		return c.onNodeList(m)
		// This request also goes through the Raft log, because the local state may be outdated.
	case wire.AskForVote:
		c.submitOp(corosync.QnetdOp{Kind: corosync.QnetdAsk}, func(r corosync.QnetdReply) {
			if !c.sendErrorIfRejected(r, m.Seq) {
				c.send(wire.AskForVoteReply{Seq: m.Seq, Vote: wire.Vote(r.Vote), Ring: ringToWire(r.Ring)})
			}
		})
	case wire.VoteInfoReply:
		c.mu.Lock()
		nacked := m.Seq == c.sentVoteSeq && c.sentVote == vote.NACK
		c.mu.Unlock()
		// Only the answer to the newest NACK frees the vote for another partition. The answer to an
		// ACK or to a superseded vote changes nothing, and needs no log entry.
		if nacked {
			c.submitOp(corosync.QnetdOp{Kind: corosync.QnetdAnswered, VoteSeq: m.Seq}, func(corosync.QnetdReply) {})
		}
	case wire.HeuristicsChange:
		c.submitOp(corosync.QnetdOp{Kind: corosync.QnetdHeuristics, Heuristics: vote.Heuristics(m.Heuristics)},
			func(r corosync.QnetdReply) {
				if !c.sendErrorIfRejected(r, m.Seq) {
					c.send(wire.HeuristicsChangeReply{
						Seq:        m.Seq,
						Vote:       wire.Vote(r.Vote),
						Ring:       ringToWire(r.Ring),
						Heuristics: m.Heuristics,
					})
				}
			})
	default:
		return c.sendServerError(wire.UnexpectedMessage, seqOf(m))
	}
	return nil
}

// handleDecodeError replies to a message that is malformed or lacks required options. It returns
// why the connection must end, or nil.
func (c *session) handleDecodeError(frame wire.Frame, err error) *connEnd {
	code, ok := wire.CodeOf(err)
	if !ok {
		return droppedEnd("%v", err)
	}
	var missing *wire.MissingOptionsError
	// No part of a malformed message is trusted, not even its sequence number.
	if !errors.As(err, &missing) {
		return c.sendServerError(code, nil)
	}
	var seq *uint32
	if missing.HasSeq {
		seq = &missing.Seq
	}
	switch {
	case frame.Type == wire.TypePreinit:
		return c.sendServerError(code, seq)
	case frame.Type != wire.TypeInit:
		if !c.initSubmitted {
			code = wire.InitRequired
		}
		return c.sendServerError(code, seq)
	}
	// An incomplete INIT is refused in an INIT_REPLY, like an INIT with an invalid value.
	if end, ok := c.checkInitAllowed(seq); !ok {
		return end
	}
	if !c.preinitDone {
		code = wire.PreinitRequired
	}
	c.sendInitReply(missing.Seq, code, false)
	return nil
}

// onPreinit handles the first message of a connection, which names the cluster. The reply tells the
// client whether to start TLS.
func (c *session) onPreinit(m wire.Preinit) *connEnd {
	// The certificate was checked against the cluster name, so the name must not change after INIT.
	if c.initSubmitted {
		return droppedEnd("unexpected PREINIT message in an established session")
	}
	c.requestedCluster = m.Cluster
	// Upstream corosync-qnetd serves any cluster name. Here the connection is closed, and the
	// client retries until an operator configures its cluster.
	if c.server.Node.State().QnetdCluster(m.Cluster) == nil {
		return droppedEnd("cluster %.64q is not configured. Add it to the configuration with `kind: corosync`",
			m.Cluster)
	}
	c.preinitDone = true
	c.corosyncName = m.Cluster
	c.send(wire.PreinitReply{Seq: m.Seq, TLS: c.server.TLS.wireMode(), CertRequired: c.server.TLS.CertRequired})
	return nil
}

// onStartTLS upgrades the connection to TLS. That is allowed once, between PREINIT and INIT.
func (c *session) onStartTLS(m wire.StartTLS) *connEnd {
	isTLSAvailable := c.server.TLS.Mode != TLSOff && c.server.TLS.Config != nil
	switch {
	// The client's certificate cannot be checked without the cluster name from PREINIT.
	case !c.preinitDone:
		return c.sendServerError(wire.PreinitRequired, &m.Seq)
	case !isTLSAvailable || c.tls != nil || c.initSubmitted:
		return c.sendServerError(wire.UnexpectedMessage, &m.Seq)
	}
	// STARTTLS has no reply, and after a failed handshake there is no stream to send an
	// error on.
	if err := c.startTLS(); err != nil {
		return droppedEnd("TLS handshake failed: %v", err)
	}
	return nil
}

// checkInitAllowed reports whether the connection may send an INIT: it must be the first one, and
// the TLS and certificate requirements must be met. If the result is false and the connEnd is nil,
// the client was sent an error, and the connection stays open.
//
// Upstream corosync-qnetd checks TLS for every message. One check is enough here, because every
// session starts with INIT, and a connection cannot leave TLS.
func (c *session) checkInitAllowed(seq *uint32) (*connEnd, bool) {
	if c.initSubmitted {
		return droppedEnd("unexpected second INIT message"), false
	}
	if c.tls == nil && c.server.TLS.Mode == TLSRequired {
		c.denyClient("no TLS")
		return c.sendServerError(wire.TLSIsRequired, seq), false
	}
	// One CA signs the certificates of all clusters. With only the handshake, any cluster could
	// vote in the name of another.
	if c.tls != nil && c.server.TLS.CertRequired {
		if err := checkClientCert(c.tls, c.corosyncName); err != nil {
			return droppedEnd("%v, but a certificate for %q is required", err, c.corosyncName), false
		}
	}
	return nil, true
}

// onInit validates an INIT as far as one witness can, and submits it to the Raft log to start the
// session. The state machine checks that the algorithm and the tie breaker match those of the other
// nodes, which may be connected to other witnesses.
//
// The private option HOLD marks the client as a qdevice proxy, whose vote outlives its connection.
func (c *session) onInit(msg wire.Init) *connEnd {
	if end, ok := c.checkInitAllowed(&msg.Seq); !ok {
		return end
	}
	refuse := func(code wire.ErrorCode) *connEnd {
		c.sendInitReply(msg.Seq, code, msg.Hold)
		return nil
	}
	alg := vote.Algorithm(msg.Algorithm)
	switch {
	case !c.preinitDone:
		return refuse(wire.PreinitRequired)
		// Every wait before the vote moves is a multiple of the heartbeat interval, so the client
		// determines how long other nodes wait.
	case msg.HeartbeatMS < minHeartbeatMS || msg.HeartbeatMS > maxHeartbeatMS:
		return refuse(wire.InvalidHeartbeatInterval)
	case !alg.IsSupported():
		return refuse(wire.UnsupportedAlgorithm)
		// Corosync has no node 0.
	case msg.NodeID == 0:
		return refuse(wire.DoesntContainRequiredOption)
	}
	cl := c.server.Node.State().QnetdCluster(c.corosyncName)
	if cl == nil {
		return droppedEnd("cluster %q is no longer configured", c.corosyncName)
	}
	if end := c.limitLogWrites(cl.Name); end != nil {
		return end
	}
	if !c.server.contact.isFresh() {
		return droppedEnd("this witness has no contact with the Raft leader")
	}
	// These fields are set before the log replies. The INIT may be committed whatever happens to
	// this connection, and the end of the session must then be submitted too.
	c.initSubmitted = true
	c.cluster = cl.Name
	c.node = msg.NodeID
	c.isProxy = msg.Hold
	c.heartbeatMS.Store(msg.HeartbeatMS)
	c.extendReadDeadline()
	c.server.connLimiter.Identify(c.raw.RemoteAddr().String(), cl.Name)
	// The connection no longer counts as unauthenticated, so a flood of idle connections cannot
	// evict it.
	c.limiterSlot.Release()
	isVerified := c.tls != nil && checkClientCert(c.tls, c.corosyncName) == nil
	op := corosync.QnetdOp{
		Kind:       corosync.QnetdInit,
		Algorithm:  alg,
		TieBreaker: vote.TieBreaker{Mode: uint8(msg.TieBreaker.Mode), Node: msg.TieBreaker.NodeID},
		Heartbeat:  msg.HeartbeatMS,
		Ring:       ringFromWire(msg.Ring),
		Addr:       c.addr,
		TLS:        c.tls != nil,
		Verified:   isVerified,
		KeepsVote:  msg.Hold,
	}
	c.submitOp(op, func(r corosync.QnetdReply) {
		// By listing the HOLD option, the witness promises to account for a vote that outlives the
		// connection. It can promise that only after the log has recorded the option.
		c.sendInitReply(msg.Seq, wire.ErrorCode(r.Code), msg.Hold)
		if r.Code != 0 { // The session was refused, and the client disconnects by itself.
			c.heartbeatMS.Store(0)
			_ = c.raw.SetReadDeadline(time.Now().Add(refusalReadTimeout))
		} else {
			c.established.Store(true)
			c.server.Log.Info("qdevice client connected", "cluster", c.cluster, "node", c.node, "remote", c.addr, "tls",
				op.TLS, "algorithm", alg.String())
		}
	})
	return nil
}

// sendInitReply answers an INIT. It lists the private HOLD option only if the client, a qdevice
// proxy, has requested it.
func (c *session) sendInitReply(seq uint32, code wire.ErrorCode, hold bool) {
	reply := wire.NewInitReply(seq, code)
	if hold {
		reply.Options = append(reply.Options, wire.OptHold)
	}
	c.send(reply)
}

// onSetOption submits a new heartbeat interval or keep_active_partition setting to the Raft log,
// and replies after the commit.
func (c *session) onSetOption(m wire.SetOption) *connEnd {
	op := corosync.QnetdOp{Kind: corosync.QnetdOption}
	if hb := m.HeartbeatMS; hb != nil {
		if *hb < minHeartbeatMS || *hb > maxHeartbeatMS {
			return c.sendServerError(wire.InvalidHeartbeatInterval, &m.Seq)
		}
		op.Heartbeat = *hb
	}
	if m.KeepActive != nil {
		c.keepActive = *m.KeepActive
	}
	// The log entry cannot express "unchanged", so it carries the current values.
	op.KeepActive = c.keepActive
	op.KeepsVote = c.isProxy
	c.submitOp(op, func(r corosync.QnetdReply) {
		// The interval changes only after the commit, because this witness and the Raft leader must
		// use the same value.
		if op.Heartbeat != 0 {
			c.heartbeatMS.Store(op.Heartbeat)
		}
		c.send(wire.SetOptionReply(m))
	})
	return nil
}

// onNodeList submits a configuration, membership or quorum list to the Raft log, and replies after
// the commit.
func (c *session) onNodeList(msg wire.NodeList) *connEnd {
	// The state machine would reject the list, and it is too large for the log.
	if len(msg.Nodes) > corosync.MaxQuorumNodes {
		return droppedEnd("the node list has %d nodes, but the limit is %d", len(msg.Nodes), corosync.MaxQuorumNodes)
	}
	op := corosync.QnetdOp{
		Ring:       ringFromWire(msg.Ring),
		Heuristics: vote.Heuristics(msg.Heuristics),
		Quorate:    msg.Quorate,
	}
	for _, n := range msg.Nodes {
		op.Nodes = append(op.Nodes, n.NodeID)
		// A node that leaves gracefully must not be fenced as a loser of the vote.
		if n.State == wire.NodeLeaving {
			op.Leaving = append(op.Leaving, n.NodeID)
		}
	}
	// The config_version setting is optional in corosync.conf.
	if msg.ConfigVersion != nil {
		op.Version = *msg.ConfigVersion
	}
	// This protocol message has three meanings: the configured nodes, the current membership, and
	// whether votequorum considers that membership quorate.
	switch msg.List {
	case wire.ListInitialConfig, wire.ListChangedConfig:
		op.Kind = corosync.QnetdConfig
		op.Initial = msg.List == wire.ListInitialConfig
	case wire.ListMembership:
		op.Kind = corosync.QnetdMembership
		op.LostContact = c.lostContactRecently()
	default:
		op.Kind = corosync.QnetdQuorum
		op.Nodes = nil // No algorithm uses the nodes of a quorum list.
	}
	c.submitOp(op, func(r corosync.QnetdReply) {
		if !c.sendErrorIfRejected(r, msg.Seq) {
			// The reply names the ring for which the state machine decided, because the client
			// ignores a vote for another ring.
			c.send(wire.NodeListReply{Seq: msg.Seq, List: msg.List, Ring: ringToWire(r.Ring), Vote: wire.Vote(r.Vote)})
		}
	})
	return nil
}

// sendErrorIfRejected sends SERVER_ERROR and returns true if the state machine rejected a message.
//
// Examples are a node list without the sender, and 2nodelms with a node count other than two. These
// are errors in corosync.conf, which reconnecting would not fix.
func (c *session) sendErrorIfRejected(r corosync.QnetdReply, seq uint32) bool {
	if r.Code == 0 {
		return false
	}
	c.send(wire.ServerError{Seq: &seq, Code: wire.ErrorCode(r.Code)})
	return true
}

func ringFromWire(r wire.RingID) vote.Ring { return vote.Ring{Node: r.NodeID, Seq: r.Seq} }
func ringToWire(r vote.Ring) wire.RingID   { return wire.RingID{NodeID: r.Node, Seq: r.Seq} }

// seqOf returns the sequence number of a client's message for use in the reply, or nil if the
// message has none.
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
