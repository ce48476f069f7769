package runner

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

// This file has what a witness does without a Raft leader. A drain makes a pooler or load balancer
// block clients during a recovery plan. Without a leader, a witness only ends drains, and lets
// clients go where they went before. That is safe whatever has happened to the cluster, because a
// member that is not the primary accepts no writes.

const (
	leaderWaitTimeout = 10 * time.Second // leaderWaitTimeout is how long a drain waits for a new leader.
	endDrainTimeout   = 30 * time.Second
)

// queuedAbort is an abort of an execution that is not in the Raft log yet.
type queuedAbort struct {
	cmd         recovery.Abort
	attribution entry.Attribution
	// A goroutine is proposing the abort.
	sent bool
}

// QueueAbort remembers an abort that could not be sent to a leader, and commits it once there is
// one. Meanwhile this witness ends the execution's drains. The abort is lost when this process
// exits.
func (r *Runner) QueueAbort(cmd recovery.Abort, who entry.Attribution) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.aborts == nil {
		r.aborts = map[uint64]queuedAbort{}
	}
	if _, has := r.aborts[cmd.Execution]; !has {
		r.aborts[cmd.Execution] = queuedAbort{cmd: cmd, attribution: who}
	}
}

// HasQueuedAbort reports whether an abort of an execution is waiting on this witness for a leader.
func (r *Runner) HasQueuedAbort(execution uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, has := r.aborts[execution]
	return has
}

// submitQueuedAborts starts one goroutine for each queued abort, which proposes it until that
// succeeds. It drops the aborts of executions that are no longer running, and reports whether any
// aborts remain.
func (r *Runner) submitQueuedAborts(ctx context.Context, s *witness.State) bool {
	hasEnded := func(s *witness.State, id uint64) bool {
		return s.Execution(id) == nil || s.Execution(id).State != recovery.Running
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, a := range r.aborts {
		if hasEnded(s, id) {
			delete(r.aborts, id)
		} else if !a.sent {
			a.sent = true
			r.aborts[id] = a
			r.wg.Loop(ctx, func() {
				retryUntilSuccess(entry.WithAttribution(ctx, &a.attribution), func(ctx context.Context) (err error) {
					if !hasEnded(r.Node.State(), id) {
						_, err = r.Node.Propose(ctx, a.cmd)
					}
					return err
				})
			})
		}
	}
	return len(r.aborts) > 0
}

// openDrain is a drain that is open in this witness's state.
type openDrain struct {
	firstSeen time.Time
	// This witness has ended the drain since it last had a quorum.
	isEnded bool
}

// trackOpenDrains records when this witness first saw each open drain, and forgets all others.
func (r *Runner) trackOpenDrains(v witness.View) {
	drains := map[stepKey]*openDrain{}
	for _, e := range v.State.OpenExecutions() {
		for _, s := range e.StepsToUndo(recovery.StepDrain, recovery.DrainBegin) {
			key := stepKey{e.ID, s.ID}
			drains[key] = cmp.Or(r.openDrains[key], &openDrain{firstSeen: time.Now()})
			if v.NoQuorumFor == 0 {
				drains[key].isEnded = false
			}
		}
	}
	r.openDrains = drains
}

// endDrainsWithoutLeader ends the drains of executions while this witness has no quorum, so that
// clients do not stay blocked. It waits for leaderWaitTimeout first, unless the execution was
// aborted on this witness. Each drain is ended once for each loss of the quorum.
func (r *Runner) endDrainsWithoutLeader(ctx context.Context, v witness.View) {
	if v.NoQuorumFor == 0 {
		return
	}
	for key, drain := range r.openDrains {
		// A witness that replays its log or catches up has had no quorum for a long time, and passes
		// briefly through states with drains that ended long ago. Ending those again would undo a
		// newer drain, or an operator's own pause.
		waited := min(v.NoQuorumFor, time.Since(drain.firstSeen))
		mayWaitForLeader := waited < leaderWaitTimeout && !r.HasQueuedAbort(key.execution)
		if drain.isEnded || mayWaitForLeader {
			continue
		}
		drain.isEnded = true
		e := v.State.Execution(key.execution)
		s := e.Step(key.id)
		input := v.State.StepInput(e, s, s.Started)
		r.wg.Loop(ctx, func() {
			r.endDrain(ctx, input, "resuming the client traffic that a recovery plan has paused. The plan "+
				"cannot continue while the witnesses have no Raft leader")
		})
	}
}

// endDrainIfUnwanted ends a drain that this witness has just begun, unless the latest committed
// state still wants it. A leader that was paused after it verified its leadership may begin a drain
// after its successor has ended it. No other witness would know, and clients would stay blocked.
func (r *Runner) endDrainIfUnwanted(ctx context.Context, input recovery.StepInput) {
	if input.Step.Kind != recovery.StepDrain || input.Step.Action != recovery.DrainBegin {
		return
	}
	barrierCtx, cancel := context.WithTimeout(ctx, leaderWaitTimeout)
	defer cancel()
	isUpToDate := retryUntilSuccess(barrierCtx, r.Node.Barrier)
	isWanted := isUpToDate && isDrainWanted(r.Node.State(), input.Step.Endpoint)
	if !isWanted && ctx.Err() == nil {
		reason := "The plan no longer needs the pause"
		if !isUpToDate {
			reason = "This is a precaution, because the Raft leader did not confirm that the pause is still needed"
		}
		r.endDrain(ctx, input, "resuming the client traffic that a recovery plan has paused. "+reason)
	}
}

// isDrainWanted reports whether an open execution has begun a drain of the endpoint and has not
// started to end it.
func isDrainWanted(s *witness.State, endpoint string) bool {
	isOnEndpoint := func(s *recovery.Step) bool { return s.Endpoint == endpoint }
	isEndingDrain := func(s *recovery.Step) bool {
		return isOnEndpoint(s) && s.Action == recovery.DrainEnd && s.State == recovery.Running
	}
	return slices.ContainsFunc(s.OpenExecutions(), func(e *recovery.Execution) bool {
		activeDrains := e.StepsToUndo(recovery.StepDrain, recovery.DrainBegin)
		return slices.ContainsFunc(activeDrains, isOnEndpoint) && !slices.ContainsFunc(e.Steps, isEndingDrain)
	})
}

// endDrain ends the drain that the step in input has begun, and logs the outcome. It names no
// primary, so the endpoint does not redirect clients.
func (r *Runner) endDrain(ctx context.Context, input recovery.StepInput, logMessage string) {
	input.Step.Action = recovery.DrainEnd
	input.Primary = recovery.MemberLocation{}
	input.Remaining = endDrainTimeout
	input.IdempotencyKey += "-rescue"
	ctx, cancel := context.WithTimeout(ctx, endDrainTimeout)
	defer cancel()
	outcome := r.runStep(ctx, input)
	r.Log.Warn(logMessage, "execution", input.Execution, "endpoint", input.Step.Endpoint, "resumed", outcome.OK,
		"outcome", outcome.Text)
}
