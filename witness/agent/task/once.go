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

var errOver = errors.New("the recovery plan step has already ended or was canceled")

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
		return w.failed("%s was not run, because the agent cannot read its task journal: %v", name, err)
	case r != nil && r.Outcome != nil:
		return *r.Outcome
	case r != nil:
		return w.interrupted(name)
	case !known:
		return w.failed("the agent has no command %s. It has only %s. "+
			"Add the missing command to the `tasks` entry for the cluster %s in agent.yaml", name, textutil.JoinFirst(textutil.SortedKeys(w.jobs), 10), w.Cluster)
	case ctx.Err() != nil:
		return w.failed("%s was not run, because the step's timeout had already expired", name)
	}
	r = &record{Key: work.Key, Job: name, Started: time.Now()}
	if err := w.journal.write(r); err != nil {
		return w.failed("%s was not run, because the agent cannot write its task journal: %v", name, err)
	}
	w.log.Info("starting a recovery plan step", "job", name, "execution", work.Execution, "step", work.Step.ID)
	out, err := j.do(hook.WithScope(ctx, w.scope(work)), work)
	if p, ok := errors.AsType[secretive](err); ok {
		w.log.Warn("the command of a recovery plan step failed", "job", name, "err", p.PrivateCause())
	}
	switch {
	case err == nil:
		out.OK = true
	case ctx.Err() == nil:
		out.Text = w.failed("%v", err).Text
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		out.Text = w.failed("%s timed out and was killed after %s. Check what the command has already changed, "+
			"and increase the step's timeout", name, textutil.FormatAge(time.Since(r.Started))).Text
	case errors.Is(context.Cause(ctx), errOver):
		out.Text = w.failed("%s was killed, because %v", name, errOver).Text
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
			out.OK, out.Text = false, out.Text+". The cleanup failed: "+err.Error()
		}
	}
	r.Outcome = &out
	if err := w.journal.write(r); err != nil {
		w.log.Warn("cannot save the result of a recovery plan step in the agent's task journal", "err", err)
	}
	w.log.Info("finished a recovery plan step", "job", r.Job, "key", r.Key, "ok", out.OK, "text", out.Text)
	return out
}

// bury ends what an agent that was killed has left: nobody watches its time limit any more.
func (w *Worker) bury() {
	for _, r := range w.journal.unfinished() {
		if group := w.journal.orphan(r.Key); group != 0 && syscall.Kill(-group, syscall.SIGKILL) == nil {
			ctx, cancel := context.WithTimeout(context.Background(), tidyTime)
			_ = hook.WaitForGroupExit(ctx, group)
			cancel()
		}
		_ = w.journal.note(r.Key, 0)
		w.finish(r, w.interrupted(r.Job))
	}
}

func (w *Worker) interrupted(name string) api.TaskOutcome {
	return w.failed("%s was interrupted, because the agent stopped. It will not be retried. "+
		"Check what the command has already changed, then start a new execution of the recovery plan", name)
}

func (w *Worker) failed(format string, args ...any) api.TaskOutcome {
	return api.TaskOutcome{Text: "on " + w.Host + ", " + fmt.Sprintf(format, args...)}
}

// scope is the environment of what runs for a step. docs/guides/agent-tasks.md lists the main variables.
func (w *Worker) scope(work api.Task) hook.Scope {
	s := hook.Scope{
		Holder: driver.Holder{Member: work.Primary.Member, Epoch: work.Epoch, Address: work.Primary.Address, Port: work.Primary.Port},
		Watch:  func(_ context.Context, group int) error { return w.journal.note(work.Key, group) },
		More: []string{
			"QUORATE_KEY=" + work.Key, fmt.Sprint("QUORATE_EXECUTION=", work.Execution), "QUORATE_PLAN=" + work.Plan, "QUORATE_MODE=" + work.Mode,
			"QUORATE_STEP=" + work.Step.ID, "QUORATE_CLUSTER=" + w.Cluster, "QUORATE_HOST=" + w.Host, "QUORATE_PRIMARY_SITE=" + work.Primary.Site,
		},
	}
	for _, m := range work.Members {
		if m.Host == w.Host {
			s.Member = m.Member
		}
	}
	return s
}
