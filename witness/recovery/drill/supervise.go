package drill

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
)

// superviseRunningDrill returns the next command for the running drill, or nil if there is none.
// Package recovery executes the ordinary steps. This function adds what is specific to drills: it
// records the result after the execution has ended, stops the drill during a real failure, and ends
// the steps of kind recovery.StepDrill.
func (v View) superviseRunningDrill() entry.Command {
	run := v.DrillState.Running
	if run == nil {
		return nil
	}
	e := v.State.Execution(run.Execution)
	switch {
	case e == nil || !e.IsOpen():
		return Finish{Execution: run.Execution}
	case e.State != recovery.Running:
		return nil
	}
	if run.Kind == KindSwitchover {
		// The abort has no rollback, because a failback would return to the member that has failed.
		if c := v.findFailedOverCluster(e); c != nil {
			return recovery.Abort{
				Execution: e.ID,
				By:        SchedulerActor,
				Reason:    "a drill cannot continue during a real failure. Cluster " + c.Name + " has had a failover",
			}
		}
	}
	// The configuration can change while the drill runs.
	if e.Fault != nil && checkNonProduction(v.DrillState.config, e.Clusters()) != nil {
		return recovery.Abort{
			Execution: e.ID,
			By:        SchedulerActor,
			Reason: "the configuration has changed, and the drill's network fault could now affect a " +
				"production service",
		}
	}
	step := findRunningDrillStep(e)
	if err := v.checkNoRealFailure(run, e); err != nil {
		if step != nil && run.Kind == KindWitnessLoss {
			// The absence of the witness must not affect any cluster, so the drill has failed.
			return newEndStep(e, step, false, "a cluster was disrupted while witness %s was offline. Details: %s. "+
				"Find the cause with `witnessctl events` before you repeat the drill", run.Subject, err)
		}
		return recovery.Abort{
			Execution: e.ID,
			Rollback:  true,
			By:        SchedulerActor,
			Reason: "a drill cannot continue during a real failure or an unrelated switchover. " +
				"Details: " + err.Error(),
		}
	}
	if step == nil {
		return nil
	}
	if e.Fault != nil {
		return v.pollNetworkSteps(e)
	}
	if run.Kind == KindFenceTest {
		return v.pollRejoinStep(run, e, step)
	}
	return v.pollWitnessLossStep(run, e, step)
}

// newEndStep returns the command that ends a step as succeeded (ok) or failed, with a formatted
// text.
func newEndStep(e *recovery.Execution, step *recovery.Step, ok bool, format string, args ...any) entry.Command {
	return recovery.EndStep{
		Execution: e.ID,
		Step:      step.ID,
		Outcome:   recovery.Outcome{OK: ok, Text: fmt.Sprintf(format, args...)},
	}
}

// findRunningDrillStep returns the first running step of kind recovery.StepDrill, or nil.
func findRunningDrillStep(e *recovery.Execution) *recovery.Step {
	for _, step := range e.Steps {
		if step.Kind == recovery.StepDrill && step.State == recovery.Running {
			return step
		}
	}
	return nil
}

// findFailedOverCluster returns a cluster of the execution that has had a failover since the
// execution started, or nil.
func (v View) findFailedOverCluster(e *recovery.Execution) *cluster.Cluster {
	// Both IDs are Raft indexes, so they show which came first.
	isLaterFailover := func(t *cluster.Transition) bool {
		return t.ID > e.ID && t.Kind == cluster.TransitionFailover
	}
	for _, target := range e.Targets {
		c := v.DrillState.clusters.Cluster(target.Cluster)
		if c != nil && c.Traits().SinglePrimary && slices.ContainsFunc(c.Transitions, isLaterFailover) {
			return c
		}
	}
	return nil
}

// pollRejoinStep returns the command that completes the waiting step of a fence test once the
// member on the fenced host is a working replica again. Until then, it returns nil.
func (v View) pollRejoinStep(run *Run, e *recovery.Execution, step *recovery.Step) entry.Command {
	c := v.DrillState.clusters.Cluster(e.Targets[0].Cluster)
	if c == nil || c.Spec.MemberOn(run.Subject) == nil {
		return nil
	}
	member := c.Spec.MemberOn(run.Subject).Name
	if v.CheckRejoined(c, member) != nil {
		return nil
	}
	// The member's key can outlive the power-off, so only a process that began to report after the
	// power-on request counts. SinceIndex and the ID of that request are both Raft indexes.
	status := c.Kind().MemberStatus(v.DrillState.clusters, c, member)
	if status.SinceIndex <= e.Step("on").Request {
		return nil
	}
	return newEndStep(e, step, true, "%s has rejoined as a replica", member)
}

// pollWitnessLossStep returns the command that ends the running step of a witness-loss drill, or
// nil if the step must continue.
func (v View) pollWitnessLossStep(run *Run, e *recovery.Execution, step *recovery.Step) entry.Command {
	switch {
	case step.ID == StepLeave && !slices.Contains(v.Alive, run.Subject):
		return newEndStep(e, step, true, "witness %s is offline, and %s is the Raft leader", run.Subject, v.Self())
	case step.ID == StepServe:
		return v.pollServeStep(run, e, step)
	case step.ID == stepReturn && slices.Contains(v.Available(), run.Subject):
		return newEndStep(e, step, true, "witness %s is back online. Witness cluster status: %s",
			run.Subject, v.Witnesses().Reason)
	}
	return nil
}

// pollServeStep supervises the step in which the other witnesses work without the offline one. It
// fails the step if a cluster is unhealthy after settleTime. It ends the step successfully once the
// drill's duration has passed and all clusters are healthy. Until then, it returns nil. A drill that
// is shorter than settleTime thus continues while a member is still reconnecting.
func (v View) pollServeStep(run *Run, e *recovery.Execution, step *recovery.Step) entry.Command {
	// The step starts when the witness is observed to be offline, so only this time is evidence.
	offlineFor := v.Elapsed.Sub(step.Started)
	hasSettled, hasDurationPassed := offlineFor > settleTime, offlineFor >= run.Duration
	if !hasSettled && !hasDurationPassed {
		return nil
	}
	unhealthy := v.checkClustersHealthy()
	switch {
	case hasSettled && unhealthy != nil:
		return newEndStep(e, step, false, "the step failed while witness %s was offline. Cluster %s",
			run.Subject, unhealthy)
	case !hasDurationPassed:
		return nil // A witness that returns early aborts the drill itself, and gives the reason.
	case slices.Contains(v.Alive, run.Subject):
		return newEndStep(e, step, false,
			"witness %s came back online too early. The drill could not confirm that the other witnesses work "+
				"without it", run.Subject)
	case unhealthy != nil:
		return nil
	}
	return v.endServeStep(e, step)
}

// MaxOutage returns the longest time for which a witness-loss drill may need its witness to be
// offline. Besides the drill's duration, it allows for the time in which the other witnesses notice
// the outage, and for the time that members get to reconnect.
func (r *Run) MaxOutage() time.Duration { return leaveTimeout + max(r.Duration, settleTime) }

const (
	// leaveTimeout is the time that a witness gets to go offline, as the others see it.
	leaveTimeout = 30 * time.Second
	// settleTime is the time that members and agents get to switch to the remaining witnesses.
	settleTime = 30 * time.Second
)

// checkClustersHealthy returns an error for the first cluster that is unhealthy. It ignores a
// witness quorum that is at risk, because the drill has taken a witness offline on purpose.
func (v View) checkClustersHealthy() error {
	for name := range v.DrillState.clusters.Clusters() {
		if h := v.Health(name); !h.Status.OK() && h.Cause != health.CauseQuorumAtRisk {
			return fmt.Errorf("%s became unhealthy (status %q): %s", name, h.Status, h.Reason)
		}
	}
	return nil
}

// endServeStep returns the command that ends the period without a witness successfully. The commit
// of this command is itself the evidence that the other witnesses still have a quorum.
func (v View) endServeStep(e *recovery.Execution, step *recovery.Step) entry.Command {
	offlineFor := v.Elapsed.Sub(step.Started).Truncate(time.Second)
	count := 0
	for range v.DrillState.clusters.Clusters() {
		count++
	}
	return newEndStep(e, step, true, "the other witnesses kept their quorum for %s (Raft log entries %d to %d). "+
		"No primary changed (%s checked)",
		offlineFor, e.ID, v.DrillState.clusters.Index, textutil.FormatCount(count, "cluster"))
}

// checkNoRealFailure returns an error if a cluster has a problem that the drill did not cause: its
// health status is "failover" or worse for a reason other than a missing witness quorum, or its
// primary has changed since the drill started.
func (v View) checkNoRealFailure(run *Run, e *recovery.Execution) error {
	for name, c := range v.DrillState.clusters.Clusters() {
		// The drill disturbs these clusters on purpose, and its own steps judge the effect.
		if (run.Kind == KindSwitchover || e.Fault != nil) && e.Target(name) != nil {
			continue
		}
		if h := v.Health(name); h.Status.Rank() >= health.Failover.Rank() && h.Cause != health.CauseNoQuorum {
			return fmt.Errorf("the health status of %s became %q (%s)", name, h.Status, h.Reason)
		}
		if c.Traits().SinglePrimary && c.PrimarySince > run.Since {
			return fmt.Errorf("the primary of %s changed to %s", name, c.Primary)
		}
	}
	return nil
}
