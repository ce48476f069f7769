package task

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
)

const (
	// HedgeDelay is the value for [client.Options] in a worker's client. After this delay, the
	// agent sends the same request to the next witness too, until it waits at all of them. A
	// witness that hangs therefore delays no task.
	HedgeDelay = 300 * time.Millisecond
	// longPollTimeout is how long a witness is asked to wait for a change before it responds.
	longPollTimeout = 15 * time.Second
	// retryDelay is the time between a failed API call and the next attempt.
	retryDelay = 300 * time.Millisecond
)

// Worker runs the recovery plan steps that are assigned to one host for one cluster.
type Worker struct {
	*Config
	witnesses *client.Client
	journal   *journal
	jobs      map[string]job
	// jobLocks keeps two runs of a job with a cleanup from overlapping.
	jobLocks map[string]*sync.Mutex
	log      *slog.Logger
}

// Open returns a worker for a configuration that [ValidateConfigs] has accepted. It locks the
// cluster's journal in stateDir, and returns an error if another agent holds that lock.
func Open(c *Config, stateDir string, witnesses *client.Client, log *slog.Logger) (*Worker, error) {
	j, err := openJournal(filepath.Join(stateDir, "tasks", c.Cluster))
	w := &Worker{
		Config:    c,
		witnesses: witnesses,
		journal:   j,
		jobs:      c.buildJobs(),
		jobLocks:  map[string]*sync.Mutex{},
		log:       log.With("cluster", c.Cluster),
	}
	for name := range w.jobs {
		w.jobLocks[name] = &sync.Mutex{}
	}
	return w, err
}

// Run fetches and runs tasks until ctx ends. Jobs that are still running then are killed and
// reported as interrupted.
func (w *Worker) Run(ctx context.Context) {
	defer w.journal.close()
	w.finishInterruptedSteps()
	var wg sync.WaitGroup
	defer wg.Wait()
	if w.PgBackRest != nil {
		wg.Go(func() { w.reportBackups(ctx, w.PgBackRest.Report) })
	} else if w.Barman != nil {
		wg.Go(func() { w.reportBackups(ctx, w.Barman.Report) })
	}

	running := map[string]context.CancelCauseFunc{}
	lastLogged := "" // Only changes between "listening" and "trouble" are logged.
	for ctx.Err() == nil {
		// Only a consistent read may start or kill a job, because a single witness may be out of
		// date.
		index, tasks, err := w.fetchTasks(ctx, "consistent=true", 0)
		if err == nil {
			w.reconcileTasks(ctx, tasks, running, &wg)
			if lastLogged != "listening" {
				lastLogged = "listening"
				w.log.Info("listening for tasks from recovery plans", "host", w.Host)
			}
			// This long poll only waits for a change. The next consistent read fetches the tasks.
			_, _, err = w.fetchTasks(ctx, fmt.Sprintf("index=%d&wait=%s", index, longPollTimeout), longPollTimeout)
		}
		if err != nil && ctx.Err() == nil {
			if lastLogged != "trouble" {
				w.log.Warn("cannot get the recovery plan tasks for this host from the witnesses. "+
					"The agent keeps trying", "err", err)
			}
			lastLogged = "trouble"
			delay := retryDelay
			if client.IsFinal(err) || client.AllErrorsMatch(err, client.IsAuthError) {
				delay = 10 * retryDelay
			}
			retry.Sleep(ctx, delay)
		}
	}
}

// reconcileTasks cancels the running tasks that the witnesses no longer list, and starts the new
// ones in wg. running holds the cancel function of each started task, by the task's key.
func (w *Worker) reconcileTasks(
	ctx context.Context, tasks []api.Task, running map[string]context.CancelCauseFunc, wg *sync.WaitGroup,
) {
	for key, cancel := range running {
		if !slices.ContainsFunc(tasks, func(task api.Task) bool { return task.Key == key }) {
			cancel(errStepEnded)
			delete(running, key)
		}
	}
	for _, task := range tasks {
		if running[task.Key] != nil {
			continue
		}
		taskCtx, cancel := context.WithCancelCause(ctx)
		running[task.Key] = cancel
		wg.Go(func() {
			outcome := w.runStepOnce(taskCtx, task)
			w.reportOutcome(taskCtx, task, outcome)
		})
	}
}

// fetchTasks returns this host's tasks and the Raft log index of the response. query holds
// additional URL parameters, and wait is how long the witness may delay its response.
func (w *Worker) fetchTasks(
	ctx context.Context, query string, wait time.Duration,
) (index uint64, tasks []api.Task, err error) {
	raw, err := w.witnesses.DoHedged(ctx, http.MethodGet, "/v1/clusters/"+w.Cluster+"/tasks?host="+w.Host+"&"+query,
		nil, wait)
	var body struct {
		Index uint64
		Tasks []api.Task
	}
	if err == nil {
		err = json.Unmarshal(raw, &body)
	}
	return body.Index, body.Tasks, err
}

// reportOutcome sends the outcome of a step to the witnesses. It retries until they accept or
// reject the outcome, or the step has ended. An agent that is shutting down tries only once,
// because the next agent finds the outcome in the journal.
func (w *Worker) reportOutcome(ctx context.Context, task api.Task, outcome api.TaskOutcome) {
	outcome.Host = w.Host
	outcome.Text = textutil.Truncate(outcome.Text, api.MaxTaskText)
	outcome.Findings = slices.Clone(outcome.Findings)
	for i, f := range outcome.Findings {
		outcome.Findings[i].Inputs = textutil.TruncateName(f.Inputs)
		outcome.Findings[i].Text = textutil.Truncate(f.Text, api.MaxTaskText)
	}
	body, _ := json.Marshal(outcome) // It contains only strings and a boolean.
	path := fmt.Sprintf("/v1/clusters/%s/tasks/%d/%s", w.Cluster, task.Execution, url.PathEscape(task.Step.ID))
	for !errors.Is(context.Cause(ctx), errStepEnded) {
		callCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		_, err := w.witnesses.DoHedged(callCtx, http.MethodPost, path, body, 0)
		cancel()
		if client.IsFinal(err) {
			w.log.Warn("the witnesses rejected the result of a recovery plan step", "key", task.Key, "err", err)
		}
		delay := retryDelay
		if err == nil {
			delay = 0
		}
		retry.Sleep(ctx, delay)
		if err == nil || client.IsFinal(err) || ctx.Err() != nil {
			return
		}
	}
}
