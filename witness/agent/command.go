package agent

import (
	"cmp"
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

// command is the driver and the guard of an [Exec].
type command struct {
	Exec
	log           *slog.Logger
	alarm         *selffence.Alarm
	store         *execStore
	end           context.CancelCauseFunc
	ended         func() error
	strike        atomic.Int64
	kept          atomic.Pointer[selffence.SupervisedCommand]
	lost, demoted atomic.Bool
	mu            sync.Mutex // for over and the alarm
	over          uint64     // the last term that was disarmed
}

// Send sets the kernel's timer.
func (c *command) Send(_ context.Context, o selffence.Request) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case o.Disarm:
		c.over = o.Term
		return c.alarm.Set(0)
	case o.Term <= c.over:
		return errors.New("the command given to `witness-agent exec` is not allowed to run. " +
			"The agent has already stepped down as the lease holder")
	case o.Strike > 0:
		c.strike.Store(int64(o.Strike))
		c.tellKeeper()
		return c.alarm.Set(o.Strike + lastResort)
	}
	return nil
}

func (c *command) tellKeeper() {
	if k := c.kept.Load(); k != nil {
		k.KillAt(time.Duration(c.strike.Load()))
	}
}

func (c *command) Promote(ctx context.Context, h driver.Holder) error {
	if c.kept.Load() != nil {
		return errors.New("the command has already been started")
	} else if err := cmp.Or(ctx.Err(), c.ended()); err != nil {
		return err
	}
	passed := make(chan os.Signal, 4)
	signal.Notify(passed, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2)
	c.store.update(func(r *execRecord) { r.MayRun = true })
	k, err := selffence.StartSupervised(func() *exec.Cmd {
		cmd := c.NewSupervisor()
		cmd.Env = append(os.Environ(), hook.Scope{Member: c.Member, Holder: h}.Env()...)
		return cmd
	}, c.UsePIDNamespace)
	if err != nil {
		c.store.update(func(r *execRecord) { r.MayRun = false })
		c.end(err)
		return err
	}
	c.mu.Lock()
	c.kept.Store(k)
	c.tellKeeper()
	c.mu.Unlock()
	c.OnStarted()
	if k.HasPIDNamespace {
		c.store.update(func(r *execRecord) { r.Supervisor = findProcess(k.PID) })
	}
	if c.UsePIDNamespace && !k.HasPIDNamespace {
		c.log.Warn("cannot create a PID namespace. Child processes of the command may survive if witness-agent is killed. " +
			"Use --no-namespace to accept this risk and hide this warning")
	}
	go func() {
		for {
			select {
			case s := <-passed:
				k.Signal(s.(syscall.Signal))
			case <-k.Done:
				c.store.update(func(r *execRecord) { r.MayRun = false })
				c.end(nil)
				return
			}
		}
	}()
	return nil
}

func (c *command) running() *selffence.SupervisedCommand {
	k := c.kept.Load()
	if k == nil {
		return nil
	}
	select {
	case <-k.Done:
		return nil
	default:
		return k
	}
}

func (c *command) Status(context.Context) (driver.Status, error) {
	if c.running() != nil || c.kept.Load() != nil && !c.demoted.Load() { // its end is no failure: the agent leaves
		return driver.Status{Role: driver.RolePrimary, StartsReadOnly: true}, nil
	}
	return driver.Status{Role: driver.RoleReplica, StartsReadOnly: true}, nil
}

func (c *command) Start(context.Context) error                           { return nil }
func (c *command) Follow(context.Context, driver.Holder) (string, error) { return "", nil }

func (c *command) Demote(ctx context.Context) error {
	return c.down(ctx, func(k *selffence.SupervisedCommand) { k.Signal(syscall.SIGTERM) })
}

func (c *command) Stop(ctx context.Context) error {
	return c.down(ctx, (*selffence.SupervisedCommand).Kill)
}

func (c *command) down(ctx context.Context, how func(*selffence.SupervisedCommand)) error {
	c.demoted.Store(true)
	k := c.running()
	if k == nil {
		return nil
	}
	if c.ended() == nil {
		c.lost.Store(true)
	}
	how(k)
	select {
	case <-k.Done:
		return nil
	case <-ctx.Done():
		return errors.New("the command given to `witness-agent exec` did not exit in time after the agent signaled it to stop")
	}
}
