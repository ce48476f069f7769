package forecast

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// These durations are assumed where nothing was measured.
const (
	powerOffTime = 2 * time.Second
	promoteTime  = time.Second

	// raceTime is how long a Patroni candidate waits for the REST API of the dead primary.
	raceTime = 2 * time.Second
	// deviceTimeout is how long a witness tries a fence device that does not answer.
	deviceTimeout = 5 * time.Second
	// lingerTime is how long an untested device must keep reporting Off for a host that had
	// already lost its power. It is the default of fencing.Timing.Linger.
	lingerTime = 20 * time.Second
)

// The rules by which the ways of a failover are told apart.
const (
	ruleFast = "fast.agree"
	ruleGate = "vote.gate"
)

// maxTurns is enough for an hour of release_after, with all attempts at a power-off meanwhile.
const maxTurns = 2000

// trial is one failure, played on a copy of the state.
type trial struct {
	witness.View // as it is now in the trial
	before       witness.View
	was          *cluster.Cluster
	failure      cluster.Failure
	member, host string // that fail
	ttl          time.Duration
	racing       bool   // the primary has been released
	signs        []sign // that are still to come, in the order of time

	outcome    string
	successors []string
	rule       string          // of the last plan that did something; "" if none was needed
	fast       bool            // the lease was revoked before it expired
	verdict    cluster.Verdict // that led to it, or else the last one
}

// sign is something that the witnesses notice of the failure, so long after it.
type sign struct {
	after time.Duration
	comes func()
}

// play does what the leader does, until a successor can take over or an operator is needed.
func play(v witness.View, c *cluster.Cluster, scenario, member string) *trial {
	t := &trial{View: v, before: v, was: c, member: member, outcome: Unknown}
	if m := c.Spec.Member(member); m != nil {
		t.host = m.Host
	}
	t.failure = v.Clusters().Failure(c, scenario, t.host)
	if t.failure.LosesMajority(v.Presence) {
		t.outcome = Down
		return t
	}
	if t.failure.Site != "" {
		t.Alive = t.failure.Survivors(v.Presence)
	}
	if c.Leased() {
		t.loseHolder()
	} else {
		t.loseNodes()
	}
	for range maxTurns {
		ver := witness.Judge(t.View, c.Name)
		if t.rule == "" {
			t.verdict = ver
		}
		released := c.Leased() && t.cluster().Holder == ""
		if released && !t.racing {
			t.startRace()
		}
		if t.successors = t.takers(); len(t.successors) > 0 {
			t.outcome = Failover
			break
		}
		switch {
		case ver.Plan != nil && t.apply(cluster.PlanCmd{Plan: *ver.Plan}):
			t.fast = t.fast || ver.Plan.Rule == ruleFast
			if len(ver.Plan.Actions) > 0 && !released {
				t.rule, t.verdict = ver.Plan.Rule, ver
			}
		case slices.ContainsFunc(t.State.Group(c)[1:], t.decide): // they move together
		case !t.advance():
			t.outcome, t.verdict = Down, ver
			return t
		}
	}
	return t
}

// advance moves on to the next sign or to the end of a pending power-off, whichever comes first.
// While the failover waits for a timer, it moves in small steps, so that the first evidence that
// holds is the one that is used. It returns false if nothing more will happen without an operator.
func (t *trial) advance() bool {
	next := sign{after: entry.Forever}
	if len(t.signs) > 0 {
		next = sign{t.signs[0].after, t.deliverSign}
	}
	for _, name := range t.failure.Hosts {
		if act := t.State.PoweringOff(name); act != nil {
			if end := t.endOf(act); end.after < next.after {
				next = end
			}
		}
	}
	inProgress := t.Health(t.was.Name).Word == health.Failover
	isBlocked := t.was.Leased() && !inProgress && t.cluster().Lost()
	if isBlocked && len(t.signs) == 0 {
		return false
	}
	step := max(t.spent()/16, 250*time.Millisecond) // the steps grow, because a wait may take an hour
	switch {
	case inProgress && t.spent()+step < next.after:
		t.wait(step)
	case next.comes == nil:
		return false
	default:
		t.wait(next.after - t.spent())
		next.comes()
	}
	return true
}

func (t *trial) deliverSign() {
	first := t.signs[0]
	t.signs = t.signs[1:]
	first.comes()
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
			if sig.Counts(s.Term, then, 0) && !slices.Contains(t.failure.Witnesses, sig.Witness) {
				t.observe(sig.Witness, host.Observation{Host: m.Host, Kind: sig.Kind, Detail: sig.Detail})
			}
		}
	}
}

func (t *trial) observe(by string, down host.Observation) {
	down.Down = true
	t.apply(host.Observe{Witness: by, Items: []host.Observation{down}})
}

// powerOff returns the fencing level that would power a lost host off.
func (t *trial) powerOff(name string) (cluster.PowerOff, bool) {
	return t.before.Clusters().PowerOff(t.was, &t.failure, name)
}

// endOf returns when and how a pending power-off ends. The host is taken to have lost its power,
// which is the slower case with an untested BMC.
func (t *trial) endOf(act *cluster.Action) sign {
	off, possible := t.powerOff(act.Host)
	end := cluster.Finished{Action: act.ID, Executor: t.Self(), Outcome: cluster.Confirmed, Grade: off.Grade}
	after := act.Planned - t.before.Now + time.Duration(off.Unreachable)*deviceTimeout
	if possible {
		after += cmp.Or(t.before.State.Host(act.Host).Baseline(), powerOffTime)
	} else {
		end.Outcome = cluster.Unknown
		end.Grade = host.GradeUnknown
		end.Reason = "no fence device answers"
		after += time.Second
	}
	if possible && off.Grade == host.GradeObserved && !off.Tested {
		after = max(after, t.DetectionTime(act.Host)+lingerTime)
	}
	return sign{after, func() {
		t.apply(end)
		t.reportStandbys() // After a fast failover, no lease has expired yet.
	}}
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
		{t.DetectionTime(t.host), t.fallSilent},
		{cluster.RenewalLimit(c.Settings) - half, func() { t.observe(t.Self(), host.Observation{Cluster: c.Name, Kind: host.SignalRenewal}) }},
		{t.ttl - half, t.expire},
	}
	slices.SortStableFunc(t.signs, func(a, b sign) int { return cmp.Compare(a.after, b.after) })
}

// startRace adds the signs that follow a release. With quorum commit, the witnesses wait until the
// surviving standbys have stopped replicating, which they see after about two loops of Patroni.
func (t *trial) startRace() {
	t.racing = true
	if t.was.SpeaksEtcd() { // A lost standby does not answer in the race, even while its key exists.
		expire := cluster.LeaseExpire{Term: t.State.Term}
		for _, m := range t.cluster().Members {
			if m.Name != t.member && t.loses(m.Name) {
				expire.IDs = append(expire.IDs, m.Lease)
			}
		}
		t.apply(expire)
	}
	c := t.cluster()
	if former := c.AwaitsSuccessor(); former == nil || former.Succession.Quorum == 0 {
		return
	}
	loop := time.Duration(min(cmp.Or(c.Settings.LoopWait, 10), 3600)) * time.Second
	t.signs = append(t.signs, sign{t.spent() + loop + raceTime, func() {
		for _, m := range c.Members {
			if !t.loses(m.Name) && m.Healthy() {
				// Positions are reported at different moments, so each standby is taken to be up to date.
				t.apply(cluster.MemberProbe{Witness: t.Self(), Cluster: c.Name, Epoch: c.Epoch, Member: m.Name, Finding: cluster.ProbeDetached, Position: 1})
			}
		}
	}})
	slices.SortStableFunc(t.signs, func(a, b sign) int { return cmp.Compare(a.after, b.after) })
}

// grade returns the evidence on which the primary was released in the trial, or "".
func (t *trial) grade() host.Grade {
	if c := t.cluster(); c.Leased() && c.Holder == "" && c.Release != nil {
		return c.Release.Grade
	}
	return ""
}

func (t *trial) fallSilent() {
	for _, name := range t.failure.Hosts {
		for _, w := range t.Alive {
			t.observe(w, host.Observation{Host: name, Kind: host.SignalReach})
		}
		for _, sig := range t.State.Host(name).Signals {
			switch lost := (host.Observation{Host: name, Kind: host.SignalSession}); {
			case sig.Kind != host.SignalSession:
			case slices.Contains(t.Alive, sig.Witness):
				t.observe(sig.Witness, lost)
			case !sig.Down && len(t.Alive) > 0: // The leader reports for a witness that is lost too.
				t.observe(t.Alive[0], lost)
			}
		}
	}
}

// expire ends the leases of everything that runs on the lost hosts. That includes a lease that was
// revoked early, because its end starts the time of a watchdog.
func (t *trial) expire() {
	ids := []int64{t.was.HolderLease}
	for _, name := range t.failure.Hosts {
		for c, member := range t.State.On(name) {
			if m := c.MemberNamed(member); m != nil {
				ids = append(ids, m.Lease)
			}
		}
	}
	t.apply(cluster.LeaseExpire{IDs: ids, Term: t.State.Term})
	t.reportStandbys()
}

// reportStandbys lets the standbys of a lease and of its group react to the end of the epoch.
func (t *trial) reportStandbys() {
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
		if m.Session == 0 || m.Member == c.Holder || t.loses(m.Member) {
			continue
		}
		if t.before.Now-m.At < 2*lease.TTL(c.Spec) && len(m.High) > 0 && t.before.State.Unfit(c, c.MemberNamed(m.Member)) == "" {
			m.Report.Position = api.Position{}
			for _, o := range lease.Of(c).Copies {
				for history, n := range textutil.Either(o.Line >= m.Line, o.High, nil) {
					m.Report.Position[history] = max(m.Report.Position[history], n)
				}
			}
		}
		m.Report.After = c.Epoch
		m.Report.Failsafe.Stopped = lease.Of(c).Failsafe.Generation // A dead primary has asked for no promise.
		t.apply(lease.Said{Lease: c.Name, Member: m.Member, Session: m.Session, Report: m.Report, Origin: m.Origin})
	}
}

// loses reports whether a member of the cluster is lost in the trial.
func (t *trial) loses(member string) bool {
	m := t.was.Spec.Member(member)
	return member == t.member || m != nil && t.failure.LosesHost(m.Host)
}

// loseNodes lets the sessions of the lost corosync nodes time out, halfway between two heartbeats.
// The other nodes then form a ring without them.
func (t *trial) loseNodes() {
	lost := func(id uint32) bool { return t.loses(corosync.NodeName(t.was.Spec, id)) }
	expire := corosync.QnetdExpire{Term: t.State.Term}
	var after time.Duration
	var seq uint64
	for _, n := range corosync.Of(t.was).Connected() {
		if beat := n.Session.Heartbeat; lost(n.ID) {
			expire.Items = append(expire.Items, corosync.QnetdRef{Cluster: t.was.Name, Node: n.ID, Index: n.Session.Index})
			after = max(after, corosync.PeerLimit(beat)-time.Duration(beat)*time.Millisecond/2)
			seq = max(seq, n.Session.Ring.Seq)
		}
	}
	t.signs = []sign{{after, func() {
		t.apply(expire)
		for range 2 { // stock lms decides for one node at a time, by what the others have said before
			for _, n := range corosync.Of(t.cluster()).Connected() {
				s := n.Session
				left := slices.DeleteFunc(slices.Clone(s.Members), lost)
				ring := vote.Ring{Node: slices.Min(append(left, n.ID)), Seq: seq + 1}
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
		if slices.ContainsFunc(out, t.loses) || t.awaitsSBD() {
			return nil
		}
		return out
	}
	if c.Holder != "" || c.Settings.Pause {
		return nil
	}
	hosts := host.View{State: &t.State.Inventory, Presence: t.Presence}
	for i := range c.Members {
		m := &c.Members[i]
		silent, _, _ := host.RuleReach(hosts, m.Host, 0)
		cut, _ := host.RuleSession(hosts, m.Host)
		isDown := t.loses(m.Name) || silent && cut
		if isDown || t.State.Unfit(c, m) != "" {
			continue
		}
		if actsAsEtcd := !c.Guarded() && c.SpeaksEtcd(); actsAsEtcd || t.State.MayGrant(c, m.Name) == nil {
			out = append(out, m.Name)
		}
	}
	return out
}
