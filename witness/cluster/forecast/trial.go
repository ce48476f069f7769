package forecast

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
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
	ruleGate = "vote.unfenced-node"
)

// maxTurns is enough for an hour of self_fencing_margin, with all attempts at a power-off meanwhile.
const maxTurns = 2000

// trial is one failure, played on a copy of the state.
type trial struct {
	witness.View // as it is now in the trial
	before       witness.View
	was          *cluster.Cluster
	model        model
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
	t := &trial{View: v, before: v, was: c, model: modelOf(c), member: member, outcome: Unknown}
	if m := c.Spec.Member(member); m != nil {
		t.host = m.Host
	}
	t.failure = v.Clusters().Failure(c, scenario, t.host)
	if t.failure.LosesQuorum(v.Presence) {
		t.outcome = Down
		return t
	}
	if t.failure.Site != "" {
		t.Alive = t.failure.SurvivingWitnesses(v.Presence)
	}
	t.model.fail(t)
	for range maxTurns {
		ver := witness.Evaluate(t.View, c.Name)
		if t.rule == "" {
			t.verdict = ver
		}
		released := c.Traits().SinglePrimary && t.cluster().Primary == ""
		if released && !t.racing {
			t.racing = true
			t.model.released(t)
		}
		if t.successors = t.model.successors(t); len(t.successors) > 0 {
			t.outcome = Failover
			break
		}
		switch {
		case ver.Decision != nil && t.apply(cluster.DecisionCmd{Decision: *ver.Decision}):
			t.fast = t.fast || ver.Decision.Rule == ruleFast
			if len(ver.Decision.Actions) > 0 && !released {
				t.rule, t.verdict = ver.Decision.Rule, ver
			}
		case slices.ContainsFunc(t.State.ColocationGroup(c)[1:], t.decide): // they move together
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
		if act := t.State.PendingPowerOff(name); act != nil {
			if end := t.endOf(act); end.after < next.after {
				next = end
			}
		}
	}
	inProgress := t.Health(t.was.Name).Status == health.Failover
	isBlocked := !inProgress && t.cluster().IsPrimaryDown()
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

func (t *trial) spent() time.Duration { return t.Now.Sub(t.before.Now) }

// decide says whether a plan for another cluster was taken.
func (t *trial) decide(c *cluster.Cluster) bool {
	plan := witness.Evaluate(t.View, c.Name).Decision
	return plan != nil && t.apply(cluster.DecisionCmd{Decision: *plan})
}

// apply says whether the command was taken.
func (t *trial) apply(cmd entry.Command) bool {
	s := t.State
	next, res, _ := s.Apply(entry.Entry{Index: s.Index + 1, Term: s.Term, Stamp: entry.Stamp{Time: t.Now, Wall: s.Wall + t.Now.Sub(s.Now).Milliseconds()}, Cmd: cmd})
	t.State = next
	return res.Err == nil
}

// wait lets time pass, in which the witnesses go on saying what they say of the hosts.
func (t *trial) wait(d time.Duration) {
	s, then := t.State, t.Now
	t.Now = t.Now.Add(max(d, 0))
	t.apply(entry.Noop{})
	for _, m := range t.was.Spec.Members {
		for _, sig := range s.Host(m.Host).Signals {
			if sig.IsEvidence(s.Term, then, 0) && !slices.Contains(t.failure.Witnesses, sig.Witness) {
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
func (t *trial) powerOff(name string) (cluster.SurvivingLevel, bool) {
	return t.before.Clusters().SurvivingFenceLevel(t.was, &t.failure, name)
}

// endOf returns when and how a pending power-off ends. The host is taken to have lost its power,
// which is the slower case with an untested BMC.
func (t *trial) endOf(act *cluster.Action) sign {
	off, possible := t.powerOff(act.Host)
	end := cluster.ActionResult{Action: act.ID, Executor: t.Self(), Outcome: cluster.OutcomeConfirmed, EvidenceKind: off.Evidence}
	after := act.PlannedAt.Sub(t.before.Now) + time.Duration(off.UnreachableLevels)*deviceTimeout
	if possible {
		after += cmp.Or(t.before.State.Host(act.Host).MedianPowerOffTime(), powerOffTime)
	} else {
		end.Outcome = cluster.OutcomeUnknown
		end.EvidenceKind = host.EvidenceUnknown
		end.Reason = "no fence device is reachable"
		after += time.Second
	}
	if possible && off.Evidence == host.EvidenceObservedOff && !off.Tested {
		after = max(after, t.DetectionTime(act.Host)+lingerTime)
	}
	return sign{after, func() {
		t.apply(end)
		t.model.epochEnded(t) // After a fast failover, no lease has expired yet.
	}}
}

// grade returns the evidence on which the primary was released in the trial, or "".
func (t *trial) grade() host.Evidence {
	if c := t.cluster(); c.Traits().SinglePrimary && c.Primary == "" && c.LastRelease != nil {
		return c.LastRelease.Evidence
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
	ids := []int64{t.was.PrimaryLease}
	for _, name := range t.failure.Hosts {
		for c, member := range t.State.MembersOnHost(name) {
			if m := c.MemberNamed(member); m != nil {
				ids = append(ids, m.Lease)
			}
		}
	}
	t.apply(cluster.LeaseExpire{IDs: ids, Term: t.State.Term})
	t.model.epochEnded(t)
}

// loses reports whether a member of the cluster is lost in the trial.
func (t *trial) loses(member string) bool {
	m := t.was.Spec.Member(member)
	return member == t.member || m != nil && t.failure.LosesHost(m.Host)
}
