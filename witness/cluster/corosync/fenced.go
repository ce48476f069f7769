package corosync

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// ruleSelfFenced names the rule by which a lost node counts as fenced without a power-off, because
// SBD must have reset it. SBD is the daemon that lets the watchdog reset a node that has lost
// quorum.
const ruleSelfFenced = "evidence.self-fenced"

// recentConfirmation is how long an operator's confirmation counts for a host whose return the
// witnesses would not notice. No machine boots, joins its cluster and fails again in that time.
const recentConfirmation = 15 * time.Second

// RingRecord records when a node first reported its current ring (corosync membership). At is the
// cluster time, and Index is the Raft log index.
type RingRecord struct {
	Ring  vote.Ring  `json:"ring"`
	At    entry.Time `json:"at,omitempty"`
	Index uint64     `json:"index"`
}

// recordRing updates LastRing if the node reports a different ring. The record outlives sessions,
// so that a reconnection does not invalidate any fencing evidence.
func (n *QuorumNode) recordRing(tx cluster.Tx, ring vote.Ring) {
	if n.LastRing == nil || n.LastRing.Ring != ring {
		n.LastRing = &RingRecord{Ring: ring, At: tx.State.Now, Index: tx.Entry.Index}
	}
}

// ringWithout returns the current membership of the partition that has the vote. It reports false
// unless that partition is connected, has been sent its ACKs, and does not include the given node.
//
// Evidence that a node is fenced counts only if it is newer than this membership. After any change
// of membership, the node may have rejoined and started resources, even without its qdevice.
func (q *Quorum) ringWithout(id uint32) (newest RingRecord, ok bool) {
	if q.Phase != PhaseACK || slices.Contains(q.Partition, id) {
		return newest, false
	}
	for _, n := range q.ConnectedNodes() {
		if !slices.Contains(q.Partition, n.ID) {
			continue
		}
		if n.LastRing == nil || slices.Contains(n.Session.Members, id) {
			return newest, false
		}
		if n.LastRing.Index > newest.Index {
			newest = *n.LastRing
		}
	}
	return newest, newest.Index > 0
}

// isQuorate reports whether a connected node of the partition with the vote claims to have quorum.
func (q *Quorum) isQuorate() bool {
	return slices.ContainsFunc(q.ConnectedNodes(), func(n *QuorumNode) bool {
		return n.Quorate && slices.Contains(q.Partition, n.ID)
	})
}

// claimsQuorum reports whether the node is connected and claims to have quorum, in which case it
// may run resources.
func (n *QuorumNode) claimsQuorum() bool { return n.Session != nil && n.Quorate }

// isSelfFenced reports whether the node was reset by its watchdog and shows no sign of running
// resources since.
func (n *QuorumNode) isSelfFenced() bool { return n.SelfFencedIndex > 0 && !n.claimsQuorum() }

// FenceEvidence returns the evidence by which Pacemaker may treat a host as fenced at the cluster
// time now, or "" if there is none.
//
// If the partition with the vote has formed a membership without the host, only evidence that is
// newer than this membership counts. Otherwise the witnesses might not notice the host's return, so
// only a recent confirmation by an operator counts.
func FenceEvidence(state *cluster.Registry, hostName string, now entry.Time) host.Evidence {
	hostState := state.Host(hostName)
	c, node := NodeOn(state, hostName)
	if c != nil {
		ring, absent := QuorumOf(c).ringWithout(c.Spec.MemberOn(hostName).NodeID)
		switch {
		case !absent:
		case hostState.IsOff() && hostState.FencedIndex > ring.Index && c.Spec.AcceptsEvidence(hostState.Evidence):
			return hostState.Evidence
		case node != nil && node.isSelfFenced() && node.SelfFencedIndex > ring.Index:
			return host.EvidenceSelfFenced
		default:
			return ""
		}
		if !c.Spec.AcceptsEvidence(host.EvidenceOperator) {
			return ""
		}
	}
	if isRecentlyConfirmed(state, hostState, now) && !isRingMember(c, hostName) {
		return host.EvidenceOperator
	}
	return ""
}

// isRingMember reports whether a connected node counts the host among its corosync members.
func isRingMember(c *cluster.Cluster, hostName string) bool {
	return c != nil && slices.ContainsFunc(QuorumOf(c).ConnectedNodes(), func(n *QuorumNode) bool {
		return slices.Contains(n.Session.Members, c.Spec.MemberOn(hostName).NodeID)
	})
}

// isRecentlyConfirmed reports whether an operator has confirmed within recentConfirmation that the
// host is off.
func isRecentlyConfirmed(state *cluster.Registry, h *host.HostState, now entry.Time) bool {
	if !h.IsOff() || h.Evidence != host.EvidenceOperator || now.Sub(h.FencedAt) >= recentConfirmation {
		return false
	}
	for _, request := range state.Requests() {
		isForHost := request.Kind == cluster.RequestConfirmOff && request.Host == h.Name
		confirmed := isForHost && request.Status == cluster.StatusDone
		// The cluster clock stands still while there is no Raft leader, so that time is added.
		if confirmed && now.Sub(request.EndedAt)+state.Leaderless-request.Leaderless < recentConfirmation {
			return true
		}
	}
	return false
}

// awaitsSelfFencing reports whether a node with armed SBD has dropped out and is not fenced yet.
func (q *Quorum) awaitsSelfFencing(n *QuorumNode) bool {
	_, absent := q.ringWithout(n.ID)
	return absent && n.hasArmedSBD()
}

// selfFencedAt returns the cluster time by which the watchdog must have reset a node that awaits
// self-fencing, or an error if that cannot be concluded. The wait starts at the latest of three
// times: when the other nodes formed a membership without the node, when they got the vote
// (PrimarySince), and when the node last reported on SBD.
//
// The invariant: the node has had no quorum for the whole wait. Another partition has had the vote
// and quorum with an unchanged membership all that time, and two partitions are never both quorate.
func selfFencedAt(state *cluster.Registry, c *cluster.Cluster, node *QuorumNode) (entry.Time, error) {
	quorum, name := QuorumOf(c), NodeName(c.Spec, node.ID)
	ring, _ := quorum.ringWithout(node.ID)
	if err := checkSBDArmed(state, c, node.ID, ring.At); err != nil {
		return 0, err
	}
	if !quorum.isQuorate() {
		return 0, fmt.Errorf("%[2]s may still be running. SBD resets the node only if it loses quorum. "+
			"It may still have quorum, because the other partition (%[1]s) has not reported having quorum",
			c.Primary, name)
	}
	// A later report shows that Pacemaker still ran on the node, so the wait starts again.
	return max(ring.At, c.PrimarySince, node.SBD.At).Add(node.SBD.Status.SelfFencingTime()), nil
}

// checkWatchdogReset returns an error if the node's session shows that its watchdog has not reset
// it.
func checkWatchdogReset(c *cluster.Cluster, n *QuorumNode) error {
	if n.Session == nil {
		return nil
	}
	// A reset ends the session, and the node cannot boot faster than its watchdog expires. A
	// session that began before, or soon after, the other nodes got the vote (PrimarySince) has
	// therefore not been through a reset.
	survived := n.Session.Since < c.PrimarySince.Add(milliseconds(n.SBD.Status.WatchdogMS)/2)
	if survived || n.Quorate {
		return fmt.Errorf("%s is still connected to the quorum device, which shows that SBD has not reset it",
			NodeName(c.Spec, n.ID))
	}
	return nil
}

// selfFencingLeft returns how long the witnesses still wait for a node that awaits self-fencing.
// The wait is over if the result is not positive.
func selfFencingLeft(s *cluster.Registry, c *cluster.Cluster, n *QuorumNode, now entry.Time) (time.Duration, error) {
	at, err := selfFencedAt(s, c, n)
	if err == nil && now >= at {
		err = checkWatchdogReset(c, n)
	}
	return at.Sub(now), err
}

// evaluateSelfFencing adds a finding for each node that awaits self-fencing. It stops at the first
// node whose watchdog must have reset it, and proposes to record that node as self-fenced.
func evaluateSelfFencing(eval *cluster.Evaluator) {
	c, quorum := eval.Cluster, QuorumOf(eval.Cluster)
	for _, member := range c.Spec.Members {
		node := quorum.Node(member.NodeID)
		if node == nil || !quorum.awaitsSelfFencing(node) {
			continue
		}
		left, err := selfFencingLeft(eval.View.State, c, node, eval.View.Now)
		switch {
		case err != nil:
			eval.AddFinding(ruleSelfFenced, health.No, "", err.Error())
		case left > 0:
			eval.AddFinding(ruleSelfFenced, health.Wait, "left="+left.Round(100*time.Millisecond).String(),
				member.Name+" has lost corosync quorum, and the witnesses are waiting for SBD to reset it")
		default:
			why := fmt.Sprintf("%s is considered self-fenced. It has had no quorum for %s, so the witnesses conclude "+
				"that SBD has reset it (no power-off was confirmed)",
				member.Name, textutil.FormatAge(node.SBD.Status.SelfFencingTime()))
			eval.AddFinding(ruleSelfFenced, health.Yes, "", why)
			eval.Propose(ruleSelfFenced, why, cluster.PlannedAction{
				Kind:   cluster.ActionSelfFenced,
				Host:   member.Host,
				Member: member.Name,
			})
			return
		}
	}
}

// CheckSelfFenced returns an error unless the member's watchdog must have reset it by now. Every
// witness repeats this check on its own state before it applies the Raft leader's decision.
func (Kind) CheckSelfFenced(s *cluster.Registry, c *cluster.Cluster, member string) *entry.Error {
	n := QuorumOf(c).Node(c.Spec.Member(member).NodeID)
	if n == nil || !QuorumOf(c).awaitsSelfFencing(n) {
		return entry.Unsafef("%s may still be running. The witnesses have no evidence that SBD has reset this "+
			"node of cluster %s",
			member, c.Name)
	}
	left, err := selfFencingLeft(s, c, n, s.Now)
	switch {
	case err != nil:
		return entry.Unsafef("%s", err)
	case left > 0:
		return entry.Unsafef("the watchdog of %s may need another %s to reset the node", member, left)
	}
	return nil
}

// RecordSelfFenced marks the member as reset by SBD. Pacemaker's fence agent, fence_witness, can
// then report success for the node, and proactive power-offs of the node stop.
func (Kind) RecordSelfFenced(tx cluster.Tx, c *cluster.Cluster, member string, p *cluster.Decision) {
	c = copyCluster(tx, c.Name)
	spec := c.Spec.Member(member)
	n := QuorumOf(c).Node(spec.NodeID)
	n.SelfFencedIndex = tx.Entry.Index
	n.SBD = nil
	n.Quorate = false // The node's last report predates its reset.
	tx.Emit(entry.Event{
		Kind: "self-fenced", Severity: entry.SeverityWarn, Cluster: c.Name, Host: spec.Host, Epoch: c.Epoch,
		Rule:    p.Rule,
		Message: message.New("cluster.decision", "reason", p.Reason),
	})
	tx.Put(c, true)
}
