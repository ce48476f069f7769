package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"quorate/witness/cluster/ask"
	"quorate/witness/cluster/lease"
	"quorate/witness/cluster/lease/client"
	"quorate/witness/cluster/lease/driver"
	"quorate/witness/cluster/lease/guard"
	"quorate/witness/cluster/lease/hook"
)

// Why [Exec] has no exit code of its command.
var (
	ErrNotGranted = errors.New("the command was not run")
	ErrLost       = errors.New("the command was ended, since the lease was lost or is moved")
)

const (
	// lastResort is from when the agent kills the command to when the kernel kills the agent.
	lastResort = 500 * time.Millisecond
	// execWithin is what the witnesses are told, in seconds: that, and time for processes to die.
	execWithin = 2
	// execPatience is how long an agent that is not to wait asks for a lease that nobody is known to hold.
	execPatience = 30 * time.Second
)

// Exec is a command that may run only under a lease.
type Exec struct {
	Lease, Member string
	Wait          time.Duration    // for the lease; 0 = not for one that somebody else holds
	Keeper        func() *exec.Cmd // calls [guard.Keep] with the command
	Namespace     bool             // of its own, where that is allowed
}

// command is the driver and the guard of an [Exec].
type command struct {
	Exec
	log           *slog.Logger
	alarm         *guard.Alarm
	end           context.CancelCauseFunc
	ended         func() error
	kept          atomic.Pointer[guard.Kept]
	lost, demoted atomic.Bool
	mu            sync.Mutex // for over and the alarm
	over          uint64     // the last term that was disarmed
}

// Run returns the command's exit code once it has ended and the lease is released. The end of the context sends it SIGTERM.
func (e Exec) Run(ctx context.Context, witnesses *client.Client, log *slog.Logger) (int, error) {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	alarm, err := guard.NewAlarm(syscall.SIGKILL)
	if err != nil {
		return 0, err
	}
	c := &command{Exec: e, log: log, alarm: alarm, end: end, ended: ctx.Err}
	h := &holder{Lease: &Lease{Name: e.Lease, Member: e.Member, Timeout: time.Minute, Driver: c}, witnesses: witnesses, guard: c, stopLimit: time.Second, log: log}
	limit := guard.Now() + cmp.Or(e.Wait, execPatience)
	h.heard = func(a lease.Answer, err error) {
		taken, why := client.Rule(err) == lease.RuleTaken, a.Why
		if err != nil {
			why = err.Error()
		}
		switch {
		case a.Holds || c.kept.Load() != nil:
		case e.Wait == 0 && (taken || a.Holder != ""), guard.Now() >= limit:
			end(fmt.Errorf("%w: %s", ErrNotGranted, why))
		case client.Rule(err) == "" && ask.Final(err), ask.Everywhere(err, ask.Rejected):
			end(err)
		}
	}
	if err := errors.Join(h.open(guard.Promise{Guard: lease.Software, Within: execWithin}, nil), h.run(ctx)); err != nil {
		return 0, err
	}
	switch k := c.kept.Load(); {
	case k == nil && errors.Is(context.Cause(ctx), context.Canceled):
		return 0, fmt.Errorf("%w: interrupted", ErrNotGranted)
	case k == nil:
		return 0, context.Cause(ctx)
	case c.lost.Load():
		return 0, ErrLost
	default:
		return k.Code, nil
	}
}

// Tell sets the kernel's timer.
func (c *command) Tell(_ context.Context, o guard.Order) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case o.Disarm:
		c.over = o.Term
		return c.alarm.Set(0)
	case o.Term <= c.over:
		return errors.New("the time of this term is over")
	case o.Strike > 0:
		return c.alarm.Set(o.Strike + lastResort)
	}
	return nil
}

func (c *command) Promote(ctx context.Context, h driver.Holder) error {
	if c.kept.Load() != nil {
		return errors.New("the command has run")
	} else if err := cmp.Or(ctx.Err(), c.ended()); err != nil {
		return err
	}
	passed := make(chan os.Signal, 4)
	signal.Notify(passed, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2)
	k, err := guard.StartKept(func() *exec.Cmd {
		cmd := c.Keeper()
		cmd.Env = append(os.Environ(), hook.Scope{Member: c.Member, Holder: h}.Env()...)
		return cmd
	}, c.Namespace)
	if err != nil {
		c.end(err)
		return err
	}
	if c.kept.Store(k); c.Namespace && !k.Namespace {
		c.log.Warn("no PID namespace is allowed: if agent and keeper are both killed, children of the command live on; --no-namespace accepts that")
	}
	go func() {
		for {
			select {
			case s := <-passed:
				k.Signal(s.(syscall.Signal))
			case <-k.Done:
				c.end(nil)
				return
			}
		}
	}()
	return nil
}

func (c *command) running() *guard.Kept {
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
		return driver.Status{Role: driver.Primary}, nil
	}
	return driver.Status{Role: driver.Replica}, nil
}

func (c *command) Start(context.Context) error                           { return nil }
func (c *command) Follow(context.Context, driver.Holder) (string, error) { return "", nil }

func (c *command) Demote(ctx context.Context) error {
	return c.down(ctx, func(k *guard.Kept) { k.Signal(syscall.SIGTERM) })
}

func (c *command) Stop(ctx context.Context) error { return c.down(ctx, (*guard.Kept).Kill) }

func (c *command) down(ctx context.Context, how func(*guard.Kept)) error {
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
		return errors.New("the command does not end")
	}
}
