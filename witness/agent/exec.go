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

// Why [Exec] has no exit code of its command.
var (
	ErrLeaseNotAcquired = errors.New("the command was not run")
	ErrLeaseLost        = errors.New("the command was stopped, because the lease was lost or is being moved to another member")
)

const (
	// lastResort is from when agent and keeper kill the command to when the kernel kills the agent.
	lastResort = 500 * time.Millisecond
	// execWithin is what the witnesses are told, in seconds: that, and time for processes to die.
	execWithin = 2
	// execPatience is how long an agent that is not to wait asks for a lease that nobody is known to hold.
	execPatience = 30 * time.Second
	// execLinger is how long an agent whose command has exited waits for the answer to its release.
	execLinger = time.Second
)

// Exec is a command that may run only under a lease.
type Exec struct {
	Lease, Member   string
	AcquireTimeout  time.Duration    // for the lease; 0 = not for one that somebody else holds
	NewSupervisor   func() *exec.Cmd // calls [selffence.Supervise] with the command
	UsePIDNamespace bool             // of its own, where that is allowed

	Client    leaseclient.Config // of the client that is passed to Run
	StateDir  string             // in which the session is kept until it is released
	Releaser  *exec.Cmd          // calls [ServeReleaser]
	OnStarted func()             // is called once the command is running
}

// Run returns the command's exit code once the command has exited. It returns before the lease can
// expire, and leaves a release that no witness has answered to the releaser. As the main process of
// a container or a systemd unit, it waits for the releaser. The end of the context sends the command
// SIGTERM.
func (e Exec) Run(outer context.Context, witnesses *leaseclient.Client, log *slog.Logger) (int, error) {
	ctx, end := context.WithCancelCause(outer)
	defer end(nil)
	alarm, err := selffence.NewAlarm(syscall.SIGKILL)
	if err != nil {
		return 0, err
	}
	store, err := openExecStore(&e, log)
	if err != nil {
		return 0, err
	}
	from, err := readOrigin(e.StateDir)
	if err != nil {
		return 0, err
	}
	limit := selffence.Now() + cmp.Or(e.AcquireTimeout, execPatience)
	waiting, cancel := context.WithTimeout(ctx, limit-selffence.Now())
	defer cancel()
	if err := store.releaseAbandoned(waiting, witnesses, from); err != nil {
		return 0, err
	}
	c := &command{Exec: e, log: log, alarm: alarm, store: store, end: end, ended: ctx.Err}
	h := &holder{Lease: &Lease{Name: e.Lease, Member: e.Member, Timeout: time.Minute, Driver: c}, witnesses: witnesses, guard: c, stopLimit: time.Second, log: log}
	h.origin, h.store = from, store
	h.heard = func(a api.LeaseResponse, err error) {
		taken, why := leaseclient.RefusalRule(err) == api.RuleLeaseTaken, a.Reason
		if err != nil {
			why = err.Error()
		}
		switch {
		case a.HoldsLease || c.kept.Load() != nil:
		case e.AcquireTimeout == 0 && (taken || a.Holder != ""), selffence.Now() >= limit:
			end(fmt.Errorf("%w: %s", ErrLeaseNotAcquired, why))
		case leaseclient.RefusalRule(err) == "" && client.IsFinal(err), client.AllErrorsMatch(err, client.IsAuthError):
			end(err)
		}
	}
	h.open(selffence.Guarantee{Guard: api.SelfFencingSoftware, Within: execWithin}, core.Config{ReleaseTimeout: execLinger})
	if err := h.run(ctx); err != nil {
		return 0, err
	}
	job := releaseJob{Client: e.Client, Releases: h.unreleased(), ExecRecord: store.close()}
	if len(job.Releases) > 0 {
		job.start(e.Releaser, log)
		if e.Releaser.Process != nil && releaserWouldBeKilled() {
			log.Warn("the command has stopped. The agent keeps running until the witnesses confirm the lease release. " +
				"It cannot release the lease in the background, because this container or systemd unit stops with the agent")
			_ = e.Releaser.Wait() // The exit code to return is that of the command.
		}
	}
	switch k := c.kept.Load(); {
	case k == nil && errors.Is(context.Cause(ctx), context.Canceled):
		return 0, fmt.Errorf("%w, because the agent was interrupted", ErrLeaseNotAcquired)
	case k == nil:
		return 0, context.Cause(ctx)
	case c.lost.Load(), k.ExitCode == 128+int(syscall.SIGKILL) && k.ExitedAt >= time.Duration(c.strike.Load()) && outer.Err() == nil:
		return 0, ErrLeaseLost
	default:
		return k.ExitCode, nil
	}
}
