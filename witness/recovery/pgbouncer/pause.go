package pgbouncer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/recovery/drain"
)

// begin pauses the databases in all processes. If that fails, it resumes them, because no switchover
// follows and this witness may no longer be the leader.
func (j *job) begin(ctx context.Context) (string, error) {
	if err := j.search(ctx, searchValidity, 0); err != nil {
		return "", err
	}
	pending, pauses := 0, false
	for _, p := range j.processes {
		databases, err := j.pausable(ctx, p)
		if err != nil {
			return "", err
		}
		pauses = pauses || len(databases) > 0
		pending = max(pending, len(slices.DeleteFunc(databases, isPaused)))
	}
	if !pauses {
		return "is not paused, because it serves only " + j.owner(j.processes[0]).Member, nil
	}
	// All logins come before the first PAUSE, which may block them.
	if err := j.search(ctx, searchValidity, pending); err != nil {
		return "", err
	}
	var busy atomic.Int64
	pausing, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	err := j.eachProcess(func(p *process) error {
		n, err := j.pause(pausing, p)
		if err != nil {
			cancel(err)
			return context.Cause(pausing)
		}
		busy.Add(int64(n))
		return nil
	})
	if err != nil {
		return "", errors.Join(err, j.resumeAll(ctx))
	}
	if n := int(busy.Load()); n > 0 {
		return fmt.Sprintf("has paused its clients, but the switchover will terminate %s", textutil.FormatCount(n, "busy connection")), nil
	}
	return "has paused its clients", nil
}

func isPaused(db row) bool { return db["paused"] == "1" }

// pausable returns the databases of a process that follow the primary.
func (j *job) pausable(ctx context.Context, p *process) ([]row, error) {
	databases, err := j.requireDatabases(ctx, p)
	return slices.DeleteFunc(databases, func(db row) bool { return j.isLocal(p, db) }), err
}

// pause returns when a process holds its clients back, with the number of server connections that
// are still in use. PAUSE responds only when all of them have ended, and stays in force if its
// session ends. Each PAUSE therefore gets a spare session, and the result is read from the lists.
func (j *job) pause(ctx context.Context, p *process) (busy int, err error) {
	databases, err := j.pausable(ctx, p)
	if err != nil {
		return 0, err
	}
	var commands panics.Group
	defer commands.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	for i, db := range slices.DeleteFunc(databases, isPaused) {
		if i >= len(p.spares) {
			return 0, errors.New("the pause failed, because another PgBouncer console session has resumed database " + db["name"])
		}
		commands.Go(func() {
			if _, err := p.spares[i].Query(ctx, fmt.Sprintf("PAUSE %q", db["name"])); err != nil {
				cancel(fmt.Errorf("the console command PAUSE %s failed: %w", db["name"], err))
			}
		})
		j.step.RecordEffect()
	}
	patience := j.step.DrainTimeout(j.wait)
	for deadline := time.Now().Add(patience); retry.Sleep(ctx, drain.PollInterval/5); {
		allPaused, transactions, sessions, err := j.pauseProgress(ctx, p)
		isLate := time.Now().After(deadline)
		switch {
		case err != nil:
			return 0, err
		case !allPaused && time.Since(deadline) > responseTimeout:
			return 0, errors.New("the databases are not listed as paused after PAUSE. Another PgBouncer console session may have resumed them")
		case !allPaused, transactions > 0 && !isLate:
		case transactions == 0 || j.cut || patience == 0:
			return transactions + sessions, nil
		default:
			return 0, drain.PermanentError(fmt.Sprintf("the pause was canceled, because %s did not finish within %s. "+
				"Find the open transactions with SHOW SERVERS and try again. Alternatively, raise the endpoint's `drain_timeout`, "+
				"or set `on_drain_timeout: terminate`",
				textutil.FormatCount(transactions, "transaction"), patience))
		}
	}
	return 0, context.Cause(ctx)
}

// pauseProgress counts the open server connections of the pausable databases. A connection in session
// pooling mode lasts as long as its client, so waiting for it would only prolong the outage.
func (j *job) pauseProgress(ctx context.Context, p *process) (allPaused bool, transactions, sessions int, err error) {
	databases, err := j.pausable(ctx, p)
	if err != nil {
		return false, 0, 0, err
	}
	pools, err := j.show(ctx, p, "POOLS", "database")
	allPaused = true
	for _, db := range databases {
		allPaused = allPaused && isPaused(db)
		transactions += db.number("current_connections")
		for _, pool := range pools {
			if pool["database"] == db["name"] && pool["pool_mode"] == "session" {
				sessions += pool.number("sv_active")
			}
		}
	}
	return allPaused, max(transactions-sessions, 0), sessions, err
}
