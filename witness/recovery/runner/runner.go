package runner

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

// Runner drives the executions of recovery plans on one witness. Set the exported fields before the
// first call of [Runner.Reconcile].
type Runner struct {
	Env
	Drivers map[string]Opener
	// DecryptSettings returns a copy of the settings with their secrets decrypted.
	DecryptSettings func(place string, settings map[string]string) (map[string]string, error)
	// Secondaries are the DNS servers that this witness notifies of changes, as IP:PORT.
	Secondaries []string
	// StorageStatus returns the state of a GlusterFS or Ceph check. If it is nil, that is unknown.
	StorageStatus func(check string) api.StorageStatus

	config      *witness.Config // The configuration from which endpoints was built.
	lastChecked *witness.State  // The last state in which no post-failover execution was due.
	// The steps that this witness has started.
	runningSteps map[stepKey]context.CancelFunc
	drainTargets map[stepKey]string // The result of drainTarget when each step was started.
	openDrains   map[stepKey]*openDrain
	// The synthetic clients wait until firstQuorum is closed. Before that, the state can name a former
	// primary.
	firstQuorum  chan struct{}
	hasHadQuorum bool
	wg           panics.Jobs

	mu        sync.Mutex
	endpoints map[string]*endpoint
	aborts    map[uint64]queuedAbort // The aborts that were queued here and are not in the Raft log yet.
}

// stepKey identifies one step of one execution.
type stepKey struct {
	execution uint64
	id        string
}

// ReconcileInterval is the time between two calls of [Runner.Reconcile] when the state does not
// change.
const ReconcileInterval = 250 * time.Millisecond

const (
	// driverMargin is how much earlier than its step a driver times out, so that the outcome has
	// the driver's own explanation.
	driverMargin   = 500 * time.Millisecond
	attemptTimeout = 5 * time.Second
)

// View returns the current view from which executions are built, including what only this witness's
// endpoints know.
func (r *Runner) View(v witness.View) recovery.View {
	view := v.Recovery(time.Now())
	view.StandbyLags = r.StandbyLags
	view.IsReadOnly = r.isReadOnly
	view.StorageStatus = r.StorageStatus
	view.HasSecondaries = len(r.Secondaries) > 0
	return view
}

// Reconcile is a job of the leader loop that also runs on followers. Every witness updates its
// endpoints and submits its queued aborts. The leader also runs the steps and proposes the commands
// that are due. Any other witness stops its steps, and ends drains if the quorum is lost.
func (r *Runner) Reconcile(ctx context.Context, v witness.View, propose func(entry.Command)) {
	if r.firstQuorum == nil {
		r.firstQuorum = make(chan struct{})
	}
	r.syncEndpoints(ctx, v.State)
	if v.NoQuorumFor == 0 && !r.hasHadQuorum {
		r.hasHadQuorum = true
		close(r.firstQuorum)
	}
	r.trackOpenDrains(v)
	isLeader, view := r.Node.IsLeader(), r.View(v)
	aborting := r.submitQueuedAborts(ctx, v.State)
	r.syncRunningSteps(ctx, view, isLeader && !aborting)
	if !isLeader {
		r.lastChecked = nil
		r.endDrainsWithoutLeader(ctx, v)
		return
	}
	if aborting { // Nothing may start before the abort is in the Raft log.
		return
	}
	var group panics.Group
	for _, cmd := range append(view.DueCommands(), r.postFailoverCommands(view, v.State)...) {
		group.Go(func() { propose(cmd) })
	}
	group.Wait()
}

// IsUnused reports whether [Runner.Reconcile] has nothing to do until the state changes.
func IsUnused(s *witness.State) bool {
	return len(s.Config.Endpoints) == 0 && len(s.OpenExecutions()) == 0
}

// RunChecks runs the checks of a dry run concurrently, and returns their outcomes in the same
// order.
func (r *Runner) RunChecks(ctx context.Context, checks []recovery.StepInput) []recovery.Outcome {
	var group panics.Group
	out := make([]recovery.Outcome, len(checks))
	for i, input := range checks {
		group.Go(func() { out[i] = r.runStep(ctx, input) })
	}
	group.Wait()
	return out
}

// Wait returns when all goroutines that [Runner.Reconcile] has started have ended.
func (r *Runner) Wait() { r.wg.Wait() }

// postFailoverCommands returns the commands that start the follow-up executions for clusters whose
// primary has changed outside a plan. It examines only the clusters and executions that have
// changed since the last call that found nothing to do.
func (r *Runner) postFailoverCommands(view recovery.View, s *witness.State) (out []entry.Command) {
	if len(s.Config.Endpoints) == 0 {
		return nil
	}
	if r.lastChecked == nil {
		r.lastChecked = witness.New()
	}
	names := slices.Collect(s.ChangedClusters(r.lastChecked))
	// An execution that ends early may leave a primary change that still needs its follow-up.
	for id, e := range s.Executions() {
		if e != r.lastChecked.Execution(id) {
			names = append(names, e.Clusters()...)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if cmd, ok := view.PostFailoverCommand(name); ok {
			out = append(out, cmd)
		}
	}
	if len(out) == 0 {
		r.lastChecked = s
	}
	return out
}

// syncRunningSteps cancels the steps that are no longer running or whose drain target has changed,
// and all steps if isLeader is false. On the leader, it starts a goroutine for each running step
// that needs a driver and has none yet.
func (r *Runner) syncRunningSteps(ctx context.Context, view recovery.View, isLeader bool) {
	for key, stop := range r.runningSteps {
		if !isLeader || !isStepRunning(view.State, key) || r.drainTargets[key] != drainTarget(view, key) {
			stop()
			delete(r.runningSteps, key)
			delete(r.drainTargets, key)
		}
	}
	for _, e := range view.State.OpenExecutions() {
		for _, s := range e.Steps {
			key := stepKey{e.ID, s.ID}
			needsDriver := s.State == recovery.Running && (s.Endpoint != "" || view.ChecksSecondaries(s))
			if !isLeader || !needsDriver || r.runningSteps[key] != nil {
				continue
			}
			if r.runningSteps == nil {
				r.runningSteps = map[stepKey]context.CancelFunc{}
				r.drainTargets = map[stepKey]string{}
			}
			stepCtx, stop := context.WithCancel(ctx)
			r.runningSteps[key] = stop
			r.drainTargets[key] = drainTarget(view, key)
			r.wg.Loop(stepCtx, func() {
				input := r.executeStep(stepCtx, key)
				r.endDrainIfUnwanted(ctx, input)
			})
		}
	}
}

// drainTarget returns the primary to which a step that ends a drain sends clients, or "" for any
// other step. The step is restarted when that primary changes, because it would otherwise keep
// closing the sessions of the new primary.
func drainTarget(view recovery.View, key stepKey) string {
	e := view.State.Execution(key.execution)
	if s := e.Step(key.id); s.Kind == recovery.StepDrain && s.Action == recovery.DrainEnd {
		return view.State.StepInput(e, s, 0).Primary.Member
	}
	return ""
}

func isStepRunning(state *recovery.State, key stepKey) bool {
	e := state.Execution(key.execution)
	return e != nil && e.Step(key.id) != nil && e.Step(key.id).State == recovery.Running
}

// executeStep runs one step and commits its outcome. It first verifies that this witness is still
// the leader, so that a deposed leader does not act on an outdated state. It returns the input that
// the driver was given, or the zero value if the step was not run.
func (r *Runner) executeStep(ctx context.Context, key stepKey) (input recovery.StepInput) {
	if !retryUntilSuccess(ctx, r.Node.VerifyLeader) {
		return input
	}
	view := r.View(r.Node.View())
	if !isStepRunning(view.State, key) {
		return input
	}
	e := view.State.Execution(key.execution)
	input = view.State.StepInput(e, e.Step(key.id), view.Elapsed)
	driverCtx, cancel := context.WithTimeout(ctx, input.Remaining-min(driverMargin, input.Remaining/10))
	defer cancel()
	end := recovery.EndStep{Execution: key.execution, Step: key.id, Outcome: r.runStep(driverCtx, input)}
	// Only the first EndStep counts. Once it is in the state, ctx is canceled.
	retryUntilSuccess(ctx, func(ctx context.Context) error {
		_, err := r.Node.ProposeLocal(ctx, end)
		return err
	})
	return input
}

// retryUntilSuccess calls f, with a timeout for each attempt, until it succeeds or ctx is done. It
// reports whether f succeeded.
func retryUntilSuccess(ctx context.Context, f func(context.Context) error) bool {
	for ctx.Err() == nil {
		attemptCtx, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := f(attemptCtx)
		cancel()
		if err == nil {
			return true
		}
		select {
		case <-ctx.Done():
		case <-time.After(ReconcileInterval):
		}
	}
	return false
}
