package leader

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// Executor performs power actions on real fence devices.
type Executor interface {
	// Execute performs one action and returns its result within the deadline of ctx. If it cannot
	// confirm the outcome, it returns cluster.OutcomeUnknown.
	//
	// If begin is not nil, Execute must not send a command to a device before begin has returned
	// nil. It may call begin more than once, and concurrently.
	Execute(ctx context.Context, s *witness.State, a *cluster.Action, begin func() error) cluster.ActionResult
}

// Loop proposes the leader's decisions, and executes the power actions of this witness. Set the
// exported fields before calling Run.
type Loop struct {
	Node     witness.Node
	Executor Executor
	Jobs     []Job // Jobs run in addition to those of witness.Jobs.
	Log      *slog.Logger

	core Core
	done chan string // done receives the IDs of the actions whose goroutines have ended.
	wg   panics.Jobs
}

const (
	// dormantInterval is the longest wait where only a change of the state can bring new work.
	dormantInterval = 10 * time.Second
	// idleInterval is the time between two passes of a leader without pending work.
	idleInterval   = 250 * time.Millisecond
	proposeTimeout = 5 * time.Second
	retryPause     = 300 * time.Millisecond
)

// Run runs the loop until ctx is canceled, and returns after all jobs and actions that it started
// have ended. Each iteration proposes decisions if this witness is the leader, starts this
// witness's pending actions, and waits for a state change, a finished action or a timer. The loop
// and the jobs are restarted after a panic.
func (l *Loop) Run(ctx context.Context) error {
	l.core = Core{Name: l.Node.Name(), SinceRenewal: l.Node.SinceRenewal, LastRenewal: l.Node.LastRenewal}
	l.core.Isolate = func(part func()) { _ = panics.Catch(part) }
	l.done = make(chan string, maxActions+extraRequestedActions)
	defer l.wg.Wait()
	l.startJobs(ctx)
	return panics.Restart(ctx, func() error {
		for ctx.Err() == nil {
			changed := l.Node.Changed()
			wait := dormantInterval
			if l.Node.IsLeader() {
				l.runDecisionPass(ctx)
				wait = timeUntilNextPass(l.Node.State())
			}
			l.startActions(ctx)
			select {
			case <-ctx.Done():
			case <-changed:
			case <-tick.After(wait):
			case id := <-l.done:
				l.core.ReleaseAction(id)
			}
			for len(l.done) > 0 {
				l.core.ReleaseAction(<-l.done)
			}
		}
		return nil
	})
}

// timeUntilNextPass returns how long the leader waits if the state does not change.
func timeUntilNextPass(s *witness.State) time.Duration {
	switch {
	case s.HasPendingWork(): // A decision can become due merely because time passes.
		return busyInterval
	case len(s.Config.Clusters) > 0: // A lease renewal can become late.
		return idleInterval
	}
	return dormantInterval
}

// runDecisionPass proposes rounds of commands until there is nothing more to decide. The commands
// of one round are proposed concurrently. New actions start after each round, so that they do not
// wait for the rest of the pass.
func (l *Loop) runDecisionPass(ctx context.Context) {
	round := l.core.NextRound(l.Node.View(), Round{})
	for len(round.Commands) > 0 {
		var proposals panics.Group
		var accepted atomic.Bool
		for _, cmd := range round.Commands {
			proposals.Go(func() {
				if l.proposeAsLeader(ctx, "clusters", cmd) {
					accepted.Store(true)
				}
			})
		}
		proposals.Wait()
		round.Accepted = accepted.Load()
		l.startActions(ctx)
		round = l.core.NextRound(l.Node.View(), round)
	}
}

// proposeAsLeader commits cmd if this witness is the leader, and reports whether it succeeded. It
// never forwards the command to another leader. Unexpected errors are logged, with about as their
// subject.
func (l *Loop) proposeAsLeader(ctx context.Context, about string, cmd entry.Command) bool {
	proposeCtx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := l.Node.ProposeLocal(proposeCtx, cmd)
	if err == nil {
		return true
	}
	isExpected := ctx.Err() != nil || entry.ErrorCode(err) == entry.CodeConflict || errors.Is(err, entry.ErrNoQuorum)
	if isExpected {
		return false
	}
	if decisionCmd, ok := cmd.(cluster.DecisionCmd); ok {
		if code := entry.ErrorCode(err); code == entry.CodeRefused || code == entry.CodeInvalid {
			l.Log.Warn("the final safety check rejected a planned step, so the step was not taken. "+
				"The witnesses will evaluate the cluster again automatically",
				"cluster", decisionCmd.Decision.Cluster,
				"step_planned_by_rule", decisionCmd.Decision.Rule, "err", err)
			return false
		}
		about = decisionCmd.Decision.Cluster + " " + decisionCmd.Decision.Rule
	}
	l.Log.Warn("a write to the Raft log failed or is unconfirmed. It will be retried if it is still needed. "+
		"If this warning keeps appearing, run `witnessctl doctor`",
		"about", about,
		"command", witness.CommandName(cmd), "err", err)
	return false
}

// startActions claims the pending actions of this witness, and executes each in its own goroutine.
// Each goroutine finally sends the action's ID to l.done, so that Run releases the claim.
func (l *Loop) startActions(ctx context.Context) {
	for _, a := range l.core.ClaimActions(l.Node.State(), l.Node.IsLeader()) {
		l.wg.Go(func() {
			executed := false
			_ = panics.Catch(func() { executed = l.executeAction(ctx, a) })
			if !executed {
				// Without this pause, a leader that has no quorum would retry in a busy loop.
				retry.Sleep(ctx, retryPause)
			}
			l.done <- a.ID
		})
	}
}

// executeAction performs a power action and commits its result. It returns true if the action was
// executed, or was found to be finished or obsolete. It returns false if this witness could not
// start the action, in which case no result is recorded.
//
// No device is used until this witness has verified its right to act, and has then found the action
// still pending and needed. Otherwise a deposed or isolated witness could power off a host that has
// become the primary in the meantime.
func (l *Loop) executeAction(ctx context.Context, action *cluster.Action) bool {
	actionCtx, cancel := context.WithTimeout(ctx, l.actionTimeLimit(action))
	defer cancel()
	err := l.verifyRightToExecute(actionCtx, action)
	if err == nil && action.Kind != cluster.ActionFenceOff {
		// Unfencing must also end within the time that remains since it was decided.
		began := time.Now()
		var remaining time.Duration
		if remaining, err = l.remainingPowerOnTime(actionCtx, action); err == nil && remaining <= 0 {
			return false // Another witness has taken over the action, or will do so.
		}
		actionCtx, cancel = context.WithDeadline(actionCtx, began.Add(remaining))
		defer cancel()
	}
	if err != nil {
		l.Log.Warn("cannot start the power action",
			"action", action.ID, "kind", action.Kind, "host", action.Host, "err", err)
		return false
	}
	state := l.Node.State()
	if execute, instead := l.core.AdmitAction(state, action); !execute {
		if instead != nil {
			if request := state.Request(action.Request); request != nil && request.Started {
				// An earlier executor may already have sent the command. It may be back too, and
				// knows more about the outcome, so give it time to report first.
				retry.Sleep(ctx, proposeTimeout)
			}
			l.reportResult(ctx, *instead)
		}
		return true
	}
	l.Log.Info("starting a power action",
		"action", action.ID, "kind", action.Kind, "host", action.Host, "cluster", action.Cluster)
	l.wg.Go(func() { l.stopWhenNotPending(actionCtx, action.ID, cancel) })
	// The executor calls begin just before its first command to a device. A cancelable action, for
	// which no device has received a command yet, first commits its start. An automatic action (one
	// without a request) is checked once more. If begin fails, it sets err and cancels actionCtx.
	var begin func() error
	isCancelable := state.Action(action.ID).Cancelable
	if isCancelable || action.Request == 0 {
		begin = sync.OnceValue(func() error {
			if isCancelable {
				err = l.commitActionStart(actionCtx, action)
			} else if execute, _ := l.core.AdmitAction(l.Node.State(), action); !execute {
				// A device can take seconds to answer, and the host may have stepped down since.
				err = errors.New("the action is no longer needed")
			}
			if err != nil {
				cancel()
			}
			return err
		})
	}
	var result cluster.ActionResult
	failure := panics.Catch(func() { result = l.Executor.Execute(actionCtx, state, action, begin) })
	if failure != nil {
		// The device may or may not have received the command.
		result = cluster.ActionResult{Outcome: cluster.OutcomeUnknown, Reason: failure.Error()}
	}
	// The begin function has failed, so there is no result to record. The request was canceled, or
	// the action starts again when there is a quorum.
	if err != nil {
		l.Log.Info("the power action stopped before any command was sent to a device",
			"action", action.ID, "kind", action.Kind,
			"host", action.Host, "err", err)
		return false
	}
	result.Action = action.ID
	result.Executor = l.Node.Name()
	l.reportResult(ctx, result)
	return true
}

// actionTimeLimit returns how long the execution of an action may take: maxActionDuration, or the
// action's own timeout if that is shorter.
//
// The action's timeout does not apply if its request has a deadline. Such a request either expires
// before it starts, or runs until its outcome is confirmed. Stopping in between would leave the
// requester without a definite result, and would leave a host powered off during a reboot.
func (l *Loop) actionTimeLimit(action *cluster.Action) time.Duration {
	request := l.Node.State().Request(action.Request)
	hasDeadline := request != nil && request.Deadline != 0
	if action.Timeout > 0 && !hasDeadline {
		return min(maxActionDuration, action.Timeout)
	}
	return maxActionDuration
}

// stopWhenNotPending calls stop as soon as the action has an outcome or ctx ends. The outcome can
// come from another witness, such as the previous leader. This witness must then stop using the
// devices, because a power-on may follow at once, and a continuing power-off would undo it.
func (l *Loop) stopWhenNotPending(ctx context.Context, id string, stop func()) {
	defer stop()
	for changed := l.Node.Changed(); IsPending(l.Node.State(), id); changed = l.Node.Changed() {
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// commitActionStart records in the Raft log that a device is about to receive a command for the
// action. From then on, the request cannot be canceled. The caller must not send the command if
// this returns an error, because the API could otherwise report that the request had no effect.
func (l *Loop) commitActionStart(ctx context.Context, a *cluster.Action) error {
	proposedAt := time.Now()
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := l.Node.Propose(ctx, cluster.StartAction{Action: a.ID})
	// This process was paused, so the successful response may be outdated.
	if err == nil && time.Since(proposedAt) > proposeTimeout {
		return context.DeadlineExceeded
	}
	return err
}

// remainingPowerOnTime returns how much of maxActionDuration is left for a power-on, counted from
// its decision. A power-on must neither start nor continue after that time. By then another
// executor may have completed it, and the host may have been powered off again, which a late
// power-on would undo.
//
// This witness may have been restarted or isolated, so only the cluster time of a new log entry
// shows the true age of the action. The method therefore commits a no-op, and verifies the right to
// execute again, before it computes the result.
func (l *Loop) remainingPowerOnTime(ctx context.Context, a *cluster.Action) (time.Duration, error) {
	remaining := func() time.Duration { return maxActionDuration - l.Node.State().Now.Sub(a.PlannedAt) }
	if remaining() <= 0 {
		return 0, nil
	}
	proposeCtx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	if _, err := l.Node.Propose(proposeCtx, entry.Noop{}); err != nil {
		return 0, err
	}
	err := l.verifyRightToExecute(ctx, a)
	return remaining(), err
}

// verifyRightToExecute returns nil if this witness may use a fence device for the action now. If
// the action names no executor, a quorum must confirm that this witness is still the leader. If the
// action is assigned to this witness by name, the witness must have contact with a quorum and have
// applied all committed entries. This prevents an isolated witness from acting on outdated state.
func (l *Loop) verifyRightToExecute(ctx context.Context, a *cluster.Action) error {
	if a.Executor == "" {
		return l.Node.VerifyLeader(ctx)
	}
	return l.Node.Barrier(ctx)
}

// reportResult commits the result of an action. It retries until the result is recorded, the action
// is no longer pending, or ctx ends. Retrying is safe, because only a pending action accepts a
// result.
func (l *Loop) reportResult(ctx context.Context, result cluster.ActionResult) {
	for ctx.Err() == nil {
		proposeCtx, cancel := context.WithTimeout(ctx, proposeTimeout)
		_, err := l.Node.Propose(proposeCtx, result)
		cancel()
		if err == nil || entry.ErrorCode(err) == entry.CodeConflict {
			return
		}
		l.Log.Warn("cannot record the result of a power action; retrying",
			"action", result.Action, "outcome", result.Outcome, "err", err)
		retry.Sleep(ctx, busyInterval)
		if !IsPending(l.Node.State(), result.Action) {
			return
		}
	}
}
