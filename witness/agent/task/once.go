package task

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/api"
)

const (
	// tidyTime bounds what is cleaned up after a job.
	tidyTime = time.Minute
	// margin is how long before the end of its step a job is killed at most, so that the step has the agent's own word.
	margin = 2 * time.Second
)

var errOver = errors.New("its step is over")

// once does a step unless the journal has it, and returns how it ended.
func (w *Worker) once(ctx context.Context, work api.Task) api.TaskOutcome {
	name := jobMove
	if work.Step.Kind == api.StepHook {
		name = work.Step.Command
	}
	j, known := w.jobs[name]
	ctx, cancel := context.WithTimeout(ctx, work.TimeLeft()-min(margin, work.TimeLeft()/10))
	defer cancel()
	if j.tidy != nil { // that of an aborted execution may still be cleaning up
		w.turns[name].Lock()
		defer w.turns[name].Unlock()
	}
	r, err := w.journal.read(work.Key)
	switch {
	case err != nil:
		return w.failed("%s was not run, since its journal cannot be read: %v", name, err)
	case r != nil && r.Outcome != nil:
		return *r.Outcome
	case r != nil:
		return w.interrupted(name)
	case !known:
		return w.failed("its agent has no %s, only %s: add that to the task %s in its agent.yaml", name, textutil.Some(textutil.SortedKeys(w.jobs), 10), w.Cluster)
	case ctx.Err() != nil:
		return w.failed("%s was not run: no time was left for it", name)
	}
	r = &record{Key: work.Key, Job: name, Began: time.Now()}
	if err := w.journal.write(r); err != nil {
		return w.failed("%s was not run, since its journal cannot be written: %v", name, err)
	}
	w.log.Info("a step begins", "job", name, "execution", work.Execution, "step", work.Step.ID)
	out, err := j.do(hook.With(ctx, w.scope(work)), work)
	if p, ok := errors.AsType[secretive](err); ok {
		w.log.Warn("a command has failed", "job", name, "err", p.Private())
	}
	switch {
	case err == nil:
		out.OK = true
	case ctx.Err() == nil:
		out.Text = w.failed("%v", err).Text
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		out.Text = w.failed("%s was killed at its time limit, after %s: see what it has done so far, and give the step a longer timeout", name, textutil.Span(time.Since(r.Began))).Text
	case errors.Is(context.Cause(ctx), errOver):
		out.Text = w.failed("%s was killed, since %v", name, errOver).Text
	default:
		out.Text = w.interrupted(name).Text
	}
	return w.finish(r, out)
}

// finish cleans up after a job, and writes down how it ended.
func (w *Worker) finish(r *record, out api.TaskOutcome) api.TaskOutcome {
	if tidy := w.jobs[r.Job].tidy; tidy != nil {
		ctx, cancel := context.WithTimeout(context.Background(), tidyTime)
		defer cancel()
		if err := tidy(ctx); err != nil {
			out.OK, out.Text = false, out.Text+"; but "+err.Error()
		}
	}
	r.Outcome = &out
	if err := w.journal.write(r); err != nil {
		w.log.Warn("the journal cannot be written", "err", err)
	}
	w.log.Info("a step has ended", "job", r.Job, "key", r.Key, "ok", out.OK, "text", out.Text)
	return out
}

// bury ends what an agent that was killed has left: nobody watches its time limit any more.
func (w *Worker) bury() {
	for _, r := range w.journal.unfinished() {
		if group := w.journal.orphan(r.Key); group != 0 && syscall.Kill(-group, syscall.SIGKILL) == nil {
			ctx, cancel := context.WithTimeout(context.Background(), tidyTime)
			_ = hook.Gone(ctx, group)
			cancel()
		}
		_ = w.journal.note(r.Key, 0)
		w.finish(r, w.interrupted(r.Job))
	}
}

func (w *Worker) interrupted(name string) api.TaskOutcome {
	return w.failed("%s was interrupted, since its agent has ended. It is not run again: see how far it came, then start a new execution", name)
}

func (w *Worker) failed(format string, args ...any) api.TaskOutcome {
	return api.TaskOutcome{Text: "on " + w.Host + ", " + fmt.Sprintf(format, args...)}
}

// scope is the environment of what runs for a step. docs/tasks.md lists it.
func (w *Worker) scope(work api.Task) hook.Scope {
	s := hook.Scope{
		Holder: driver.Holder{Member: work.Holder.Member, Epoch: work.Epoch, Address: work.Holder.Address, Port: work.Holder.Port},
		Watch:  func(_ context.Context, group int) error { return w.journal.note(work.Key, group) },
		More: []string{
			"QUORATE_KEY=" + work.Key, fmt.Sprint("QUORATE_EXECUTION=", work.Execution), "QUORATE_PLAN=" + work.Plan, "QUORATE_MODE=" + work.Mode,
			"QUORATE_STEP=" + work.Step.ID, "QUORATE_CLUSTER=" + w.Cluster, "QUORATE_HOST=" + w.Host, "QUORATE_HOLDER_SITE=" + work.Holder.Site,
		},
	}
	for _, m := range work.Members {
		if m.Host == w.Host {
			s.Member = m.Member
		}
	}
	return s
}
