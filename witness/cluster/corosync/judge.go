package corosync

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// nodesToFence returns the nodes that proactive fencing powers off: those that lost the
// vote to others and are not about to have it, and those that keep an ACK which
// only a power-off can end.
func nodesToFence(c *cluster.Cluster) []*QuorumNode {
	q := Of(c)
	var out []*QuorumNode
	for i := range q.Nodes {
		n := &q.Nodes[i]
		lost := n.Lost > 0 && len(q.Partition) > 0 && !slices.Contains(q.Partition, n.ID) && !slices.Contains(q.Selected, n.ID)
		if lost && !n.isSelfFenced() || q.stuck(n) {
			out = append(out, n)
		}
	}
	return out
}

// stuck says whether others shall have the vote and only the power-off of a node
// can take it from there. One that is with them has the vote as they do.
func (q *Quorum) stuck(n *QuorumNode) bool {
	return q.Phase == PhaseNACK && len(q.Selected) > 0 && !slices.Contains(q.Selected, n.ID) && n.MayCountACK && n.Gone != nil && n.Gone.NoExpiry
}

// fit counts the connected nodes that have the vote or shall have it and could run the service, and names those
// that could not. Heuristics are all that corosync tells a quorum device of that; a node without any is believed to.
func (q *Quorum) fit() (fit int, unfit []uint32) {
	for _, n := range q.Connected() {
		switch {
		case !slices.Contains(q.Selected, n.ID):
		case n.Session.Heuristics == vote.Fail:
			unfit = append(unfit, n.ID)
		default:
			fit++
		}
	}
	return fit, unfit
}

// Judge explains the vote, which Apply has decided, and plans only the fencing of lost nodes.
func (Kind) Judge(j *cluster.Judge) {
	c, q := j.Cluster, Of(j.Cluster)
	connections(j)
	res := vote.Run(q.Ballot()) // once more, for its reasons: the state keeps the result only
	if q.Phase != PhaseIdle {
		for _, st := range res.Steps {
			j.Find(st.Rule, health.YesOrNo(st.Yes), "", st.Text)
		}
	}
	switch q.Phase {
	case PhaseIdle:
		j.Settle("vote.connected", "no node of %s is connected: nobody can be given its vote%s", c.Name, heldText(c))
	case PhaseWaiting:
		why := "the connected nodes do not agree yet"
		for _, st := range res.Steps {
			if st.Rule == "vote.stable" && !st.Yes {
				why = st.Text
			}
		}
		j.Settle("vote.stable", "the vote of %s waits: %s%s", c.Name, why, heldText(c))
	case PhaseNACK:
		withdrawing(j)
	default:
		j.Find("vote.nack-first", health.Yes, fmt.Sprintf("run=%d", q.Run), "every NACK of this run is answered, and no ACK is left elsewhere")
		text := fmt.Sprintf("%s has the vote of %s with epoch %d", c.Holder, c.Name, c.Epoch)
		if c.Holder == "" {
			text = "no partition may have the vote of " + c.Name
		}
		if lost := lostNames(c); lost != "" {
			text += "; " + lost + " lost it"
		}
		j.Settle("vote.selected", "%s", text)
	}
	judgeSelfFencing(j)
	if j.Verdict.Plan == nil {
		judgeLosers(j)
	}
}

func heldText(c *cluster.Cluster) string {
	if c.Holder == "" {
		return ""
	}
	return "; " + c.Holder + " had it last, with epoch " + fmt.Sprint(c.Epoch)
}

// lostNames names the nodes that have lost the vote, and were not proven off since.
func lostNames(c *cluster.Cluster) string {
	var ids []uint32
	for i := range Of(c).Nodes {
		if n := &Of(c).Nodes[i]; n.Lost > 0 {
			ids = append(ids, n.ID)
		}
	}
	return nodeNames(c.Spec, ids)
}

// connections is the first finding of every verdict, since a node that is away explains most.
func connections(j *cluster.Judge) {
	var on, off []string
	for _, m := range j.Cluster.Spec.Members {
		if n := Of(j.Cluster).Node(m.Node); n != nil && n.Session != nil {
			on = append(on, m.Name+" to "+n.Session.Owner)
		} else {
			off = append(off, m.Name)
		}
	}
	text := "connected: " + strings.Join(on, ", ")
	if len(off) > 0 {
		text += "; not connected: " + strings.Join(off, ", ")
	}
	j.Find("vote.connected", health.YesOrNo(len(off) == 0), fmt.Sprintf("algorithm=%q tie_breaker=%q", Of(j.Cluster).Algorithm, Of(j.Cluster).TieBreaker), text)
}

// withdrawing says what the winners wait for.
func withdrawing(j *cluster.Judge) {
	c, q := j.Cluster, Of(j.Cluster)
	to := "nobody"
	if len(q.Selected) > 0 {
		to = nodeNames(c.Spec, q.Selected)
	}
	rule, why := "vote.nack-first", ""
	for _, n := range q.Withdrawing() {
		name := NodeName(c.Spec, n.ID)
		switch {
		case n.Session != nil && n.Session.Decided == vote.NACK:
			why = fmt.Sprintf("%s has been told NACK %d and has not answered", name, n.Session.VoteSeq)
		case n.Session != nil: // neither winner nor loser yet
			why = fmt.Sprintf("%s may still count its ACK, and does not agree with the others on the membership yet", name)
		case n.Gone.NoExpiry && slices.Contains(q.Selected, n.ID):
			why = fmt.Sprintf("%s is on that side and keeps its ACK without the witnesses; a new ACK waits until it is connected again, or proven off", name)
		case n.Gone.NoExpiry: // the one wait that no time ends
			rule = "vote.gate"
			why = fmt.Sprintf("%s was given the ACK and keeps it without the witnesses (%s with wait_for_all): only a proof that it is off makes it safe to hand the vote over; power it off (`witnessctl fence off %s`), or declare `wait_for_all: no` if that is how corosync is configured",
				name, q.Algorithm, textutil.OrName(NodeHost(c.Spec, n.ID), name))
		default:
			why = fmt.Sprintf("%s may count its ACK for up to %s after its session ended (%s)", name, n.Gone.Void().Round(100*time.Millisecond), goneText(n.Gone.Cause))
		}
		j.Find(rule, health.Wait, fmt.Sprintf("run=%d node=%d", q.Run, n.ID), why)
	}
	j.Settle(rule, "the vote of %s shall go to %s, which waits: %s", c.Name, to, why)
}

// judgeLosers powers off those that lost, where policy says so.
// One plan at a time: the next loser is judged when this one counts into the blast radius.
func judgeLosers(j *cluster.Judge) {
	c := j.Cluster
	policy := fencingPolicy(c.Spec)
	switch policy {
	case cluster.FencingOff:
		j.Find("fence.policy", health.No, "fencing=off", "the witnesses power no node of "+c.Name+" off")
		return
	case cluster.FencingOnRequest:
		j.Find("fence.policy", health.No, "fencing=on-request", "a node of "+c.Name+" is powered off when the side that has the vote asks for it")
		return
	}
	j.Find("fence.policy", health.Yes, "fencing=proactive", "whoever lost the vote of "+c.Name+" to others is powered off")
	// The loser may be the only one that can run the service, and get its quorum back.
	if fit, unfit := Of(c).fit(); fit == 0 && len(unfit) > 0 && len(nodesToFence(c)) > 0 {
		j.Find("candidate.exists", health.No, "", "the heuristics of "+nodeNames(c.Spec, unfit)+" fail: nobody could take over, so nobody is powered off unasked")
		return
	}
	for _, n := range nodesToFence(c) {
		judgeLoser(j, n)
		if j.Verdict.Plan != nil {
			return
		}
	}
}

// judgeLoser judges the power-off of one node.
func judgeLoser(j *cluster.Judge, n *QuorumNode) {
	c, s := j.Cluster, j.View.State
	hostName, name := NodeHost(c.Spec, n.ID), NodeName(c.Spec, n.ID)
	if hostName == "" {
		j.Find("fence.device", health.No, "", name+" is not declared, so nobody can power it off")
		return
	}
	for _, a := range s.PendingActions() {
		if a.Host == hostName {
			j.Find("fence.pending", health.Wait, "action="+a.ID, a.Kind+" of "+hostName+" is under way")
			return
		}
	}
	if s.Host(hostName).Fenced {
		j.Find("fence.pending", health.Yes, "", hostName+" is proven off")
		return
	}
	for _, gate := range []func() (bool, health.Finding){
		func() (bool, health.Finding) { return s.RuleDevice(hostName) },
		func() (bool, health.Finding) { return ruleQuorumBlast(s, c, hostName, "") },
	} {
		ok, f := gate()
		j.Verdict.Findings = append(j.Verdict.Findings, f)
		if !ok {
			return
		}
	}
	// One that is connected has lost by the vote, not by a silence, so it does not matter who could have heard it.
	if n.Session == nil && !j.Veto(host.RuleHeard(j.View.Hosts(), hostName)) {
		return
	}
	// The proof will end its ACK and hand the vote over, so it has to be about this very machine.
	if n.MayCountACK {
		ok, f := s.RuleProven(hostName)
		j.Verdict.Findings = append(j.Verdict.Findings, f)
		if !ok {
			return
		}
	}
	// Further attempts are the same power-off.
	if n.Attempts == 0 {
		ok, f := cluster.RuleRate(s, j.View.Now, hostName, false)
		j.Verdict.Findings = append(j.Verdict.Findings, f)
		if !ok {
			return
		}
	}
	if n.Attempts > 0 && j.View.Now < n.RetryAt {
		j.Find("fence.backoff", health.Wait, fmt.Sprintf("attempts=%d retry_in=%s", n.Attempts, n.RetryAt.Sub(j.View.Now).Round(100*time.Millisecond)), "the last power-off of "+hostName+" proved nothing")
		return
	}
	executor := cluster.ExecutorFor(j.View, hostName, n.Attempts)
	rule, why := "vote.loser", fmt.Sprintf("%s lost the vote of %s to %s with epoch %d: its host %s is powered off", name, c.Name, c.Holder, n.Lost, hostName)
	if n.Lost == 0 {
		rule = "vote.gate"
		why = fmt.Sprintf("%s keeps its ACK of %s without the witnesses, and %s shall have the vote: its host %s is powered off first", name, c.Name, nodeNames(c.Spec, Of(c).Selected), hostName)
	}
	j.Find(rule, health.Yes, "", why)
	j.Propose(rule, why, cluster.PlanItem{Kind: cluster.ActionFenceOff, Host: hostName, Member: name, Executor: executor})
}

// ruleQuorumBlast: would this leave more than half of the nodes powered off,
// those that are being powered off now included?
// Unlike cluster.RuleBlast it has always counted those, and its words are in old logs.
func ruleQuorumBlast(s *cluster.Registry, c *cluster.Cluster, host, replaces string) (bool, health.Finding) {
	off := 0
	for _, m := range c.Spec.Members {
		if m.Host == host {
			continue
		}
		down := s.Host(m.Host).Fenced
		for _, a := range s.PendingActions() {
			down = down || a.Host == m.Host && a.Kind == cluster.ActionFenceOff && a.ID != replaces
		}
		if down {
			off++
		}
	}
	n := len(c.Spec.Members)
	ok := off+1 <= max(n/2, 1)
	return ok, health.Finding{
		Rule: "fence.blast-radius", Verdict: health.YesOrNo(ok),
		Inputs: fmt.Sprintf("off_now=%d members=%d", off, n),
		Text:   fmt.Sprintf("%d of %d hosts of %s %s off already, or being powered off; more than half must never be", off, n, c.Name, textutil.Is(off)),
	}
}

// CheckFence refuses the power-off of a node that did not lose the vote. One that was planned already is judged
// again by whoever does it: see Obsolete.
func (k Kind) CheckFence(s *cluster.Registry, c *cluster.Cluster, _ *cluster.Plan, item *cluster.PlanItem) *entry.Error {
	if item.Condemn {
		return entry.Unsafe("the holder of %s has no lease that could be ended", c.Name)
	}
	old := s.Action(item.Replaces)
	again := old != nil && old.Outcome == cluster.Pending && old.Kind == item.Kind && old.Host == item.Host
	if why := k.Obsolete(c, item.Host); why != "" && !again {
		return entry.Unsafe("%s", why)
	}
	if ok, f := ruleQuorumBlast(s, c, item.Host, item.Replaces); !ok {
		return entry.Unsafe("%s", f.Text)
	}
	return nil
}

// Obsolete says why nobody but a person may have a host powered off, or "".
func (Kind) Obsolete(c *cluster.Cluster, host string) string {
	switch {
	case fencingPolicy(c.Spec) != cluster.FencingProactive:
		return fmt.Sprintf("nobody asked for %s to be powered off, and the policy of %s is %s", host, c.Name, fencingPolicy(c.Spec))
	case !slices.ContainsFunc(nodesToFence(c), func(n *QuorumNode) bool { return NodeHost(c.Spec, n.ID) == host }):
		return fmt.Sprintf("%s did not lose the vote of %s, or has it again", host, c.Name)
	}
	return ""
}

// MayOff spares the side that has the vote, or is about to. Who asks on behalf of a node has the vote: that is judged before.
func (Kind) MayOff(q *cluster.RequestJudge, c *cluster.Cluster, member string) bool {
	host, target := q.Request.Host, c.Spec.Member(member)
	allowed := fencingPolicy(c.Spec) != cluster.FencingOff
	if !q.Gate(allowed, health.Finding{
		Rule: "fence.policy", Verdict: health.YesOrNo(allowed), Inputs: "fencing=" + fencingPolicy(c.Spec),
		Text: textutil.Either(allowed, "the policy of "+c.Name+" allows it", fmt.Sprintf("the policy of %s is fencing: off, the witnesses power none of its nodes off", c.Name)),
	}) {
		return false
	}
	if q.Request.Requester == "" {
		// A node that keeps its ACK without the witnesses stands in the way of those
		// who shall have the vote: its power-off is what they wait for.
		n, soon := Of(c).Node(target.Node), Of(c).Phase == PhaseNACK && slices.Contains(Of(c).Selected, target.Node)
		holds := soon || slices.Contains(Of(c).Partition, target.Node) && !(n != nil && Of(c).stuck(n))
		text := fmt.Sprintf("%s does not have the vote of %s", member, c.Name)
		switch {
		case holds && slices.Contains(Of(c).Partition, target.Node):
			text = fmt.Sprintf("%s is in the partition %s, which has the vote of %s: powering it off would end a healthy service", member, c.Holder, c.Name)
		case holds:
			text = fmt.Sprintf("%s is about to have the vote of %s: powering it off would leave nobody with it", member, c.Name)
		}
		if !q.Gate(!holds, health.Finding{Rule: "fence.holder", Verdict: health.YesOrNo(!holds), Text: text}) {
			return false
		}
	}
	return q.Gate(ruleQuorumBlast(q.State, c, host, ""))
}

// Votes: the vote is with the nodes of the partition that has it.
func (Kind) Votes(s *cluster.Registry, c *cluster.Cluster, host string) (bool, string) {
	member := c.Spec.Member(s.Placed[host].Member)
	switch {
	case member != nil && slices.Contains(Of(c).Partition, member.Node):
		return true, fmt.Sprintf("%s is in the partition that has the vote of %s, epoch %d", member.Name, c.Name, c.Epoch)
	case c.Holder == "":
		return false, "nobody has it"
	}
	return false, fmt.Sprintf("it is with %s since epoch %d", c.Holder, c.Epoch)
}
