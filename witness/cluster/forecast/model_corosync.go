package forecast

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/host"
)

// corosyncModel simulates the failure of nodes in a corosync cluster, for which the witnesses are
// the quorum device.
type corosyncModel struct{ defaultModel }

func (corosyncModel) hasData(*trial) bool { return false }

// findSuccessors returns the nodes that have the quorum device's vote. It returns nil while a
// failed node is among them, or has yet to be reset by its SBD watchdog.
func (corosyncModel) findSuccessors(t *trial) (out []string) {
	c := t.currentCluster()
	for _, id := range corosync.QuorumOf(c).Partition {
		out = append(out, corosync.NodeName(c.Spec, id))
	}
	if slices.ContainsFunc(out, t.losesMember) || t.awaitsSBD() {
		return nil
	}
	return out
}

// scheduleFailure schedules the timeout of the failed nodes' sessions, assuming that the nodes fail
// halfway between two heartbeats. The other nodes then form a ring without them.
func (corosyncModel) scheduleFailure(t *trial) {
	lost := func(id uint32) bool { return t.losesMember(corosync.NodeName(t.original.Spec, id)) }
	expire := corosync.QnetdExpire{Term: t.State.Term}
	var after time.Duration
	var seq uint64
	for _, node := range corosync.QuorumOf(t.original).ConnectedNodes() {
		if heartbeat := node.Session.Heartbeat; lost(node.ID) {
			expire.Items = append(expire.Items, corosync.SessionRef{
				Cluster: t.original.Name,
				Node:    node.ID,
				Index:   node.Session.Index,
			})
			after = max(after, corosync.PeerTimeout(heartbeat)-time.Duration(heartbeat)*time.Millisecond/2)
			seq = max(seq, node.Session.Ring.Seq)
		}
	}
	t.events = []scheduledEvent{{after, func() {
		t.apply(expire)
		// Two rounds are needed, because the standard lms (last man standing) algorithm decides for
		// one node at a time, based on the earlier reports of the other nodes.
		for range 2 {
			for _, node := range corosync.QuorumOf(t.currentCluster()).ConnectedNodes() {
				session := node.Session
				remaining := slices.DeleteFunc(slices.Clone(session.Members), lost)
				ring := vote.Ring{Node: slices.Min(append(remaining, node.ID)), Seq: seq + 1}
				t.apply(corosync.QnetdCmd{Owner: session.Owner, Boot: session.Boot, Ops: []corosync.QnetdOp{
					{
						Kind:       corosync.QnetdMembership,
						Cluster:    t.original.Name,
						Node:       node.ID,
						Conn:       session.Conn,
						Number:     session.LastOp + 1,
						Nodes:      remaining,
						Ring:       ring,
						Heuristics: session.Heuristics,
					},
				}})
			}
		}
	}}}
}

// maxTrials limits the number of corosync nodes whose failure is simulated.
const maxTrials = 16

// votingNodes returns up to maxTrials connected nodes that have the quorum device's vote. A node
// that has the vote only because other nodes report it as a member is skipped: its failure matters
// less than that of any connected node.
func votingNodes(c *cluster.Cluster) (out []uint32) {
	q := corosync.QuorumOf(c)
	for _, id := range q.Partition {
		if n := q.Node(id); n != nil && n.Session != nil && len(out) < maxTrials {
			out = append(out, id)
		}
	}
	return out
}

// runWorstTrial simulates the failure of each voting node, and returns the trial with the worst
// outcome. It returns nil if no node has the vote.
func runWorstTrial(v witness.View, c *cluster.Cluster, scenario string) (first *trial) {
	for _, id := range votingNodes(c) {
		t := runTrial(v, c, scenario, corosync.NodeName(c.Spec, id))
		if t.outcome != Failover {
			return t
		}
		if first == nil || t.assessFailure().Outcome.WorseThan(first.assessFailure().Outcome) {
			first = t
		}
	}
	return first
}

// awaitsSBD reports whether a failed corosync node cannot be powered off, and will be reset later
// by SBD, the self-fencing daemon of Pacemaker.
func (t *trial) awaitsSBD() bool {
	s := &t.State.Registry
	return slices.ContainsFunc(t.failure.Hosts, func(name string) bool {
		c, n := corosync.NodeOn(s, name)
		if _, possible := t.survivingFenceLevel(name); possible || n == nil {
			return false
		}
		return corosync.NodeSelfFencing(s, c, n.ID, t.Now).Armed
	})
}

// endedBySBD reports whether the trial of a corosync cluster has waited for self-fencing.
func (t *trial) endedBySBD() bool {
	return !t.original.Traits().SinglePrimary && t.rule == cluster.EvidenceRule(host.EvidenceSelfFenced)
}

// checkRunsWithoutWitnesses returns an error unless the remaining nodes have a quorum without the
// votes of the quorum device.
func (corosyncModel) checkRunsWithoutWitnesses(p *Predictor, f *cluster.Failure) error {
	survivors := 0
	for _, id := range corosync.QuorumOf(p.cluster).Partition {
		if !f.LosesHost(corosync.NodeHost(p.cluster.Spec, id)) {
			survivors++
		}
	}
	if !corosync.IsQuorateWithoutDevice(p.cluster, survivors) {
		return errors.New("the quorum device would stop voting, and the remaining corosync nodes would have too " +
			"few votes")
	}
	return nil
}

// appendProfile appends the algorithm, and the session and the self-fencing of each node.
func (corosyncModel) appendProfile(p *Predictor, profile []byte) ([]byte, bool) {
	c, q := p.cluster, corosync.QuorumOf(p.cluster)
	profile = fmt.Appendln(profile, q.Algorithm, q.TieBreaker, q.Phase, q.Partition, len(q.Nodes))
	for _, m := range c.Spec.Members {
		node := q.Node(m.NodeID)
		if node == nil || node.Session == nil {
			return nil, false
		}
		session := node.Session
		sbd := corosync.NodeSelfFencing(&p.view.State.Registry, c, node.ID, p.view.Now)
		profile = fmt.Appendln(profile, node.ID, node.MayCountACK, node.LostVoteEpoch != 0, session.Heartbeat,
			session.KeepsVote, session.Stale, session.KeepActive, session.Heuristics, session.Members,
			session.ConfigNodes, session.Ring == q.Node(c.Spec.Members[0].NodeID).Session.Ring, sbd.Armed, sbd.Seconds)
	}
	return profile, true
}
