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

// ruleSelfFenced is the rule by which a lost node counts as fenced without a power-off.
const ruleSelfFenced = "evidence.self-fenced"

// recentConfirmation is how long an operator's confirmation counts for a host whose return the
// witnesses would not notice. No machine boots, joins its cluster and fails again in that time.
const recentConfirmation = 15 * time.Second

// RingRecord says when a node first reported its present corosync membership.
type RingRecord struct {
	Ring  vote.Ring  `json:"ring"`
	At    entry.Time `json:"at,omitempty"`
	Index uint64     `json:"index"`
}

// noteRing keeps the record across sessions, so that a reconnection does not void any evidence.
func (n *QuorumNode) noteRing(tx cluster.Tx, ring vote.Ring) {
	if n.LastRing == nil || n.LastRing.Ring != ring {
		n.LastRing = &RingRecord{Ring: ring, At: tx.State.Now, Index: tx.Entry.Index}
	}
}

// ringWithout returns the present membership of the partition that has the vote. It reports false
// unless that partition is connected, settled, and does not include the given node.
//
// Evidence about a node counts only if it is newer than this membership. After any change of
// membership the node may have rejoined and started resources, even without its qdevice.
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

// isQuorate reports whether a connected node of the partition with the vote says that it has quorum.
func (q *Quorum) isQuorate() bool {
	return slices.ContainsFunc(q.ConnectedNodes(), func(n *QuorumNode) bool {
		return n.Quorate && slices.Contains(q.Partition, n.ID)
	})
}

// claimsQuorum reports whether a connected node says that it has quorum, and so may run resources.
func (n *QuorumNode) claimsQuorum() bool { return n.Session != nil && n.Quorate }

// isSelfFenced reports whether the node was reset by its watchdog and shows no sign of running
// resources since.
func (n *QuorumNode) isSelfFenced() bool { return n.SelfFencedIndex > 0 && !n.claimsQuorum() }

// FenceEvidence returns the evidence by which Pacemaker may treat a host as fenced at the cluster
// time now, or "" if there is none.
func FenceEvidence(s *cluster.Registry, hostName string, now entry.Time) host.Evidence {
	h := s.Host(hostName)
	c, n := NodeOn(s, hostName)
	if c != nil {
		ring, absent := QuorumOf(c).ringWithout(c.Spec.MemberOn(hostName).NodeID)
		switch {
		case !absent:
		case h.IsOff() && h.FencedIndex > ring.Index && c.Spec.AcceptsEvidence(h.Evidence):
			return h.Evidence
		case n != nil && n.isSelfFenced() && n.SelfFencedIndex > ring.Index:
			return host.EvidenceSelfFenced
		default:
			return ""
		}
		if !c.Spec.AcceptsEvidence(host.EvidenceOperator) {
			return ""
		}
	}
	if isRecentlyConfirmed(s, h, now) && !isRingMember(c, hostName) {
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

func isRecentlyConfirmed(s *cluster.Registry, h *host.HostState, now entry.Time) bool {
	if !h.IsOff() || h.Evidence != host.EvidenceOperator || now.Sub(h.FencedAt) >= recentConfirmation {
		return false
	}
	for _, r := range s.Requests() {
		confirmed := r.Kind == cluster.RequestConfirmOff && r.Status == cluster.StatusDone && r.Host == h.Name
		// The cluster clock stands still while there is no Raft leader, so that time is added.
		if confirmed && now.Sub(r.EndedAt)+s.Leaderless-r.Leaderless < recentConfirmation {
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
// self-fencing, or an error if that cannot be concluded.
//
// The invariant: the node has had no quorum for the whole wait. Another partition has had the vote
// and quorum with an unchanged membership all that time, and two partitions are never both quorate.
func selfFencedAt(s *cluster.Registry, c *cluster.Cluster, n *QuorumNode) (entry.Time, error) {
	q, name := QuorumOf(c), NodeName(c.Spec, n.ID)
	ring, _ := q.ringWithout(n.ID)
	if err := checkArmed(s, c, n.ID, ring.At); err != nil {
		return 0, err
	}
	if !q.isQuorate() {
		return 0, fmt.Errorf("%[2]s might still be quorate, in which case SBD does not reset it. "+
			"The other partition (%[1]s) is not quorate, although it has the quorum device's vote",
			c.Primary, name)
	}
	// A later report shows that Pacemaker still ran on the node, so the wait starts again.
	return max(ring.At, c.PrimarySince, n.SBD.At).Add(n.SBD.Status.SelfFencingTime()), nil
}

// checkReset returns an error if a node shows that its watchdog has not reset it.
func checkReset(c *cluster.Cluster, n *QuorumNode) error {
	if n.Session == nil {
		return nil
	}
	// A reset ends the session, and the node cannot boot faster than its watchdog expires.
	survived := n.Session.Since < c.PrimarySince.Add(milliseconds(n.SBD.Status.WatchdogMS)/2)
	if survived || n.Quorate {
		return fmt.Errorf("SBD has not reset %s, whose corosync-qdevice is still connected", NodeName(c.Spec, n.ID))
	}
	return nil
}

// selfFencingLeft returns how long the witnesses still wait for a node that awaits self-fencing.
// The wait is over if the result is not positive.
func selfFencingLeft(s *cluster.Registry, c *cluster.Cluster, n *QuorumNode, now entry.Time) (time.Duration, error) {
	at, err := selfFencedAt(s, c, n)
	if err == nil && now >= at {
		err = checkReset(c, n)
	}
	return at.Sub(now), err
}

// judgeSelfFencing proposes to record the first node whose watchdog must have reset it.
func judgeSelfFencing(j *cluster.Evaluator) {
	c, q := j.Cluster, QuorumOf(j.Cluster)
	for _, m := range c.Spec.Members {
		n := q.Node(m.NodeID)
		if n == nil || !q.awaitsSelfFencing(n) {
			continue
		}
		left, err := selfFencingLeft(j.View.State, c, n, j.View.Now)
		switch {
		case err != nil:
			j.AddFinding(ruleSelfFenced, health.No, "", err.Error())
		case left > 0:
			j.AddFinding(ruleSelfFenced, health.Wait, "left="+left.Round(100*time.Millisecond).String(),
				m.Name+" has lost quorum, and SBD is armed on that node")
		default:
			why := fmt.Sprintf("%s is considered self-fenced. It has had no quorum for %s, so SBD must have reset it (no power-off was confirmed)",
				m.Name, textutil.FormatAge(n.SBD.Status.SelfFencingTime()))
			j.AddFinding(ruleSelfFenced, health.Yes, "", why)
			j.Propose(ruleSelfFenced, why, cluster.PlannedAction{Kind: cluster.ActionSelfFenced, Host: m.Host, Member: m.Name})
			return
		}
	}
}

// CheckSelfFenced repeats the decision of the Raft leader on the state of this witness.
func (Kind) CheckSelfFenced(s *cluster.Registry, c *cluster.Cluster, member string) *entry.Error {
	n := QuorumOf(c).Node(c.Spec.Member(member).NodeID)
	if n == nil || !QuorumOf(c).awaitsSelfFencing(n) {
		return entry.Unsafef("%s does not count as self-fenced. It has not dropped out of %s with SBD armed", member, c.Name)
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

// RecordSelfFenced lets fence_witness report success for the node, and ends proactive power-offs.
func (Kind) RecordSelfFenced(tx cluster.Tx, c *cluster.Cluster, member string, p *cluster.Decision) {
	c = copyOf(tx, c.Name)
	spec := c.Spec.Member(member)
	n := QuorumOf(c).Node(spec.NodeID)
	n.SelfFencedIndex = tx.Entry.Index
	n.SBD = nil
	n.Quorate = false // what the node last reported is from before its reset
	tx.Emit(entry.Event{
		Kind: "self-fenced", Severity: entry.SeverityWarn, Cluster: c.Name, Host: spec.Host, Epoch: c.Epoch,
		Rule:    p.Rule,
		Message: message.New("cluster.decision", "reason", p.Reason),
	})
	tx.Put(c, true)
}
