package corosync

import (
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Name is the value of `kind:` in the configuration of a corosync cluster.
const Name = "corosync"

// Kind implements [cluster.Kind] for corosync clusters that use the witnesses as their quorum
// device. The primary of such a cluster is the partition that has the device's vote. An ACK gives
// the vote to a node, and a NACK withdraws it.
type Kind struct{}

// QuorumOf returns the sessions and the vote of a cluster, or nil if it is not a corosync cluster.
func QuorumOf(c *cluster.Cluster) *Quorum {
	q, _ := c.KindState.(*Quorum)
	return q
}

// copyCluster returns a copy of a cluster whose Quorum may be modified. The caller stores the copy
// with tx.Put.
func copyCluster(tx cluster.Tx, name string) *cluster.Cluster {
	c := tx.CopyCluster(name)
	c.KindState = QuorumOf(c).clone()
	return c
}

// Clusters iterates over the corosync clusters and their names.
func Clusters(s *cluster.Registry) iter.Seq2[string, *cluster.Cluster] {
	return func(yield func(string, *cluster.Cluster) bool) {
		for name, c := range s.QnetdClusters() {
			if QuorumOf(c) != nil && !yield(name, c) {
				return
			}
		}
	}
}

// Name returns [Name].
func (Kind) Name() string { return Name }

// Traits returns none of the traits: a partition has the vote, and Pacemaker places the resources.
func (Kind) Traits() cluster.Traits { return cluster.Traits{} }

// RemovalEffect implements [cluster.Reporter].
func (Kind) RemovalEffect(*cluster.Registry, *cluster.Cluster) string {
	return "the cluster's nodes will lose the quorum device's vote. The witnesses will refuse their connections"
}

// Commands returns the handlers for this kind's Raft commands: qdevice messages, the expiries and
// alerts that the Raft leader proposes, and SBD reports.
func (Kind) Commands() []entry.Handler[cluster.Tx] {
	return []entry.Handler[cluster.Tx]{
		entry.NewHandler(applyMessages),
		entry.NewHandler(applyExpiry),
		entry.NewHandler(applyVotingAlert),
		entry.NewHandler(applySBDReport),
	}
}

// ProtectsLeaderKey returns false, because a corosync cluster has no leader key. Split-brain is
// prevented by withdrawing the vote from the losing nodes first.
func (Kind) ProtectsLeaderKey(*cluster.ClusterSpec) bool { return false }

// UsesFenceDevices returns true unless the cluster has `fencing: off`.
func (Kind) UsesFenceDevices(spec *cluster.ClusterSpec) bool {
	return spec.Fencing != cluster.FencingOff
}

// Adopt stores a newly configured cluster with an empty Quorum. No session can exist yet, because
// the witnesses reject the nodes of unconfigured clusters.
func (Kind) Adopt(tx cluster.Tx, c *cluster.Cluster) {
	c.KindState = &Quorum{}
	tx.Put(c, true)
}

// Reconfigure applies a change to `wait_for_all: no`, which lets the ACK of a node expire if that node
// has closed its connection. A node that was cut off keeps its ACK, because it may still run with its
// old settings.
func (Kind) Reconfigure(tx cluster.Tx, c *cluster.Cluster) {
	algorithm := QuorumOf(c).Algorithm
	if !ackWithoutExpiry(tx.State.Cluster(c.Name).Spec, algorithm) || ackWithoutExpiry(c.Spec, algorithm) {
		return
	}
	quorum := QuorumOf(c).clone()
	c.KindState = quorum
	for i := range quorum.Nodes {
		if node := &quorum.Nodes[i]; node.SessionEnd != nil && node.SessionEnd.Cause == EndClosed {
			end := *node.SessionEnd
			end.NoExpiry = false
			node.SessionEnd = &end
		}
	}
}

// CheckMemberRemovals refuses to remove or move a disconnected node that may still count an ACK. A
// power-off of another host would otherwise end that ACK while the node is running.
func (Kind) CheckMemberRemovals(_ *cluster.Registry, c *cluster.Cluster, next *cluster.ClusterSpec) *entry.Error {
	for i := range c.Spec.Members {
		member := &c.Spec.Members[i]
		node := QuorumOf(c).Node(member.NodeID)
		mayUseVote := node != nil && node.Session == nil && node.MayCountACK
		if mayUseVote && NodeHost(next, member.NodeID) != member.Host {
			return entry.Refusedf("config.voting",
				"cannot remove node %s from cluster %s or change its host. "+
					"The node is disconnected, but may still use the quorum device's vote. "+
					"Reconnect the node, or power off its host with `witnessctl fence off %s`. "+
					"If you have verified that the host is already off, run `witnessctl fence confirm-off %[3]s`",
				member.Name, c.Name, member.Host)
		}
	}
	return nil
}

// CheckRemoval returns an error while a node may still count an ACK. If the cluster were removed
// and configured again, the witnesses would have forgotten that ACK, and could give the vote to a
// second partition.
func (Kind) CheckRemoval(c *cluster.Cluster) *entry.Error {
	if node := QuorumOf(c).nodeThatMayCountACK(); node != "" {
		return entry.Refusedf("config.voting",
			"cannot remove cluster %[2]s, because %[1]s may still use the quorum device's vote. "+
				"Stop corosync-qdevice on all nodes of the cluster first",
			node, c.Name)
	}
	return nil
}

// Restore resets the vote after a restore from a backup. It assumes that every node may still count
// an ACK, because the backup does not show the votes that were sent later.
func (Kind) Restore(tx cluster.Tx, c *cluster.Cluster) {
	c.KindState = QuorumOf(c).afterRestore(c.Spec, tx.Entry.Index)
}

// Load decodes the cluster's Quorum from a snapshot, and reports whether that succeeded.
func (Kind) Load(c *cluster.Cluster, data []byte) bool {
	c.KindState = &Quorum{}
	return json.Unmarshal(data, c.KindState) == nil
}

// NeedsEvaluation reports whether the Raft leader has to act on a lost node: the node has dropped
// out and its watchdog (SBD) is about to reset it, or proactive fencing has to power it off.
func (Kind) NeedsEvaluation(_ *cluster.Registry, c *cluster.Cluster) bool {
	q := QuorumOf(c)
	for i := range q.Nodes {
		if q.awaitsSelfFencing(&q.Nodes[i]) {
			return true
		}
	}
	return fencingPolicy(c.Spec) == cluster.FencingProactive && len(nodesToFence(c)) > 0
}

// IsIdle always returns false. A shortcut is unnecessary, because few clusters need evaluation at
// the same time.
func (Kind) IsIdle(cluster.View, *cluster.Cluster) bool { return false }

// EvaluateSwitchover refuses every switchover, because Pacemaker moves the resources.
func (Kind) EvaluateSwitchover(q *cluster.RequestEvaluator, c *cluster.Cluster) {
	q.Decide("switchover.kind",
		fmt.Sprintf("cannot switch over cluster %s, because Pacemaker manages its resources. "+
			"Use `crm_resource --move` instead",
			c.Name)).Refuse = true
}

// Status summarizes the vote and the sessions. The vote counts as moving from the NACKs for the
// losing nodes until the ACKs for the winning nodes. During that time Selected, the partition that
// the algorithm has chosen, differs from Partition, the one that has the vote. In PhaseWaiting, the
// nodes do not agree on their memberships yet.
func (Kind) Status(c *cluster.Cluster) cluster.Status {
	q := QuorumOf(c)
	out := cluster.Status{
		VoteMoving:         q.Phase == PhaseNACK && !slices.Equal(q.Selected, q.Partition),
		MembershipUnstable: q.Phase == PhaseWaiting,
	}
	out.Degraded = out.VoteMoving || len(q.Partition) < len(c.Spec.Members)
	for i := range q.Nodes {
		if q.Nodes[i].Session != nil {
			out.ConnectedMembers++
		}
		out.InUse = out.InUse || out.ConnectedMembers > 0 || q.Nodes[i].MayCountACK
	}
	return out
}

// MemberStatus reports whether a node has the vote and is connected. SinceIndex is the log entry
// that started the node's current session.
func (Kind) MemberStatus(_ *cluster.Registry, c *cluster.Cluster, member string) cluster.MemberStatus {
	id := c.Spec.Member(member).NodeID
	out := cluster.MemberStatus{IsPrimary: slices.Contains(QuorumOf(c).Partition, id)}
	n := QuorumOf(c).Node(id)
	if n == nil {
		return out
	}
	out.FenceAttempts = n.FenceAttempts
	if n.Session != nil {
		out.Connected = true
		out.SinceIndex = n.Session.Index
	}
	return out
}

// Connection describes a node's session: the witness that owns it, the node's ring, and the last
// vote that the node was sent.
func (Kind) Connection(c *cluster.Cluster, member string) cluster.Connection {
	n := QuorumOf(c).Node(c.Spec.Member(member).NodeID)
	if n == nil || n.Session == nil {
		return cluster.Connection{State: "not connected", IneligibleReason: "its corosync-qdevice is not connected"}
	}
	return cluster.Connection{
		State: "connected to " + n.Session.Owner + ", ring " + n.Session.Ring.String() + ", " +
			n.Session.Vote.String(),
		SignOfLife: message.New("confirm.qdevice-connected", "member", member, "witness", n.Session.Owner),
	}
}

// RemainingPrimaryTime returns entry.Forever while the node may count an ACK, because the node may
// keep that ACK without the witnesses. Otherwise it returns 0.
func (Kind) RemainingPrimaryTime(_ *cluster.Registry, c *cluster.Cluster, member string, _ entry.Time) time.Duration {
	if n := QuorumOf(c).Node(c.Spec.Member(member).NodeID); n != nil && n.MayCountACK {
		return entry.Forever
	}
	return 0
}

// UntestedDeviceEffect describes the effect of an untested fence device on a cluster whose ACKs
// never expire: a failover needs an operator's confirmation. It returns "" for other clusters.
func (k Kind) UntestedDeviceEffect(c *cluster.Cluster) string {
	if k.UsesFenceDevices(c.Spec) && ackWithoutExpiry(c.Spec, QuorumOf(c).Algorithm) {
		return "a future failover would wait until an operator confirms that the failed node is off"
	}
	return ""
}

// Validate adds the errors in spec to v. It checks the policies, and that the corosync cluster name
// and the node IDs are unique, because the qnetd protocol identifies clients by them.
func (Kind) Validate(v *host.Validator, path string, spec *cluster.ClusterSpec) {
	names := v.Owners("cluster_name")
	v.OneOf(path+".fencing", spec.Fencing, "", cluster.FencingOff, cluster.FencingOnRequest, cluster.FencingProactive)
	v.OneOf(path+".dns_when_no_primary", spec.DNSWhenNoPrimary, "", "nodata", "servfail", "last-good")
	v.OneOf(path+".wait_for_all", spec.WaitForAll, "", "yes", "no")
	v.OneOf(path+".strict_lms", spec.StrictLMS, "", "yes", "no")
	inapplicable := map[string]string{
		"fast_failover":          spec.FastFailover,
		"on_unconfirmed_fencing": spec.OnUnconfirmedFencing,
	}
	if spec.SelfFencingMargin != 0 {
		inapplicable["self_fencing_margin"] = "set"
	}
	cluster.RejectInapplicable(v, path, spec, inapplicable)
	cluster.RejectOtherKinds(v, path, spec, spec.CorosyncSpec)
	if spec.CorosyncClusterName != "" && !textutil.IsValidName(spec.CorosyncClusterName) {
		v.Add(path+".corosync_cluster_name",
			"the corosync cluster name %q is invalid. Use at most 63 letters, digits, '-', '_' and '.'",
			spec.CorosyncClusterName)
	} else if other, dup := names[spec.QnetdName()]; dup {
		v.Add(path+".corosync_cluster_name",
			"cluster %q has the same corosync cluster name %q as cluster %q. "+
				"The witnesses would be unable to tell their nodes apart",
			spec.Name, spec.QnetdName(), other)
	}
	names[spec.QnetdName()] = spec.Name
	cluster.ValidateMembers(v, path, spec, false)
	memberByNodeID := map[uint32]string{}
	for i, m := range spec.Members {
		at := fmt.Sprintf("%s.members[%d]", path, i)
		switch other, dup := memberByNodeID[m.NodeID]; {
		case m.NodeID == 0:
			v.Add(at+".node_id", "member %q has no node_id. Use its nodeid from corosync.conf", m.Name)
		case dup:
			v.Add(at+".node_id", "member %q has the same node_id %d as member %q", m.Name, m.NodeID, other)
		}
		memberByNodeID[m.NodeID] = m.Name
		if h := v.Config.Host(m.Host); spec.Fencing == cluster.FencingProactive && h != nil && len(h.Fence) == 0 {
			v.Add(at+".host", "cluster %q has `fencing: proactive`, but host %q has no fence device", spec.Name, m.Host)
		}
	}
	cluster.ValidateRequestPolicy(v, path, spec)
}

// fencingPolicy returns the fencing policy of a corosync cluster. By default, a node is fenced only
// when Pacemaker requests it, because Pacemaker knows whether the node was running any resources.
func fencingPolicy(c *cluster.ClusterSpec) string {
	if c.Fencing == "" {
		return cluster.FencingOnRequest
	}
	return c.Fencing
}

// NodeName returns the configured name of a node, or "node-<id>" for an unconfigured node. An
// unconfigured node can still vote, but it cannot be powered off.
func NodeName(c *cluster.ClusterSpec, id uint32) string {
	for i := range c.Members {
		if c.Members[i].NodeID == id {
			return c.Members[i].Name
		}
	}
	return fmt.Sprintf("node-%d", id)
}

// NodeHost returns the configured host of a node, or "" if the node is not configured.
func NodeHost(c *cluster.ClusterSpec, id uint32) string {
	for i := range c.Members {
		if c.Members[i].NodeID == id {
			return c.Members[i].Host
		}
	}
	return ""
}

// nodeNames joins the names of nodes with commas, which is the format of Cluster.Primary.
func nodeNames(c *cluster.ClusterSpec, ids []uint32) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = NodeName(c, id)
	}
	return strings.Join(names, ",")
}

// ackWithoutExpiry reports whether a node keeps its ACK after it loses contact with the witnesses.
// That is always true for the algorithm 2nodelms, and true for lms with wait_for_all. The protocol
// does not reveal wait_for_all, so it is assumed to be on unless the configuration turns it off.
func ackWithoutExpiry(c *cluster.ClusterSpec, a vote.Algorithm) bool {
	return a == vote.TwoNodeLMS || a == vote.LMS && c.WaitForAll != "no"
}
