package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/agent/selffence"
	"github.com/quorate/quorate/witness/client"
)

// jobMessages has the log messages for the result of each job. A job whose success is not logged has no done message.
var jobMessages = map[core.JobKind]struct{ done, failed string }{
	core.JobStatus:     {failed: "cannot check the status of the service"},
	core.JobStart:      {"started the service", "cannot start the service"},
	core.JobPromote:    {"promoted the service to primary", "cannot promote the service"},
	core.JobFollow:     {"configured the service to replicate from the primary", "cannot configure the service to replicate from the primary"},
	core.JobDemote:     {"demoted the service", "cannot demote or stop the service"},
	core.JobDisarm:     {failed: "cannot disarm self-fencing"},
	core.JobSetAlone:   {"the primary no longer waits for a replica before it acknowledges writes", "cannot turn off synchronous replication"},
	core.JobClearAlone: {"the primary now waits for a replica before it acknowledges writes", "cannot turn on synchronous replication"},
}

// work does a job, beside the loop.
func (h *holder) work(parent context.Context, j *core.Job) (r core.JobResult) {
	parent = hook.WithScope(parent, h.scope(j.Holder))
	ctx, cancel := context.WithTimeout(parent, j.DemoteTimeout)
	defer cancel()
	switch j.Kind {
	case core.JobStatus:
		r.Status, r.Err = h.Driver.Status(ctx)
	case core.JobStart:
		r.Err = h.Driver.Start(ctx)
	case core.JobFollow:
		r.LostWrites, r.Err = h.Driver.Follow(ctx, j.Holder)
	case core.JobPromote:
		r.DriverNotCalled = true
		r.Err = h.promote(ctx, j, &r.DriverNotCalled)
	case core.JobSetAlone, core.JobClearAlone:
		r.Err = errors.New("the driver does not support synchronous replication")
		if d, ok := h.Driver.(driver.Synchronous); ok {
			r.Err = d.SetAlone(ctx, j.Kind == core.JobSetAlone)
		}
	case core.JobDemote:
		// Beside the work: a log that blocks must not keep the service open.
		go h.log.Log(ctx, textutil.Either(j.Reason == core.ReasonShutdown, slog.LevelInfo, slog.LevelWarn), "stepping down: "+j.Reason)
		if r.Killed, r.Err = h.down(parent, ctx, j); r.Err == nil {
			h.disarm(j)
		}
	case core.JobDisarm:
		h.disarm(j)
	}
	if r.Err == nil && j.Kind != core.JobStatus && j.Kind != core.JobDisarm {
		h.log.Info(jobMessages[j.Kind].done, "epoch", j.Holder.Epoch)
	}
	return r
}

func (h *holder) promote(ctx context.Context, j *core.Job, untouched *bool) error {
	holder := j.Holder
	for {
		var err error
		if holder.Token, err = h.witnesses.EpochToken(ctx, h.Name, h.Member, holder.Epoch); err == nil {
			break
		} else if client.IsFinal(err) { // the lease does not depend on it
			h.log.Warn("cannot get an epoch token (fencing token), so the promotion and its hooks run without the token", "err", err)
			break
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("cannot get an epoch token (fencing token) from the witnesses: %w", err)
		case <-time.After(100 * time.Millisecond):
		}
	}
	h.token.Store(&holder)
	scope := h.scope(holder)
	if err := h.guard.Send(ctx, selffence.Request{Lease: h.Name, Term: j.Term, Scope: new(scope)}); err != nil {
		return fmt.Errorf("cannot register the promotion with self-fencing: %w", err)
	}
	scope.Watch = func(ctx context.Context, group int) error {
		ctx, cancel := context.WithTimeout(ctx, h.stopLimit)
		defer cancel()
		return h.guard.Send(ctx, selffence.Request{Lease: h.Name, Term: j.Term, Group: &group})
	}
	ctx, cancel := selffence.WithBootDeadline(hook.WithScope(ctx, scope), func() time.Duration { return time.Duration(h.openUntil.Load()) })
	defer cancel()
	if err := ctx.Err(); err != nil {
		return err
	}
	*untouched = false
	if err := h.Driver.Promote(ctx, holder); err != nil {
		return err
	}
	if err := hook.RunShell(ctx, h.Hooks.Promoted); err != nil {
		return fmt.Errorf("the `promoted` hook failed: %w", err)
	}
	return nil
}

// down demotes the service while inTime lasts, and stops it if that fails. killed reports the latter.
func (h *holder) down(parent, inTime context.Context, j *core.Job) (killed bool, err error) {
	if !j.AlreadyStopped {
		if err = inTime.Err(); err == nil {
			err = h.Driver.Demote(inTime)
		}
	}
	ctx, cancel := context.WithTimeout(parent, h.stopLimit)
	defer cancel()
	if killed = err != nil; killed {
		go h.log.Warn("stopping the service, because it could not be demoted", "err", err)
		if err := h.Driver.Stop(ctx); err != nil {
			return false, err
		}
	}
	h.demoted(ctx, h.log)
	return killed, nil
}

// disarm may fail: a guard that strikes all the same stops a service that takes no writes.
func (h *holder) disarm(j *core.Job) {
	ctx, cancel := context.WithTimeout(context.Background(), h.stopLimit)
	defer cancel()
	_ = h.guard.Send(ctx, selffence.Request{Lease: h.Name, Term: j.Term, Disarm: true})
}
