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

// Name is what `kind:` says in the configuration.
const Name = "corosync"

// Kind is a corosync cluster whose quorum device the witnesses are. Its holder is the partition with their vote.
type Kind struct{}

// QuorumOf returns the sessions and the vote of a cluster; nil for one of another kind.
func QuorumOf(c *cluster.Cluster) *Quorum {
	q, _ := c.KindState.(*Quorum)
	return q
}

// copyOf returns a copy of a cluster whose sessions and vote may be changed, and that is then put.
func copyOf(tx cluster.Tx, name string) *cluster.Cluster {
	c := tx.CopyCluster(name)
	c.KindState = QuorumOf(c).clone()
	return c
}

// Clusters returns the clusters of this kind by name.
func Clusters(s *cluster.Registry) iter.Seq2[string, *cluster.Cluster] {
	return func(yield func(string, *cluster.Cluster) bool) {
		for name, c := range s.Clusters() {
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
	return "the witnesses will refuse the cluster's nodes, which then lose the vote of the quorum device"
}

// Commands are what clients said, and what the leader concludes from their silence.
func (Kind) Commands() []entry.Handler[cluster.Tx] {
	return []entry.Handler[cluster.Tx]{
		entry.NewHandler(applyMessages),
		entry.NewHandler(qnetdExpire),
		entry.NewHandler(qnetdAlert),
		entry.NewHandler(applySBDReport),
	}
}

// ProtectsLeaderKey is never so: there is no key to keep. What protects is that losers are told first.
func (Kind) ProtectsLeaderKey(*cluster.ClusterSpec) bool { return false }

// UsesFenceDevices is so unless fencing is off.
func (Kind) UsesFenceDevices(spec *cluster.ClusterSpec) bool {
	return spec.Fencing != cluster.FencingOff
}

// Adopt begins without sessions: nodes of a cluster that is not declared are turned away.
func (Kind) Adopt(tx cluster.Tx, c *cluster.Cluster) {
	c.KindState = &Quorum{}
	tx.Put(c, true)
}

// Reconfigure may let time end an ACK that only a proof could before.
func (Kind) Reconfigure(_ cluster.Tx, c *cluster.Cluster) {
	c.KindState = QuorumOf(c).clone()
	QuorumOf(c).declared(c.Spec)
}

// CheckRemoval refuses while a node may count an ACK: declared again, the cluster would not know of it.
func (Kind) CheckRemoval(c *cluster.Cluster) *entry.Error {
	if node := QuorumOf(c).counted(); node != "" {
		return entry.Refusedf("config.voting",
			"cannot remove cluster %[2]s, because %[1]s may still use the quorum device's vote. "+
				"Stop corosync-qdevice on all nodes of the cluster first",
			node, c.Name)
	}
	return nil
}

// Restore takes every node for one that may count an ACK.
func (Kind) Restore(tx cluster.Tx, c *cluster.Cluster) {
	c.KindState = QuorumOf(c).restored(c.Spec, tx.Entry.Index)
}

// Load reads the Quorum.
func (Kind) Load(c *cluster.Cluster, own []byte) bool {
	c.KindState = &Quorum{}
	return json.Unmarshal(own, c.KindState) == nil
}

// NeedsEvaluation reports whether a node awaits self-fencing or a proactive power-off.
func (Kind) NeedsEvaluation(_ *cluster.Registry, c *cluster.Cluster) bool {
	q := QuorumOf(c)
	for i := range q.Nodes {
		if q.awaitsSelfFencing(&q.Nodes[i]) {
			return true
		}
	}
	return fencingPolicy(c.Spec) == cluster.FencingProactive && len(nodesToFence(c)) > 0
}

// IsIdle is never so: few clusters are dirty at a time.
func (Kind) IsIdle(cluster.View, *cluster.Cluster) bool { return false }

// EvaluateSwitchover refuses: that is for Pacemaker.
func (Kind) EvaluateSwitchover(q *cluster.RequestEvaluator, c *cluster.Cluster) {
	q.Decide("switchover.kind",
		fmt.Sprintf("cannot switch over %s, because Pacemaker manages its resources. Use `crm_resource --move` instead", c.Name)).Refuse = true
}

// Status: the vote moves from the moment at which the losers are told until the winners are.
func (Kind) Status(c *cluster.Cluster) cluster.Status {
	q := QuorumOf(c)
	out := cluster.Status{VoteMoving: q.Phase == PhaseNACK && !slices.Equal(q.Selected, q.Partition), MembershipUnstable: q.Phase == PhaseWaiting}
	out.Degraded = out.VoteMoving || len(q.Partition) < len(c.Spec.Members)
	for i := range q.Nodes {
		if q.Nodes[i].Session != nil {
			out.ConnectedMembers++
		}
		out.InUse = out.InUse || out.ConnectedMembers > 0 || q.Nodes[i].MayCountACK
	}
	return out
}

// MemberStatus counts the life of a node from the start of its session.
func (Kind) MemberStatus(_ *cluster.Registry, c *cluster.Cluster, member string) cluster.MemberStatus {
	id := c.Spec.Member(member).NodeID
	out := cluster.MemberStatus{IsPrimary: slices.Contains(QuorumOf(c).Partition, id)}
	n := QuorumOf(c).Node(id)
	if n == nil {
		return out
	}
	if out.FenceAttempts = n.FenceAttempts; n.Session != nil {
		out.Connected, out.SinceIndex = true, n.Session.Index
	}
	return out
}

// Connection names the witness that has the session of a node, and what it was last told.
func (Kind) Connection(c *cluster.Cluster, member string) cluster.Connection {
	n := QuorumOf(c).Node(c.Spec.Member(member).NodeID)
	if n == nil || n.Session == nil {
		return cluster.Connection{State: "not connected", IneligibleReason: "its corosync-qdevice is not connected"}
	}
	return cluster.Connection{
		State:      "connected to " + n.Session.Owner + ", ring " + n.Session.Ring.String() + ", " + n.Session.Vote.String(),
		SignOfLife: message.New("confirm.qdevice-connected", "member", member, "witness", n.Session.Owner),
	}
}

// RemainingPrimaryTime is for ever while the node may count an ACK: it may keep that without the witnesses.
func (Kind) RemainingPrimaryTime(_ *cluster.Registry, c *cluster.Cluster, member string, _ entry.Time) time.Duration {
	if n := QuorumOf(c).Node(c.Spec.Member(member).NodeID); n != nil && n.MayCountACK {
		return entry.Forever
	}
	return 0
}

// UntestedDeviceEffect is a person's word, where no time ends an ACK.
func (k Kind) UntestedDeviceEffect(c *cluster.Cluster) string {
	return textutil.Either(k.UsesFenceDevices(c.Spec) && ackWithoutExpiry(c.Spec, QuorumOf(c).Algorithm),
		"a failed node keeps the quorum device's vote until an operator confirms that it is off", "")
}

// Validate checks the policies, and that nodes and clusters can be told apart on the wire.
func (Kind) Validate(v *host.Validator, p string, c *cluster.ClusterSpec) {
	names := v.Owners("cluster_name")
	v.OneOf(p+".fencing", c.Fencing, "", cluster.FencingOff, cluster.FencingOnRequest, cluster.FencingProactive)
	v.OneOf(p+".dns_when_no_primary", c.DNSWhenNoPrimary, "", "nodata", "servfail", "last-good")
	v.OneOf(p+".wait_for_all", c.WaitForAll, "", "yes", "no")
	v.OneOf(p+".strict_lms", c.StrictLMS, "", "yes", "no")
	foreign := map[string]string{"fast_failover": c.FastFailover, "on_unconfirmed_fencing": c.OnUnconfirmedFencing}
	if c.SelfFencingMargin != 0 {
		foreign["self_fencing_margin"] = "set"
	}
	cluster.RejectInapplicable(v, p, c, foreign)
	cluster.RejectOtherKinds(v, p, c, c.CorosyncSpec)
	if c.CorosyncClusterName != "" && !textutil.IsValidName(c.CorosyncClusterName) {
		v.Add(p+".corosync_cluster_name",
			"the corosync cluster name %q is invalid. Use at most 63 letters, digits, '-', '_' and '.'", c.CorosyncClusterName)
	} else if other, dup := names[c.QnetdName()]; dup {
		v.Add(p+".corosync_cluster_name",
			"cluster %q has the same corosync cluster name %q as cluster %q. The witnesses could not tell their nodes apart",
			c.Name, c.QnetdName(), other)
	}
	names[c.QnetdName()] = c.Name
	cluster.ValidateMembers(v, p, c, false)
	node := map[uint32]string{}
	for i, m := range c.Members {
		at := fmt.Sprintf("%s.members[%d]", p, i)
		switch other, dup := node[m.NodeID]; {
		case m.NodeID == 0:
			v.Add(at+".node_id", "member %q has no node_id. Use its nodeid from corosync.conf", m.Name)
		case dup:
			v.Add(at+".node_id", "member %q has the same node_id %d as member %q", m.Name, m.NodeID, other)
		}
		node[m.NodeID] = m.Name
		if h := v.Config.Host(m.Host); c.Fencing == cluster.FencingProactive && h != nil && len(h.Fence) == 0 {
			v.Add(at+".host", "cluster %q has `fencing: proactive`, but host %q has no fence device", c.Name, m.Host)
		}
	}
	cluster.ValidateRequestPolicy(v, p, c)
}

// fencingPolicy returns the fencing policy of a corosync cluster.
// By default Pacemaker asks: it knows whether a loser had anything running.
func fencingPolicy(c *cluster.ClusterSpec) string {
	if c.Fencing == "" {
		return cluster.FencingOnRequest
	}
	return c.Fencing
}

// NodeName returns the declared name of a node, or one made of its id.
// A node that is not declared may vote all the same; it only cannot be powered off.
func NodeName(c *cluster.ClusterSpec, id uint32) string {
	for i := range c.Members {
		if c.Members[i].NodeID == id {
			return c.Members[i].Name
		}
	}
	return fmt.Sprintf("node-%d", id)
}

// NodeHost returns the declared host of a node, or "".
func NodeHost(c *cluster.ClusterSpec, id uint32) string {
	for i := range c.Members {
		if c.Members[i].NodeID == id {
			return c.Members[i].Host
		}
	}
	return ""
}

// nodeNames joins the names of nodes as a holder's name has them.
func nodeNames(c *cluster.ClusterSpec, ids []uint32) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = NodeName(c, id)
	}
	return strings.Join(names, ",")
}

// ackWithoutExpiry says whether a client of the cluster keeps its ACK when it loses the
// witnesses: 2nodelms always does; lms does with wait_for_all, which nobody can
// see on the wire, so it is assumed unless the declaration says otherwise.
func ackWithoutExpiry(c *cluster.ClusterSpec, a vote.Algorithm) bool {
	return a == vote.TwoNodeLMS || a == vote.LMS && c.WaitForAll != "no"
}
