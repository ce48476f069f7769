package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// TimerActor is the name under which an execution is aborted at its Deadline, or when its pause has
// expired.
const TimerActor = "the execution timer"

// maxPreconditionWait is how long a step waits for its preconditions before it fails. A step does
// not wait at all while the clients of its cluster are drained.
const maxPreconditionWait = 30 * time.Second

// DueCommands returns the commands that the Raft leader should propose next for the open
// executions. The state machine rejects a command that has become outdated. The outcomes of steps
// that an endpoint or an agent performs are reported from there instead.
func (v View) DueCommands() (commands []entry.Command) {
	// These steps are proposed together, so later executions have to count them as running.
	var starting []*Step
	for _, execution := range v.State.OpenExecutions() {
		if abort, isDue := v.timerAbort(execution); isDue {
			commands = append(commands, abort)
			continue
		}
		// A drill ends itself when a real failure occurs, and records that as the reason. Any other
		// execution is stopped here if a permission was lost or a primary changed unexpectedly.
		if execution.Drill == "" && v.State.checkCanContinue(execution) != nil {
			commands = append(commands, Stop{Execution: execution.ID})
			continue
		}
		// The projection is the state after all work in progress. Freezes and rules are checked
		// against it.
		projected := v.projectState(execution)
		for _, step := range starting {
			projected.addOtherStep(step, step.Target)
		}
		blocked := execution.blockedByPause()
		for _, step := range execution.Steps {
			var cmd entry.Command
			if since, isReady := execution.readySince(step); isReady && !blocked[step.ID] {
				cmd = projected.decideStepStart(step, v.Elapsed.Sub(since))
			} else if step.State == Running {
				cmd = v.pollRunningStep(execution, step)
			}
			if cmd != nil {
				commands = append(commands, cmd)
			}
			if start, ok := cmd.(StartStep); ok && step.IsDisruptive() {
				starting = append(starting, &Step{StepSpec: step.StepSpec, Target: start.Target})
			}
		}
	}
	return commands
}

// maxStepDelay is how late a disruptive action may still start. A longer delay means that the
// witnesses had no Raft leader, so the action could meet a situation that it was not meant for.
const maxStepDelay = maxPreconditionWait + entry.MaxLeaderlessDelay

// timerAbort returns the command that aborts an execution whose deadline has passed, or whose pause
// can no longer be resumed. isDue is false if neither is the case. A finalizing execution, which
// only has to wait for standbys and take backups, is never rolled back.
func (v View) timerAbort(execution *Execution) (abort Abort, isDue bool) {
	if execution.State == Running && execution.Deadline != 0 && v.Elapsed > execution.Deadline {
		// A late rollback could change a primary at a time when that is not allowed.
		isLate := v.Elapsed.Sub(execution.Deadline) > maxStepDelay
		return Abort{
			Execution: execution.ID,
			Rollback:  !execution.IsFinalizing() && !isLate,
			TimedOut:  true,
			By:        TimerActor,
			Reason: "the execution did not finish within " +
				textutil.FormatAge(execution.Deadline.Sub(execution.Started)),
		}, true
	}
	if err := v.State.checkResumable(execution, v.Elapsed); err != nil {
		// A drill rolls back if its pause has just expired. It does not if a cluster failed during
		// the pause, or if the abort is late.
		overdue := v.Elapsed.Sub(execution.Paused.Until)
		hasJustExpired := overdue > 0 && overdue <= maxStepDelay
		return Abort{
			Execution: execution.ID, Rollback: execution.Drill != "" && !execution.IsFinalizing() && hasJustExpired,
			TimedOut: true, By: TimerActor, Reason: err.Error(),
		}, true
	}
	return Abort{}, false
}

// readySince reports whether a step is pending and all the steps that it needs have ended. If so,
// it also returns the time since which the step could have started.
func (e *Execution) readySince(s *Step) (since entry.Time, ok bool) {
	if s.State != Pending {
		return 0, false
	}
	since = max(e.Started, s.Added)
	// Time before the end of the last pause does not count, because resuming means that the step is
	// wanted now.
	if n := len(e.Pauses); n > 0 {
		since = max(since, e.Pauses[n-1].Ended)
	}
	for _, id := range s.Needs {
		need := e.Step(id)
		if need == nil || !need.HasEnded() {
			return 0, false
		}
		since = max(since, need.Ended)
	}
	return since, true
}

// decideStepStart returns the command for a step that has been ready for the given time: StartStep
// if its preconditions are met, EndStep if it must fail, or nil while it waits for them.
func (w *projection) decideStepStart(step *Step, waited time.Duration) entry.Command {
	execution := w.execution
	c := w.State.clusters.Cluster(step.Cluster)
	failWith := func(o Outcome) entry.Command { return EndStep{Execution: execution.ID, Step: step.ID, Outcome: o} }
	if step.Cluster != "" && c == nil {
		return failWith(Outcome{Text: step.Cluster + " is no longer configured"})
	}
	affectsService := step.IsDisruptive() || step.hasAction(StepDrain, DrainBegin) || step.Kind == StepHook
	affectsService = affectsService || step.beginsNetworkFault()
	// An undo step (Undoes is set) cleans up after an earlier step, so it runs however late it is.
	if step.Undoes == "" && waited > maxStepDelay && affectsService {
		return failWith(Outcome{
			Rule: "step.late",
			Text: fmt.Sprintf("the step was not run, because it is %s late. The witnesses had no Raft leader when it "+
				"was due. Check the state of the databases before you run the plan again",
				textutil.FormatAge(waited)),
		})
	}

	cmd := StartStep{Execution: execution.ID, Step: step.ID}
	if c != nil {
		cmd.Epoch = c.Epoch
	}
	cmd.Target = w.stepTarget(execution, step)
	cmd.Findings = w.checkStepPreconditions(step, cmd.Target)
	if refusals := filterRefusals(cmd.Findings); len(refusals) > 0 {
		if waited >= min(maxPreconditionWait, step.EffectiveTimeout()) || execution.isDraining(step.Cluster) {
			return failWith(Outcome{Rule: refusals[0].Rule, Text: refusals[0].Text, Findings: cmd.Findings})
		}
		return nil
	}

	switch {
	case step.Kind == StepFailover:
		cmd.FenceHost, _ = w.hostToFence(execution, c, &step.StepSpec, cmd.Target)
	case (step.Kind == StepSwitchover || step.isAgentCheck()) && !c.Traits().SinglePrimary:
		// In a corosync cluster, the agent on the target's host talks to Pacemaker.
		cmd.Agent = w.State.LocateMember(c.Spec, cmd.Target).Host
	case step.Kind == StepNetwork:
		cmd.Agent = step.Host
	case step.Command != "":
		cmd.Agent = step.Host
		if cmd.Agent == "" {
			cmd.Agent = w.State.LocateMember(c.Spec, w.State.knownPrimary(execution, c)).Host
		}
		if cmd.Agent == "" {
			return failWith(Outcome{
				Text: "cannot run the command, because " + c.Name + " has no known primary. Set `host` in the step",
			})
		}
	}
	return cmd
}

// stepTarget returns the member whose promotion a step performs or prepares, or "".
func (v View) stepTarget(e *Execution, s *Step) string {
	if change := e.primaryChangeFor(s); change != nil {
		return v.chooseTarget(e, v.State.clusters.Cluster(s.Cluster), change.To)
	}
	return ""
}

// primaryChangeFor returns the switchover or failover that a step performs or prepares, or nil. A
// check or the beginning of a drain prepares the next change of its cluster's primary.
//
// A check that has a target of its own, or that no such change follows, gets a hypothetical step
// with an empty State. The check then tests whether the primary could be changed.
func (e *Execution) primaryChangeFor(step *Step) *Step {
	if step.ChangesPrimary() {
		return step
	}
	if step.Kind != StepCheck && !step.hasAction(StepDrain, DrainBegin) {
		return nil
	}
	later := e.Steps[slices.Index(e.Steps, step):]
	i := slices.IndexFunc(later, func(other *Step) bool {
		return other.ChangesPrimary() && other.Cluster == step.Cluster
	})
	if i >= 0 && step.To == "" {
		return later[i]
	}
	if step.Kind != StepCheck {
		return nil
	}
	kind := StepSwitchover
	if e.Mode == ModeFailover {
		kind = StepFailover
	}
	return &Step{StepSpec: StepSpec{ID: step.ID, Kind: kind, Cluster: step.Cluster, To: step.To}}
}

// checkStepPreconditions returns the findings that decide whether a step may start. They concern
// the disruptive step that it is or prepares: its feasibility, and the freezes and rules. If s is
// itself disruptive, its effect is recorded in the projection, so that later steps account for it.
func (w *projection) checkStepPreconditions(step *Step, target string) (findings []health.Finding) {
	execution := w.execution
	disruption := execution.primaryChangeFor(step)
	if step.hasAction(StepFence, FenceOff) {
		disruption = step
	}
	if disruption == nil {
		return nil
	}
	// A hypothetical change of a corosync cluster cannot be checked without a named destination.
	if step.Kind == StepCheck && disruption.State == "" {
		hasSinglePrimary := w.State.clusters.Cluster(step.Cluster).Traits().SinglePrimary
		if !hasSinglePrimary && execution.destinationOf(step.Cluster, step.To) == "" {
			return nil
		}
	}
	findings = w.checkStepFeasible(execution, disruption, target)
	switch {
	case step.Undoes != "" && step.ChangesPrimary():
		findings = append(findings, w.checkAndRecordRollback(&step.StepSpec, target)...)
	case step.Undoes != "" || step.Kind == StepCheck:
	// Rules are not checked yet, because they may depend on the steps that come in between.
	case step == disruption:
		findings = append(findings, w.checkAndRecordStep(&disruption.StepSpec, target)...)
	default:
		// The step begins a drain. A refusal must come before clients are held back, not after. The
		// check uses a separate projection, because the primary does not change yet.
		findings = append(findings, w.View.projectState(execution).checkAndRecordStep(&disruption.StepSpec, target)...)
	}
	return findings
}

// pollRunningStep returns the command that ends a running step, if the state shows its outcome or
// the step has timed out. For an approval step, it may return an escalation. Otherwise, it returns
// nil.
func (v View) pollRunningStep(e *Execution, s *Step) entry.Command {
	outcome, hasEnded := v.StepProgress(e, s)
	age := v.Elapsed.Sub(s.Started)
	canEscalate := s.Kind == StepApprove && s.ApproversNotified < len(s.Approvers)
	switch {
	case hasEnded:
	case age > s.EffectiveTimeout():
		outcome = Outcome{
			Rule: "step.timeout",
			Text: fmt.Sprintf("timed out after %s: %s", textutil.FormatAge(s.EffectiveTimeout()), outcome.Text),
		}
		if s.Agent != "" { // A working agent would have reported before the timeout.
			outcome.Text = fmt.Sprintf("timed out after %s without a response from the agent on %s. "+
				"Check that witness-agent runs there, and that its agent.yaml has a task for cluster %s",
				textutil.FormatAge(s.EffectiveTimeout()), s.Agent, s.Cluster)
		}
	case canEscalate && age >= time.Duration(s.EscalateAfter)*time.Duration(s.ApproversNotified):
		return EscalateApproval{Execution: e.ID, Step: s.ID, ApproversNotified: s.ApproversNotified + 1}
	default:
		return nil
	}
	return EndStep{Execution: e.ID, Step: s.ID, Outcome: outcome}
}

// StepProgress derives the progress of a running step from the state. If the step is over, it
// returns the outcome and true. Otherwise, the Text of the outcome describes what the step is
// waiting for. It does not check the step's timeout.
func (v View) StepProgress(execution *Execution, step *Step) (o Outcome, over bool) {
	c := v.State.clusters.Cluster(step.Cluster)
	switch {
	case step.Cluster != "" && c == nil:
		return Outcome{Text: step.Cluster + " is no longer configured"}, true
	case step.Agent != "":
		return stepWaiting("waiting for a response from the agent on %s", step.Agent)
	case step.Endpoint != "":
		return stepWaiting("waiting for endpoint %q to finish the step", step.Endpoint)
	case step.Kind == StepDrill:
		return stepWaiting("%s", step.Message)
	case step.ID == AlertAckStepID:
		return stepWaiting("the test alert has not been acknowledged. " +
			"Run `witnessctl alert list` to see which receivers were notified")
	case step.Kind == StepApprove:
		return stepWaiting("%d of %d required approvals received. "+
			"To approve, run `witnessctl execution approve %d --reason TEXT`",
			len(step.Approvals), max(step.RequiredApprovals, 1), execution.ID)
		// PreparedChange is set for as long as the cluster's DNS names have their low TTL.
	case step.hasAction(StepDNS, DNSLowerTTL) && c.PreparedChange == nil:
		return Outcome{Text: "the DNS TTL of cluster " + c.Name + " returned to its normal value too early. Clients " +
			"could cache the old address for too long. Run the plan again"}, true
	case v.ChecksSecondaries(step):
		return stepWaiting("waiting for the secondary DNS servers to serve the lowered TTL. "+
			"After that, the step will wait %s for cached responses to expire", time.Duration(step.Duration))
	case step.Duration > 0:
		return v.durationProgress(step)
	}
	return v.requestProgress(execution, step, c)
}

// stepWaiting returns the result of [View.StepProgress] for a step that is not over.
func stepWaiting(format string, args ...any) (o Outcome, over bool) {
	return Outcome{Text: fmt.Sprintf(format, args...)}, false
}

// stepSucceeded returns the result of [View.StepProgress] for a step that has succeeded.
func stepSucceeded(format string, args ...any) (o Outcome, over bool) {
	return Outcome{OK: true, Text: fmt.Sprintf(format, args...)}, true
}

// durationProgress returns the progress of a step that waits for a fixed duration.
func (v View) durationProgress(s *Step) (o Outcome, over bool) {
	duration := time.Duration(s.Duration)
	purpose := ""
	if s.Kind == StepDNS {
		purpose = " for cached DNS responses to expire after lowering the TTL"
	}
	if v.Elapsed.Sub(s.Started) >= duration {
		return stepSucceeded("%s %s%s", "waited", duration, purpose)
	}
	return stepWaiting("%s %s%s", "waiting", duration, purpose)
}

// requestProgress returns the progress of a step according to the switchover or fence request that
// it submitted. If there is no request, or if the request does not decide the outcome, the state of
// the cluster does. c is nil for a step without a cluster.
func (v View) requestProgress(execution *Execution, step *Step, c *cluster.Cluster) (o Outcome, over bool) {
	request := v.State.clusters.Request(step.Request)
	// Such a failover is complete only when the witnesses have promoted a replica.
	needsPromotion := step.Kind == StepFailover && c.Traits().SinglePrimary
	if request != nil {
		switch {
		case request.Status == cluster.StatusAwaitingApproval:
			return stepWaiting("request %d needs approval from a second user. "+
				"To approve, run `witnessctl fence approve %[1]d --reason TEXT`", request.ID)
		case request.IsOpen():
			return stepWaiting("waiting for the witnesses to carry out this step (request %d, status: %s). Run "+
				"`witnessctl events` to follow its progress",
				request.ID, request.Status)
		case needsPromotion && request.Status == cluster.StatusFailed && c.Epoch == step.Epoch:
			// If the host is off after all, its lease expires, and the failover continues
			// automatically.
			return stepWaiting("the power-off of the old primary is unconfirmed. "+
				"Run `witnessctl cluster explain %[2]s`. Cause: %[1]s", request.Message, c.Name)
		case request.Status != cluster.StatusDone && (request.Status == cluster.StatusRefused || !needsPromotion):
			return Outcome{Rule: request.Rule, Text: request.Message.String()}, true
		case step.Kind == StepFence, step.Kind == StepFailover && !needsPromotion:
			return stepSucceeded("%s", request.Message)
		}
	}
	if step.Kind == StepFence {
		return Outcome{
			Text: fmt.Sprintf("the outcome is unknown, because the witnesses no longer have a record of fence "+
				"request %d. Run `witnessctl fence status` to see whether host %s is on or off",
				step.Request, step.Host),
		}, true
	}
	if needsPromotion {
		stillHasOldPrimary := c.Epoch == step.Epoch && step.Request != 0
		if c.LacksLivePrimary() || stillHasOldPrimary {
			return stepWaiting("no replica has been promoted yet. Run `witnessctl cluster explain %s` to see why",
				c.Name)
		}
	}
	return v.clusterProgress(execution, step, c)
}

// clusterProgress returns the progress of a step that depends only on the state of its cluster. A
// step with nothing to wait for, such as a notification without an endpoint, succeeds at once.
func (v View) clusterProgress(execution *Execution, step *Step, c *cluster.Cluster) (o Outcome, over bool) {
	switch {
	case step.Kind == StepSwitchover && v.State.knownPrimary(execution, c) != step.Target:
		return Outcome{
			Text: fmt.Sprintf("%s did not become the primary of %s. "+
				"Run `witnessctl cluster history %[2]s` to see what happened", step.Target, c.Name),
		}, true
	case step.ChangesPrimary() && !execution.waitsForWritesAfter(step) && v.checkWritable(execution, c) != nil:
		return stepWaiting("%v", v.checkWritable(execution, c))
	case step.ChangesPrimary():
		return stepSucceeded("%s is the primary of %s (epoch %d)", c.Primary, c.Name, c.Epoch)
	case step.Kind == StepCheck:
		return v.checkStepOutcome(execution, step, c), true
	case step.Until == UntilWritable && c.FailedPromotion(execution.ID) != nil:
		// The wait must fail, although the former primary may be writable again.
		return Outcome{Rule: "switchover.promotion", Text: c.FailedPromotion(execution.ID).Text.String()}, true
	case step.Until != "":
		isMet, text := v.evaluateWaitCondition(execution, step, c)
		return Outcome{OK: isMet, Text: text}, isMet
	case step.Kind == StepDNS:
		ttl := "lowered"
		if c.PreparedChange == nil {
			ttl = "normal"
		}
		return stepSucceeded("the DNS records of %s now use the %s TTL", c.Name, ttl)
	}
	return stepSucceeded("%s", step.Message)
}

// checkStepOutcome returns the outcome of a check step that has no endpoint. The outcome is always
// a success, because the step has passed its preconditions in order to start. It includes the
// replication lag of the target, if the cluster reports WAL positions.
func (v View) checkStepOutcome(e *Execution, s *Step, c *cluster.Cluster) Outcome {
	if !c.Traits().WALPositions || s.Target == c.Primary {
		return Outcome{OK: true, Text: c.Name + " is ready for the change of primary"}
	}
	expected := v.StandbyLag(c, s.Target)
	text := fmt.Sprintf("%s can change its primary to %s. Replica status: %s",
		c.Name, expected.Member, expected.DescribeLag())
	return Outcome{OK: true, TargetLag: &expected, Text: text}
}

// evaluateWaitCondition reports whether the `until` condition of a wait step is met, and describes
// the current situation. The remaining case, UntilProtected, requires a healthy cluster.
func (v View) evaluateWaitCondition(execution *Execution, step *Step, c *cluster.Cluster) (bool, string) {
	primary := v.State.knownPrimary(execution, c)
	switch step.Until {
	case UntilWritable:
		if err := v.checkWritable(execution, c); err != nil {
			return false, err.Error()
		}
		return true, cmp.Or(primary, c.Name) + " accepts writes"
	case UntilRejoined:
		return v.evaluateRejoin(execution, step, c)
	}
	clusterHealth := v.clusterView().Health(c.Name)
	return clusterHealth.Status.OK(), fmt.Sprintf("the health status of %s is %s. Details: %s",
		c.Name, clusterHealth.Status, clusterHealth.Reason)
}

// evaluateRejoin reports whether the former primaries of a cluster have rejoined as replicas, and
// describes the current situation. These are the original primary and each member that a step has
// demoted since, for example in a failback. A rollback waits only for the original primary, because
// it needs no other member.
func (v View) evaluateRejoin(execution *Execution, step *Step, c *cluster.Cluster) (bool, string) {
	former := []string{execution.Target(c.Name).From}
	for _, s := range execution.Steps {
		if step.Undoes == "" && s.Cluster == c.Name && s.hasChangedPrimary() {
			former = append(former, cmp.Or(s.Outcome.From, s.From))
		}
	}
	primary := v.State.knownPrimary(execution, c)
	former = slices.DeleteFunc(former, func(name string) bool { return name == primary || c.Spec.Member(name) == nil })
	if len(former) == 0 {
		return true, "there is nothing to wait for, because no former primary needs to rejoin"
	}
	slices.Sort(former)
	return v.DescribeRejoin(c, slices.Compact(former))
}

// DescribeRejoin reports whether all the given members have rejoined as replicas. The text names
// the first member that has not rejoined, or else all members. The members must be configured.
func (v View) DescribeRejoin(c *cluster.Cluster, members []string) (haveRejoined bool, text string) {
	for _, member := range members {
		err := v.CheckRejoined(c, member)
		if err == nil {
			continue
		}
		advice := ""
		if host := c.Spec.Member(member).Host; v.State.clusters.Host(host).IsBlocklisted() {
			advice = ". Host " + host + " may still be on the Ceph blocklist. " +
				"Reboot it or power it on, then run `witnessctl fence unblock " + host + " --reason TEXT`"
		} else if v.State.clusters.Host(host).Fenced {
			advice = ". Host " + host + " may have writes that the current primary lacks. They can be lost when it " +
				"rejoins. If you need them, copy the host's disk first. Then power the host on with `witnessctl " +
				"fence on " + host + " --reason TEXT`"
		}
		return false, fmt.Sprintf("%s has not rejoined as a replica yet. Current status: %v%s", member, err, advice)
	}
	if len(members) == 1 {
		return true, members[0] + " has rejoined as a replica"
	}
	return true, textutil.JoinFirst(members, 5) + " have rejoined as replicas"
}

// waitsForWritesAfter reports whether a later step confirms that the new primary accepts writes. A
// step that changes the primary has to confirm that itself otherwise, because a member can acquire
// the lease and then fail to promote its server.
func (e *Execution) waitsForWritesAfter(change *Step) bool {
	later := e.Steps[slices.Index(e.Steps, change)+1:]
	return slices.ContainsFunc(later, func(s *Step) bool {
		return s.Cluster == change.Cluster && s.Until == UntilWritable
	})
}

// checkWritable returns an error unless the cluster has a primary that accepts writes.
func (v View) checkWritable(e *Execution, c *cluster.Cluster) error {
	primary := v.State.knownPrimary(e, c)
	switch {
	case !c.Traits().SinglePrimary: // The agent has confirmed that Pacemaker runs the resources.
		return nil
	case primary == "" || !v.isWritable(c):
		return fmt.Errorf("%s does not accept writes. Run `witnessctl cluster explain %s`",
			cmp.Or(primary, c.Name), c.Name)
	case v.IsReadOnly != nil && v.IsReadOnly(c.Name, primary):
		return fmt.Errorf("%s does not accept writes, because default_transaction_read_only is on. Turn it off",
			primary)
	}
	return nil
}

// isWritable reports whether the primary of a cluster accepts writes. It uses whichever evidence
// arrives first: a witness that has queried the primary, or the primary's own status report.
func (v View) isWritable(c *cluster.Cluster) bool {
	if n := len(c.Transitions); n > 0 {
		last := c.Transitions[n-1]
		if last.NewEpoch == c.Epoch && last.Phase(cluster.PhaseWritable) != nil {
			return c.AcceptsWrites()
		}
	}
	m := c.MemberNamed(c.Primary)
	return m != nil && m.Healthy() && slices.Contains([]string{"primary", "master", "standby_leader"}, m.Role)
}

// recentPeriod is how long after a change of primary a follow-up execution can still start. It is
// also how long a finished execution counts as recent when old ones are pruned.
const recentPeriod = 10 * time.Minute

// PostFailoverCommand returns the command that starts the follow-up execution for the last change
// of a cluster's primary. That execution redirects clients, verifies the data and takes a backup.
// The result is false if no follow-up is due, or if the cluster has no endpoint for these steps.
func (v View) PostFailoverCommand(name string) (StartCommand, bool) {
	b := v.State
	c := b.clusters.Cluster(name)
	if c == nil || !v.needsFollowUp(c) {
		return StartCommand{}, false
	}
	drivers := withClientDrivers(DriverHAProxy, DriverPgBouncer, DriverBackup)
	if len(b.config.RecoveryConfig().EndpointsOf(name, drivers...)) == 0 {
		return StartCommand{}, false
	}
	last := c.Transitions[len(c.Transitions)-1]
	e := Execution{
		Plan: name, Mode: ModeAfterFailover, ConfigVersion: b.clusters.ConfigVersion,
		Who: entry.Attribution{
			By:     "the witnesses",
			Reason: textutil.TruncateName(fmt.Sprintf("%s of %s from %s to %s", last.Kind, name, last.From, c.Primary)),
		},
		Targets: []ClusterTarget{
			{Cluster: name, Objectives: b.config.Objectives(c.Spec), From: last.From, To: c.Primary, Epoch: last.Epoch},
		},
	}
	b.setStepsAndHash(&e, nil, postFailoverSteps(b.config, c.Spec))
	return StartCommand{Execution: e}, true
}

// needsFollowUp reports whether the live primary of a cluster has recently replaced another member,
// in a failover or switchover that no execution handles. The epoch increases with every promotion,
// and coveredEpochs holds the epoch up to which executions handle the cluster's changes of primary.
func (v View) needsFollowUp(c *cluster.Cluster) bool {
	if !c.Traits().SinglePrimary || c.LacksLivePrimary() || len(c.Transitions) == 0 {
		return false
	}
	last := c.Transitions[len(c.Transitions)-1]
	if coveredEpoch, _ := v.State.coveredEpochs.Get(c.Name); coveredEpoch > last.Epoch {
		return false
	}
	startedCurrentEpoch := last.NewEpoch == c.Epoch && last.NewEpoch != last.Epoch
	replacedOtherMember := last.From != "" && last.From != c.Primary
	isRecent := v.Now.Sub(c.PrimarySince) <= recentPeriod
	return startedCurrentEpoch && replacedOtherMember && isRecent
}
