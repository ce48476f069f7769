package corosync

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// applyInit starts a session for a node, and replaces any session that the node already has.
//
// Upstream corosync-qnetd refuses a second session. Here a second session is normal, because a
// client that loses its witness connects to another one. An ACK (a granted vote) that the node may
// still count carries over to the new session.
func applyInit(tx cluster.Tx, cmd *QnetdCmd, op *QnetdOp, c *cluster.Cluster) QnetdReply {
	quorum := QuorumOf(c)
	old := quorum.Node(op.Node)
	if old != nil && old.Session != nil && old.Session.usesConn(cmd.Owner, cmd.Boot, op.Conn) {
		return QnetdReply{Ring: old.Session.Ring} // The message was already applied.
	}
	if !op.Algorithm.IsSupported() {
		return QnetdReply{Code: vote.CodeUnsupportedAlgorithm}
	}
	if err := checkNodeAddress(tx.State, c, op); err != nil {
		tx.Emit(entry.Event{
			Kind: "member-conflict", Severity: entry.SeverityAlert, Rule: err.Rule, Cluster: c.Name,
			Host:    NodeHost(c.Spec, op.Node),
			Message: err.Cause(),
		})
		return QnetdReply{Code: qnetdDuplicateNode, Reason: err.Msg}
	}
	// All nodes must request the same algorithm and tie breaker, or their votes would not be
	// comparable.
	for _, node := range quorum.ConnectedNodes() {
		switch {
		case node.ID == op.Node:
		case quorum.TieBreaker != op.TieBreaker:
			return QnetdReply{Code: qnetdTieBreakerDiffers}
		case quorum.Algorithm != op.Algorithm:
			return QnetdReply{Code: qnetdAlgorithmDiffers}
		}
	}
	// Free the slots of unconfigured nodes that no longer matter.
	if old == nil && len(quorum.Nodes) >= MaxQuorumNodes {
		quorum.Nodes = slices.DeleteFunc(quorum.Nodes, func(node QuorumNode) bool {
			isInactive := node.Session == nil && !node.MayCountACK && node.LostVoteEpoch == 0
			return isInactive && NodeHost(c.Spec, node.ID) == ""
		})
	}
	if old == nil && len(quorum.Nodes) >= MaxQuorumNodes {
		return QnetdReply{
			SessionGone: true,
			Reason:      fmt.Sprintf("cluster %s already has the maximum of %d nodes", c.Name, len(quorum.Nodes)),
		}
	}
	node := quorum.ensureNode(op.Node)
	// The node may still count an ACK from its previous session, so the end of the new session
	// alone must not clear that ACK. The new session is therefore marked as Stale until it carries
	// a message.
	replacesSession := node.Session != nil || node.MayCountACK
	// A proposal with an unknown outcome may be committed after a later one.
	if !node.recordConnIfNewer(cmd.Owner, cmd.Boot, op.Conn) {
		return QnetdReply{SessionGone: true, Reason: "the node has already made a newer connection to this witness"}
	}
	// The recorded connection is stored even if the session is refused.
	if node.Session != nil && !authorizeTakeover(tx, c, node, op) {
		tx.Put(c, false)
		return QnetdReply{
			Code: qnetdDuplicateNode,
			Reason: fmt.Sprintf("node %d of cluster %s is already connected from %s",
				node.ID, c.Name, node.Session.Addr),
		}
	}
	if node.Session == nil && (node.Left || !slices.Contains(quorum.Partition, node.ID)) {
		// The node counts as a newcomer. A node with the vote that only lost its witness does not.
		node.LastVote = vote.None
	}
	quorum.SessionCount++
	// These values can change only if no other node is connected.
	quorum.Algorithm = op.Algorithm
	quorum.TieBreaker = op.TieBreaker
	node.Left = false
	node.SessionEnd = nil // The new session takes over any ACK that the node may still count.
	node.Session = &QuorumSession{
		Owner:     cmd.Owner,
		Boot:      cmd.Boot,
		Conn:      op.Conn,
		Index:     tx.Entry.Index,
		Order:     quorum.SessionCount,
		Since:     tx.State.Now,
		Wall:      tx.State.Wall,
		Addr:      op.Addr,
		TLS:       op.TLS,
		Verified:  op.Verified,
		Heartbeat: op.Heartbeat,
		Ring:      op.Ring,
		KeepsVote: op.KeepsVote,
		Stale:     replacesSession,
	}
	recordNodeConnected(tx, cmd, op, c, node)
	revoteAfterSessionChange(tx, c)
	tx.Put(c, true)
	return QnetdReply{Ring: op.Ring}
}

// recordNodeConnected applies the effects of a new session outside the Quorum: the node's host no
// longer counts as fenced, its address is remembered, and an event is emitted.
func recordNodeConnected(tx cluster.Tx, cmd *QnetdCmd, op *QnetdOp, c *cluster.Cluster, node *QuorumNode) {
	// The node no longer needs to be tracked as fenced, because the vote now controls it like any
	// other connected node.
	if spec := c.Spec.MemberOn(NodeHost(c.Spec, node.ID)); spec != nil {
		c.ForgetFenced(spec.Name)
		tx.State.RememberAddress(c, spec.Name, host.CanonicalAddress(op.Addr))
	}
	// The confirmed power-off ended the old session, so a new session shows that the host is on
	// again.
	if host := NodeHost(c.Spec, node.ID); host != "" && tx.State.Host(host).Fenced {
		tx.MarkPoweredOn(host)
		tx.Emit(entry.Event{
			Kind: "host-returned", Host: host, Cluster: c.Name,
			Message: message.New("host.returned-qdevice", "host", host),
		})
	}
	tx.Emit(entry.Event{
		Kind: "qnetd-connected", Cluster: c.Name, Host: NodeHost(c.Spec, node.ID), Epoch: c.Epoch,
		Message: message.New("corosync.connected",
			"node", NodeName(c.Spec, node.ID), "cluster", c.Name, "witness", cmd.Owner, "address", op.Addr,
			"algorithm", op.Algorithm.String()),
	})
}

// checkNodeAddress returns an error if a session for a node comes from another host, or from an
// unknown address after a configured one. The witnesses would otherwise give the vote to one
// machine and fence another.
func checkNodeAddress(state *cluster.Registry, c *cluster.Cluster, op *QnetdOp) *entry.Error {
	name, from := NodeHost(c.Spec, op.Node), host.CanonicalAddress(op.Addr)
	if name == "" {
		return nil
	}
	member := c.Spec.MemberOn(name).Name
	if err := state.CheckNotOtherHost(c, member, from); err != nil {
		return err
	}
	// The address of the current session may have been configured only after it began.
	if node := QuorumOf(c).Node(op.Node); node != nil && node.Session != nil {
		if before := host.CanonicalAddress(node.Session.Addr); state.SourceOf(name, before).IsConfigured() {
			return state.CheckAddressUnchanged(c, member, before, from)
		}
	}
	return state.CheckKnownAddress(c, member, from)
}

// authorizeTakeover reports whether a new session may replace the node's current session, and
// records the takeover. The new session must come from the same address, or use TLS with the
// cluster's certificate.
//
// Two machines with the same node ID would replace each other forever. Frequent changes of address
// are therefore refused with an alert.
func authorizeTakeover(tx cluster.Tx, c *cluster.Cluster, node *QuorumNode, op *QnetdOp) bool {
	addressChanged := stripPort(op.Addr) != stripPort(node.Session.Addr)
	// Without a verified certificate, only the address distinguishes the node from an impostor.
	if addressChanged && !op.Verified {
		return false
	}
	if addressChanged {
		node.TakeoverTimes = slices.DeleteFunc(slices.Clone(node.TakeoverTimes), func(t entry.Time) bool {
			return tx.State.Now.Sub(t) > takeoverWindow
		})
		if len(node.TakeoverTimes) >= maxTakeovers {
			tx.Emit(entry.Event{
				Kind:     "qnetd-duplicate",
				Severity: entry.SeverityAlert,
				Cluster:  c.Name,
				Host:     NodeHost(c.Spec, node.ID),
				Rule:     "qnetd.duplicate",
				Message: message.New("corosync.duplicate-node",
					"node_id", node.ID, "cluster", c.Name, "first_address", stripPort(node.Session.Addr),
					"address", stripPort(op.Addr)),
			})
			return false
		}
		node.TakeoverTimes = append(node.TakeoverTimes, tx.State.Now)
	}
	tx.Emit(entry.Event{
		Kind: "qnetd-superseded", Cluster: c.Name, Host: NodeHost(c.Spec, node.ID), Epoch: c.Epoch,
		Message: message.New("corosync.reconnected",
			"node", NodeName(c.Spec, node.ID), "cluster", c.Name, "witness", node.Session.Owner),
	})
	return true
}

// stripPort returns the IP address of a client in a form that can be compared. The port differs for
// each connection, and a dual-stack socket can show an IPv4 address in two ways.
func stripPort(addr string) string {
	ap, err := netip.ParseAddrPort(addr)
	if err != nil {
		return addr
	}
	return ap.Addr().Unmap().String()
}

// endSession ends a node's session, and runs the vote for the remaining nodes. The node's ACK ends
// only if the cause proves that the client has dropped it. Otherwise SessionEnd is set, and the ACK
// blocks other partitions until it expires or the node is confirmed off.
func endSession(tx cluster.Tx, c *cluster.Cluster, node *QuorumNode, cause string) {
	session, quorum := node.Session, QuorumOf(c)
	if session == nil {
		return
	}
	// With some algorithms, a client keeps its ACK without a time limit after it has lost the
	// witnesses. Only a confirmed power-off ends such an ACK.
	noExpiry := ackWithoutExpiry(c.Spec, quorum.Algorithm) && cause != endFenced
	node.Session = nil
	// A node that leaves gracefully has not lost the vote, and is not powered off.
	node.Left = cause == EndClosed
	if node.Left {
		node.SBD = nil
	}
	// The node counts as unreachable unless its host closed the connection or was confirmed off.
	node.Unreachable = !slices.Contains([]string{EndClosed, EndBroken, endFenced}, cause)
	end := &SessionEnd{Index: tx.Entry.Index, Cause: cause, Heartbeat: session.Heartbeat, NoExpiry: noExpiry}
	switch {
	case !node.MayCountACK: // The node had no ACK, so there is nothing to wait for.
		// The client may not have noticed the end yet, or may keep the ACK regardless.
	case noExpiry || end.ACKLifetime() > 0:
		node.SessionEnd = end
	default:
		node.MayCountACK = false
		node.SessionEnd = nil
	}
	severity := entry.SeverityWarn
	if node.Left {
		severity = entry.SeverityInfo
	}
	tx.Emit(entry.Event{
		Kind: "qnetd-disconnected", Severity: severity, Cluster: c.Name, Host: NodeHost(c.Spec, node.ID),
		Epoch: c.Epoch,
		Message: message.New("corosync.disconnected",
			"node", NodeName(c.Spec, node.ID), "cluster", c.Name, "cause", describeEndCause(cause)),
	})
	revoteAfterSessionChange(tx, c)
}

// effectiveEndCause converts the cause that the session's witness has seen into the cause that
// determines how long the node's ACK may still count.
func (s *QuorumSession) effectiveEndCause(seen string) string {
	switch {
	// The end proves nothing, because the node may still be using the session that this one
	// replaced.
	case s.Stale:
		return endStale
		// A proxy keeps giving its qdevice the ACK while it looks for another witness.
	case s.KeepsVote && seen != EndExpired:
		return endProxyLost
	case seen == EndClosed || seen == EndBroken || seen == EndExpired:
		return seen
	}
	// Any other cause gets the cautious default.
	return EndDropped
}

// describeEndCause returns the text for events that explains why a session ended.
func describeEndCause(cause string) message.Message {
	switch cause {
	case EndClosed:
		return message.New("corosync.session-closed")
	case EndBroken:
		return message.New("corosync.session-broken")
	case EndExpired:
		return message.New("corosync.session-expired")
	case endFenced:
		return message.New("corosync.session-fenced")
	case endStale:
		return message.New("corosync.session-stale")
	case endProxyLost:
		return message.New("corosync.session-moved")
	}
	return message.New("corosync.session-dropped")
}

// recordNodeLeft records that another node saw this node leave the cluster gracefully, which ends
// its ACK. It ignores a node that is still connected.
func recordNodeLeft(tx cluster.Tx, c *cluster.Cluster, id uint32) {
	n := QuorumOf(c).Node(id)
	if n == nil || n.Session != nil {
		return
	}
	n.Left = true
	n.SBD = nil
	clearACK(tx, c, n)
}

// clearACK records that a disconnected node no longer counts its ACK, which may let the vote move.
// The caller must know that this is safe: the ACK has expired, the host is confirmed off, or other
// nodes saw the node leave.
func clearACK(tx cluster.Tx, c *cluster.Cluster, n *QuorumNode) {
	if !n.MayCountACK {
		return
	}
	n.MayCountACK = false
	n.SessionEnd = nil
	advanceRound(tx, c)
}

// applyExpiry ends the sessions and ACKs whose timeouts have passed on the Raft leader. It rejects
// a command from another Raft term.
func applyExpiry(tx cluster.Tx, cmd QnetdExpire) {
	if cmd.Term != tx.Entry.Term { // Another leader may have heard from the witnesses in the meantime.
		tx.Err = entry.Errorf(entry.CodeConflict,
			"a corosync-qdevice timeout was ignored, because the Raft leader has changed (term %d to %d). "+
				"No action is needed",
			cmd.Term, tx.Entry.Term)
		return
	}
	for _, ref := range cmd.Items {
		c := tx.State.Cluster(ref.Cluster)
		if c == nil || QuorumOf(c) == nil {
			continue
		}
		c = copyCluster(tx, ref.Cluster)
		node := QuorumOf(c).Node(ref.Node)
		if node == nil {
			continue
		}
		// The index distinguishes the expired session from one that was created after the leader's
		// check.
		isSameSession := node.Session != nil && node.Session.Index == ref.Index
		isSameEnd := node.Session == nil && node.SessionEnd != nil && node.SessionEnd.Index == ref.Index
		switch {
		case isSameSession:
			endSession(tx, c, node, EndExpired)
		case isSameEnd && !node.SessionEnd.NoExpiry:
			clearACK(tx, c, node)
		default:
			continue
		}
		tx.DigestExtra = fmt.Appendf(tx.DigestExtra, "expire %s %d;", ref.Cluster, ref.Node)
		tx.Put(c, true)
	}
}

// applyVotingAlert raises or clears the alert that the quorum device does not vote for all nodes of
// a cluster. The alert only informs operators. The Raft leader delays it, so that a restart raises
// no alert.
func applyVotingAlert(tx cluster.Tx, cmd QnetdAlert) {
	for _, item := range cmd.Items {
		c := tx.State.Cluster(item.Cluster)
		why := textutil.ToValidUTF8([]byte(item.Reason))
		if c == nil || QuorumOf(c) == nil || QuorumOf(c).NoVoteReason == why {
			continue
		}
		c = copyCluster(tx, item.Cluster)
		QuorumOf(c).NoVoteReason = why
		if why == "" {
			tx.Emit(entry.Event{
				Kind: "qnetd-voting", Cluster: c.Name, Epoch: c.Epoch,
				Message: message.New("corosync.voting", "cluster", c.Name),
			})
		} else {
			tx.Emit(entry.Event{
				Kind: "qnetd-not-voting", Severity: entry.SeverityAlert, Cluster: c.Name, Epoch: c.Epoch,
				Rule:    "qnetd.voting",
				Message: message.New("corosync.not-voting", "cluster", c.Name, "reason", why),
			})
		}
		tx.Put(c, false)
	}
}

// OnFenceConfirmed ends the session and the ACK of a node whose host is confirmed off. This may
// release the vote to a waiting partition.
func (Kind) OnFenceConfirmed(tx cluster.Tx, c *cluster.Cluster, member string, _ cluster.Release) {
	c = copyCluster(tx, c.Name)
	spec := c.Spec.Member(member)
	node := QuorumOf(c).Node(spec.NodeID)
	if node == nil { // The node has never connected, but its running host may have blocked the vote.
		if QuorumOf(c).Phase == PhaseNACK {
			advanceRound(tx, c)
			tx.Put(c, true)
		}
		return
	}
	tx.AddPhase(c, "fenced", message.New("corosync.node-fenced", "host", spec.Host))
	if node.Session != nil {
		endSession(tx, c, node, endFenced)
	}
	clearACK(tx, c, node)
	if QuorumOf(c).Phase == PhaseNACK {
		advanceRound(tx, c) // The vote may have been blocked because this host was running.
	}
	// These fields are reset last, because this very confirmation may have moved the vote and
	// marked the node as a loser.
	node.LostVoteEpoch = 0
	node.FenceAttempts = 0
	node.RetryAt = 0
	node.SBD = nil
	tx.Put(c, true)
}

// OnFenceUnconfirmed counts a failed power-off, and schedules the next attempt with a growing
// delay.
func (Kind) OnFenceUnconfirmed(tx cluster.Tx, c *cluster.Cluster, member string) {
	c = copyCluster(tx, c.Name)
	n := QuorumOf(c).Node(c.Spec.Member(member).NodeID)
	if n == nil {
		return
	}
	n.FenceAttempts++
	n.RetryAt = tx.State.Now.Add(cluster.FenceBackoff(n.FenceAttempts))
	tx.Put(c, true)
}
