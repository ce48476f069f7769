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

// beginDrain pauses the databases in all processes, so that their clients wait during the
// switchover. If that fails, it resumes the databases, because no switchover follows and this
// witness may no longer be the leader.
//
// Several PgBouncer processes may share one address, and each must be paused. A PAUSE blocks its
// console session, so each database needs a spare session on each process.
func (j *job) beginDrain(ctx context.Context) (string, error) {
	if err := j.discoverProcesses(ctx, discoveryValidity, 0); err != nil {
		return "", err
	}
	sparesNeeded, hasPausable := 0, false
	for _, p := range j.processes {
		databases, err := j.pausableDatabases(ctx, p)
		if err != nil {
			return "", err
		}
		hasPausable = hasPausable || len(databases) > 0
		sparesNeeded = max(sparesNeeded, len(slices.DeleteFunc(databases, isPaused)))
	}
	if !hasPausable {
		return "does not need to be paused, because it never switches to another server. " +
			"It connects only to the local member " + j.ownerOf(j.processes[0]).Member, nil
	}
	// All logins come before the first PAUSE, which may block them.
	if err := j.discoverProcesses(ctx, discoveryValidity, sparesNeeded); err != nil {
		return "", err
	}
	var busy atomic.Int64
	pausing, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	err := j.forEachProcess(func(p *process) error {
		n, err := j.pauseProcess(pausing, p)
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
		return fmt.Sprintf("has paused its clients. The switchover will terminate %s",
			textutil.FormatCount(n, "busy connection")), nil
	}
	return "has paused its clients", nil
}

func isPaused(db row) bool { return db["paused"] == "1" }

// pausableDatabases returns the databases of a process that follow the primary. It omits those that
// always connect to the pooler's own host.
func (j *job) pausableDatabases(ctx context.Context, p *process) ([]row, error) {
	databases, err := j.requireDatabases(ctx, p)
	return slices.DeleteFunc(databases, func(db row) bool { return j.isLocal(p, db) }), err
}

// pauseProcess pauses the databases of one process, and waits up to the drain timeout for open
// transactions. It returns the number of server connections that are still in use. Transactions
// that outlast the timeout cause an error, unless they may be terminated or the timeout is 0.
//
// PAUSE responds only when all server connections have ended, and stays in force if its session
// ends. Each PAUSE therefore runs on a spare session, and the progress is read with SHOW commands.
func (j *job) pauseProcess(ctx context.Context, p *process) (busy int, err error) {
	databases, err := j.pausableDatabases(ctx, p)
	if err != nil {
		return 0, err
	}
	var commands panics.Group
	defer commands.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	for i, db := range slices.DeleteFunc(databases, isPaused) {
		if i >= len(p.spares) {
			return 0, errors.New(
				"the pause failed. Another PgBouncer console session has resumed database " + db["name"],
			)
		}
		commands.Go(func() {
			if _, err := p.spares[i].Query(ctx, fmt.Sprintf("PAUSE %q", db["name"])); err != nil {
				cancel(fmt.Errorf("the console command PAUSE %s failed: %w", db["name"], err))
			}
		})
		j.step.RecordEffect()
	}
	drainTimeout := j.step.DrainTimeout(j.drainTimeout)
	for deadline := time.Now().Add(drainTimeout); retry.Sleep(ctx, drain.PollInterval/5); {
		allPaused, transactions, sessions, err := j.pauseProgress(ctx, p)
		isLate := time.Now().After(deadline)
		switch {
		case err != nil:
			return 0, err
		case !allPaused && time.Since(deadline) > responseTimeout:
			return 0, errors.New("the databases are not listed as paused after PAUSE. " +
				"Another PgBouncer console session may have resumed them")
		case !allPaused, transactions > 0 && !isLate:
			// Keep waiting.
		case transactions == 0 || j.terminateOnTimeout || drainTimeout == 0:
			return transactions + sessions, nil
		default:
			return 0, drain.PermanentError(fmt.Sprintf("the pause was canceled, because %s did not finish within %s. "+
				"Find the open transactions with SHOW SERVERS and try again. "+
				"Alternatively, raise the endpoint's `drain_timeout`, "+
				"or set `on_drain_timeout: terminate`",
				textutil.FormatCount(transactions, "transaction"), drainTimeout))
		}
	}
	return 0, context.Cause(ctx)
}

// pauseProgress reports whether all pausable databases are paused, and counts their open server
// connections. It counts connections in session pooling mode separately from transactions. Such a
// connection lasts as long as its client, so waiting for it would only prolong the outage.
func (j *job) pauseProgress(ctx context.Context, p *process) (allPaused bool, transactions, sessions int, err error) {
	databases, err := j.pausableDatabases(ctx, p)
	if err != nil {
		return false, 0, 0, err
	}
	pools, err := j.showRows(ctx, p, "POOLS", "database")
	allPaused = true
	for _, db := range databases {
		allPaused = allPaused && isPaused(db)
		transactions += db.intColumn("current_connections")
		for _, pool := range pools {
			if pool["database"] == db["name"] && pool["pool_mode"] == "session" {
				sessions += pool.intColumn("sv_active")
			}
		}
	}
	return allPaused, max(transactions-sessions, 0), sessions, err
}
