// Package agent holds leases for services on this machine, and sees to it that they take writes only meanwhile. What to do is
// decided in core; this is its shell. docs/guides/custom-services.md is the manual.
package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/agent/selffence"
)

// Agent is the leases of one configuration, with their guard.
type Agent struct {
	config  *Config
	guard   *selffence.Process
	lock    *os.File // open as long as the process lives
	holders []*holder
	socket  *failsafeSocket
	log     *slog.Logger
}

// Open waits until the state's folder is free, and starts the guard by a command that calls [ServeSelfFencing].
func Open(ctx context.Context, c *Config, witnesses *leaseclient.Client, command *exec.Cmd, log *slog.Logger) (*Agent, error) {
	locked, err := lock(ctx, c.StateDir, log)
	if err != nil {
		return nil, err
	}
	a := &Agent{config: c, lock: locked, log: log}
	from, err := readOrigin(c.StateDir)
	if err != nil {
		return nil, err
	}
	if a.guard, err = selffence.Start(command, locked, c.raw); err != nil {
		return nil, err
	}
	log.Info("self-fencing is active", "method", a.guard.Guard, "within", time.Duration(a.guard.Within)*time.Second, "reset", c.Guard.Reset)
	for _, lack := range a.guard.Lacks {
		log.Warn("self-fencing may be late if this host is overloaded. The self-fencing process could not get " + lack)
	}
	a.socket = listenFailsafe(c.Failsafe, log)
	for _, l := range c.Leases {
		h := &holder{Lease: l, witnesses: witnesses, guard: a.guard, stopLimit: c.Guard.StopTimeout, log: log.With("lease", l.Name)}
		store := &disk{dir: c.StateDir, state: LeaseState{Lease: l.Name, Member: l.Member}}
		before, rebooted, err := store.load()
		if err != nil {
			return nil, err
		}
		h.origin, h.store = from, store
		h.open(a.guard.Guarantee, core.Config{Previous: before, Rebooted: rebooted})
		if err := h.openFailsafe(a.socket, store); err != nil {
			return nil, err
		}
		a.holders = append(a.holders, h)
	}
	return a, nil
}

// Run works until the context or the guard ends. Then it demotes, releases and leaves. If no
// witness answers a release, it starts releaser, a command that calls [ServeReleaser].
func (a *Agent) Run(ctx context.Context, releaser *exec.Cmd) error {
	ctx, leave := context.WithCancelCause(ctx)
	defer leave(nil)
	defer a.socket.serve(a.holders)()
	go func() {
		<-a.guard.Exited()
		leave(selffence.ErrExited)
	}()
	faults := make([]error, len(a.holders))
	var all sync.WaitGroup
	for i, h := range a.holders {
		all.Go(func() { faults[i] = h.run(ctx) })
	}
	all.Wait()
	if errors.Is(context.Cause(ctx), selffence.ErrExited) {
		if errors.Join(faults...) != nil {
			faults = append(faults, selffence.ResetHost(a.config.Guard))
		}
		faults = append(faults, fmt.Errorf("the agent stopped, because %w. "+
			"Without that process, the agent cannot safely run a primary, so it stepped down from its leases. "+
			"Start the agent again", selffence.ErrExited))
	}
	wait, cancel := context.WithTimeout(context.Background(), a.config.Guard.StopTimeout)
	defer cancel()
	a.guard.Close(wait)
	job := releaseJob{Client: a.config.Client, AgentConfig: a.config.raw}
	for _, h := range a.holders {
		job.Releases = append(job.Releases, h.unreleased()...)
	}
	if len(job.Releases) > 0 {
		job.start(releaser, a.log)
	}
	return errors.Join(faults...)
}

// CheckHealth fails if the loop of a lease hangs.
func (a *Agent) CheckHealth(ctx context.Context) error {
	for _, h := range a.holders {
		select {
		case h.events <- func(time.Duration) {}:
		case <-h.ended:
		case <-ctx.Done():
			return fmt.Errorf("the agent has stopped responding while managing the lease %s. A stalled disk can cause this. "+
				"Check the disk that contains %s", h.Name, a.config.StateDir)
		}
	}
	return nil
}

// ServeSelfFencing is the life of the guard's process.
func ServeSelfFencing(log *slog.Logger) error {
	return selffence.Serve(func(raw []byte) (selffence.Config, selffence.StopFunc, error) {
		c, err := ParseConfig(raw)
		leases := map[string]*Lease{}
		for _, l := range c.Leases {
			leases[l.Name] = l
		}
		return c.Guard, func(ctx context.Context, name string) error {
			if err := leases[name].Driver.Stop(ctx); err != nil {
				return err
			}
			leases[name].demoted(ctx, log.With("lease", name))
			return nil
		}, err
	}, log)
}

// demoted runs the hook, whose failure changes nothing: it also runs when there is nothing to undo.
func (l *Lease) demoted(ctx context.Context, log *slog.Logger) {
	if deadline, ok := ctx.Deadline(); ok { // the service is down: a hook that hangs must not get the machine reset
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)*3/4)
		defer cancel()
	}
	if err := hook.RunShell(ctx, l.Hooks.Demoted); err != nil {
		go log.Warn("the `demoted` hook failed", "err", err)
	}
}
