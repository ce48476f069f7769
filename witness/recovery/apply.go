package recovery

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Tx applies one Raft log entry to the recovery [State]. A handler rejects its command by setting
// tx.Err, and reports the ID of the affected execution in tx.ID.
type Tx struct {
	cluster.Tx
	State *State
}

// Commands lists the handlers for the Raft log commands of this package.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(func(tx Tx, c StartCommand) { tx.Start(c) }),
	entry.NewHandler(Tx.startStep),
	entry.NewHandler(Tx.endStep),
	entry.NewHandler(Tx.submitApproval),
	entry.NewHandler(Tx.escalateApproval),
	entry.NewHandler(Tx.Abort),
	entry.NewHandler(Tx.pauseOrResume),
	entry.NewHandler(Tx.applyStop),
}

// maxFinishedExecutions limits how many finished executions are stored. The events of older ones
// remain in the audit archives.
const maxFinishedExecutions = 300

// Start starts an execution and returns its ID, which is the index of the log entry. If the command
// is rejected, Start sets tx.Err and returns 0. If the same principal has already started an
// execution with the same idempotency key, Start returns the ID of that execution instead.
func (tx Tx) Start(cmd StartCommand) uint64 {
	state, execution := tx.State, cmd.Execution
	if old := state.ExecutionByKey(execution.Who.Principal, execution.IdempotencyKey); old != nil {
		tx.ID = old.ID
		return old.ID
	}
	if tx.Err = state.validateStart(&cmd); tx.Err != nil {
		return 0
	}
	// coveredEpochs holds, for each cluster, the epoch up to which an execution handles the changes
	// of primary. Raising it prevents a second follow-up execution for the same change.
	if execution.Mode == ModeAfterFailover {
		state.coveredEpochs = state.coveredEpochs.Set(execution.Targets[0].Cluster, execution.Targets[0].Epoch+1)
	}
	for _, old := range state.OpenExecutions() {
		if execution.supersedes(old) {
			old = old.clone()
			tx.haltExecution(old, Aborted, message.New("execution.superseded", "execution", tx.Entry.Index))
			tx.advanceExecution(old)
		}
	}

	// The state machine owns these fields, so the values in the command are discarded.
	execution.ID = tx.Entry.Index
	execution.State = Running
	execution.FinalState = ""
	execution.Reason = message.None
	execution.Remediation = message.None
	execution.UndoStepsAdded = false
	execution.Started = tx.now()
	execution.Ended = 0
	execution.Wall = state.clusters.Wall
	execution.Deadline = 0
	execution.Steps = nil
	execution.Paused = nil
	execution.Pauses = nil
	execution.RollbackBy = nil
	execution.TimedOut = false
	if cmd.Timeout > 0 {
		execution.Deadline = execution.Started.Add(min(cmd.Timeout, entry.Forever))
	}
	for _, step := range cmd.Execution.Steps {
		execution.Steps = append(execution.Steps, &Step{StepSpec: step.StepSpec, State: Pending})
	}
	// Record the present primaries, so that an unexpected change of primary stops the execution.
	execution.ExpectedEpochs = state.initialPrimaries(&execution)
	tx.emitEvent(&execution, nil, "execution-started", entry.SeverityInfo, "", message.New("execution.started",
		"by", execution.Who.String(), "plan", execution.Plan, "mode", execution.Mode, "target", execution.To, "steps",
		len(execution.Steps),
		"reason", execution.Who.Reason, "ticket", execution.Who.Ticket))
	execution.FirstEvent = execution.LastEvent
	tx.emitOverrideEvents(&execution, nil, execution.Preconditions)
	// This stores the execution.
	tx.advanceExecution(&execution)
	tx.pruneExecutions()
	tx.ID = execution.ID
	return execution.ID
}

// supersedes reports whether starting e makes an open execution obsolete. That applies only to a
// follow-up execution (ModeAfterFailover), which redirects clients, verifies the data and takes a
// backup after a change of primary that no plan has made. It is obsolete if its primary has been
// replaced again, or soon will be.
func (e *Execution) supersedes(old *Execution) bool {
	if old.Mode != ModeAfterFailover || old.State != Running {
		return false
	}
	if e.Target(old.Targets[0].Cluster) == nil {
		return false
	}
	return e.Mode == ModeAfterFailover || slices.ContainsFunc(e.Steps, func(s *Step) bool { return s.ChangesPrimary() })
}

// validateStart returns the first reason to reject a start command, or nil. The execution must be
// well formed and up to date, and its author must still have all the permissions that it needs.
func (b *State) validateStart(c *StartCommand) *entry.Error {
	e := &c.Execution
	if err := e.validate(); err != nil {
		return err
	}
	if err := b.clusters.AccessChecker.CheckPrincipalExists(e.Who.Principal); err != nil {
		return err
	}
	if err := e.validateSteps(); err != nil {
		return err
	}
	if err := b.checkStillCurrent(c); err != nil {
		return err
	}
	return b.clusters.AccessChecker.Reauthorize(e.Who.Principal, e.Credential, b.ExecutionPermissions(e)...)
}

// validateSteps returns an error if an execution from the Raft log is too large or has a malformed
// step. The rest of the state machine relies on these checks.
func (e *Execution) validateSteps() *entry.Error {
	const maxExecutionSteps = 2 * maxSteps
	if len(e.Steps) > maxExecutionSteps || len(e.Targets) > maxClusters {
		return entry.Errorf(entry.CodeInvalid, "an execution can have at most %d steps and %d clusters",
			maxExecutionSteps, maxClusters)
	}
	if e.Mode == ModeAfterFailover && len(e.Targets) != 1 {
		return entry.Errorf(entry.CodeInvalid, "internal error: the plan steps that run after a failover must be "+
			"for exactly one cluster. Report this bug")
	}
	seen := map[string]bool{}
	for _, s := range e.Steps {
		if !e.isValidStep(s, seen) {
			return entry.Errorf(entry.CodeInvalid, "cannot start the plan, because one of its steps is invalid. A "+
				"step needs a unique ID. It may depend only on earlier steps, and may use only the plan's clusters")
		}
		seen[s.ID] = true
	}
	return nil
}

// isValidStep reports whether a step has a new ID, depends only on the earlier IDs, and names one
// of the execution's clusters. Some kinds of step may name no cluster.
func (e *Execution) isValidStep(s *Step, earlier map[string]bool) bool {
	if s == nil || earlier[s.ID] {
		return false
	}
	if s.Kind == StepNetwork && (e.Fault == nil || e.Drill == "") {
		return false
	}
	hasUnknownCluster := s.Cluster != "" && e.Target(s.Cluster) == nil
	lacksCluster := s.Cluster == "" && s.needsCluster()
	needsUnknownStep := slices.ContainsFunc(s.Needs, func(id string) bool { return !earlier[id] })
	return !hasUnknownCluster && !lacksCluster && !needsUnknownStep
}

// checkStillCurrent returns an error if the situation has changed between building an execution and
// applying its start command.
//
// Invariant: an execution starts only with the configuration and the epochs that its author saw,
// and while no other execution occupies its clusters. (A cluster's epoch increases with every
// promotion.) Otherwise, a plan could replace a primary that its author never meant to replace. A
// follow-up execution changes no primary, so it only has to be the first one for its failover.
func (b *State) checkStillCurrent(cmd *StartCommand) *entry.Error {
	execution := &cmd.Execution
	switch {
	case execution.ConfigVersion != b.clusters.ConfigVersion:
		return entry.Errorf(entry.CodeConflict,
			"the plan was not started, because the configuration changed in the meantime. Try again")
	case cmd.BuiltAt > 0 && b.clusters.Elapsed().Sub(cmd.BuiltAt) > entry.MaxLeaderlessDelay:
		return entry.Refusedf("request.late",
			"the plan was not started, because the request took too long to reach the Raft leader. Try again")
	}
	for _, target := range execution.Targets {
		coveredEpoch, _ := b.coveredEpochs.Get(target.Cluster)
		switch cl, other := b.clusters.Cluster(target.Cluster), b.OpenExecutionFor(target.Cluster); {
		case cl == nil:
			return entry.Errorf(entry.CodeNotFound, "cluster %q does not exist", textutil.TruncateName(target.Cluster))
		case execution.Mode == ModeAfterFailover && coveredEpoch > target.Epoch:
			return entry.Errorf(entry.CodeConflict,
				"the plan steps for this change of primary in %s have already been started. No action is needed",
				target.Cluster)
		case execution.Mode == ModeAfterFailover:
		case cl.Traits().SinglePrimary && cl.Epoch != target.Epoch:
			return entry.Errorf(entry.CodeConflict, "the plan was not started, "+
				"because the primary of %s changed in the meantime. Check the cluster and try again", target.Cluster)
		case other.blocksOtherExecutions():
			return entry.Refusedf("execution.busy",
				"execution %d is already running for cluster %s. Wait for it to finish, or run "+
					"`witnessctl execution abort %[1]d --reason TEXT`", other.ID, target.Cluster)
		}
	}
	// A cluster outside the plan may have a new primary on a host that the plan powers off.
	if change := b.unexpectedPrimary(execution); change != message.None {
		return entry.Errorf(entry.CodeConflict,
			"the plan was not started, because %s in the meantime. Check that cluster and try again", change)
	}
	return nil
}

// editOpenStep returns modifiable copies of an open execution and of one of its steps. The step
// must be in one of the given states. Otherwise, editOpenStep sets tx.Err and returns nil for both.
func (tx Tx) editOpenStep(id uint64, step string, states ...string) (*Execution, *Step) {
	e := tx.State.Execution(id)
	switch {
	case e == nil || e.Step(step) == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "execution %d does not exist or has no step %q",
			id, textutil.TruncateName(step))
	case !e.IsOpen():
		tx.Err = entry.Errorf(entry.CodeConflict, "execution %d has already ended", id)
	case !slices.Contains(states, e.Step(step).State):
		tx.Err = entry.Errorf(entry.CodeConflict,
			"step %q of execution %d is not waiting for this action. The step's state is %s",
			step, id, e.Step(step).State)
	default:
		e = e.clone()
		tx.ID = id
		return e, e.editStep(step)
	}
	return nil, nil
}

// startStep starts a pending step. It rejects the command if the step is not ready, is blocked by a
// pause, or was decided for another epoch of its cluster, that is, for another primary.
//
// The step's switchover or fence request is submitted in the same log entry, so a change of the
// Raft leader can neither submit the request twice nor lose it.
func (tx Tx) startStep(cmd StartStep) {
	execution, step := tx.editOpenStep(cmd.Execution, cmd.Step, Pending)
	if execution == nil {
		return
	}
	// An execution is stale if a permission was lost or a primary has changed unexpectedly.
	if tx.stopIfStale(execution) != nil {
		return
	}
	cl := tx.State.clusters.Cluster(step.Cluster)
	_, isReady := execution.readySince(step)
	hasClusterChanged := step.Cluster != "" && (cl == nil || cl.Epoch != cmd.Epoch)
	if !isReady || execution.blockedByPause()[step.ID] || hasClusterChanged {
		tx.Err = entry.Errorf(entry.CodeConflict,
			"step %s of execution %d was not started. The execution or the cluster changed in the meantime",
			step.ID, execution.ID)
		return
	}
	step.State = Running
	step.Started = tx.now()
	step.Epoch = cmd.Epoch
	step.Target = textutil.TruncateName(cmd.Target)
	step.Agent = textutil.TruncateName(cmd.Agent)
	step.Preconditions = truncateFindings(cmd.Findings)
	// Dispatched distinguishes a step that has started from one that failed its preconditions.
	step.Dispatched = true
	if cl != nil {
		step.From = tx.State.knownPrimary(execution, cl)
		if step.From == "" && cl.Traits().SinglePrimary {
			step.From = cmp.Or(cl.Primary, cl.LastPrimary)
		}
	}
	// With EscalateAfter, the approvers are notified one at a time, starting with the first.
	if step.Kind == StepApprove {
		toNotify := len(step.Approvers)
		if step.EscalateAfter > 0 {
			toNotify = 1
		}
		tx.notifyApprovers(execution, step, toNotify)
	} else {
		tx.emitEvent(execution, step, "step-started", entry.SeverityInfo, "",
			message.New("step.started", "step", step.Describe()))
	}
	tx.emitOverrideEvents(execution, step, step.Preconditions)
	if err := tx.applyStepEffect(execution, step, cl, cmd.FenceHost); err != nil {
		tx.finishStep(execution, step, Outcome{Rule: err.Rule, Cause: err.Cause()})
	} else {
		// The promotions that the step causes must not count as unexpected and stop the execution.
		tx.State.expectEffect(execution, step)
	}
	// This stores the execution. If all steps have ended, it adds the undo steps or finishes the
	// execution.
	tx.advanceExecution(execution)
	tx.ID = execution.ID
}

// applyStepEffect performs the part of a starting step that takes place in the state machine: it
// changes the DNS TTL, or submits a fence or switchover request. fenceHost is the host that a
// failover step powers off, or "". It returns an error if the request is refused.
func (tx Tx) applyStepEffect(
	execution *Execution, step *Step, c *cluster.Cluster, fenceHost string,
) (err *entry.Error) {
	// Remember a running host that this step powers off, so that it can be powered on again later.
	if host := cmp.Or(fenceHost, step.Host); step.IsDisruptive() && host != "" && !tx.State.clusters.Host(host).Fenced {
		step.FencedHost = textutil.TruncateName(host)
	}
	switch {
	case step.Kind == StepDNS:
		tx.SetLowTTL(c, fmt.Sprint("execution ", execution.ID), execution.Who.Reason, step.Action == DNSLowerTTL)
	case step.Kind == StepFence:
		step.Request, err = tx.SubmitRequest(execution.fenceRequest(&step.StepSpec, step.Host), execution.Who)
	case step.Kind == StepFailover && fenceHost != "":
		// If the old primary is unknown, record it now. No agent can report it after the power-off.
		member := c.Spec.MemberOn(fenceHost)
		target := execution.Target(c.Name)
		if member != nil && target.From == "" {
			step.From = member.Name
			target.From = member.Name
		}
		step.Request, err = tx.SubmitRequest(execution.fenceRequest(&step.StepSpec, fenceHost), execution.Who)
	case step.Kind == StepSwitchover && c.Traits().SinglePrimary && tx.State.knownPrimary(execution, c) != step.Target:
		step.Request, err = tx.SubmitRequest(execution.switchoverRequest(c, step.Target), execution.Who)
	}
	// This execution handles the coming change of primary, so no follow-up execution must start.
	if step.ChangesPrimary() && (step.Request != 0 || c.IsPrimaryDown()) {
		tx.State.coveredEpochs = tx.State.coveredEpochs.Set(c.Name, c.Epoch+1)
	}
	return err
}

// endStep records the outcome of a running step. Only the first outcome is accepted. If the step is
// assigned to an agent, only that agent can report success. The Raft leader, whose commands name no
// agent, can fail any step, including one that has not started.
func (tx Tx) endStep(c EndStep) {
	allowedStates := []string{Running}
	if !c.Outcome.OK && c.Agent == "" {
		allowedStates = append(allowedStates, Pending)
	}
	e, s := tx.editOpenStep(c.Execution, c.Step, allowedStates...)
	switch {
	case e == nil:
	case c.Agent != s.Agent && (c.Agent != "" || c.Outcome.OK):
		tx.Err = entry.Errorf(entry.CodeConflict,
			"the agent on host %[3]q was not asked to run step %[1]q, so its result was ignored (execution %[2]d)",
			s.ID, e.ID, textutil.TruncateName(c.Agent))
	case s.Kind == StepApprove && c.Outcome.OK:
		tx.Err = entry.Errorf(entry.CodeInvalid, "internal error: refused to complete an approval step without a "+
			"user's approval. Report this bug")
	default:
		// Only the state machine itself may set Cause, which replaces the outcome's text.
		c.Outcome.Cause = message.None
		tx.finishStep(e, s, c.Outcome)
		tx.advanceExecution(e)
		tx.ID = e.ID
	}
}

// finishStep ends a step with an outcome, and emits the event. If the step has failed, finishStep
// cancels its pending request and handles the failure.
func (tx Tx) finishStep(execution *Execution, step *Step, outcome Outcome) {
	// The outcome may come from an agent or an endpoint, so its size must be limited.
	outcome.Text = tx.TruncateClientText(outcome.Text)
	outcome.Rule = textutil.TruncateName(outcome.Rule)
	outcome.From = textutil.TruncateName(outcome.From)
	outcome.Findings = truncateFindings(outcome.Findings)
	outcome.Tables = outcome.Tables[:min(len(outcome.Tables), maxFindings)]

	step.State = Failed
	if outcome.OK {
		step.State = Done
	}
	if !step.Dispatched {
		step.Started = tx.now()
	}
	step.Ended = tx.now()
	step.Outcome = outcome
	// In a corosync cluster, only the agent knows which member was the primary before the step.
	if target := execution.Target(step.Cluster); outcome.From != "" && step.ChangesPrimary() && step.Agent != "" {
		step.From = outcome.From
		target.From = cmp.Or(target.From, outcome.From)
	}
	tx.emitEvent(execution, step, "step-"+step.State, outcome.severity(), outcome.Rule, message.New("step.ended",
		"state", step.State, "took_seconds", step.Ended.Sub(step.Started), "result", outcome.Summary()))
	if !outcome.OK {
		tx.CancelRequest(step.Request, message.New("step.over", "step", step.ID, "execution", execution.ID))
	}
	// Correct the promotions that the execution expects, now that the step's effect is known.
	tx.State.expectOutcome(execution, step)
	if !outcome.OK {
		tx.handleStepFailure(execution, step)
	}
}

// severity returns the severity of the event that reports the outcome of a step.
func (o *Outcome) severity() string {
	switch {
	case o.OK:
		return entry.SeverityInfo
	case o.Measurement != nil: // A measurement has shown that the data is not as promised.
		return entry.SeverityAlert
	}
	return entry.SeverityWarn
}

// handleStepFailure stops, rolls back or continues an execution after a step has failed, as the
// step's on_failure setting demands.
func (tx Tx) handleStepFailure(execution *Execution, step *Step) {
	// Starting the step may have marked the next change of primary as handled by this execution. If
	// the primary changes after all, this step was not the cause, so the mark is removed to allow a
	// follow-up execution.
	coveredEpoch, _ := tx.State.coveredEpochs.Get(step.Cluster)
	if step.ChangesPrimary() && coveredEpoch == step.Epoch+1 {
		tx.State.coveredEpochs = tx.State.coveredEpochs.Set(step.Cluster, step.Epoch)
	}
	if execution.State != Running {
		return
	}
	finalState := Stopped
	switch {
	case step.Outcome.Rule == cluster.RuleStale:
	// A stale request means that the situation has changed. Neither the rest of the plan nor a
	// rollback was meant for the new situation, so the execution always stops.
	case step.OnFailure == OnFailureContinue:
		return
	case step.OnFailure == OnFailureRollback:
		finalState = RolledBack
	}
	tx.haltExecution(execution, finalState,
		message.New("step.failed", "step", step.ID, "cause", step.Outcome.Summary()))
}

// Abort ends a running execution early, with or without a rollback. An abort without a rollback can
// also end a rollback that is in progress. If the command is rejected, Abort sets tx.Err.
func (tx Tx) Abort(cmd Abort) {
	execution := tx.State.Execution(cmd.Execution)
	switch {
	case execution == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "execution %d does not exist or is no longer stored", cmd.Execution)
		// An execution is finalizing when it only has to wait for standbys and take backups.
	case cmd.Rollback && execution.IsFinalizing():
		tx.Err = entry.Errorf(entry.CodeConflict,
			"it is too late to roll back execution %d, because the change of primary is complete. "+
				"To stop its remaining steps, abort it without a rollback. "+
				"To return to the previous primaries, run `witnessctl execution failback %[1]d --reason TEXT`",
			execution.ID)
		// A rollback itself can be aborted.
	case execution.State != Running && (cmd.Rollback || execution.FinalState != RolledBack):
		tx.Err = entry.Errorf(entry.CodeConflict, "cannot abort execution %d, because it %s",
			execution.ID, execution.describeState())
	default:
		execution = execution.clone()
		execution.RollbackBy = cmd.Operator
		execution.TimedOut = cmd.TimedOut
		finalState := Aborted
		// A failover that a network fault has caused is a real one, and is never reversed.
		if cmd.Rollback && execution.Fault == nil {
			finalState = RolledBack
		}
		tx.haltExecution(execution, finalState, message.New("execution.aborted",
			"by", textutil.TruncateName(cmd.By), "reason", textutil.TruncateName(cmd.Reason)))
		tx.advanceExecution(execution)
		tx.ID = execution.ID
	}
}

// Restore stops all executions that were open in a restored backup, because the clusters may have
// changed since the backup was taken. Running steps fail, and pending steps are skipped.
func (tx Tx) Restore() {
	for _, e := range tx.State.OpenExecutions() {
		e = e.clone()
		for _, s := range e.Steps {
			if !s.HasEnded() {
				s = e.editStep(s.ID)
				if s.State == Running {
					s.State = Failed
				} else {
					s.State = Skipped
				}
				s.Ended = tx.now()
			}
		}
		tx.haltExecution(e, Stopped, message.New("execution.restored"))
		tx.advanceExecution(e)
	}
}
