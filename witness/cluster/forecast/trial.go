package forecast

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"quorate/witness"
	"quorate/witness/cluster"
	"quorate/witness/cluster/corosync"
	"quorate/witness/cluster/corosync/vote"
	"quorate/witness/cluster/lease"
	"quorate/witness/entry"
	"quorate/witness/health"
	"quorate/witness/host"
	"quorate/witness/kv"
	"quorate/witness/words"
)

// What is assumed where nothing was measured.
const (
	silenceTime  = 4 * time.Second // until TCP keep-alive ends the connections of a dead host: see etcdapi/sessions.go
	powerOffTime = 2 * time.Second
	promoteTime  = time.Second
)

// The rules by which the ways of a failover are told apart.
const (
	ruleFast     = "fast.agree"
	ruleWatchdog = "unproven.policy"
	ruleGate     = "vote.gate"
)

// maxTurns is enough for an hour of release_after, with all attempts at a power-off meanwhile.
const maxTurns = 1000

// trial is one failure, played on a copy of the state.
type trial struct {
	witness.View // as it is now in the trial
	before       witness.View
	was          *cluster.Cluster
	member, host string // that fail
	ttl          time.Duration
	signs        []sign // that are still to come, in the order of time

	outcome    string
	successors []string
	rule       string          // of the last plan that did something; "" if none was needed
	verdict    cluster.Verdict // that led to it, or else the last one
}

// sign is something that the witnesses notice of the failure, so long after it.
type sign struct {
	after time.Duration
	comes func()
}

// play does what the leader does, until somebody takes over or the health says that it takes a person.
func play(v witness.View, c *cluster.Cluster, member string) *trial {
	t := &trial{View: v, before: v, was: c, member: member, outcome: Unknown}
	if m := c.Spec.Member(member); m != nil {
		t.host = m.Host
	}
	if c.Leased() {
		t.loseHolder()
	} else {
		t.loseNode()
	}
	for range maxTurns {
		ver := witness.Judge(t.View, c.Name)
		if t.rule == "" {
			t.verdict = ver
		}
		if t.successors = t.takers(); len(t.successors) > 0 {
			t.outcome = Failover
			break
		}
		switch act := t.State.PoweringOff(t.host); {
		case ver.Plan != nil && t.apply(cluster.PlanCmd{Plan: *ver.Plan}):
			if len(ver.Plan.Actions) > 0 {
				t.rule, t.verdict = ver.Plan.Rule, ver
			}
		case slices.ContainsFunc(t.State.Group(c)[1:], t.decide): // they move together
		case act != nil:
			t.powerOff(act)
		case len(t.signs) > 0 && !(c.Leased() && t.cluster().Lost()):
			t.wait(t.signs[0].after - t.spent())
			t.signs[0].comes()
			t.signs = t.signs[1:]
		case t.Health(c.Name).Word == health.Failover: // in steps that grow: a wait may take an hour
			t.wait(max(t.spent()/16, 250*time.Millisecond))
		default:
			t.outcome, t.verdict = Down, ver
			return t
		}
	}
	return t
}

func (t *trial) cluster() *cluster.Cluster { return t.State.Cluster(t.was.Name) }

func (t *trial) spent() time.Duration { return t.Now - t.before.Now }

// decide says whether a plan for another cluster was taken.
func (t *trial) decide(c *cluster.Cluster) bool {
	plan := witness.Judge(t.View, c.Name).Plan
	return plan != nil && t.apply(cluster.PlanCmd{Plan: *plan})
}

// apply says whether the command was taken.
func (t *trial) apply(cmd entry.Command) bool {
	s := t.State
	next, res, _ := s.Apply(entry.Entry{Index: s.Index + 1, Term: s.Term, Stamp: entry.Stamp{Time: t.Now, Wall: s.Wall + (t.Now - s.Now).Milliseconds()}, Cmd: cmd})
	t.State = next
	return res.Err == nil
}

// wait lets time pass, in which the witnesses go on saying what they say of the hosts.
func (t *trial) wait(d time.Duration) {
	s, then := t.State, t.Now
	t.Now += max(d, 0)
	t.apply(entry.Touch{})
	for _, m := range t.was.Spec.Members {
		for _, sig := range s.Host(m.Host).Signals {
			if sig.Counts(s.Term, then, 0) {
				t.observe(sig.Witness, host.Observation{Host: m.Host, Kind: sig.Kind, Detail: sig.Detail})
			}
		}
	}
}

func (t *trial) observe(by string, down host.Observation) {
	down.Down = true
	t.apply(host.Observe{Witness: by, Items: []host.Observation{down}})
}

// powerOff ends an action as the witnesses' last checks of the devices let expect; one that nobody has checked is believed.
func (t *trial) powerOff(act *cluster.Action) {
	hosts := host.View{State: &t.State.Inventory, Presence: t.Presence}
	end := cluster.Finished{Action: act.ID, Executor: t.Self(), Outcome: cluster.Confirmed, Grade: host.GradeObserved}
	if !t.was.Spec.Unlocks(end.Grade) {
		end.Grade = host.GradeFeeds
	}
	if len(hosts.AbleToFence(t.host)) == 0 && len(t.State.PathWitnesses(t.host)) > 0 {
		end.Outcome, end.Grade, end.Reason = cluster.Unknown, host.GradeUnknown, hosts.BrokenPaths(t.host)
	}
	t.wait(cmp.Or(t.before.State.Host(t.host).Baseline(), powerOffTime))
	t.apply(end)
}

// loseHolder has the signs of a dead host. It fails halfway between two renewals.
func (t *trial) loseHolder() {
	c := t.was
	if l, ok := t.State.KV.Lease(c.HolderLease); ok {
		t.ttl = time.Duration(min(l.TTL, 24*3600)) * time.Second
	}
	// A replica that lacks nothing but what a busy holder wrote after its report has that by its next one.
	if written := c.Written(t.State.Now); written != c.Optime && c.SpeaksEtcd() {
		t.apply(cluster.Txn{Req: kv.PutTxn(kv.PutRequest{Key: []byte(c.Spec.Prefix() + "status"), Value: fmt.Appendf(nil, `{"optime":%d}`, max(written, 1))})})
	}
	half := min(time.Duration(cmp.Or(c.Settings.LoopWait, 10))*time.Second, t.ttl) / 2
	t.signs = []sign{
		{silenceTime, t.fallSilent},
		{cluster.RenewalLimit(c.Settings) - half, func() { t.observe(t.Self(), host.Observation{Cluster: c.Name, Kind: host.SignalRenewal}) }},
		{t.ttl - half, t.expire},
	}
	slices.SortStableFunc(t.signs, func(a, b sign) int { return cmp.Compare(a.after, b.after) })
}

func (t *trial) fallSilent() {
	for _, w := range t.Alive {
		t.observe(w, host.Observation{Host: t.host, Kind: host.SignalReach})
	}
	for _, sig := range t.State.Host(t.host).Signals {
		if sig.Kind == host.SignalSession && slices.Contains(t.Alive, sig.Witness) {
			t.observe(sig.Witness, host.Observation{Host: t.host, Kind: host.SignalSession})
		}
	}
}

// expire ends the leases of all that runs on the host.
func (t *trial) expire() {
	ids := []int64{t.was.HolderLease}
	for c, member := range t.State.On(t.host) {
		if m := c.MemberNamed(member); m != nil {
			ids = append(ids, m.Lease)
		}
	}
	t.apply(cluster.LeaseExpire{IDs: ids, Term: t.State.Term})
	if t.was.Spec.Kind == lease.Name {
		for _, c := range t.before.State.Group(t.was) {
			t.reportAnew(c)
		}
	}
}

// reportAnew has the standbys of a lease read their positions once its epoch is over. The log gets those once in a TTL, each at
// another moment, so of fit ones that move nobody knows which is ahead: each is taken to have all that anybody had.
func (t *trial) reportAnew(c *cluster.Cluster) {
	for _, m := range lease.Of(c).Copies {
		if m.Session == 0 || m.Member == c.Holder {
			continue
		}
		if t.before.Now-m.At < 2*lease.TTL(c.Spec) && len(m.High) > 0 && t.before.State.Unfit(c, c.MemberNamed(m.Member)) == "" {
			m.Report.Position = lease.Position{}
			for _, o := range lease.Of(c).Copies {
				for history, n := range words.Either(o.Line >= m.Line, o.High, nil) {
					m.Report.Position[history] = max(m.Report.Position[history], n)
				}
			}
		}
		m.Report.After = c.Epoch
		t.apply(lease.Said{Lease: c.Name, Member: m.Member, Session: m.Session, Report: m.Report})
	}
}

// loseNode lets the session of a corosync node time out, halfway between two heartbeats, and the others form a ring without it.
func (t *trial) loseNode() {
	nodes := corosync.Of(t.was).Connected()
	i := slices.IndexFunc(nodes, func(n *corosync.QuorumNode) bool { return corosync.NodeName(t.was.Spec, n.ID) == t.member })
	gone, beat := nodes[i], nodes[i].Session.Heartbeat
	t.signs = []sign{{corosync.PeerLimit(beat) - time.Duration(beat)*time.Millisecond/2, func() {
		t.apply(corosync.QnetdExpire{Term: t.State.Term, Items: []corosync.QnetdRef{{Cluster: t.was.Name, Node: gone.ID, Index: gone.Session.Index}}})
		for range 2 { // stock lms decides for one node at a time, by what the others have said before
			for _, n := range corosync.Of(t.cluster()).Connected() {
				s := n.Session
				left := slices.DeleteFunc(slices.Clone(s.Members), func(id uint32) bool { return id == gone.ID })
				ring := vote.Ring{Node: slices.Min(append(left, n.ID)), Seq: gone.Session.Ring.Seq + 1}
				t.apply(corosync.QnetdCmd{Owner: s.Owner, Boot: s.Boot, Ops: []corosync.QnetdOp{
					{Kind: corosync.QnetdMembership, Cluster: t.was.Name, Node: n.ID, Conn: s.Conn, Op: s.Ops + 1, Nodes: left, Ring: ring, Heuristics: s.Heuristics},
				}})
			}
		}
	}}}
}

// takers returns who has the vote without the failed node, or who may take a vacant cluster over now.
func (t *trial) takers() (out []string) {
	c := t.cluster()
	if !c.Leased() {
		for _, id := range corosync.Of(c).Partition {
			out = append(out, corosync.NodeName(c.Spec, id))
		}
		return words.Either(slices.Contains(out, t.member), nil, out)
	}
	if c.Holder != "" || c.Settings.Pause {
		return nil
	}
	hosts := host.View{State: &t.State.Inventory, Presence: t.Presence}
	for i := range c.Members {
		m := &c.Members[i]
		silent, _, _ := host.RuleReach(hosts, m.Host, 0)
		cut, _ := host.RuleSession(hosts, m.Host)
		if m.Name != t.member && !(silent && cut) && t.State.Unfit(c, m) == "" && (!c.Guarded() && c.SpeaksEtcd() || t.State.MayGrant(c, m.Name) == nil) {
			out = append(out, m.Name)
		}
	}
	return out
}
