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
	// HedgeDelay is for [client.Options]. After it the agent waits at the next witness too, and so at all: one that hangs delays no task.
	HedgeDelay = 300 * time.Millisecond
	// waitTime is how long a witness is asked to wait for news.
	waitTime = 15 * time.Second
	// pause lies between a failed call and the next.
	pause = 300 * time.Millisecond
)

// Worker does the steps that are given to one host for one cluster.
type Worker struct {
	*Config
	witnesses *client.Client
	journal   *journal
	jobs      map[string]job
	turns     map[string]*sync.Mutex
	log       *slog.Logger
}

// Open takes the journal of a configuration that [Check] has seen. It fails if another agent has that.
func Open(c *Config, stateDir string, witnesses *client.Client, log *slog.Logger) (*Worker, error) {
	j, err := openJournal(filepath.Join(stateDir, "tasks", c.Cluster))
	w := &Worker{Config: c, witnesses: witnesses, journal: j, jobs: c.jobs(), turns: map[string]*sync.Mutex{}, log: log.With("cluster", c.Cluster)}
	for name := range w.jobs {
		w.turns[name] = &sync.Mutex{}
	}
	return w, err
}

// Run works until the context ends. What runs then is killed, and reported as interrupted.
func (w *Worker) Run(ctx context.Context) {
	defer w.journal.close()
	w.bury()
	var all sync.WaitGroup
	defer all.Wait()
	if w.PgBackRest != nil {
		all.Go(func() { w.reportBackups(ctx, w.PgBackRest.LatestBackup) })
	} else if w.Barman != nil {
		all.Go(func() { w.reportBackups(ctx, w.Barman.LatestBackup) })
	}
	running, said := map[string]context.CancelCauseFunc{}, ""
	for ctx.Err() == nil {
		// Only a quorum's word begins or kills anything: one witness may be behind.
		index, works, err := w.list(ctx, "consistent=true", 0)
		if err == nil {
			for key, stop := range running {
				if !slices.ContainsFunc(works, func(x api.Task) bool { return x.Key == key }) {
					stop(errOver)
					delete(running, key)
				}
			}
			for _, work := range works {
				if running[work.Key] == nil {
					ctx, stop := context.WithCancelCause(ctx)
					running[work.Key] = stop
					all.Go(func() { w.report(ctx, work, w.once(ctx, work)) })
				}
			}
			if said != "listening" {
				said = "listening"
				w.log.Info("listening for tasks from recovery plans", "host", w.Host)
			}
			_, _, err = w.list(ctx, fmt.Sprintf("index=%d&wait=%s", index, waitTime), waitTime)
		}
		if err != nil && ctx.Err() == nil {
			if said != "trouble" {
				w.log.Warn("cannot get the recovery plan tasks for this host from the witnesses. The agent keeps trying", "err", err)
			}
			said = "trouble"
			retry.Sleep(ctx, textutil.Either(client.IsFinal(err) || client.AllErrorsMatch(err, client.IsAuthError), 10*pause, pause))
		}
	}
}

func (w *Worker) list(ctx context.Context, how string, wait time.Duration) (index uint64, works []api.Task, err error) {
	raw, err := w.witnesses.DoHedged(ctx, http.MethodGet, "/v1/clusters/"+w.Cluster+"/tasks?host="+w.Host+"&"+how, nil, wait)
	var body struct {
		Index uint64
		Tasks []api.Task
	}
	if err == nil {
		err = json.Unmarshal(raw, &body)
	}
	return body.Index, body.Tasks, err
}

// report tells an outcome until the witnesses have it or the step is over. An agent that ends tries once; the next one has the journal.
func (w *Worker) report(ctx context.Context, work api.Task, out api.TaskOutcome) {
	out.Host = w.Host
	out.Text = textutil.Truncate(out.Text, api.MaxTaskText)
	out.Findings = slices.Clone(out.Findings)
	for i, f := range out.Findings {
		out.Findings[i].Inputs = textutil.TruncateName(f.Inputs)
		out.Findings[i].Text = textutil.Truncate(f.Text, api.MaxTaskText)
	}
	body, _ := json.Marshal(out) // It contains only strings and a boolean.
	path := fmt.Sprintf("/v1/clusters/%s/tasks/%d/%s", w.Cluster, work.Execution, url.PathEscape(work.Step.ID))
	for !errors.Is(context.Cause(ctx), errOver) {
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		_, err := w.witnesses.DoHedged(call, http.MethodPost, path, body, 0)
		cancel()
		if client.IsFinal(err) {
			w.log.Warn("the witnesses rejected the result of a recovery plan step", "key", work.Key, "err", err)
		}
		if retry.Sleep(ctx, textutil.Either(err == nil, 0, pause)); err == nil || client.IsFinal(err) || ctx.Err() != nil {
			return
		}
	}
}
