package agent

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/agent/selffence"
)

// execDriver runs the command of an [Exec]. It is both the [driver.Driver] and the self-fencing of
// the lease: a promotion starts the command under a supervisor process, and a demotion ends it.
type execDriver struct {
	Exec
	log    *slog.Logger
	alarm  *selffence.Alarm // A kernel timer that kills the agent, and the command with it.
	store  *execStore
	endRun context.CancelCauseFunc // Makes [Exec.Run] shut down.
	runErr func() error            // Returns an error once [Exec.Run] is shutting down.

	// When the command is killed, on the clock of [selffence.Now].
	killDeadline atomic.Int64
	supervised   atomic.Pointer[selffence.SupervisedCommand] // It is nil until the command starts.
	leaseLost    atomic.Bool                                 // The command was signaled although no shutdown had begun.
	demoted      atomic.Bool                                 // Demote or Stop has been called.

	mu           sync.Mutex // Protects disarmedTerm and alarm.
	disarmedTerm uint64     // The last term (period as the lease holder) that was disarmed.
}

// Send arms or disarms self-fencing. Arming gives the supervisor the deadline at which to kill the
// command (request.Deadline), and sets the kernel timer shortly after it. A request for a term that
// was already disarmed is refused.
func (c *execDriver) Send(_ context.Context, request selffence.Request) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case request.Disarm:
		c.disarmedTerm = request.Term
		return c.alarm.Set(0)
	case request.Term <= c.disarmedTerm:
		return errors.New(
			"the agent has already started to give up the lease",
		)
	case request.Deadline > 0:
		c.killDeadline.Store(int64(request.Deadline))
		c.sendDeadlineToSupervisor()
		return c.alarm.Set(request.Deadline + agentKillDelay)
	}
	return nil
}

// sendDeadlineToSupervisor tells the supervisor when to kill the command, if the command has been
// started.
func (c *execDriver) sendDeadlineToSupervisor() {
	if supervised := c.supervised.Load(); supervised != nil {
		supervised.KillAt(time.Duration(c.killDeadline.Load()))
	}
}

// Promote starts the command under a supervisor, at most once. The execRecord notes beforehand that
// the command may be running, so that a later agent does not release the lease of a live command.
// A goroutine forwards signals to the command, and ends the run when the command exits.
func (c *execDriver) Promote(ctx context.Context, self driver.Holder) error {
	if c.supervised.Load() != nil {
		return errors.New("the command was already started once, and `witness-agent exec` never repeats it. To run " +
			"the command again, start a new `witness-agent exec` after this one has exited")
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := c.runErr(); err != nil {
		return err
	}
	forwarded := make(chan os.Signal, 4)
	signal.Notify(forwarded, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2)
	c.store.update(func(r *execRecord) { r.MayRun = true })
	supervised, err := selffence.StartSupervised(func() *exec.Cmd {
		cmd := c.NewSupervisor()
		cmd.Env = append(os.Environ(), hook.Scope{Member: c.Member, Holder: self}.Env()...)
		return cmd
	}, c.UsePIDNamespace)
	if err != nil {
		c.store.update(func(r *execRecord) { r.MayRun = false })
		c.endRun(err)
		return err
	}
	c.mu.Lock()
	c.supervised.Store(supervised)
	c.sendDeadlineToSupervisor()
	c.mu.Unlock()
	c.OnStarted()
	if supervised.HasPIDNamespace {
		c.store.update(func(r *execRecord) { r.Supervisor = findProcess(supervised.PID) })
	}
	if c.UsePIDNamespace && !supervised.HasPIDNamespace {
		c.log.Warn("cannot create a PID namespace. Without one, child processes of the command may survive if the " +
			"agent is killed. Use --no-namespace to accept this risk and hide this warning")
	}
	go func() {
		for {
			select {
			case s := <-forwarded:
				supervised.Signal(s.(syscall.Signal))
			case <-supervised.Done:
				c.store.update(func(r *execRecord) { r.MayRun = false })
				c.endRun(nil)
				return
			}
		}
	}()
	return nil
}

// runningCommand returns the supervised command, or nil if it has not started or has exited.
func (c *execDriver) runningCommand() *selffence.SupervisedCommand {
	supervised := c.supervised.Load()
	if supervised == nil {
		return nil
	}
	select {
	case <-supervised.Done:
		return nil
	default:
		return supervised
	}
}

// Status reports the role of a primary while the command runs, and that of a replica otherwise. A
// command that has exited on its own still counts as a primary until it is demoted, because its
// exit is not a failure: the agent shuts down.
func (c *execDriver) Status(context.Context) (driver.Status, error) {
	isRunning := c.runningCommand() != nil
	awaitsDemotion := c.supervised.Load() != nil && !c.demoted.Load()
	if isRunning || awaitsDemotion {
		return driver.Status{Role: driver.RolePrimary, StartsReadOnly: true}, nil
	}
	return driver.Status{Role: driver.RoleReplica, StartsReadOnly: true}, nil
}

// Start does nothing, because the command runs only after a promotion.
func (c *execDriver) Start(context.Context) error { return nil }

// Follow does nothing, because a command has no data to replicate.
func (c *execDriver) Follow(context.Context, driver.Holder) (string, error) { return "", nil }

// Demote sends SIGTERM to the command and waits for it to exit.
func (c *execDriver) Demote(ctx context.Context) error {
	return c.terminateAndWait(ctx, func(k *selffence.SupervisedCommand) { k.Signal(syscall.SIGTERM) })
}

// Stop kills the command and waits for it to exit.
func (c *execDriver) Stop(ctx context.Context) error {
	return c.terminateAndWait(ctx, (*selffence.SupervisedCommand).Kill)
}

// terminateAndWait calls terminate if the command is running, and waits until the command exits or
// ctx is done. Unless the agent is already shutting down, it records that the lease was lost.
func (c *execDriver) terminateAndWait(ctx context.Context, terminate func(*selffence.SupervisedCommand)) error {
	c.demoted.Store(true)
	supervised := c.runningCommand()
	if supervised == nil {
		return nil
	}
	if c.runErr() == nil {
		c.leaseLost.Store(true)
	}
	terminate(supervised)
	select {
	case <-supervised.Done:
		return nil
	case <-ctx.Done():
		return errors.New(
			"the command given to `witness-agent exec` did not exit in time after the agent signaled it to stop",
		)
	}
}
