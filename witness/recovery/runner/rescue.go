package runner

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

// What a witness does without a leader. It only lets clients through, to wherever they went before: that is safe whatever has become
// of the cluster, since a member that holds nothing takes no writes.

const (
	leaderless = 10 * time.Second // for so long a drain waits for a new leader
	rescueMax  = 30 * time.Second
)

type abort struct {
	cmd  recovery.Abort
	who  entry.Attribution
	sent bool
}

// QueueAbort remembers an abort that no leader could be told of, and commits it when there is one. Meanwhile this witness ends the
// execution's drains. It is forgotten when this process ends.
func (r *Runner) QueueAbort(cmd recovery.Abort, who entry.Attribution) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.aborts == nil {
		r.aborts = map[uint64]abort{}
	}
	if _, has := r.aborts[cmd.Execution]; !has {
		r.aborts[cmd.Execution] = abort{cmd: cmd, who: who}
	}
}

// HasQueuedAbort says whether an abort of an execution waits here for a leader.
func (r *Runner) HasQueuedAbort(execution uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, has := r.aborts[execution]
	return has
}

// carryAborts sends the aborts that wait, and says whether there are any.
func (r *Runner) carryAborts(ctx context.Context, s *witness.State) bool {
	over := func(s *witness.State, id uint64) bool {
		return s.Execution(id) == nil || s.Execution(id).State != recovery.Running
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, a := range r.aborts {
		if over(s, id) {
			delete(r.aborts, id)
		} else if !a.sent {
			a.sent = true
			r.aborts[id] = a
			r.wg.Loop(ctx, func() {
				retry(entry.WithAttribution(ctx, &a.who), func(ctx context.Context) (err error) {
					if !over(r.Node.State(), id) {
						_, err = r.Node.Propose(ctx, a.cmd)
					}
					return err
				})
			})
		}
	}
	return len(r.aborts) > 0
}

// rescue ends, once, the drains of executions that are aborted here, or whose leader has been gone for too long.
func (r *Runner) rescue(ctx context.Context, v witness.View) {
	if v.NoQuorumFor == 0 {
		r.rescued = nil
		return
	}
	for _, e := range v.State.OpenExecutions() {
		for _, s := range e.StepsToUndo(recovery.StepDrain, recovery.DrainBegin) {
			at := step{e.ID, s.ID}
			if r.rescued[at] || v.NoQuorumFor < leaderless && !r.HasQueuedAbort(e.ID) {
				continue
			}
			if r.rescued == nil {
				r.rescued = map[step]bool{}
			}
			r.rescued[at] = true
			w := v.State.StepInput(e, s, s.Started)
			r.wg.Loop(ctx, func() {
				r.letThrough(ctx, w, "the witnesses have no Raft leader, so this witness is ending a connection drain to unblock clients")
			})
		}
	}
}

// takeBack ends a drain that this witness has just begun, unless the majority still wants it. A leader that stood still after it had
// proven to be one may begin a drain after its successor has ended it, and nobody else would know.
func (r *Runner) takeBack(ctx context.Context, w recovery.StepInput) {
	if w.Step.Kind != recovery.StepDrain || w.Step.Action != recovery.DrainBegin {
		return
	}
	asking, cancel := context.WithTimeout(ctx, leaderless)
	defer cancel()
	if wanted := retry(asking, r.Node.Barrier) && draining(r.Node.State(), w.Step.Endpoint); !wanted && ctx.Err() == nil {
		r.letThrough(ctx, w, "ending a connection drain to unblock clients. This witness may have started the drain too late, after the plan had moved on")
	}
}

// draining says whether the end of a drain of an endpoint is still to begin.
func draining(s *witness.State, endpoint string) bool {
	there := func(s *recovery.Step) bool { return s.Endpoint == endpoint }
	ending := func(s *recovery.Step) bool {
		return there(s) && s.Action == recovery.DrainEnd && s.State == recovery.Running
	}
	return slices.ContainsFunc(s.OpenExecutions(), func(e *recovery.Execution) bool {
		return slices.ContainsFunc(e.StepsToUndo(recovery.StepDrain, recovery.DrainBegin), there) && !slices.ContainsFunc(e.Steps, ending)
	})
}

// letThrough ends the drain that some work has begun, and redirects nothing.
func (r *Runner) letThrough(ctx context.Context, w recovery.StepInput, why string) {
	w.Step.Action, w.Primary, w.Remaining, w.IdempotencyKey = recovery.DrainEnd, recovery.MemberLocation{}, rescueMax, w.IdempotencyKey+"-rescue"
	ctx, cancel := context.WithTimeout(ctx, rescueMax)
	defer cancel()
	o := r.do(ctx, w)
	r.Log.Warn(why, "execution", w.Execution, "endpoint", w.Step.Endpoint, "ended", o.OK, "outcome", o.Text)
}
