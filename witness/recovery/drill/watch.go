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

// watch returns what the drill that runs needs beside the engine: its result, its abort for a real failure, the end of its own steps.
func (v View) watch() entry.Command {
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
	end := func(s *recovery.Step, ok bool, format string, args ...any) entry.Command {
		return recovery.EndStep{Execution: e.ID, Step: s.ID, Outcome: recovery.Outcome{OK: ok, Text: fmt.Sprintf(format, args...)}}
	}
	for _, a := range e.Targets { // the way back would lead to the member that has failed
		if c := v.DrillState.clusters.Cluster(a.Cluster); run.Kind == KindSwitchover && c != nil && c.Traits().SinglePrimary &&
			slices.ContainsFunc(c.Transitions, func(r *cluster.Transition) bool { return r.ID > e.ID && r.Kind == cluster.TransitionFailover }) {
			return recovery.Abort{Execution: e.ID, By: SchedulerActor, Reason: "a drill cannot continue during a real failure, and " + c.Name + " has had a failover"}
		}
	}
	i := slices.IndexFunc(e.Steps, func(s *recovery.Step) bool { return s.Kind == recovery.StepDrill && s.State == recovery.Running })
	if why := v.failure(run, e); why != "" && i >= 0 && run.Kind == KindWitnessLoss {
		return end(e.Steps[i], false, "while witness %s was offline, %s", run.Subject, why)
	} else if why != "" {
		return recovery.Abort{Execution: e.ID, Rollback: true, By: SchedulerActor, Reason: "a drill cannot continue during a real failure or an unrelated switchover, and " + why}
	}
	if i < 0 {
		return nil
	}
	s, heard := e.Steps[i], slices.Contains(v.Alive, run.Subject)
	switch {
	case run.Kind == KindFenceTest:
		if c := v.DrillState.clusters.Cluster(e.Targets[0].Cluster); c != nil && c.Spec.MemberOn(run.Subject) != nil {
			// Its key may outlive the power-off: only a report of a later life counts.
			member := c.Spec.MemberOn(run.Subject).Name
			if standby := v.StandbyLag(c, member); standby.IneligibleReason == "" && c.Kind().MemberStatus(v.DrillState.clusters, c, member).SinceIndex > e.Step("on").Request {
				return end(s, true, "%s has rejoined as a replica", member)
			}
		}
	case s.ID == StepLeave && !heard:
		return end(s, true, "witness %s is offline, and %s is the Raft leader", run.Subject, v.Self())
	case s.ID == StepServe && v.Elapsed.Sub(s.Started) > settles && v.unwell() != "":
		return end(s, false, "while witness %s was offline, %s", run.Subject, v.unwell())
	case s.ID == StepServe && v.Elapsed.Sub(e.Step(StepLeave).Started) < run.Duration: // a witness that is back early says why, by an abort
	case s.ID == StepServe && heard:
		return end(s, false, "witness %s came back before the drill could confirm that the other witnesses work without it", run.Subject)
	case s.ID == StepServe:
		return v.served(e, s, end)
	case s.ID == stepReturn && slices.Contains(v.Available(), run.Subject):
		return end(s, true, "witness %s is back online. Witness cluster status: %s", run.Subject, v.Witnesses().Reason)
	}
	return nil
}

// settles is how long members and agents get to turn to the witnesses that are left.
const settles = 30 * time.Second

// unwell says which cluster lacks more than the witness that is away, or "".
func (v View) unwell() string {
	for name := range v.DrillState.clusters.Clusters() {
		if h := v.Health(name); !h.Status.OK() && h.Cause != health.CauseQuorumAtRisk {
			return fmt.Sprintf("the health status of %s became %s: %s", name, h.Status, h.Reason)
		}
	}
	return ""
}

// served ends the time without a witness. That this entry is committed shows that the others decide.
func (v View) served(e *recovery.Execution, s *recovery.Step, end func(*recovery.Step, bool, string, ...any) entry.Command) entry.Command {
	if why := v.unwell(); why != "" {
		return end(s, false, "while witness %s was offline, %s", v.DrillState.Running.Subject, why)
	}
	count := 0
	for range v.DrillState.clusters.Clusters() {
		count++
	}
	return end(s, true, "the other witnesses kept their quorum for %s (Raft log entries %d to %d), and no primary changed (%s checked)", v.DrillState.Running.Duration, e.ID, v.DrillState.clusters.Index, textutil.FormatCount(count, "cluster"))
}

// failure says which cluster has got into trouble that is not of the drill's making, or "".
func (v View) failure(run *Run, e *recovery.Execution) string {
	for name, c := range v.DrillState.clusters.Clusters() {
		if run.Kind == KindSwitchover && e.Target(name) != nil { // they are meant to move
			continue
		}
		if h := v.Health(name); h.Status.Rank() >= health.Failover.Rank() && h.Cause != health.CauseNoQuorum {
			return fmt.Sprintf("the health status of %s became %s: %s", name, h.Status, h.Reason)
		}
		if c.Traits().SinglePrimary && c.PrimarySince > run.Since {
			return fmt.Sprintf("the primary of %s changed to %s", name, c.Primary)
		}
	}
	return ""
}
