package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os/exec"
	"syscall"
	"time"

	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/agent/selffence"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
)

// [Exec.Run] returns these errors when it has no exit code of the command to report.
var (
	ErrLeaseNotAcquired = errors.New("the command was not run")
	ErrLeaseLost        = errors.New(
		"the command was stopped, because the lease was lost or is being moved to another member",
	)
)

const (
	// agentKillDelay is the time from the deadline at which the agent and the supervisor kill the
	// command until the kernel kills the agent.
	agentKillDelay = 500 * time.Millisecond
	// execSelfFencingSeconds is the self-fencing time that is reported to the witnesses. It covers
	// agentKillDelay and the time that the processes need to exit.
	execSelfFencingSeconds = 2
	// execDefaultAcquireTimeout is how long an agent without an AcquireTimeout tries to acquire a
	// lease that no other member is known to hold.
	execDefaultAcquireTimeout = 30 * time.Second
	// execReleaseTimeout is how long an agent whose command has exited waits for the response to
	// its release.
	execReleaseTimeout = time.Second
)

// Exec is a command that may run only while its member holds a lease. It implements `witness-agent
// exec`.
type Exec struct {
	Lease, Member string
	// AcquireTimeout is how long to wait for the lease. If it is 0, Run fails as soon as it learns
	// that the lease is held by another agent.
	AcquireTimeout time.Duration
	// NewSupervisor returns a process that calls [selffence.Supervise] with the command.
	NewSupervisor func() *exec.Cmd
	// UsePIDNamespace runs the command in its own PID namespace, where that is permitted.
	UsePIDNamespace bool

	Client    leaseclient.Config // Client is the configuration of the client that is passed to Run.
	StateDir  string             // StateDir is the directory in which the session is kept until it is released.
	Releaser  *exec.Cmd          // Releaser is a process that calls [ServeReleaser].
	OnStarted func()             // OnStarted is called once the command is running.
}

// Run acquires the lease, runs the command, and returns the command's exit code once it has exited.
// Canceling the context sends SIGTERM to the command. The error wraps [ErrLeaseNotAcquired] if the
// lease was not acquired in time, and is [ErrLeaseLost] if the command was stopped because of the
// lease.
//
// Run returns before the lease can expire, and leaves a release that no witness has confirmed to
// the releaser, a background process that keeps sending it. As the main process of a container or a
// systemd unit, Run waits for the releaser, which would otherwise be killed when Run's process
// exits.
func (e Exec) Run(outer context.Context, witnesses *leaseclient.Client, log *slog.Logger) (int, error) {
	ctx, endRun := context.WithCancelCause(outer)
	defer endRun(nil)
	// This kernel timer kills the agent, and the command with it, if the agent hangs past its
	// deadline.
	alarm, err := selffence.NewAlarm(syscall.SIGKILL)
	if err != nil {
		return 0, err
	}
	store, err := openExecStore(&e, log)
	if err != nil {
		return 0, err
	}
	agentOrigin, err := readOrigin(e.StateDir)
	if err != nil {
		return 0, err
	}
	acquireDeadline := selffence.Now() + cmp.Or(e.AcquireTimeout, execDefaultAcquireTimeout)
	acquireCtx, cancel := context.WithTimeout(ctx, acquireDeadline-selffence.Now())
	defer cancel()
	// An earlier run on this host may have exited without releasing the lease.
	if err := store.releaseAbandoned(acquireCtx, witnesses, agentOrigin); err != nil {
		return 0, err
	}
	// The command is run by the ordinary lease loop. execDriver starts it on promotion and ends it
	// on demotion.
	command := &execDriver{Exec: e, log: log, alarm: alarm, store: store, endRun: endRun, runErr: ctx.Err}
	handler := &leaseHandler{
		Lease:       &Lease{Name: e.Lease, Member: e.Member, Timeout: time.Minute, Driver: command},
		witnesses:   witnesses,
		selfFence:   command,
		stopTimeout: time.Second,
		log:         log,
	}
	handler.origin = agentOrigin
	handler.store = store
	handler.onResponse = func(response api.LeaseResponse, err error) {
		command.giveUpIfNotAcquirable(response, err, acquireDeadline)
	}
	guarantee := selffence.Guarantee{Method: api.SelfFencingSoftware, TimeoutSeconds: execSelfFencingSeconds}
	handler.initCore(guarantee, core.Config{
		ReleaseTimeout: execReleaseTimeout,
	})
	if err := handler.run(ctx); err != nil {
		return 0, err
	}
	job := releaseJob{Client: e.Client, Releases: handler.pendingReleases(), ExecRecord: store.close()}
	if len(job.Releases) > 0 {
		job.startReleaser(e.Releaser, log)
		if e.Releaser.Process != nil && releaserWouldBeKilled() {
			log.Warn("the command has stopped, but the agent keeps running until the witnesses confirm the lease " +
				"release. If this takes long, check that the witnesses are reachable")
			_ = e.Releaser.Wait() // The exit code to return is that of the command.
		}
	}
	return command.exitStatus(outer, ctx)
}

// giveUpIfNotAcquirable evaluates the result of a call to the witnesses before the command has
// started. It ends the run if the deadline has passed, if the lease is taken and the caller does
// not want to wait, or if the error is one that a retry cannot fix.
func (c *execDriver) giveUpIfNotAcquirable(response api.LeaseResponse, err error, deadline time.Duration) {
	// c.supervised is nil until the command has started.
	if response.HoldsLease || c.supervised.Load() != nil {
		return
	}
	rule := leaseclient.RefusalRule(err)
	isTaken := rule == api.RuleLeaseTaken || response.Holder != ""
	reason := response.Reason
	if err != nil {
		reason = err.Error()
	}
	switch {
	case c.AcquireTimeout == 0 && isTaken, selffence.Now() >= deadline:
		c.endRun(fmt.Errorf("%w: %s", ErrLeaseNotAcquired, reason))
	case rule == "" && client.IsFinal(err), client.AllErrorsMatch(err, client.IsAuthError):
		// Either every witness would give this error and it is not a refusal by a rule of the lease
		// protocol, or the credentials are wrong.
		c.endRun(err)
	}
}

// exitStatus returns the result of [Exec.Run] after the lease loop has ended. outer is the caller's
// context, and runCtx is the derived context whose cause explains why the run ended.
func (c *execDriver) exitStatus(outer, runCtx context.Context) (int, error) {
	supervised := c.supervised.Load()
	if supervised == nil {
		if errors.Is(context.Cause(runCtx), context.Canceled) {
			return 0, fmt.Errorf("%w, because the agent was interrupted", ErrLeaseNotAcquired)
		}
		return 0, context.Cause(runCtx)
	}
	// leaseLost is set if the agent had to signal the command although no shutdown had begun.
	if c.leaseLost.Load() {
		return 0, ErrLeaseLost
	}
	// The supervisor enforces the self-fencing deadline itself, so leaseLost may not be set.
	wasKilled := supervised.ExitCode == 128+int(syscall.SIGKILL)
	reachedDeadline := supervised.ExitedAt >= time.Duration(c.killDeadline.Load())
	if wasKilled && reachedDeadline && outer.Err() == nil {
		return 0, ErrLeaseLost
	}
	return supervised.ExitCode, nil
}
