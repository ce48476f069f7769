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
	tick         = 100 * time.Millisecond // until the next look, when only time can change the answer
	watchdogTick = 500 * time.Millisecond // between two checks whether a watchdog can be confirmed
	actionMax    = 80 * time.Second       // of one action in all
	maxSignals   = 500                    // observations of one entry
	maxRounds    = 100                    // of plans at one look, so that a fault cannot spin
	maxPlans     = 64                     // of one round: they share their way to the disks
	maxActions   = 256                    // at a time
	maxOrdered   = 64                     // more for orders, which must not wait for the dead BMCs of a whole site
)

// Core says what a witness proposes and executes next. It reads no clock and does nothing itself. It is
// not safe for concurrent use, but for Admit.
type Core struct {
	Name string // of the witness
	// SinceRenewal is that of [witness.Node].
	SinceRenewal func(lease int64) (time.Duration, bool)
	// LastRenewal is that of [witness.Node].
	LastRenewal func(lease int64) (time.Duration, bool)
	// Isolate runs one part of a decision, and may recover from its panic, so that a bug that one
	// cluster triggers does not stop the failovers of the others. It may be nil.
	Isolate func(func())

	running map[string]bool          // actions in the hands of this process
	seen    *witness.State           // when signals last looked
	agenda  timerqueue.Queue[string] // clusters, by cluster time
}

// Round is commands that the leader proposes side by side.
type Round struct {
	Commands []entry.Command
	Accepted bool // set by whoever proposes: the log has taken at least one

	plans int // rounds of plans so far
	stage stage
}

// stage is where a look of the leader stands. The order matters: a holder that renews again must be
// known before it is judged, and an action is given up only if no plan has handed it to somebody else.
type stage int

const (
	signalling stage = iota + 1
	planning
	abandoning
)

// NextRound returns the round after one whose fate is known, from a view that is taken afterwards. The zero
// Round begins a look of the leader, and one without commands ends it.
func (c *Core) NextRound(v witness.View, last Round) Round {
	if last.stage < signalling {
		var cmds []entry.Command
		c.isolate(func() { cmds = c.signals(v) })
		if len(cmds) > 0 {
			return Round{Commands: cmds, stage: signalling}
		}
	}
	if last.stage < planning || last.stage == planning && last.Accepted && last.plans < maxRounds {
		next := Round{stage: planning, plans: last.plans + 1}
		for _, plan := range witness.DecideBatch(v, maxPlans, c.isolate) {
			next.Commands = append(next.Commands, cluster.DecisionCmd{Decision: *plan})
		}
		if len(next.Commands) > 0 {
			return next
		}
	}
	if last.stage < abandoning {
		next := Round{stage: abandoning}
		c.isolate(func() { next.Commands = c.abandon(v) })
		return next
	}
	return Round{}
}

func (c *Core) isolate(part func()) {
	if c.Isolate == nil {
		part()
		return
	}
	c.Isolate(part)
}

// signals is what time alone brings about for a cluster: reports of holders whose renewal is late and of those that are back in
// time, and ends of preparations. It looks at the clusters that have changed, or whose moment has come.
func (c *Core) signals(v witness.View) []entry.Command {
	s, now := v.State, time.Time{}.Add(v.Now.Sub(0))
	if c.seen == nil || c.seen.Term != s.Term {
		c.seen = witness.New()
	}
	for name := range s.ChangedClusters(c.seen) {
		c.agenda.ScheduleBy(name, now)
	}
	c.seen = s
	var items []host.Observation
	var commands []entry.Command
	var armed []patroni.WatchdogRef
	for _, name := range c.agenda.PopDue(now) {
		cl := s.Cluster(name)
		if cl == nil {
			continue
		}
		if cl.PreparedChange != nil {
			c.agenda.ScheduleBy(name, now.Add(tick))
		}
		if end, over := cl.ExpiredPreparation(v.Now); over {
			commands = append(commands, end)
		}
		if cl.Primary == "" || cl.PendingFence != nil || !cl.Traits().SinglePrimary {
			continue
		}
		if patroni.AwaitsWatchdog(cl) {
			c.agenda.ScheduleBy(name, now.Add(watchdogTick))
			ago, renewed := c.LastRenewal(cl.PrimaryLease)
			if renewed && patroni.ConfirmsWatchdog(cl, v.Now.Add(-ago)) && len(armed) < maxSignals {
				armed = append(armed, patroni.WatchdogRef{Cluster: name, Index: patroni.StateOf(cl).Watchdog.Index})
			}
		}
		since, ok := c.SinceRenewal(cl.PrimaryLease)
		limit := cluster.RenewalTimeout(cl.Settings)
		late := since > limit
		if ok && !late && cl.OverdueRenewal == nil {
			c.agenda.ScheduleBy(name, now.Add(limit-since))
			continue
		}
		c.agenda.ScheduleBy(name, now.Add(tick))
		if ok && late != (cl.OverdueRenewal != nil) && len(items) < maxSignals {
			detail := "last renewed " + since.Round(time.Millisecond).String() + " ago"
			if late {
				detail += ", expected every " + limit.String()
			}
			items = append(items, host.Observation{Cluster: name, Kind: host.SignalRenewal, Down: late, Detail: detail})
		}
	}
	if len(items) > 0 {
		commands = append(commands, host.Observe{Witness: c.Name, Items: items})
	}
	if len(armed) > 0 {
		commands = append(commands, patroni.ConfirmWatchdogs{Items: armed})
	}
	return commands
}

// abandon ends actions whose executor is silent and which nobody else may take
// over, because what they were planned for is no more: they would keep others
// from the host, and be done whenever their executor comes back.
func (c *Core) abandon(v witness.View) (out []entry.Command) {
	for _, a := range witness.AbandonedActions(v) {
		out = append(out,
			c.undone(a, "the power action was abandoned, because it is no longer needed. "+
				"The witness that was assigned to it did not report a result in time"))
	}
	return out
}

func (c *Core) undone(a *cluster.Action, why string) cluster.ActionResult {
	return cluster.ActionResult{Action: a.ID, Executor: c.Name, Outcome: cluster.OutcomeUnknown, EvidenceKind: host.EvidenceUnknown, Reason: why}
}

// ClaimActions returns the pending actions that are this witness's own and not in its hands yet. They are
// from now on, until Ended.
func (c *Core) ClaimActions(s *witness.State, leads bool) (out []*cluster.Action) {
	if c.running == nil {
		c.running = map[string]bool{}
	}
	for _, a := range s.PendingActions() {
		mine := a.Executor == c.Name || a.Executor == "" && leads
		if !mine || c.running[a.ID] || len(c.running) >= maxActions+maxOrdered || a.Request == 0 && len(c.running) >= maxActions {
			continue
		}
		c.running[a.ID] = true
		out = append(out, a)
	}
	return out
}

// ReleaseAction takes an action out of this witness's hands, whatever came of it. If it is still pending,
// Start returns it again.
func (c *Core) ReleaseAction(id string) { delete(c.running, id) }

// RunningCount counts the actions in hand.
func (c *Core) RunningCount() int { return len(c.running) }

// AdmitAction is the last word before a device is touched, from a state that is taken after the witness has
// proven its right to act. For an action that is pending but obsolete, it returns the outcome to record instead.
func (c *Core) AdmitAction(s *witness.State, a *cluster.Action) (execute bool, instead *cluster.ActionResult) {
	if !IsPending(s, a.ID) {
		return false, nil
	}
	if why := s.ObsoleteReason(s.Action(a.ID)); why != "" {
		f := c.undone(a, "not executed: "+why)
		return false, &f
	}
	return true, nil
}

// IsPending says whether an action still takes an outcome.
func IsPending(s *witness.State, id string) bool {
	a := s.Action(id)
	return a != nil && a.Outcome == cluster.OutcomePending
}
