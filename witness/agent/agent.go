// Package agent acquires and renews leases for the services on this machine, and ensures that a
// service accepts writes only while its member holds the lease. Package core makes the decisions,
// and this package performs the I/O. See docs/guides/custom-services.md for the manual.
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

// Agent manages the leases of one configuration, together with their self-fencing process. That
// separate process stops a service at its deadline if the agent hangs or dies.
type Agent struct {
	config    *Config
	selfFence *selffence.Process
	// lock is the locked file in the state directory. It stays open for the life of the process.
	lock     *os.File
	handlers []*leaseHandler
	socket   *failsafeSocket
	log      *slog.Logger
}

// Open waits until no other agent uses the state directory, starts the self-fencing process, and
// loads the saved state of each lease. command must run a program that calls [ServeSelfFencing].
func Open(
	ctx context.Context, config *Config, witnesses *leaseclient.Client, command *exec.Cmd, log *slog.Logger,
) (*Agent, error) {
	lockFile, err := lockStateDir(ctx, config.StateDir, log)
	if err != nil {
		return nil, err
	}
	a := &Agent{config: config, lock: lockFile, log: log}
	agentOrigin, err := readOrigin(config.StateDir)
	if err != nil {
		return nil, err
	}
	if a.selfFence, err = selffence.Start(command, lockFile, config.raw); err != nil {
		return nil, err
	}
	log.Info("self-fencing is active", "method", a.selfFence.Method,
		"stops_service_within", time.Duration(a.selfFence.TimeoutSeconds)*time.Second,
		"reset", config.SelfFencing.Reset)
	for _, missing := range a.selfFence.MissingProtections {
		log.Warn("the self-fencing process could not obtain " + missing +
			". Self-fencing may be late or fail if this host runs out of CPU time or memory")
	}
	a.socket = listenFailsafe(config.Failsafe, log)
	for _, lease := range config.Leases {
		handler := &leaseHandler{
			Lease:       lease,
			witnesses:   witnesses,
			selfFence:   a.selfFence,
			stopTimeout: config.SelfFencing.StopTimeout,
			log:         log.With("lease", lease.Name),
		}
		store := &diskStore{dir: config.StateDir, state: LeaseState{Lease: lease.Name, Member: lease.Member}}
		previous, rebooted, err := store.load()
		if err != nil {
			return nil, err
		}
		handler.origin, handler.store = agentOrigin, store
		// The core is given what self-fencing guarantees, which it reports to the witnesses, and
		// the record that the previous agent has left.
		handler.initCore(a.selfFence.Guarantee, core.Config{Previous: previous, Rebooted: rebooted})
		// Restore the promises not to take over that this member has given to a primary in failsafe
		// mode.
		if err := handler.openFailsafe(a.socket, store); err != nil {
			return nil, err
		}
		a.handlers = append(a.handlers, handler)
	}
	return a, nil
}

// Run manages the leases until ctx is done or the self-fencing process exits. It then demotes the
// services, releases the leases and ends the sessions. If no witness confirms a release, Run starts
// releaser, which must run a program that calls [ServeReleaser].
//
// Run returns an error if a service could not be stopped, or if the self-fencing process exited. If
// both happened, nothing else can stop the service from writing, so Run also resets the host if the
// configuration allows that.
func (a *Agent) Run(ctx context.Context, releaser *exec.Cmd) error {
	ctx, shutDown := context.WithCancelCause(ctx)
	defer shutDown(nil)
	stopSocket := a.socket.serve(a.handlers)
	defer stopSocket()
	go func() {
		<-a.selfFence.Exited()
		shutDown(selffence.ErrExited)
	}()
	errs := make([]error, len(a.handlers))
	var wg sync.WaitGroup
	for i, h := range a.handlers {
		wg.Go(func() { errs[i] = h.run(ctx) })
	}
	wg.Wait()
	if errors.Is(context.Cause(ctx), selffence.ErrExited) {
		if errors.Join(errs...) != nil {
			errs = append(errs, selffence.ResetHost(a.config.SelfFencing))
		}
		errs = append(errs, fmt.Errorf("the agent stopped, because %w. Before stopping, the agent tried to demote "+
			"any primary on this host. Start the agent again",
			selffence.ErrExited))
	}
	closeCtx, cancel := context.WithTimeout(context.Background(), a.config.SelfFencing.StopTimeout)
	defer cancel()
	a.selfFence.Close(closeCtx)
	job := releaseJob{Client: a.config.Client, AgentConfig: a.config.raw}
	for _, h := range a.handlers {
		job.Releases = append(job.Releases, h.pendingReleases()...)
	}
	if len(job.Releases) > 0 {
		job.startReleaser(releaser, a.log)
	}
	return errors.Join(errs...)
}

// CheckHealth sends an empty event to the loop of each lease that is still running. It returns an
// error if a loop does not accept the event before ctx is done, which means that the loop hangs.
// The agent uses it as the health check for its notifications to systemd.
func (a *Agent) CheckHealth(ctx context.Context) error {
	for _, h := range a.handlers {
		select {
		case h.events <- func(time.Duration) {}:
		case <-h.exited:
		case <-ctx.Done():
			return fmt.Errorf("the agent has stopped responding while managing cluster %s. "+
				"A stalled disk can cause this. "+
				"Check the disk that contains %s", h.Name, a.config.StateDir)
		}
	}
	return nil
}

// ServeSelfFencing is the main function of the self-fencing process. It parses the configuration
// that the agent passes to it. When a service must be fenced, it stops the service with the lease's
// driver and then runs the `demoted` hook.
func ServeSelfFencing(log *slog.Logger) error {
	return selffence.Serve(func(raw []byte) (selffence.Config, selffence.StopFunc, error) {
		config, err := ParseConfig(raw)
		leases := map[string]*Lease{}
		for _, l := range config.Leases {
			leases[l.Name] = l
		}
		return config.SelfFencing, func(ctx context.Context, name string) error {
			if err := leases[name].Driver.Stop(ctx); err != nil {
				return err
			}
			leases[name].runDemotedHook(ctx, log.With("lease", name))
			return nil
		}, err
	}, log)
}

// runDemotedHook runs the `demoted` hook after the service has stopped accepting writes. A failure
// is only logged, because the hook also runs when there is nothing to undo.
func (l *Lease) runDemotedHook(ctx context.Context, log *slog.Logger) {
	// The hook gets only three quarters of the remaining time. The service is already down, so a
	// hook that hangs must not cause a reset of the machine.
	if deadline, ok := ctx.Deadline(); ok {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)*3/4)
		defer cancel()
	}
	if err := hook.RunShell(ctx, l.Hooks.Demoted); err != nil {
		go log.Warn("the `demoted` hook failed", "err", err)
	}
}
