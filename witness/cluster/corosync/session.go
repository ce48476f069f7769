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

// qnetdInit takes a new session, in place of one that the same node had.
// The stock server refuses a second session of a node. Here it is the rule: a client whose witness is lost turns to another.
func qnetdInit(tx cluster.Tx, cmd *QnetdCmd, op *QnetdOp, c *cluster.Cluster) QnetdReply {
	q := QuorumOf(c)
	old := q.Node(op.Node)
	if old != nil && old.Session != nil && old.Session.Owner == cmd.Owner && old.Session.Boot == cmd.Boot && old.Session.Conn == op.Conn {
		return QnetdReply{Ring: old.Session.Ring} // the same message again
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
	// All nodes have to ask for the same algorithm and tie breaker, or their votes could not be compared.
	for _, n := range q.ConnectedNodes() {
		switch {
		case n.ID == op.Node:
		case q.TieBreaker != op.TieBreaker:
			return QnetdReply{Code: qnetdTieBreakerDiffers}
		case q.Algorithm != op.Algorithm:
			return QnetdReply{Code: qnetdAlgorithmDiffers}
		}
	}
	if old == nil && len(q.Nodes) >= MaxQuorumNodes { // ids of the past make room
		q.Nodes = slices.DeleteFunc(q.Nodes, func(n QuorumNode) bool {
			return n.Session == nil && !n.MayCountACK && n.LostVoteEpoch == 0 && NodeHost(c.Spec, n.ID) == ""
		})
	}
	if old == nil && len(q.Nodes) >= MaxQuorumNodes {
		return QnetdReply{SessionGone: true, Reason: fmt.Sprintf("%s already has the maximum of %d nodes", c.Name, len(q.Nodes))}
	}
	n := q.grow(op.Node)
	// Its ACK of before may still count, so the end of this session alone must not clear it: see Stale.
	second := n.Session != nil || n.MayCountACK
	if !n.meet(cmd.Owner, cmd.Boot, op.Conn) { // a proposal whose fate was unknown may arrive after a later one
		return QnetdReply{SessionGone: true, Reason: "the node has already made a newer connection to this witness"}
	}
	// What meet has noted is kept, though the session is refused.
	if n.Session != nil && !supersede(tx, c, n, op) {
		tx.Put(c, false)
		return QnetdReply{
			Code:   qnetdDuplicateNode,
			Reason: fmt.Sprintf("node %d of %s is already connected from %s", n.ID, c.Name, n.Session.Addr),
		}
	}
	if n.Session == nil && (n.Left || !slices.Contains(q.Partition, n.ID)) {
		n.LastVote = vote.None // a newcomer; a holder whose witness was lost is none
	}
	q.SessionCount++
	q.Algorithm, q.TieBreaker = op.Algorithm, op.TieBreaker // differs only if no other node is connected
	n.Left, n.SessionEnd = false, nil                       // what it may still count is the new session's to answer for
	n.Session = &QuorumSession{
		Owner: cmd.Owner, Boot: cmd.Boot, Conn: op.Conn, Index: tx.Entry.Index, Order: q.SessionCount, Since: tx.State.Now, Wall: tx.State.Wall,
		Addr: op.Addr, TLS: op.TLS, Verified: op.Verified, Heartbeat: op.Heartbeat, Ring: op.Ring, KeepsVote: op.KeepsVote, Stale: second,
	}
	// From here on the vote decides about the node, as for any other that is connected.
	if spec := c.Spec.MemberOn(NodeHost(c.Spec, n.ID)); spec != nil {
		c.ForgetFenced(spec.Name)
		tx.State.RememberAddress(c, spec.Name, host.CanonicalAddress(op.Addr))
	}
	// The proof has ended its old session, so only a machine that is on again can begin one.
	if host := NodeHost(c.Spec, n.ID); host != "" && tx.State.Host(host).Fenced {
		tx.MarkPoweredOn(host)
		tx.Emit(entry.Event{
			Kind: "host-returned", Host: host, Cluster: c.Name,
			Message: message.New("host.returned-qdevice", "host", host),
		})
	}
	tx.Emit(entry.Event{
		Kind: "qnetd-connected", Cluster: c.Name, Host: NodeHost(c.Spec, n.ID), Epoch: c.Epoch,
		Message: message.New("corosync.connected",
			"node", NodeName(c.Spec, n.ID), "cluster", c.Name, "witness", cmd.Owner, "address", op.Addr,
			"algorithm", op.Algorithm.String()),
	})
	rerun(tx, c)
	tx.Put(c, true)
	return QnetdReply{Ring: op.Ring}
}

// checkNodeAddress refuses a session in the name of a node that comes from another host, or from an
// unknown address after a configured one. The witnesses would otherwise give the vote to one machine
// and fence another.
func checkNodeAddress(s *cluster.Registry, c *cluster.Cluster, op *QnetdOp) *entry.Error {
	name, from := NodeHost(c.Spec, op.Node), host.CanonicalAddress(op.Addr)
	if name == "" {
		return nil
	}
	member := c.Spec.MemberOn(name).Name
	if err := s.CheckNotOtherHost(c, member, from); err != nil {
		return err
	}
	// The address of the current session may have been configured only after it began.
	if node := QuorumOf(c).Node(op.Node); node != nil && node.Session != nil {
		if before := host.CanonicalAddress(node.Session.Addr); s.SourceOf(name, before).IsConfigured() {
			return s.CheckAddressUnchanged(c, member, before, from)
		}
	}
	return s.CheckKnownAddress(c, member, from)
}

// supersede says whether a session may take the place of the one that its node
// has: over TLS with the cluster's certificate, or from the same address. The
// ACK that the node may count goes over to the new session. Two machines with
// one node id would take turns for ever: that is noticed.
func supersede(tx cluster.Tx, c *cluster.Cluster, n *QuorumNode, op *QnetdOp) bool {
	moved := addressOf(op.Addr) != addressOf(n.Session.Addr)
	if moved && !op.Verified { // in clear, an address is all that tells a node from a stranger
		return false
	}
	if moved {
		n.TakeoverTimes = slices.DeleteFunc(slices.Clone(n.TakeoverTimes), func(t entry.Time) bool { return tx.State.Now.Sub(t) > swapWindow })
		if len(n.TakeoverTimes) >= maxSwaps {
			tx.Emit(entry.Event{
				Kind: "qnetd-duplicate", Severity: entry.SeverityAlert, Cluster: c.Name, Host: NodeHost(c.Spec, n.ID),
				Rule: "qnetd.duplicate",
				Message: message.New("corosync.duplicate-node",
					"node_id", n.ID, "cluster", c.Name, "first_address", addressOf(n.Session.Addr),
					"address", addressOf(op.Addr)),
			})
			return false
		}
		n.TakeoverTimes = append(n.TakeoverTimes, tx.State.Now)
	}
	tx.Emit(entry.Event{
		Kind: "qnetd-superseded", Cluster: c.Name, Host: NodeHost(c.Spec, n.ID), Epoch: c.Epoch,
		Message: message.New("corosync.reconnected",
			"node", NodeName(c.Spec, n.ID), "cluster", c.Name, "witness", n.Session.Owner),
	})
	return true
}

// addressOf returns the address of a client without its port.
// The port differs with each connection, and a dual-stack socket shows IPv4 in two ways.
func addressOf(addr string) string {
	ap, err := netip.ParseAddrPort(addr)
	if err != nil {
		return addr
	}
	return ap.Addr().Unmap().String()
}

// endSession ends a node's session and lets the others vote anew.
// The node loses its ACK only if the way in which the session ended proves that its client has dropped it.
func endSession(tx cluster.Tx, c *cluster.Cluster, n *QuorumNode, cause string) {
	s, q := n.Session, QuorumOf(c)
	if s == nil {
		return
	}
	sticky := ackWithoutExpiry(c.Spec, q.Algorithm) && cause != gonePower
	n.Session = nil
	n.Left = cause == EndClosed // who leaves has lost nothing, and is not powered off for it
	if n.Left {
		n.SBD = nil
	}
	n.Unreachable = !slices.Contains([]string{EndClosed, EndBroken, gonePower}, cause)
	g := &SessionEnd{Index: tx.Entry.Index, Cause: cause, Heartbeat: s.Heartbeat, NoExpiry: sticky}
	switch {
	case !n.MayCountACK: // it had no ACK, so there is nothing to wait for
	case sticky || g.ACKLifetime() > 0: // it may not know yet, or may keep the ACK anyway: the leader watches the time
		n.SessionEnd = g
	default:
		n.MayCountACK, n.SessionEnd = false, nil
	}
	level := entry.SeverityWarn
	if n.Left {
		level = entry.SeverityInfo
	}
	tx.Emit(entry.Event{
		Kind: "qnetd-disconnected", Severity: level, Cluster: c.Name, Host: NodeHost(c.Spec, n.ID),
		Epoch: c.Epoch,
		Message: message.New("corosync.disconnected",
			"node", NodeName(c.Spec, n.ID), "cluster", c.Name, "cause", goneText(cause)),
	})
	rerun(tx, c)
}

// downCause is what the end of a session, as its witness saw it, says of the vote.
func (s *QuorumSession) downCause(seen string) string {
	switch {
	case s.Stale: // nothing: the other session may be the one that lives
		return goneStale
	case s.KeepsVote && seen != EndExpired: // a proxy goes on telling its qdevice ACK while it looks for another witness
		return goneHeld
	case seen == EndClosed || seen == EndBroken || seen == EndExpired: // any other word gets the careful default
		return seen
	}
	return EndDropped
}

// goneText words a cause for events.
func goneText(cause string) message.Message {
	switch cause {
	case EndClosed:
		return message.New("corosync.session-closed")
	case EndBroken:
		return message.New("corosync.session-broken")
	case EndExpired:
		return message.New("corosync.session-expired")
	case gonePower:
		return message.New("corosync.session-fenced")
	case goneStale:
		return message.New("corosync.session-stale")
	case goneHeld:
		return message.New("corosync.session-moved")
	}
	return message.New("corosync.session-dropped")
}

// nodeLeft notes that the others saw a node leave in good order: its votes are gone.
func nodeLeft(tx cluster.Tx, c *cluster.Cluster, id uint32) {
	n := QuorumOf(c).Node(id)
	if n == nil || n.Session != nil {
		return // it still talks to us itself
	}
	n.Left = true
	n.SBD = nil
	voidACK(tx, c, n)
}

// voidACK takes the ACK from a node that is not connected.
// The caller has the reason why that is safe: time, a proof, or the word of the other nodes.
func voidACK(tx cluster.Tx, c *cluster.Cluster, n *QuorumNode) {
	if !n.MayCountACK {
		return
	}
	n.MayCountACK, n.SessionEnd = false, nil
	advance(tx, c)
}

// qnetdExpire ends what the leader saw expire.
func qnetdExpire(tx cluster.Tx, cmd QnetdExpire) {
	if cmd.Term != tx.Entry.Term { // another leader may have heard of them in between
		tx.Err = entry.Errorf(entry.CodeConflict,
			"the expiry of a qdevice session was discarded, because the Raft leader has changed (term %d, now %d)", cmd.Term, tx.Entry.Term)
		return
	}
	for _, ref := range cmd.Items {
		c := tx.State.Cluster(ref.Cluster)
		if c == nil || QuorumOf(c) == nil {
			continue
		}
		c = copyOf(tx, ref.Cluster)
		n := QuorumOf(c).Node(ref.Node)
		switch {
		case n == nil:
			continue
		// By index: a session that was made since the leader looked is another one.
		case n.Session != nil && n.Session.Index == ref.Index:
			endSession(tx, c, n, EndExpired)
		case n.Session == nil && n.SessionEnd != nil && n.SessionEnd.Index == ref.Index && !n.SessionEnd.NoExpiry:
			voidACK(tx, c, n)
		default:
			continue
		}
		tx.DigestExtra = fmt.Appendf(tx.DigestExtra, "expire %s %d;", ref.Cluster, ref.Node)
		tx.Put(c, true)
	}
}

// qnetdAlert marks clusters whose device gives no full vote, or does again.
// It is for people only. The leader waits before it says so, and a restart is no alert.
func qnetdAlert(tx cluster.Tx, cmd QnetdAlert) {
	for _, item := range cmd.Items {
		c := tx.State.Cluster(item.Cluster)
		why := textutil.ToValidUTF8([]byte(item.Reason))
		if c == nil || QuorumOf(c) == nil || QuorumOf(c).NoVoteReason == why {
			continue
		}
		c = copyOf(tx, item.Cluster)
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

// OnFenceConfirmed ends the session of the node and its ACK, which others may have waited for.
func (Kind) OnFenceConfirmed(tx cluster.Tx, c *cluster.Cluster, member string, _ cluster.Release) {
	c = copyOf(tx, c.Name)
	spec := c.Spec.Member(member)
	n := QuorumOf(c).Node(spec.NodeID)
	if n == nil { // The node has never connected, but its running host may have blocked the vote.
		if QuorumOf(c).Phase == PhaseNACK {
			advance(tx, c)
			tx.Put(c, true)
		}
		return
	}
	tx.AddPhase(c, "fenced", message.New("corosync.node-fenced", "host", spec.Host))
	if n.Session != nil {
		endSession(tx, c, n, gonePower)
	}
	voidACK(tx, c, n)
	if QuorumOf(c).Phase == PhaseNACK {
		advance(tx, c) // The vote may have been blocked because this host was running.
	}
	n.LostVoteEpoch, n.FenceAttempts, n.RetryAt = 0, 0, 0 // also if the vote went to others by this very proof
	n.SBD = nil
	tx.Put(c, true)
}

// OnFenceUnconfirmed sends a loser into its next attempt, later each time.
func (Kind) OnFenceUnconfirmed(tx cluster.Tx, c *cluster.Cluster, member string) {
	c = copyOf(tx, c.Name)
	n := QuorumOf(c).Node(c.Spec.Member(member).NodeID)
	if n == nil {
		return
	}
	n.FenceAttempts++
	n.RetryAt = tx.State.Now.Add(cluster.FenceBackoff(n.FenceAttempts))
	tx.Put(c, true)
}
