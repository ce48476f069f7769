package leader

import (
	"time"

	"github.com/quorate/quorate/internal/timerqueue"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

const (
	// busyInterval is the time until the next check when only time can change the result.
	busyInterval = 100 * time.Millisecond
	// watchdogInterval is the time between two checks whether a watchdog can be confirmed.
	watchdogInterval = 500 * time.Millisecond
	// maxActionDuration limits the total time of one power action.
	maxActionDuration = 80 * time.Second
	// maxSignals limits the observations or watchdog confirmations in one log entry.
	maxSignals = 500
	// maxDecisionRounds limits the rounds of decisions in one pass, so that a bug cannot cause an
	// endless loop.
	maxDecisionRounds = 100
	// maxDecisionsPerRound limits the decisions that are proposed together and share disk writes.
	maxDecisionsPerRound = 64
	// maxActions limits the actions that run at the same time.
	maxActions = 256
	// extraRequestedActions is additional capacity for actions that a request has caused. Those
	// must not wait behind automatic actions on the unreachable BMCs of a whole site.
	extraRequestedActions = 64
)

// Core determines what a witness proposes and executes next. It reads no clock and performs no I/O,
// so the simulator can run it too. Only AdmitAction is safe for concurrent use.
//
// The leader works in passes. A pass is a sequence of rounds (see [Core.NextRound]), and each round
// is a batch of commands. An action is a power operation on a host, which a committed decision has
// recorded in the state.
type Core struct {
	Name string // Name is the name of this witness.
	// SinceRenewal returns how long ago a lease was renewed or its timer was started. Only the
	// leader knows that. See [witness.Node].
	SinceRenewal func(lease int64) (time.Duration, bool)
	// LastRenewal is like SinceRenewal, but counts only renewals by a client under this leader.
	LastRenewal func(lease int64) (time.Duration, bool)
	// Isolate runs one part of a decision, and may recover from its panic, so that a bug that one
	// cluster triggers does not stop the failovers of the others. It may be nil.
	Isolate func(func())

	running   map[string]bool // running holds the IDs of the actions that this process has claimed.
	lastState *witness.State  // lastState is the state at the last call of collectSignals.
	// schedule holds the cluster time at which each cluster must be checked next.
	schedule    timerqueue.Queue[string]
	evaluations evaluationSchedule
}

// Round is a batch of commands that the leader proposes concurrently.
type Round struct {
	Commands []entry.Command
	Accepted bool // Accepted is set by the caller if at least one command was committed successfully.

	decisionRounds int // decisionRounds counts the rounds of decisions in this pass.
	stage          stage
}

// stage is the progress of a pass. The order of the stages matters. A primary that has resumed its
// lease renewals must be reported before the failover rules evaluate it. An action may be abandoned
// only if no decision has reassigned it to another witness.
type stage int

const (
	stageSignals stage = iota + 1
	stageDecisions
	stageAbandon
)

// NextRound returns the commands that the leader proposes after the round last. The caller must
// wait for the outcome of last, and take the view v afterwards. The zero Round starts a pass, and a
// returned Round without commands ends the pass.
//
// A pass has one round of signals, then rounds of decisions for as long as they make progress, and
// finally one round that abandons overdue actions. Stages without commands are skipped.
func (c *Core) NextRound(v witness.View, last Round) Round {
	if last.stage < stageSignals {
		var cmds []entry.Command
		c.runIsolated(func() { cmds = c.collectSignals(v) })
		if len(cmds) > 0 {
			return Round{Commands: cmds, stage: stageSignals}
		}
	}
	mayDecideAgain := last.stage == stageDecisions && last.Accepted && last.decisionRounds < maxDecisionRounds
	if last.stage < stageDecisions || mayDecideAgain {
		next := Round{stage: stageDecisions, decisionRounds: last.decisionRounds + 1}
		due := c.evaluations.dueClusters(v)
		for _, decision := range v.Clusters().DecideBatch(due, maxDecisionsPerRound, c.runIsolated) {
			c.evaluations.recordDecision(decision.Cluster)
			next.Commands = append(next.Commands, cluster.DecisionCmd{Decision: *decision})
		}
		if len(next.Commands) > 0 {
			return next
		}
	}
	if last.stage < stageAbandon {
		next := Round{stage: stageAbandon}
		c.runIsolated(func() { next.Commands = c.abandonOverdueActions(v) })
		return next
	}
	return Round{}
}

// runIsolated runs part through c.Isolate, which may recover from a panic, or directly if c.Isolate
// is nil.
func (c *Core) runIsolated(part func()) {
	if c.Isolate == nil {
		part()
		return
	}
	c.Isolate(part)
}

// collectSignals returns the commands that result from the passage of time. They end expired
// preparations for a planned change (which lower the DNS TTL of a cluster), confirm the watchdogs
// of Patroni primaries, and report primaries whose lease renewal has become late or is on time
// again.
//
// It checks only the clusters that have changed or whose scheduled time has come. In a new Raft
// term, it checks all clusters.
func (c *Core) collectSignals(v witness.View) []entry.Command {
	state := v.State
	now := time.Time{}.Add(v.Now.Sub(0)) // The schedule needs the cluster time as a time.Time.
	if c.lastState == nil || c.lastState.Term != state.Term {
		c.lastState = witness.New()
	}
	for name := range state.ChangedClusters(c.lastState) {
		c.schedule.ScheduleBy(name, now)
	}
	c.lastState = state
	var observations []host.Observation
	var commands []entry.Command
	var watchdogs []patroni.WatchdogRef
	for _, name := range c.schedule.PopDue(now) {
		cl := state.Cluster(name)
		if cl == nil {
			continue
		}
		if cl.PreparedChange != nil {
			c.schedule.ScheduleBy(name, now.Add(busyInterval))
		}
		if end, over := cl.ExpiredPreparation(v.Now); over {
			commands = append(commands, end)
		}
		// Only a primary that holds a lease has renewals to check. A pending fence means that its
		// lease has already ended.
		if cl.Primary == "" || cl.PendingFence != nil || !cl.Traits().SinglePrimary {
			continue
		}
		if change := patroni.NextUnconfirmedChange(cl); change != nil {
			c.schedule.ScheduleBy(name, now.Add(watchdogInterval))
			ago, renewed := c.LastRenewal(cl.PrimaryLease)
			if renewed && change.IsConfirmedBy(cl, v.Now.Add(-ago)) && len(watchdogs) < maxSignals {
				watchdogs = append(watchdogs, patroni.WatchdogRef{Cluster: name, Index: change.Index})
			}
		}
		sinceRenewal, isKnown := c.SinceRenewal(cl.PrimaryLease)
		limit := cluster.RenewalTimeout(cl.Settings)
		isLate := sinceRenewal > limit
		isReportedLate := cl.OverdueRenewal != nil
		if isKnown && !isLate && !isReportedLate {
			// There is nothing to report before the next renewal can become late.
			c.schedule.ScheduleBy(name, now.Add(limit-sinceRenewal))
			continue
		}
		c.schedule.ScheduleBy(name, now.Add(busyInterval))
		if isKnown && isLate != isReportedLate && len(observations) < maxSignals {
			observations = append(observations, renewalObservation(name, sinceRenewal, limit))
		}
	}
	if len(observations) > 0 {
		commands = append(commands, host.Observe{Witness: c.Name, Items: observations})
	}
	if len(watchdogs) > 0 {
		commands = append(commands, patroni.ConfirmWatchdogs{Items: watchdogs})
	}
	return commands
}

// renewalObservation returns the report that the lease renewal of a cluster's primary is late
// (sinceRenewal exceeds limit) or on time.
func renewalObservation(clusterName string, sinceRenewal, limit time.Duration) host.Observation {
	isLate := sinceRenewal > limit
	detail := "last renewed " + sinceRenewal.Round(time.Millisecond).String() + " ago"
	if isLate {
		detail += ", expected every " + limit.String()
	}
	return host.Observation{Cluster: clusterName, Kind: host.SignalRenewal, Down: isLate, Detail: detail}
}

// abandonOverdueActions returns results that end each action whose executor has not reported in
// time, and which no other witness may take over because its cause is gone. If such an action
// stayed pending, it would block other actions on the host, and its executor would perform it
// whenever it came back.
func (c *Core) abandonOverdueActions(v witness.View) (out []entry.Command) {
	for _, a := range witness.AbandonedActions(v) {
		out = append(out,
			c.unknownResult(a, "the responsible witness did not report a result in time. The host's power state is "+
				"unknown. Quorate will not retry, because the reason for the action no longer applies"))
	}
	return out
}

// unknownResult returns a result that ends the action a without confirming anything about the power
// state of its host.
func (c *Core) unknownResult(a *cluster.Action, reason string) cluster.ActionResult {
	return cluster.ActionResult{
		Action:       a.ID,
		Executor:     c.Name,
		Outcome:      cluster.OutcomeUnknown,
		EvidenceKind: host.EvidenceUnknown,
		Reason:       reason,
	}
}

// ClaimActions returns the pending actions that this witness must execute and has not claimed yet,
// up to the concurrency limits. An action belongs to the witness that it names, or to the leader if
// it names none. The returned actions stay claimed until ReleaseAction, so that this process never
// runs an action twice at the same time.
func (c *Core) ClaimActions(s *witness.State, isLeader bool) (out []*cluster.Action) {
	if c.running == nil {
		c.running = map[string]bool{}
	}
	for _, action := range s.PendingActions() {
		isOurs := action.Executor == c.Name || action.Executor == "" && isLeader
		limit := maxActions
		if action.Request != 0 {
			limit += extraRequestedActions
		}
		if !isOurs || c.running[action.ID] || len(c.running) >= limit {
			continue
		}
		c.running[action.ID] = true
		out = append(out, action)
	}
	return out
}

// ReleaseAction ends the claim on an action, whatever its outcome was. If the action is still
// pending, ClaimActions returns it again.
func (c *Core) ReleaseAction(id string) { delete(c.running, id) }

// RunningCount returns the number of claimed actions.
func (c *Core) RunningCount() int { return len(c.running) }

// AdmitAction is the final check before a fence device is used. It reports whether the action is
// still pending and still needed. If the action is pending but obsolete, it also returns the result
// to record instead of executing the action.
//
// The caller must read s after the witness has verified its leadership or its contact with a
// quorum. An older state could admit the power-off of a host that must now keep running.
func (c *Core) AdmitAction(s *witness.State, a *cluster.Action) (execute bool, instead *cluster.ActionResult) {
	if !IsPending(s, a.ID) {
		return false, nil
	}
	if err := s.CheckActionMayStart(s.Action(a.ID)); err != nil {
		result := c.unknownResult(a, "the action was canceled, but an earlier attempt may already have sent "+
			"the power command. Reason for canceling: "+err.Error())
		return false, &result
	}
	return true, nil
}

// IsPending reports whether the action exists and has no recorded outcome yet.
func IsPending(s *witness.State, id string) bool {
	a := s.Action(id)
	return a != nil && a.Outcome == cluster.OutcomePending
}
