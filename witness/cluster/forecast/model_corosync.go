package forecast

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/host"
)

type corosyncModel struct{ defaultModel }

func (corosyncModel) hasData(*trial) bool { return false }

// successors returns the nodes that have the vote, once none of them is a lost node.
func (corosyncModel) successors(t *trial) (out []string) {
	c := t.cluster()
	for _, id := range corosync.QuorumOf(c).Partition {
		out = append(out, corosync.NodeName(c.Spec, id))
	}
	if slices.ContainsFunc(out, t.loses) || t.awaitsSBD() {
		return nil
	}
	return out
}

// fail lets the sessions of the lost corosync nodes time out, halfway between two heartbeats.
// The other nodes then form a ring without them.
func (corosyncModel) fail(t *trial) {
	lost := func(id uint32) bool { return t.loses(corosync.NodeName(t.was.Spec, id)) }
	expire := corosync.QnetdExpire{Term: t.State.Term}
	var after time.Duration
	var seq uint64
	for _, n := range corosync.QuorumOf(t.was).ConnectedNodes() {
		if beat := n.Session.Heartbeat; lost(n.ID) {
			expire.Items = append(expire.Items, corosync.SessionRef{Cluster: t.was.Name, Node: n.ID, Index: n.Session.Index})
			after = max(after, corosync.PeerTimeout(beat)-time.Duration(beat)*time.Millisecond/2)
			seq = max(seq, n.Session.Ring.Seq)
		}
	}
	t.signs = []sign{{after, func() {
		t.apply(expire)
		for range 2 { // stock lms decides for one node at a time, by what the others have said before
			for _, n := range corosync.QuorumOf(t.cluster()).ConnectedNodes() {
				s := n.Session
				left := slices.DeleteFunc(slices.Clone(s.Members), lost)
				ring := vote.Ring{Node: slices.Min(append(left, n.ID)), Seq: seq + 1}
				t.apply(corosync.QnetdCmd{Owner: s.Owner, Boot: s.Boot, Ops: []corosync.QnetdOp{
					{Kind: corosync.QnetdMembership, Cluster: t.was.Name, Node: n.ID, Conn: s.Conn, Number: s.LastOp + 1, Nodes: left, Ring: ring, Heuristics: s.Heuristics},
				}})
			}
		}
	}}}
}

// maxTrials bounds the nodes of a corosync cluster that fail in turn.
const maxTrials = 16

// voters returns the connected nodes that have the vote. One that has it by the word of the others is missed less than any of them.
func voters(c *cluster.Cluster) (out []uint32) {
	q := corosync.QuorumOf(c)
	for _, id := range q.Partition {
		if n := q.Node(id); n != nil && n.Session != nil && len(out) < maxTrials {
			out = append(out, id)
		}
	}
	return out
}

// worst lets each of the voters fail, and returns the failure with the worst outcome.
func worst(v witness.View, c *cluster.Cluster, scenario string) (first *trial) {
	for _, id := range voters(c) {
		t := play(v, c, scenario, corosync.NodeName(c.Spec, id))
		if t.outcome != Failover {
			return t
		}
		if first == nil || t.assess().Outcome.WorseThan(first.assess().Outcome) {
			first = t
		}
	}
	return first
}

// awaitsSBD reports whether a lost corosync node cannot be powered off, and will fence itself later.
func (t *trial) awaitsSBD() bool {
	s := &t.State.Registry
	return slices.ContainsFunc(t.failure.Hosts, func(name string) bool {
		c, n := corosync.NodeOn(s, name)
		if _, possible := t.powerOff(name); possible || n == nil {
			return false
		}
		return corosync.NodeSelfFencing(s, c, n.ID, t.Now).Armed
	})
}

// endedBySBD reports whether the trial of a corosync cluster has waited for self-fencing.
func (t *trial) endedBySBD() bool {
	return !t.was.Traits().SinglePrimary && t.rule == cluster.EvidenceRule(host.EvidenceSelfFenced)
}
