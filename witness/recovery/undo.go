package recovery

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// haltExecution begins to end an execution that will not complete, and records the state in which
// it will end. Pending steps are skipped, and running steps are interrupted.
//
// A running switchover, failover or fence step cannot be taken back once its request has started.
// The execution waits for such a step, so that clients are directed to the resulting primary.
func (tx Tx) haltExecution(execution *Execution, finalState string, reason message.Message) {
	execution.State = Undoing
	execution.FinalState = finalState
	execution.Reason = reason.Truncate(entry.MaxClientText)
	execution.UndoStepsAdded = false
	if finalState == RolledBack { // The rollback starts from the current primaries, whichever they are.
		execution.ExpectedEpochs = tx.State.currentPrimaries(execution)
	}
	tx.emitEvent(execution, nil, "execution-halted", entry.SeverityWarn, "", execution.Reason)
	for _, step := range execution.Steps {
		if step.State == Running {
			tx.CancelRequest(step.Request, message.New("execution.halted", "execution", execution.ID))
		}
		isInterruptible := !step.ChangesPrimary() && step.Kind != StepFence
		if step.State == Pending || step.State == Running && isInterruptible {
			step = execution.editStep(step.ID)
			if step.State == Running {
				step.Outcome.Cause = message.New("step.interrupted")
			}
			step.State = Skipped
			step.Ended = tx.now()
		}
	}
}

// advanceExecution stores an execution after a change. When all steps have ended, it first adds the
// undo steps, which clean up or roll back. When those have ended too, it finishes the execution.
func (tx Tx) advanceExecution(e *Execution) {
	tx.delegateFollowUp(e)
	isDone := !slices.ContainsFunc(e.Steps, func(s *Step) bool { return !s.HasEnded() })
	if isDone && !e.UndoStepsAdded {
		e.UndoStepsAdded = true
		if undoSteps := tx.buildUndoSteps(e); len(undoSteps) > 0 {
			e.State = Undoing
			e.Steps = append(e.Steps, undoSteps...)
			isDone = false
		}
	}
	if isDone {
		tx.finishExecution(e)
	}
	if e.Paused != nil && e.State != Running {
		e.endPause(tx.now(), "")
	}
	tx.storeExecution(e)
}

// finishExecution sets the final state of an execution whose steps have all ended, and emits the
// last event. The state is Stopped if the cleanup or the rollback has left work for an operator.
func (tx Tx) finishExecution(execution *Execution) {
	var failures, manualSteps []message.Message
	for _, step := range execution.Steps {
		if step.State != Failed {
			continue
		}
		// A failed undo step leaves work for an operator, unless it only waited or began a drain.
		needsManualUndo := step.Undoes != "" && step.Kind != StepWait && !step.hasAction(StepDrain, DrainBegin)
		cause := step.Outcome.Summary()
		if needsManualUndo {
			manualSteps = append(manualSteps, message.New("step.undo-failed", "step", step.Describe(), "cause", cause))
		} else {
			failures = append(failures, message.New("step.failed", "step", step.ID, "cause", cause))
		}
	}
	execution.State = textutil.OrDefault(execution.FinalState, Completed)
	execution.FinalState = ""
	execution.Ended = tx.now()
	execution.ExpectedEpochs = nil
	isAway := func(target ClusterTarget) bool { return tx.State.isAwayFromOrigin(execution, target.Cluster) }
	if len(manualSteps) > 0 || execution.State == RolledBack && slices.ContainsFunc(execution.Targets, isAway) {
		execution.State = Stopped
	}
	if execution.Reason == message.None {
		execution.Reason = message.Join(append(failures, manualSteps...))
	}
	execution.Reason = execution.Reason.Truncate(entry.MaxClientText)
	execution.Remediation = tx.describeNextSteps(execution, manualSteps).Truncate(entry.MaxClientText)

	severity := entry.SeverityWarn
	switch {
	case execution.State == Stopped || len(failures) > 0:
		severity = entry.SeverityAlert
	case execution.State == Completed:
		severity = entry.SeverityInfo
	}
	tx.emitEvent(execution, nil, "execution-"+execution.State, severity, "", message.New("execution.ended",
		"state", execution.State, "took_seconds", execution.Ended.Sub(execution.Started), "cause", execution.Reason,
		"next_steps", execution.Remediation))
}

// delegateFollowUp allows a follow-up execution (ModeAfterFailover), which redirects clients and
// takes a backup, for each change of primary that e has started but will not see through. That is
// the case if e does not direct the clients to the new primary, or ends before its backup.
//
// coveredEpochs holds, for each cluster, the epoch up to which executions handle its changes of
// primary. Starting a step raised it by one. Resetting it makes the change count as one that no
// execution handles.
func (tx Tx) delegateFollowUp(e *Execution) {
	b := tx.State
	for i, s := range e.Steps {
		coveredEpoch, _ := b.coveredEpochs.Get(s.Cluster)
		if !s.ChangesPrimary() || !s.Dispatched || coveredEpoch != s.Epoch+1 {
			continue
		}
		for _, endpoint := range b.config.RecoveryConfig().EndpointsOf(s.Cluster, DriverHAProxy, DriverPgBouncer,
			DriverBackup) {
			if !e.handlesEndpoint(endpoint, e.Steps[i:]) {
				b.coveredEpochs = b.coveredEpochs.Set(s.Cluster, s.Epoch)
			}
		}
	}
}

// handlesEndpoint reports whether a pooler, load balancer or backup endpoint needs no follow-up
// execution after a change of primary. laterSteps are the steps from that change on.
func (e *Execution) handlesEndpoint(endpoint *EndpointSpec, laterSteps []*Step) bool {
	isBackup := endpoint.Driver == DriverBackup
	hasStep := slices.ContainsFunc(laterSteps, func(s *Step) bool {
		takesBackup := isBackup && s.Cluster == endpoint.Cluster && s.Command == CommandBackup
		endsDrain := s.Endpoint == endpoint.Name && s.Action == DrainEnd
		return s.State != Skipped && (takesBackup || endsDrain)
	})
	if hasStep {
		return true
	}
	if isBackup { // A missing backup is made up for only if the execution was stopped or aborted.
		return e.FinalState != Stopped && e.FinalState != Aborted
	}
	// An undo step that has yet to be added will end an active drain.
	drainsEndpoint := func(s *Step) bool { return s.Endpoint == endpoint.Name }
	return !e.UndoStepsAdded && slices.ContainsFunc(e.StepsToUndo(StepDrain, DrainBegin), drainsEndpoint)
}

// StepsToUndo returns the started steps of a kind and action whose effect no later step has
// reversed, such as active drains, lowered TTLs or powered-off hosts. A step counts even if it
// failed, whereas the reversing step must have succeeded.
func (e *Execution) StepsToUndo(kind, action string) (out []*Step) {
	for _, s := range e.Steps {
		same := func(o *Step) bool { return o.Cluster == s.Cluster && o.Endpoint == s.Endpoint && o.Host == s.Host }
		switch {
		case s.Kind != kind:
		case s.Action == action && s.Dispatched:
			out = append(slices.DeleteFunc(out, same), s)
		case s.Action != action && s.State == Done:
			out = slices.DeleteFunc(out, same)
		}
	}
	return out
}

// isDraining reports whether the execution is holding back the clients of a cluster.
func (e *Execution) isDraining(cluster string) bool {
	return slices.ContainsFunc(e.StepsToUndo(StepDrain, DrainBegin), func(s *Step) bool { return s.Cluster == cluster })
}

// buildUndoSteps returns the steps that clean up after an execution, in this order: end the active
// drains and network faults, power hosts on, restore the original primaries in a rollback, and
// restore the DNS TTLs. Each step runs even if the previous one has failed.
func (tx Tx) buildUndoSteps(execution *Execution) []*Step {
	builder := &undoBuilder{state: tx.State, execution: execution, now: tx.now()}
	if drains := execution.StepsToUndo(StepDrain, DrainBegin); len(drains) > 0 {
		builder.addDrains(drains[0], DrainEnd, drains)
	}
	if faults := tx.State.activeNetworkFaults(execution); len(faults) > 0 {
		builder.addParallel(faults[0], copyWithAction(api.FaultEnd, faults...)...)
	}
	poweredOn := map[string]bool{}
	for _, step := range execution.StepsToUndo(StepFence, FenceOff) {
		poweredOn[step.Host] = tx.State.shouldPowerOn(execution, step)
		if poweredOn[step.Host] {
			builder.addParallel(step, copyWithAction(FenceOn, step)...)
		}
	}
	if execution.FinalState == RolledBack {
		builder.addRollback(poweredOn)
	}
	if lowered := execution.StepsToUndo(StepDNS, DNSLowerTTL); len(lowered) > 0 {
		builder.addParallel(lowered[0], copyWithAction(DNSRestoreTTL, lowered...)...)
	}
	return builder.steps
}

// shouldPowerOn reports whether the undo steps power on the host of a fence step. A host that was
// off before the step, in which case s.FencedHost is empty, stays off. A rollback powers on a host
// that is confirmed off. A drill leaves no host off, however it ends, and even if the power-off is
// unconfirmed.
func (b *State) shouldPowerOn(e *Execution, s *Step) bool {
	if s.FencedHost == "" {
		return false
	}
	isOff := b.clusters.Host(s.Host).Fenced && !b.clusters.Host(s.Host).IsStorageFenced()
	if e.Drill != "" {
		request := b.clusters.Request(s.Request)
		return isOff || request != nil && request.Effect() == api.EffectUnknown
	}
	return isOff && e.FinalState == RolledBack
}

// undoBuilder builds the undo steps of an execution, one stage after another.
type undoBuilder struct {
	state     *State
	execution *Execution
	now       entry.Time
	steps     []*Step
	last      []string // The next stage depends on the steps with these IDs.
}

// addParallel adds a stage of steps that run in parallel after the previous stage. undone is the
// step that they reverse. Without specs, it does nothing.
func (u *undoBuilder) addParallel(undone *Step, specs ...StepSpec) {
	if len(specs) == 0 {
		return
	}
	var ids []string
	for _, spec := range specs {
		spec.ID = fmt.Sprintf("undo.%d", len(u.execution.Steps)+len(u.steps))
		for u.execution.Step(spec.ID) != nil { // The plan already uses this ID.
			spec.ID += "x"
		}
		spec.Needs = u.last
		spec.When = nil
		spec.OnFailure = OnFailureContinue
		// The step gets three times the default timeout of its kind, because nothing retries it.
		spec.Duration = 0
		spec.Timeout = 0
		spec.Timeout = entry.Duration(3 * spec.EffectiveTimeout())
		u.steps = append(u.steps, &Step{StepSpec: spec, Undoes: undone.ID, State: Pending, Added: u.now})
		ids = append(ids, spec.ID)
	}
	u.last = ids
}

// addDrains adds the steps that begin or end a drain on the endpoints of earlier drain steps.
func (u *undoBuilder) addDrains(undone *Step, action string, drains []*Step) {
	for _, stage := range orderDrains(u.state.config, copyWithAction(action, drains...)) {
		u.addParallel(undone, stage...)
	}
}

// addRollback adds a switchover back to the original primary for each cluster whose primary has
// changed. It keeps the order of the plan, which is the order of the dependencies. poweredOn holds
// the hosts that earlier undo steps power on.
func (u *undoBuilder) addRollback(poweredOn map[string]bool) {
	state, execution := u.state, u.execution
	seen := map[string]bool{}
	for _, step := range execution.Steps {
		if !step.ChangesPrimary() || seen[step.Cluster] || !state.isAwayFromOrigin(execution, step.Cluster) {
			continue
		}
		seen[step.Cluster] = true
		// A fenced primary may have data that exists nowhere else, so only an operator powers it
		// on.
		originHost := state.LocateMember(state.config.Cluster(step.Cluster), execution.Target(step.Cluster).From).Host
		if state.clusters.Host(originHost).Fenced && !poweredOn[originHost] {
			continue
		}
		drains := slices.DeleteFunc(slices.Clone(execution.Steps), func(other *Step) bool {
			return other.Kind != StepDrain || other.Cluster != step.Cluster
		})
		u.addParallel(step, StepSpec{Kind: StepWait, Cluster: step.Cluster, Until: UntilRejoined})
		u.addDrains(step, DrainBegin, drains)
		u.addParallel(step, StepSpec{Kind: StepSwitchover, Cluster: step.Cluster, To: ToOrigin})
		u.addParallel(step, StepSpec{Kind: StepWait, Cluster: step.Cluster, Until: UntilWritable})
		u.addDrains(step, DrainEnd, drains)
	}
}

// copyWithAction returns copies of the steps with another action, at most one for each endpoint.
func copyWithAction(action string, steps ...*Step) (specs []StepSpec) {
	for _, s := range steps {
		hasSameEndpoint := func(other StepSpec) bool { return other.Endpoint == s.Endpoint }
		if s.Endpoint != "" && slices.ContainsFunc(specs, hasSameEndpoint) {
			continue
		}
		spec := s.StepSpec
		spec.Action = action
		specs = append(specs, spec)
	}
	return specs
}

// isAwayFromOrigin reports whether a step has tried to change the primary of a cluster, and the
// original primary is not the primary now.
func (b *State) isAwayFromOrigin(e *Execution, name string) bool {
	c := b.clusters.Cluster(name)
	origin := e.Target(name).From
	if c == nil || origin == "" {
		return false
	}
	hasTried := slices.ContainsFunc(e.Steps, func(s *Step) bool {
		// The step has submitted a switchover or fence request, or has succeeded without one.
		mayHaveActed := s.Request != 0 || s.State == Done
		return s.ChangesPrimary() && s.Cluster == name && mayHaveActed
	})
	return hasTried && b.knownPrimary(e, c) != origin
}

// describeNextSteps tells the operator in what state a finished execution has left its clusters,
// and what to do now. manualSteps describes the undo steps that failed. The result is empty if
// nothing went wrong.
func (tx Tx) describeNextSteps(execution *Execution, manualSteps []message.Message) message.Message {
	var out, moved []message.Message
	for _, text := range manualSteps {
		out = append(out, message.New("remedy.manual-step", "step", text))
	}
	if execution.Reason == message.None {
		return message.Join(out)
	}
	for _, target := range execution.Targets {
		c := tx.State.clusters.Cluster(target.Cluster)
		if c == nil {
			continue
		}
		switch {
		case c.IsPrimaryDown():
			out = append(out, message.New("remedy.no-primary", "cluster", c.Name))
		case tx.State.isAwayFromOrigin(execution, c.Name):
			moved = append(moved,
				message.New("remedy.moved", "cluster", c.Name, "member", tx.State.knownPrimary(execution, c)))
		}
		if execution.mayStillSwitchOver(c) {
			out = append(out, message.New("remedy.switchover-pending", "cluster", c.Name))
		}
	}
	for _, step := range execution.Steps {
		if h := tx.State.clusters.Host(step.FencedHost); h.IsStorageFenced() {
			out = append(out, message.New("remedy.unblock", "host", step.FencedHost))
		} else if h.Fenced {
			out = append(out, message.New("remedy.power-on", "host", step.FencedHost))
		}
	}
	if len(moved) > 0 && execution.State != Completed {
		out = append(out,
			message.New("remedy.fail-back", "moved", message.JoinFirst(moved, 5), "execution", execution.ID))
	}
	switch {
	case execution.Mode == ModeAfterFailover && execution.State == Aborted:
	case execution.State == Completed || execution.Mode == ModeAfterFailover:
		out = append(out, message.New("remedy.show-execution", "execution", execution.ID))
	case execution.Drill != "":
		out = append(out, message.New("remedy.repeat-drill", "drill", execution.Drill))
	case execution.FailbackOf != 0:
		out = append(out, message.New("remedy.repeat-failback", "execution", execution.FailbackOf))
	default:
		if commands := tx.retryCommands(execution, len(moved) > 0); len(commands) > 0 {
			out = append(out, message.New("remedy.continue", "commands", message.JoinFirst(commands, 5)))
		}
	}
	return message.Join(out)
}

// mayStillSwitchOver reports whether a switchover of a cluster may complete after the execution has
// ended. Either one is in progress, or an agent's step failed and Pacemaker may still act on it.
func (e *Execution) mayStillSwitchOver(c *cluster.Cluster) bool {
	if current := c.CurrentTransition(); current != nil && current.Kind == cluster.TransitionSwitchover {
		return true
	}
	return slices.ContainsFunc(e.Steps, func(s *Step) bool {
		hasFailedOnAgent := s.Agent != "" && s.State == Failed
		return s.ChangesPrimary() && s.Cluster == c.Name && hasFailedOnAgent
	})
}

// retryCommands returns the witnessctl commands that do the remaining work of a failed execution.
// anyMoved reports that some cluster already has a new primary. Repeating the plan without a target
// would change that primary again, so the commands then name a target.
func (tx Tx) retryCommands(execution *Execution, anyMoved bool) (commands []message.Message) {
	addCommand := func(plan, to string) {
		commands = append(commands, message.New("remedy.run-plan",
			"plan", plan, "target", to, "failover", execution.Mode == ModeFailover))
	}
	var remaining []ClusterTarget
	for _, target := range execution.Targets {
		if !tx.State.isAwayFromOrigin(execution, target.Cluster) {
			remaining = append(remaining, target)
		}
	}
	plan := tx.State.config.RecoveryConfig().Plan(execution.Plan)
	isGenerated := plan == nil || len(plan.Steps) == 0
	returnsToOrigin := slices.ContainsFunc(execution.Steps, func(step *Step) bool {
		return step.To == ToOrigin && step.Undoes == ""
	})
	switch {
	case len(remaining) == 0 && isGenerated:
	case anyMoved && returnsToOrigin: // A new execution would take the current primary as the origin.
	case execution.To != "" || len(execution.Targets) > 1 && !anyMoved:
		addCommand(execution.Plan, execution.To)
	case len(execution.Targets) == 1:
		addCommand(execution.Plan, execution.Targets[0].To)
	default:
		for _, target := range remaining {
			addCommand(target.Cluster, target.To)
		}
	}
	return commands
}
