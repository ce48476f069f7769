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
	// cleanupTimeout limits how long the cleanup after a job may take.
	cleanupTimeout = time.Minute
	// reportMargin is the longest time by which a job is killed before its step times out. It lets
	// the agent report its own outcome before the witnesses end the step.
	reportMargin = 2 * time.Second
)

var errStepEnded = errors.New("the recovery plan step has already ended or was canceled")

// runStepOnce runs the job for a recovery plan step and returns its outcome. A step never runs
// twice. If the journal already has the step, the function returns the recorded outcome, or reports
// the step as interrupted if there is none.
func (w *Worker) runStepOnce(ctx context.Context, task api.Task) api.TaskOutcome {
	// A step that is neither a hook nor a network step is a move of Pacemaker resources.
	name := jobMove
	switch task.Step.Kind {
	case api.StepHook:
		name = task.Step.Command
	case api.StepNetwork:
		name = jobNetwork
	}
	stepJob, known := w.jobs[name]
	ctx, cancel := context.WithTimeout(ctx, task.TimeLeft()-min(reportMargin, task.TimeLeft()/10))
	defer cancel()
	// The same job of an aborted execution may still be cleaning up, so wait for it.
	if stepJob.cleanUp != nil {
		w.jobLocks[name].Lock()
		defer w.jobLocks[name].Unlock()
	}
	rec, err := w.journal.readRecord(task.Key)
	switch {
	case err != nil:
		return w.failedOutcome("task %s was not run. The agent cannot read its task journal, which shows whether "+
			"the task has already run. Cause: %v", name, err)
	case rec != nil && rec.Outcome != nil:
		return *rec.Outcome
	case rec != nil:
		return w.interruptedOutcome(name)
	case !known && name == jobNetwork:
		return w.failedOutcome("network drills are not allowed on this host. To allow them, add `network_drills: "+
			"true` to the `tasks` entry for the cluster %s in agent.yaml", w.Cluster)
	case !known && len(w.jobs) == 0:
		return w.failedOutcome("the agent has no command %s. "+
			"Add the command to the `tasks` entry for the cluster %s in agent.yaml", name, w.Cluster)
	case !known:
		return w.failedOutcome("the agent has no command %s. The available commands are %s. In agent.yaml, add the "+
			"missing command to the `tasks` entry for the cluster %s",
			name, textutil.JoinFirst(textutil.SortedKeys(w.jobs), 10), w.Cluster)
	case ctx.Err() != nil:
		return w.failedOutcome("task %s was not run, because the step's timeout had already expired", name)
	}
	rec = &record{Key: task.Key, Job: name, Started: time.Now()}
	if err := w.journal.writeRecord(rec); err != nil {
		return w.failedOutcome("task %s was not run. The agent cannot write its task journal, which it needs to "+
			"avoid running a task twice. Cause: %v", name, err)
	}
	w.log.Info("starting a recovery plan step", "job", name, "execution", task.Execution, "step", task.Step.ID)
	outcome, err := stepJob.run(hook.WithScope(ctx, w.buildHookScope(task)), task)
	// This cause may contain secrets, so it is logged here and is not part of the outcome.
	if p, ok := errors.AsType[errorWithPrivateCause](err); ok {
		w.log.Warn("the command of a recovery plan step failed", "job", name, "err", p.PrivateCause())
	}
	switch {
	case err == nil:
		outcome.OK = true
	case ctx.Err() == nil:
		outcome.Text = w.failedOutcome("%v", err).Text
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		outcome.Text = w.failedOutcome("task %s timed out and was killed after %s. Check what the task has already "+
			"changed, and increase the step's timeout", name, textutil.FormatAge(time.Since(rec.Started))).Text
	case errors.Is(context.Cause(ctx), errStepEnded):
		outcome.Text = w.failedOutcome("task %s was killed, because its plan step was canceled or has "+
			"already ended", name).Text
	default:
		outcome.Text = w.interruptedOutcome(name).Text
	}
	return w.finishStep(rec, outcome)
}

// finishStep runs the cleanup of a step's job, writes the outcome to the journal, and returns that
// outcome. A failed cleanup makes the step fail.
func (w *Worker) finishStep(rec *record, outcome api.TaskOutcome) api.TaskOutcome {
	if cleanUp := w.jobs[rec.Job].cleanUp; cleanUp != nil {
		ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
		defer cancel()
		if err := cleanUp(ctx); err != nil {
			if outcome.OK {
				outcome.Text = w.failedOutcome("the task succeeded, but its cleanup failed: %v. Task result: %s",
					err, outcome.Text).Text
			} else {
				outcome.Text += ". The cleanup failed too: " + err.Error()
			}
			outcome.OK = false
		}
	}
	rec.Outcome = &outcome
	if err := w.journal.writeRecord(rec); err != nil {
		w.log.Warn("cannot save the result of a recovery plan step in the agent's task journal", "err", err)
	}
	w.log.Info("finished a recovery plan step", "job", rec.Job, "key", rec.Key, "ok", outcome.OK, "text", outcome.Text)
	return outcome
}

// finishInterruptedSteps ends the steps that a killed agent left unfinished. It kills their
// commands, because nothing enforces their timeouts anymore. It then cleans up and records each
// step as interrupted.
func (w *Worker) finishInterruptedSteps() {
	for _, r := range w.journal.pruneAndListUnfinished() {
		if group := w.journal.findOrphanedGroup(r.Key); group != 0 && syscall.Kill(-group, syscall.SIGKILL) == nil {
			ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
			_ = hook.WaitForGroupExit(ctx, group)
			cancel()
		}
		_ = w.journal.recordProcessGroup(r.Key, 0)
		w.finishStep(r, w.interruptedOutcome(r.Job))
	}
}

// interruptedOutcome returns the outcome of a job that was running when the agent stopped.
func (w *Worker) interruptedOutcome(name string) api.TaskOutcome {
	return w.failedOutcome("task %s was interrupted, because the agent stopped. It will not be retried. "+
		"Check what the task has already changed, then run the recovery plan again", name)
}

// failedOutcome returns a failed outcome whose text starts with the name of this host.
func (w *Worker) failedOutcome(format string, args ...any) api.TaskOutcome {
	return api.TaskOutcome{Text: "on " + w.Host + ", " + fmt.Sprintf(format, args...)}
}

// buildHookScope returns the environment for the commands of a step. The scope also records the
// process group of each command in the journal. docs/guides/agent-tasks.md lists the main
// variables.
func (w *Worker) buildHookScope(task api.Task) hook.Scope {
	s := hook.Scope{
		Holder: driver.Holder{
			Member:  task.Primary.Member,
			Epoch:   task.Epoch,
			Address: task.Primary.Address,
			Port:    task.Primary.Port,
		},
		Watch: func(_ context.Context, group int) error { return w.journal.recordProcessGroup(task.Key, group) },
		More: []string{
			"QUORATE_KEY=" + task.Key,
			fmt.Sprint("QUORATE_EXECUTION=", task.Execution),
			"QUORATE_PLAN=" + task.Plan,
			"QUORATE_MODE=" + task.Mode,
			"QUORATE_STEP=" + task.Step.ID,
			"QUORATE_CLUSTER=" + w.Cluster,
			"QUORATE_HOST=" + w.Host,
			"QUORATE_PRIMARY_SITE=" + task.Primary.Site,
		},
	}
	for _, m := range task.Members {
		if m.Host == w.Host {
			s.Member = m.Member
		}
	}
	return s
}
