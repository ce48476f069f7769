package corosync

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// Health is what the quorum device knows of a cluster, which may run by its own votes while the device is silent.
func (Kind) Health(v cluster.View, c *cluster.Cluster) health.Health {
	q := Of(c)
	silent := 0
	for _, m := range c.Spec.Members {
		if gone, _, _ := host.RuleReach(v.Hosts(), m.Host, 0); gone || v.State.Host(m.Host).Fenced {
			silent++
		}
	}
	why := NotVoting(v.State, c)
	fit, unfit := q.fit()
	unconfigured := unconfiguredNodes(c)
	lost, awaitsFencing := lostNodesHealth(v, c)
	switch {
	case len(c.Spec.Members) > 0 && silent == len(c.Spec.Members): // the one case in which it surely runs nowhere
		return health.Of(c.Name, health.CauseNoSuccessor, "", "no witness can connect to any node of %s, and none has its vote", c.Name)
	case c.Moving():
		return movingHealth(v, c)
	case awaitsFencing:
		return lost
	case len(q.Connected()) == 0 || c.Holder == "":
		return health.Of(c.Name, health.CauseNoVote, "", "the quorum device gives %s no vote: %s", c.Name, why)
	case q.Phase == PhaseWaiting:
		return health.Of(c.Name, health.CauseUnstable, "", "%s", v.Judge(c.Name).Sentence)
	case len(unconfigured) > 0:
		return unconfiguredHealth(c, unconfigured)
	case !sparesNode(c):
		return health.Of(c.Name, health.CauseNoVote, "", "%s has the vote of %s, and would lose its quorum with one more node", c.Holder, c.Name)
	case fit < 2 && len(unfit) > 0:
		h := health.Of(c.Name, health.CauseNoCandidate, "", "%s has the vote of %s, but the heuristics of %s fail: nobody could take over", c.Holder, c.Name, nodeNames(c.Spec, unfit))
		h.Do = []api.Remedy{{Text: "end its standby, maintenance or ban; this shows the commands that say no:", On: NodeHost(c.Spec, unfit[0]), Run: "grep exec_ /etc/corosync/corosync.conf"}}
		return h
	case keepsVote(v, c):
		h := health.Of(c.Name, health.CauseKeepsVote, "", "%s has the vote of %s, but a node that is lost would keep it until a person has it powered off", c.Holder, c.Name)
		h.Do = []api.Remedy{{Text: "declare `fencing: proactive`, and prove the fence devices; or use ffsplit; or, with lms, declare `wait_for_all: no` if corosync is configured so"}}
		return h
	case fencingPolicy(c.Spec) == cluster.FencingOff:
		return health.Of(c.Name, health.CauseUnfenced, "", "%s has the vote of %s; fencing is off, so the witnesses power no node off", c.Holder, c.Name)
	}
	h := v.NextFailure(c)
	if why != "" {
		h.Why += "; " + why
	}
	return h
}

// keepsVote says whether the loss of some node with the vote would take a person: no time ends its ACK, and the witnesses would not
// prove it off unasked.
func keepsVote(v cluster.View, c *cluster.Cluster) bool {
	q := Of(c)
	return ackWithoutExpiry(c.Spec, q.Algorithm) && slices.ContainsFunc(q.Partition, func(id uint32) bool {
		name := NodeHost(c.Spec, id)
		return !offUnasked(v, c, name) || len(v.State.PathWitnesses(name)) > 0 && len(v.Hosts().AbleToFence(name)) == 0
	})
}

// offUnasked says whether policy and proof let the witnesses power off a node that keeps its ACK.
func offUnasked(v cluster.View, c *cluster.Cluster, host string) bool {
	return fencingPolicy(c.Spec) == cluster.FencingProactive && host != "" && v.State.Proven(host)
}

// sparesNode reports whether the partition with the vote is quorate with one node less.
func sparesNode(c *cluster.Cluster) bool {
	q, left := Of(c), -1
	for _, node := range q.Connected() {
		if slices.Contains(q.Partition, node.ID) {
			left++
		}
	}
	return isQuorate(c, left)
}

// movingHealth is for a vote that is being withdrawn from its holder.
// That is a failover while time or a power-off will end it, and down when only a person can.
func movingHealth(v cluster.View, c *cluster.Cluster) health.Health {
	for _, n := range Of(c).Withdrawing() {
		if !Of(c).stuck(n) {
			continue
		}
		if fit, _ := Of(c).fit(); fit > 0 && n.Attempts == 0 && offUnasked(v, c, NodeHost(c.Spec, n.ID)) {
			break // it is powered off without anybody
		}
		return health.Of(c.Name, health.CauseUnproven, "", "%s", v.Judge(c.Name).Sentence)
	}
	return health.Of(c.Name, health.CauseMoving, "", "%s", v.Judge(c.Name).Sentence)
}

// Voting says why the quorum device of a cluster gives no full vote, or "".
func Voting(c *cluster.Cluster) string {
	q := Of(c)
	var away []string
	for _, m := range c.Spec.Members {
		if n := q.Node(m.Node); n == nil || n.Session == nil {
			away = append(away, m.Name)
		}
	}
	switch {
	case len(away) == len(c.Spec.Members):
		return "no node of it is connected"
	case len(away) > 0:
		return strings.Join(away, ", ") + " not connected"
	case c.Holder == "":
		return "nobody has the vote"
	}
	return ""
}

// livesOn says whether a node has left the membership of those that have the vote, while its
// machine is neither proven off nor missed by any witness. Pacemaker ends itself and corosync on
// a node that was fenced and lives, and leaves there what it had started.
func livesOn(s *cluster.Registry, c *cluster.Cluster, m *cluster.MemberSpec) bool {
	q := Of(c)
	if n := q.Node(m.Node); n == nil || n.Session != nil || s.Host(m.Host).Fenced || len(s.SilentTo(s.Now, m.Host, 0)) > 0 {
		return false
	}
	if n := q.Node(m.Node); n.Unreachable || n.isSelfFenced() {
		return false
	}
	with := 0 // nodes that have the vote, and say who is with them
	for _, n := range q.Connected() {
		if !slices.Contains(q.Partition, n.ID) || len(n.Session.Members) == 0 {
			continue
		}
		if slices.Contains(n.Session.Members, m.Node) {
			return false // corosync runs there, and only its quorum device is away
		}
		with++
	}
	return with > 0
}

// NotVoting says why the quorum device gives a cluster no full vote, and which nodes may run
// on without it; "" if all is well.
func NotVoting(s *cluster.Registry, c *cluster.Cluster) string {
	why := Voting(c)
	for i := range c.Spec.Members {
		if m := &c.Spec.Members[i]; livesOn(s, c, m) {
			why += fmt.Sprintf("; %s is out of the cluster and its machine is alive: if it was fenced, what Pacemaker had started may run there and elsewhere", m.Name)
		}
	}
	return why
}

// WayOut has the way back of the nodes that are away.
func (Kind) WayOut(v cluster.View, w *cluster.Guide) {
	twoNode := "" // a node whose device may be shut out
	for i := range w.Cluster.Spec.Members {
		spec := &w.Cluster.Spec.Members[i]
		n := Of(w.Cluster).Node(spec.Node)
		switch {
		case adviseOnLostNode(v, w, spec):
		case w.Off(spec) || n != nil && n.Session != nil:
		case n != nil && Of(w.Cluster).stuck(n):
			w.Miss(spec, "keeps the vote without the witnesses")
			w.Add("", "", "witnessctl fence off "+spec.Host+" --reason 'it keeps the vote'")
			if !w.State.Proven(spec.Host) {
				w.Add(fmt.Sprintf("its fence device was never seen to follow it, so see for yourself that %s is off, and say so:", spec.Host), "",
					"witnessctl fence confirm-off "+spec.Host+" --reason 'I saw that it is off'")
			}
		case livesOn(w.State, w.Cluster, spec):
			w.Miss(spec, "is out of the cluster, and no witness misses its machine")
			w.Add(fmt.Sprintf("if %s was fenced and lives, an address or a database may run on there, and with the others too: end them there, or power it off. If it was restarted, start Pacemaker:", spec.Name), "",
				"witnessctl fence off "+spec.Host+" --reason 'it lives on outside the cluster'")
		default:
			w.Miss(spec, "is not connected")
			w.Add("", spec.Host, "systemctl restart corosync-qdevice")
			twoNode = spec.Host
		}
	}
	if twoNode != "" {
		w.Add("if it ends again: a line `two_node: 1` shuts the device out, on all nodes. This shows it; take it out, run corosync-cfgtool -R, and start the device again:", twoNode, "grep two_node /etc/corosync/corosync.conf")
	}
}
