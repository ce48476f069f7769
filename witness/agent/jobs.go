package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/agent/selffence"
	"github.com/quorate/quorate/witness/client"
)

// jobMessages has the log messages for the result of each job. A job whose success is not logged
// has no done message.
var jobMessages = map[core.JobKind]struct{ done, failed string }{
	core.JobStatus:  {failed: "cannot check the status of the service"},
	core.JobStart:   {"started the service", "cannot start the service"},
	core.JobPromote: {"promoted the service to primary", "cannot promote the service"},
	core.JobFollow: {
		"configured the service to replicate from the primary",
		"cannot configure the service to replicate from the primary",
	},
	core.JobDemote: {"demoted the service", "cannot demote or stop the service"},
	core.JobDisarm: {failed: "cannot disarm self-fencing"},
	core.JobSetAlone: {
		"turned off synchronous replication. The primary no longer waits for a replica before it acknowledges " +
			"writes",
		"cannot turn off synchronous replication",
	},
	core.JobClearAlone: {
		"turned on synchronous replication. The primary now waits for a replica before it acknowledges writes",
		"cannot turn on synchronous replication",
	},
}

// runJob executes a job with the driver and returns its result. It runs outside the lease loop.
// job.Timeout limits every kind of job. A demotion that exceeds it gets h.stopTimeout more to stop
// the service.
func (h *leaseHandler) runJob(parent context.Context, job *core.Job) (result core.JobResult) {
	parent = hook.WithScope(parent, h.hookScope(job.Holder))
	ctx, cancel := context.WithTimeout(parent, job.Timeout)
	defer cancel()
	switch job.Kind {
	case core.JobStatus:
		result.Status, result.Err = h.Driver.Status(ctx)
	case core.JobStart:
		result.Err = h.Driver.Start(ctx)
	case core.JobFollow:
		result.LostWrites, result.Err = h.Driver.Follow(ctx, job.Holder)
	case core.JobPromote:
		result.DriverNotCalled = true
		result.Err = h.promoteService(ctx, job, &result.DriverNotCalled)
	case core.JobSetAlone, core.JobClearAlone:
		// These jobs turn synchronous replication off and on. A primary that is "alone" does not
		// wait for a replica.
		result.Err = errors.New("the driver does not support synchronous replication")
		if d, ok := h.Driver.(driver.Synchronous); ok {
			result.Err = d.SetAlone(ctx, job.Kind == core.JobSetAlone)
		}
	case core.JobDemote:
		level := slog.LevelWarn
		if job.Reason == core.ReasonShutdown {
			level = slog.LevelInfo
		}
		// Log in a goroutine, because a blocked log must not keep the service writable.
		go h.log.Log(ctx, level, "stepping down: "+job.Reason)
		result.Killed, result.Err = h.demoteOrStop(parent, ctx, job)
		if result.Err == nil {
			h.disarmSelfFencing(job)
		}
	case core.JobDisarm:
		// This job ends a term in which the service was never promoted, so there is nothing to
		// demote.
		h.disarmSelfFencing(job)
	}
	if result.Err == nil && job.Kind != core.JobStatus && job.Kind != core.JobDisarm {
		h.log.Info(jobMessages[job.Kind].done, "epoch", job.Holder.Epoch)
	}
	return result
}

// promoteService obtains the epoch token (a signed fencing token), registers the promotion with
// self-fencing, promotes the service and runs the `promoted` hook. It clears *driverNotCalled just
// before it calls the driver.
//
// The driver and the hook get a context that ends when the service must stop accepting writes, so
// that a slow promotion cannot make the service writable after the lease has run out.
func (h *leaseHandler) promoteService(ctx context.Context, job *core.Job, driverNotCalled *bool) error {
	holder := job.Holder
	for {
		var err error
		if holder.Token, err = h.witnesses.EpochToken(ctx, h.Name, h.Member, holder.Epoch); err == nil {
			break
		} else if client.IsFinal(err) {
			// The lease does not depend on the token.
			h.log.Warn(
				"cannot get a fencing token from the witnesses. The promotion continues, but hook scripts run "+
					"without a token",
				"err", err,
			)
			break
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("cannot get a fencing token from the witnesses: %w", err)
		case <-time.After(100 * time.Millisecond):
		}
	}
	h.lastPromotion.Store(&holder)
	scope := h.hookScope(holder)
	// Give self-fencing the environment, including the token, for the commands with which it would
	// stop the service.
	if err := h.selfFence.Send(ctx, selffence.Request{Lease: h.Name, Term: job.Term, Scope: new(scope)}); err != nil {
		return fmt.Errorf("cannot prepare self-fencing: %w", err)
	}
	// Self-fencing learns the process group of each running command, so that it can kill the
	// command before it stops the service.
	scope.Watch = func(ctx context.Context, group int) error {
		ctx, cancel := context.WithTimeout(ctx, h.stopTimeout)
		defer cancel()
		return h.selfFence.Send(ctx, selffence.Request{Lease: h.Name, Term: job.Term, Group: &group})
	}
	writableUntil := func() time.Duration { return time.Duration(h.writableUntil.Load()) }
	ctx, cancel := selffence.WithBootDeadline(hook.WithScope(ctx, scope), writableUntil)
	defer cancel()
	if err := ctx.Err(); err != nil {
		return err
	}
	*driverNotCalled = false
	if err := h.Driver.Promote(ctx, holder); err != nil {
		return err
	}
	if err := hook.RunShell(ctx, h.Hooks.Promoted); err != nil {
		return fmt.Errorf("the `promoted` hook failed: %w", err)
	}
	return nil
}

// demoteOrStop makes the service stop accepting writes, and then runs the `demoted` hook. It tries
// to demote the service until demoteCtx is done. If that fails or is too late, it stops the service
// and reports killed. An error means that the service may still accept writes.
func (h *leaseHandler) demoteOrStop(parent, demoteCtx context.Context, job *core.Job) (killed bool, err error) {
	// AlreadyStopped means that an administrator has stopped the service in maintenance mode. It is
	// left alone, because it may be starting again.
	if !job.AlreadyStopped {
		if err = demoteCtx.Err(); err == nil {
			err = h.Driver.Demote(demoteCtx)
		}
	}
	ctx, cancel := context.WithTimeout(parent, h.stopTimeout)
	defer cancel()
	killed = err != nil
	if killed {
		go h.log.Warn("stopping the service, because it could not be demoted", "err", err)
		if err := h.Driver.Stop(ctx); err != nil {
			return false, err
		}
	}
	h.runDemotedHook(ctx, h.log)
	return killed, nil
}

// disarmSelfFencing cancels the self-fencing deadline after the service has stopped accepting
// writes. It ignores errors, because self-fencing that still fires only stops a service that is no
// longer the primary.
func (h *leaseHandler) disarmSelfFencing(job *core.Job) {
	ctx, cancel := context.WithTimeout(context.Background(), h.stopTimeout)
	defer cancel()
	_ = h.selfFence.Send(ctx, selffence.Request{Lease: h.Name, Term: job.Term, Disarm: true})
}
