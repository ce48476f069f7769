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

	// storageFenceTime is the assumed time to add and confirm the blocklist entries.
	storageFenceTime = 10 * time.Second

	// raceTime is how long a Patroni candidate waits for the REST API of the failed primary.
	raceTime = 2 * time.Second
	// deviceTimeout is how long a witness tries a fence device that does not answer.
	deviceTimeout = 5 * time.Second
	// lingerTime is how long an untested device must keep reporting Off for a host that had
	// already lost its power. It is the default of fencing.Timing.Linger.
	lingerTime = 20 * time.Second
)

// These IDs of decision rules tell the kinds of failover apart.
const (
	ruleFast         = "fast.agree"
	ruleUnfencedNode = "vote.unfenced-node"
)

// maxSteps limits the length of a trial. It is enough for a self_fencing_margin of one hour,
// including all power-off attempts during that hour.
const maxSteps = 2000

// trial is one failure that is simulated on a copy of the state, with the real decision rules.
type trial struct {
	witness.View // The simulated state and time, which advance during the trial.

	before   witness.View     // The real state, from which the trial started.
	original *cluster.Cluster // The cluster as it is in the real state.
	model    model            // The behavior of the cluster's members.
	failure  cluster.Failure  // All hosts and witnesses that fail.
	member   string           // The member that fails.
	host     string           // The host of that member.

	disconnected []string // The replicas that had lost contact with the witnesses before the trial.

	wasReleased bool             // The cluster has been without a primary during the trial.
	events      []scheduledEvent // The events that are still to come, in order of time.

	trialResult
	successors []string        // The members that can take over.
	verdict    cluster.Verdict // The verdict behind rule, or the last one if there is none or the trial is blocked.
}

// trialResult is the part of a trial's result that contains no names, so that it can be reused for
// another cluster. See [TrialCache]. The fields that end in After count from the failure.
type trialResult struct {
	outcome  string        // Failover, Down or Unknown.
	rule     string        // The rule of the last decision with an action, or "" if none was needed.
	fast     bool          // The lease was revoked before it expired.
	evidence host.Evidence // How the witnesses knew that the primary had stopped, or "".
	ttl      time.Duration // The TTL of the primary's lease.

	leaseLostAfter time.Duration
	releasedAfter  time.Duration // At this time, a successor could take over.
	promotion      time.Duration // The time from then until the successor accepts writes.
	// fencedAfter is when Pacemaker has had a failed node powered off. It is 0 for other kinds, and
	// if the witnesses have already powered the node off during the trial.
	fencedAfter time.Duration
}

// scheduledEvent is an effect of the failure that the witnesses notice at a certain time.
type scheduledEvent struct {
	// after is the time since the failure.
	after time.Duration
	// run applies the event to the simulated state.
	run func()
}

// runTrial simulates the failure of a member in the given scenario.
func runTrial(v witness.View, c *cluster.Cluster, scenario, member string) *trial {
	t := newTrial(v, c, member)
	t.failure = v.Clusters().Failure(c, scenario, t.host)
	t.run()
	return t
}

// newTrial returns a trial for the failure of a member. The caller must set the failure.
func newTrial(v witness.View, c *cluster.Cluster, member string) *trial {
	// Trials assume enough CPU time. Repeating them all on a starved witness would add to its load.
	// The health status and a warning in the forecast report the starvation instead.
	v.Starvation = host.Starvation{}
	t := &trial{View: v, before: v, original: c, model: modelOf(c), member: member}
	t.outcome = Unknown
	if m := c.Spec.Member(member); m != nil {
		t.host = m.Host
	}
	return t
}

// run simulates the failure, and records the result.
func (t *trial) run() {
	t.simulate()
	t.evidence = t.releaseEvidence()
	t.leaseLostAfter = t.timeToLeaseLoss()
	t.releasedAfter = t.elapsedTime()
	switch {
	case t.outcome != Failover:
	case t.original.Traits().SinglePrimary:
		t.promotion = t.model.promotionTime(t)
	case !t.State.Host(t.host).Fenced:
		t.fencedAfter = t.powerOffEndEvent(&cluster.Action{Host: t.host, PlannedAt: t.Now}).after
	}
}

// simulate makes the decisions that the Raft leader would make, until a successor can take over
// (Failover) or an operator is needed (Down). The outcome stays Unknown if neither happens within
// maxSteps.
func (t *trial) simulate() {
	c := t.original
	if t.failure.LosesQuorum(t.Presence) {
		t.outcome = Down
		return
	}
	if t.failure.Site != "" || len(t.failure.Witnesses) > 0 {
		t.Alive = t.failure.SurvivingWitnesses(t.Presence)
	}
	t.model.scheduleFailure(t)
	t.expireDisconnectedReplicas()
	for range maxSteps {
		verdict := witness.Evaluate(t.View, c.Name)
		if t.rule == "" {
			t.verdict = verdict
		}
		released := c.Traits().SinglePrimary && t.currentCluster().Primary == ""
		if released && !t.wasReleased {
			t.wasReleased = true
			t.model.primaryReleased(t)
		}
		if t.successors = t.model.findSuccessors(t); len(t.successors) > 0 {
			t.outcome = Failover
			break
		}
		if verdict.Decision != nil && t.apply(cluster.DecisionCmd{Decision: *verdict.Decision}) {
			t.fast = t.fast || verdict.Decision.Rule == ruleFast
			if len(verdict.Decision.Actions) > 0 && !released {
				t.rule = verdict.Decision.Rule
				t.verdict = verdict
			}
			continue
		}
		if t.applyGroupDecision(c) {
			continue
		}
		if !t.advance() {
			t.outcome = Down
			t.verdict = verdict
			return
		}
	}
}

// advance moves the simulated time to the next event or to the end of a pending power-off,
// whichever comes first. While the failover waits for a timer, time moves in small steps, so that
// the trial uses the earliest evidence that the primary has stopped. advance returns false if
// nothing more will happen without an operator.
func (t *trial) advance() bool {
	next := scheduledEvent{after: entry.Forever}
	if len(t.events) > 0 {
		next = scheduledEvent{t.events[0].after, t.runNextEvent}
	}
	for _, name := range t.failure.Hosts {
		if act := t.State.PendingPowerOff(name); act != nil {
			if end := t.powerOffEndEvent(act); end.after < next.after {
				next = end
			}
		}
	}
	status := t.Health(t.original.Name)
	inProgress := status.Status == health.Failover
	if status.Cause == health.CauseFencingUnconfirmed {
		// The attempts before the end of the lease may not use a storage fence device, so they fail.
		level, _ := t.survivingFenceLevel(t.host)
		inProgress = level.Evidence == host.EvidenceStorage
	}
	isBlocked := !inProgress && t.currentCluster().IsPrimaryDown()
	if isBlocked && len(t.events) == 0 {
		return false
	}
	step := max(t.elapsedTime()/16, 250*time.Millisecond) // The steps grow, because a wait may take an hour.
	switch {
	case inProgress && t.elapsedTime()+step < next.after:
		t.advanceClock(step)
	case next.run == nil:
		return false
	default:
		t.advanceClock(next.after - t.elapsedTime())
		next.run()
	}
	return true
}

// runNextEvent removes the earliest scheduled event and runs it.
func (t *trial) runNextEvent() {
	first := t.events[0]
	t.events = t.events[1:]
	first.run()
}

// currentCluster returns the cluster as it is in the simulated state.
func (t *trial) currentCluster() *cluster.Cluster { return t.State.Cluster(t.original.Name) }

// elapsedTime returns the simulated time since the failure.
func (t *trial) elapsedTime() time.Duration { return t.Now.Sub(t.before.Now) }

// applyGroupDecision applies the first decision that is due for another cluster in the colocation
// group of c, and reports whether there was one. The clusters of a group fail over together.
func (t *trial) applyGroupDecision(c *cluster.Cluster) bool {
	for _, other := range t.State.ColocationGroup(c)[1:] { // The first element is c itself.
		decision := witness.Evaluate(t.View, other.Name).Decision
		if decision != nil && t.apply(cluster.DecisionCmd{Decision: *decision}) {
			return true
		}
	}
	return false
}

// apply applies a command to the simulated state as the next log entry, and reports whether the
// state machine accepted it.
func (t *trial) apply(cmd entry.Command) bool {
	s := t.State
	next, res, _ := s.Apply(entry.Entry{
		Index: s.Index + 1,
		Term:  s.Term,
		Stamp: entry.Stamp{Time: t.Now, Wall: s.Wall + t.Now.Sub(s.Now).Milliseconds()},
		Cmd:   cmd,
	})
	t.State = next
	return res.Err == nil
}

// advanceClock moves the simulated time forward by d. The surviving witnesses repeat their current
// reports of failures, as they would in reality, so that these reports do not become outdated.
func (t *trial) advanceClock(d time.Duration) {
	s, then := t.State, t.Now
	t.Now = t.Now.Add(max(d, 0))
	t.apply(entry.Noop{})
	for _, m := range t.original.Spec.Members {
		for _, sig := range s.Host(m.Host).Signals {
			if sig.IsEvidence(s.Term, then, 0) && !slices.Contains(t.failure.Witnesses, sig.Witness) {
				t.reportDown(sig.Witness, host.Observation{Host: m.Host, Kind: sig.Kind, Detail: sig.Detail})
			}
		}
	}
}

// reportDown applies an observation as a witness's report of a failure.
func (t *trial) reportDown(witnessName string, observation host.Observation) {
	observation.Down = true
	t.apply(host.Observe{Witness: witnessName, Items: []host.Observation{observation}})
}

// survivingFenceLevel returns the fencing level that could still power off the named host after the
// failure, or false if there is none.
func (t *trial) survivingFenceLevel(name string) (cluster.SurvivingLevel, bool) {
	return t.before.Clusters().SurvivingFenceLevel(t.original, &t.failure, name)
}

// powerOffDuration returns how long a power-off of a host takes. A [Predictor] rounds the duration
// to seconds, so that a shared trial does not depend on the cluster for which it was run.
func (t *trial) powerOffDuration(name string) time.Duration {
	s := t.before.State
	assumed := powerOffTime
	if level, _ := t.survivingFenceLevel(name); level.Evidence == host.EvidenceStorage {
		if !s.HostSpec(name).HasOnlyStorageDevice(s.Config) {
			return storageFenceTime // The recorded durations are those of power-offs.
		}
		assumed = storageFenceTime
	}
	d := cmp.Or(s.Host(name).MedianPowerOffTime(), assumed)
	if t.failure.Scenario == cluster.ScenarioCustom {
		return d.Round(time.Second)
	}
	return d
}

// powerOffEndEvent returns the event that ends a pending power-off, with its time and result. A
// host that is not isolated has lost its power, which is the slower case with an untested BMC.
func (t *trial) powerOffEndEvent(act *cluster.Action) scheduledEvent {
	off, possible := t.survivingFenceLevel(act.Host)
	possible = possible && (off.Evidence != host.EvidenceStorage || act.AllowStorage)
	end := cluster.ActionResult{
		Action:       act.ID,
		Executor:     t.Self(),
		Outcome:      cluster.OutcomeConfirmed,
		EvidenceKind: off.Evidence,
	}
	after := act.PlannedAt.Sub(t.before.Now) + time.Duration(off.UnreachableLevels)*deviceTimeout
	if possible {
		after += t.powerOffDuration(act.Host)
	} else {
		end.Outcome = cluster.OutcomeUnknown
		end.EvidenceKind = host.EvidenceUnknown
		end.Reason = "no fence device is reachable"
		after += time.Second
	}
	isUntestedBMC := possible && off.Evidence == host.EvidenceObservedOff && !off.Tested
	if isUntestedBMC && !slices.Contains(t.failure.Isolated, act.Host) {
		after = max(after, t.DetectionTime(act.Host)+lingerTime)
	}
	return scheduledEvent{after, func() {
		t.apply(end)
		t.model.epochEnded(t) // After a fast failover, no lease has expired yet.
	}}
}

// releaseEvidence returns the evidence by which the witnesses concluded in the trial that the
// primary has stopped. It returns "" if the primary has not been released.
func (t *trial) releaseEvidence() host.Evidence {
	if c := t.currentCluster(); c.Traits().SinglePrimary && c.Primary == "" && c.LastRelease != nil {
		return c.LastRelease.Evidence
	}
	return ""
}

// reportHostsUnreachable makes every surviving witness report that it cannot reach the failed
// hosts, and reports their sessions with the witnesses as lost.
func (t *trial) reportHostsUnreachable() {
	for _, name := range t.failure.Hosts {
		for _, w := range t.Alive {
			t.reportDown(w, host.Observation{Host: name, Kind: host.SignalReach})
		}
		for _, sig := range t.State.Host(name).Signals {
			switch lost := (host.Observation{Host: name, Kind: host.SignalSession}); {
			case sig.Kind != host.SignalSession:
			case slices.Contains(t.Alive, sig.Witness):
				t.reportDown(sig.Witness, lost)
				// The Raft leader reports on behalf of a witness that has failed too.
			case !sig.Down && len(t.Alive) > 0:
				t.reportDown(t.Alive[0], lost)
			}
		}
	}
}

// expireLeases expires the leases of all members on the failed hosts. This includes a lease that
// was revoked early, because the wait for a watchdog starts when the lease expires.
func (t *trial) expireLeases() {
	ids := []int64{t.original.PrimaryLease}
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

// expireDisconnectedReplicas expires the leases of the replicas that had lost contact with the
// witnesses before the trial. The forecast must not count on their return.
func (t *trial) expireDisconnectedReplicas() {
	if !t.original.Traits().SinglePrimary {
		return
	}
	var ids []int64
	for _, c := range t.State.ColocationGroup(t.original) {
		for _, m := range c.Members {
			if m.Name == c.Primary || !t.before.Clusters().Hosts().IsHostDisconnected(m.Host) {
				continue
			}
			ids = append(ids, m.Lease)
			if c.Name == t.original.Name {
				t.disconnected = append(t.disconnected, m.Name)
			}
		}
	}
	if len(ids) > 0 {
		t.apply(cluster.LeaseExpire{IDs: ids, Term: t.State.Term})
	}
}

// losesMember reports whether a member of the cluster fails in the trial.
func (t *trial) losesMember(member string) bool {
	m := t.original.Spec.Member(member)
	return member == t.member || m != nil && t.failure.LosesHost(m.Host)
}
