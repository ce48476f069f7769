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

// Tx is one entry while it is applied to the book.
type Tx struct {
	cluster.Tx
	State *State
}

// Commands are those of this room.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(func(tx Tx, c StartCommand) { tx.Start(c) }),
	entry.NewHandler(Tx.begin),
	entry.NewHandler(Tx.end),
	entry.NewHandler(Tx.answer),
	entry.NewHandler(Tx.askNext),
	entry.NewHandler(Tx.Abort),
	entry.NewHandler(Tx.pause),
	entry.NewHandler(Tx.stop),
}

// keepExecutions bounds those that have ended. Their events stay in the archives.
const keepExecutions = 300

// Start begins an execution, and returns its id; 0 if it is refused. One with the key of another of its principal is that one.
func (tx Tx) Start(c StartCommand) uint64 {
	b, e := tx.State, c.Execution
	if old := b.ExecutionByKey(e.Who.Principal, e.IdempotencyKey); old != nil {
		tx.ID = old.ID
		return old.ID
	}
	if tx.Err = cmp.Or(e.validate(), b.clusters.AccessChecker.CheckPrincipalExists(e.Who.Principal), b.mayStart(&c)); tx.Err != nil {
		return 0
	}
	if tx.Err = b.clusters.AccessChecker.Reauthorize(e.Who.Principal, e.Credential, b.ExecutionPermissions(&e)...); tx.Err != nil {
		return 0
	}
	if e.Mode == ModeAfterFailover {
		b.followed = b.followed.Set(e.Targets[0].Cluster, e.Targets[0].Epoch+1)
	}
	for _, old := range b.OpenExecutions() { // it is about a holder that is no more, or soon will be
		if old.Mode == ModeAfterFailover && old.State == Running && e.Target(old.Targets[0].Cluster) != nil && (e.Mode == ModeAfterFailover || slices.ContainsFunc(e.Steps, func(s *Step) bool { return s.ChangesPrimary() })) {
			old = old.copy()
			tx.halt(old, Aborted, message.New("execution.superseded", "execution", tx.Entry.Index))
			tx.settle(old)
		}
	}
	e.ID, e.State, e.FinalState, e.Reason, e.NextStep, e.UndoStepsAdded = tx.Entry.Index, Running, "", message.None, message.None, false
	e.Started, e.Ended, e.Wall, e.Deadline, e.Steps = tx.now(), 0, b.clusters.Wall, 0, nil
	e.Paused, e.Pauses, e.RollbackBy = nil, nil, nil
	e.TimedOut = false
	if c.Timeout > 0 {
		e.Deadline = e.Started.Add(min(c.Timeout, entry.Forever))
	}
	for _, s := range c.Execution.Steps {
		e.Steps = append(e.Steps, &Step{StepSpec: s.StepSpec, State: Pending})
	}
	e.ExpectedEpochs = b.currentPrimaries(&e)
	tx.event(&e, nil, "execution-started", entry.SeverityInfo, "", message.New("execution.started",
		"by", e.Who.String(), "plan", e.Plan, "mode", e.Mode, "target", e.To, "steps", len(e.Steps),
		"reason", e.Who.Reason, "ticket", e.Who.Ticket))
	e.FirstEvent = e.LastEvent
	tx.overridden(&e, nil, e.Preconditions)
	tx.settle(&e)
	tx.prune()
	tx.ID = e.ID
	return e.ID
}

// mayStart looks again at what may have changed since an execution was composed, and at its form.
func (b *State) mayStart(c *StartCommand) *entry.Error {
	e, seen := &c.Execution, map[string]bool{}
	if len(e.Steps) > 2*maxSteps || len(e.Targets) > maxClusters || e.Mode == ModeAfterFailover && len(e.Targets) != 1 {
		return entry.Errorf(entry.CodeInvalid, "an execution can have at most %d steps and %d clusters", maxSteps, maxClusters)
	}
	for _, s := range e.Steps {
		if s == nil || seen[s.ID] || s.Cluster != "" && e.Target(s.Cluster) == nil || s.Cluster == "" && s.needsCluster() || slices.ContainsFunc(s.Needs, func(id string) bool { return !seen[id] }) {
			return entry.Errorf(entry.CodeInvalid, "cannot start the plan, because its steps are invalid. Each step must have a unique ID, depend only on earlier steps, "+
				"and refer only to the plan's clusters")
		}
		seen[s.ID] = true
	}
	switch {
	case e.ConfigVersion != b.clusters.ConfigVersion:
		return entry.Errorf(entry.CodeConflict, "the plan was not started, because the configuration changed in the meantime. Try again")
	case c.ComposedAt > 0 && b.clusters.Elapsed().Sub(c.ComposedAt) > entry.MaxLeaderlessDelay:
		return entry.Refusedf("request.late", "the plan was not started, because the request took too long to reach the Raft leader. Try again")
	}
	for _, a := range e.Targets {
		followed, _ := b.followed.Get(a.Cluster)
		switch cl, other := b.clusters.Cluster(a.Cluster), b.OpenExecutionFor(a.Cluster); {
		case cl == nil:
			return entry.Errorf(entry.CodeNotFound, "cluster %q does not exist", textutil.TruncateName(a.Cluster))
		case e.Mode == ModeAfterFailover && followed > a.Epoch:
			return entry.Errorf(entry.CodeConflict, "the follow-up steps for this change of primary in %s have already been started", a.Cluster)
		case e.Mode == ModeAfterFailover:
		case cl.Traits().SinglePrimary && cl.Epoch != a.Epoch:
			return entry.Errorf(entry.CodeConflict, "the plan was not started, because the primary of %s changed in the meantime. Check the cluster and try again", a.Cluster)
		case other.busy():
			return entry.Refusedf("execution.busy", "execution %d is already running for %s. Wait for it to finish, or run "+
				"`witnessctl execution abort %[1]d --reason TEXT`", other.ID, a.Cluster)
		}
	}
	return nil
}

// open returns copies of an open execution and of one of its steps, which must be in one of some states.
func (tx Tx) open(id uint64, step string, states ...string) (*Execution, *Step) {
	e := tx.State.Execution(id)
	switch {
	case e == nil || e.Step(step) == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "execution %d does not exist or has no step %q", id, textutil.TruncateName(step))
	case !e.IsOpen() || !slices.Contains(states, e.Step(step).State):
		tx.Err = entry.Errorf(entry.CodeConflict, "step %s of execution %d cannot accept this request, because the step's state is %s", step, id, e.Step(step).State)
	default:
		e, tx.ID = e.copy(), id
		return e, e.edit(step)
	}
	return nil, nil
}

// begin starts a step. Its order is placed by the same entry, so no change of the leader can place it twice, or lose it.
func (tx Tx) begin(c StartStep) {
	e, s := tx.open(c.Execution, c.Step, Pending)
	if e == nil {
		return
	}
	if tx.stopIfStale(e) != nil {
		return
	}
	cl := tx.State.clusters.Cluster(s.Cluster)
	if _, ready := e.ready(s); !ready || e.held()[s.ID] || s.Cluster != "" && (cl == nil || cl.Epoch != c.Epoch) {
		tx.Err = entry.Errorf(entry.CodeConflict, "step %s of execution %d was not started. The execution or the cluster changed in the meantime", s.ID, e.ID)
		return
	}
	s.State, s.Started, s.Epoch, s.Target, s.Agent, s.Preconditions = Running, tx.now(), c.Epoch, textutil.TruncateName(c.Target), textutil.TruncateName(c.Agent), clipped(c.Findings)
	if s.Dispatched = true; cl != nil {
		s.From = cmp.Or(tx.State.holder(e, cl), textutil.Either(cl.Traits().SinglePrimary, cmp.Or(cl.Primary, cl.LastPrimary), ""))
	}
	if s.Kind == StepApprove {
		tx.ask(e, s, textutil.Either(s.EscalateAfter > 0, 1, len(s.Approvers)))
	} else {
		tx.event(e, s, "step-started", entry.SeverityInfo, "", message.New("step.started", "step", s.Describe()))
	}
	tx.overridden(e, s, s.Preconditions)
	if err := tx.act(e, s, cl, c.FenceHost); err != nil {
		tx.close(e, s, Outcome{Rule: err.Rule, Cause: err.Cause()})
	} else {
		tx.State.expectEffect(e, s)
	}
	tx.settle(e)
	tx.ID = e.ID
}

// act does what a step does in the log itself.
func (tx Tx) act(e *Execution, s *Step, c *cluster.Cluster, victim string) (err *entry.Error) {
	if host := cmp.Or(victim, s.Host); s.IsDisruptive() && host != "" && !tx.State.clusters.Host(host).Fenced {
		s.FencedHost = textutil.TruncateName(host)
	}
	switch {
	case s.Kind == StepDNS:
		tx.SetLowTTL(c, fmt.Sprint("execution ", e.ID), e.Who.Reason, s.Action == DNSLowerTTL)
	case s.Kind == StepFence:
		s.Request, err = tx.SubmitRequest(e.fence(&s.StepSpec, s.Host), e.Who)
	case s.Kind == StepFailover && victim != "":
		if m, aim := c.Spec.MemberOn(victim), e.Target(c.Name); m != nil && aim.From == "" { // no agent will be able to tell
			s.From, aim.From = m.Name, m.Name
		}
		s.Request, err = tx.SubmitRequest(e.fence(&s.StepSpec, victim), e.Who)
	case s.Kind == StepSwitchover && c.Traits().SinglePrimary && tx.State.holder(e, c) != s.Target:
		s.Request, err = tx.SubmitRequest(e.switchover(c, s.Target), e.Who)
	}
	if s.ChangesPrimary() && (s.Request != 0 || c.IsPrimaryDown()) {
		tx.State.followed = tx.State.followed.Set(c.Name, c.Epoch+1)
	}
	return err
}

// end takes the first outcome of a step. The leader may also refuse one that has not begun.
func (tx Tx) end(c EndStep) {
	e, s := tx.open(c.Execution, c.Step, Running, textutil.Either(c.Outcome.OK || c.Agent != "", Running, Pending))
	switch {
	case e == nil:
	case c.Agent != s.Agent && (c.Agent != "" || c.Outcome.OK):
		tx.Err = entry.Errorf(entry.CodeConflict, "the result of step %s of execution %d was rejected. The step is not assigned to the agent on %q", s.ID, e.ID, textutil.TruncateName(c.Agent))
	case s.Kind == StepApprove && c.Outcome.OK:
		tx.Err = entry.Errorf(entry.CodeInvalid, "an approval step can be completed only by a user's approval")
	default:
		c.Outcome.Cause = message.None
		tx.close(e, s, c.Outcome)
		tx.settle(e)
		tx.ID = e.ID
	}
}

// close ends a step, and draws the consequence of a failure.
func (tx Tx) close(e *Execution, s *Step, o Outcome) {
	o.Text, o.Rule, o.From, o.Findings, o.Tables = tx.TruncateClientText(o.Text), textutil.TruncateName(o.Rule), textutil.TruncateName(o.From), clipped(o.Findings), o.Tables[:min(len(o.Tables), maxFindings)]
	s.State, s.Started, s.Ended, s.Outcome = textutil.Either(o.OK, Done, Failed), textutil.Either(s.Dispatched, s.Started, tx.now()), tx.now(), o
	if aim := e.Target(s.Cluster); o.From != "" && s.ChangesPrimary() && s.Agent != "" {
		s.From, aim.From = o.From, cmp.Or(aim.From, o.From)
	}
	level := textutil.Either(o.Measurement != nil, entry.SeverityAlert, entry.SeverityWarn) // measured, and failed: data is not as promised
	tx.event(e, s, "step-"+s.State, textutil.Either(o.OK, entry.SeverityInfo, level), o.Rule, message.New("step.ended",
		"state", s.State, "took_seconds", s.Ended.Sub(s.Started), "result", o.Summary()))
	if !o.OK {
		tx.CancelRequest(s.Request, message.New("step.over", "step", s.ID, "execution", e.ID))
	}
	tx.State.expectOutcome(e, s)
	if o.OK {
		return
	}
	if followed, _ := tx.State.followed.Get(s.Cluster); s.ChangesPrimary() && followed == s.Epoch+1 { // whatever becomes of the cluster is not of this step's making
		tx.State.followed = tx.State.followed.Set(s.Cluster, s.Epoch)
	}
	// A stale request means that the situation has changed. Neither the rest of the plan nor a
	// rollback was meant for the new one.
	if o.Rule == cluster.RuleStale && e.State == Running {
		tx.halt(e, Stopped, message.New("step.failed", "step", s.ID, "cause", o.Summary()))
	}
	if s.OnFailure != OnFailureContinue && e.State == Running {
		tx.halt(e, textutil.Either(s.OnFailure == OnFailureRollback, RolledBack, Stopped), message.New("step.failed", "step", s.ID, "cause", o.Summary()))
	}
}

// Abort ends an execution early.
func (tx Tx) Abort(c Abort) {
	e := tx.State.Execution(c.Execution)
	switch {
	case e == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "execution %d does not exist or is no longer stored", c.Execution)
	case c.Rollback && e.IsFinalizing():
		tx.Err = entry.Errorf(entry.CodeConflict, "cannot roll back execution %d, because it has already changed the primaries. "+
			"Only follow-up steps remain. To stop those steps, abort the execution without a rollback. "+
			"To switch back, run `witnessctl execution failback %[1]d --reason TEXT`", e.ID)
	case e.State != Running && (c.Rollback || e.FinalState != RolledBack): // a rollback can be given up
		tx.Err = entry.Errorf(entry.CodeConflict, "cannot abort execution %d, because its state is already %s", e.ID, e.State)
	default:
		e = e.copy()
		e.RollbackBy = c.Operator
		e.TimedOut = c.TimedOut
		tx.halt(e, textutil.Either(c.Rollback, RolledBack, Aborted), message.New("execution.aborted",
			"by", textutil.TruncateName(c.By), "reason", textutil.TruncateName(c.Reason)))
		tx.settle(e)
		tx.ID = e.ID
	}
}

// Restore stops what was under way in the state that is restored: the world has moved on.
func (tx Tx) Restore() {
	for _, e := range tx.State.OpenExecutions() {
		e = e.copy()
		for _, s := range e.Steps {
			if !s.HasEnded() {
				s = e.edit(s.ID)
				s.State, s.Ended = textutil.Either(s.State == Running, Failed, Skipped), tx.now()
			}
		}
		tx.halt(e, Stopped, message.New("execution.restored"))
		tx.settle(e)
	}
}
