package witness

import (
	"slices"

	"quorate/witness/cluster/corosync/vote"
)

// quorumHealth says how protected a corosync cluster is: what its quorum device
// knows of it. The cluster may run by its own votes while the device is silent.
func (v View) quorumHealth(c *Cluster) Health {
	q := c.Quorum
	silent := 0
	for _, m := range c.Spec.Members {
		if gone, _, _ := ruleReach(v, m.Host, 0); gone || v.State.Host(m.Host).Fenced {
			silent++
		}
	}
	why := v.State.NotVoting(c)
	fit, unfit := q.fit()
	switch {
	case len(c.Spec.Members) > 0 && silent == len(c.Spec.Members):
		return health(c.Name, CauseNoSuccessor, "", "no witness can connect to any node of %s, and none has its vote", c.Name)
	case moving(c):
		return v.movingHealth(c)
	case len(q.Connected()) == 0 || c.Holder == "":
		return health(c.Name, CauseNoVote, "", "the quorum device gives %s no vote: %s", c.Name, why)
	case q.Phase == PhaseWaiting:
		return health(c.Name, CauseUnstable, "", "%s", Judge(v, c.Name).Sentence)
	case !c.sparesNode():
		return health(c.Name, CauseNoVote, "", "%s has the vote of %s, and would lose its quorum with one more node", c.Holder, c.Name)
	case fit < 2 && len(unfit) > 0:
		h := health(c.Name, CauseNoCandidate, "", "%s has the vote of %s, but the heuristics of %s fail: nobody could take over", c.Holder, c.Name, c.Spec.nodeNames(unfit))
		h.Do = []Remedy{{Text: "end its standby, maintenance or ban; this shows the commands that say no:", On: c.Spec.NodeHost(unfit[0]), Run: "grep exec_ /etc/corosync/corosync.conf"}}
		return h
	case c.Spec.quorumFencing() == FencingOff:
		return health(c.Name, CauseUnfenced, "", "%s has the vote of %s; fencing is off, so the witnesses power no node off", c.Holder, c.Name)
	}
	return health(c.Name, CauseReady, "", "%s has the vote of %s, and keeps its quorum if one more node is lost%s", c.Holder, c.Name, either(why == "", "", "; "+why))
}

// sparesNode says whether the partition with the vote is quorate with one node
// less. The device has one vote with ffsplit, and one less than the nodes with lms.
func (c *Cluster) sparesNode() bool {
	q, n, left := c.Quorum, len(c.Spec.Members), -1
	for _, node := range q.Connected() {
		if slices.Contains(q.Partition, node.ID) {
			left++
		}
	}
	device := 1
	if q.Algorithm != vote.FFSplit {
		device = max(n-1, 1)
	}
	return left > 0 && left+device >= (n+device)/2+1
}

// movingHealth is for a vote that is being withdrawn from its holder.
func (v View) movingHealth(c *Cluster) Health {
	for _, n := range c.Quorum.Withdrawing() {
		if !c.Quorum.stuck(n) {
			continue
		}
		host := c.Spec.NodeHost(n.ID)
		if fit, _ := c.Quorum.fit(); fit > 0 && c.Spec.quorumFencing() == FencingProactive && n.Attempts == 0 && host != "" && (v.State.Level < powerLevel || v.State.Proven(host)) {
			break // it is powered off without anybody
		}
		return health(c.Name, CauseUnproven, "", "%s", Judge(v, c.Name).Sentence)
	}
	return health(c.Name, CauseMoving, "", "%s", Judge(v, c.Name).Sentence)
}
