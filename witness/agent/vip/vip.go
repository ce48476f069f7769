// Package vip keeps virtual IP addresses on the host of a cluster's primary. Package core makes the
// decisions, and this package performs the I/O.
//
// Each address has a short lifetime in the kernel, which the agent keeps extending. The address
// therefore also disappears if the agent hangs or dies. No promotion, demotion or self-fencing ever
// waits for this package.
package vip

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/agent/selffence"
	"github.com/quorate/quorate/witness/agent/vip/core"
)

// stopTimeout is how long an exiting agent waits for the removal of its addresses.
const stopTimeout = time.Second

// source collects the evidence that allows this host to have the addresses of a cluster.
type source interface {
	// start starts the source's goroutines, which end with ctx.
	start(ctx context.Context)
	claim(now time.Duration) core.Claim
	problem() Problem
}

// signal wakes a goroutine without blocking the sender.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) send() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Options are the parts of the agent that the virtual IPs depend on.
type Options struct {
	Witnesses leaseclient.Config
	StateDir  string // The caller must hold the lock on StateDir.
	// Leases has an entry for each lease that the agent manages. The key is the name of the lease.
	Leases map[string]*Lease
	Log    *slog.Logger
}

// group manages the addresses of one entry of virtual_ips.
type group struct {
	source    source
	changed   signal // The source sends it when its claim may have changed.
	addresses []*address
	status    *statusWriter
}

// Start manages the virtual IPs of valid entries until stop is called. Addresses that follow a
// lease of this agent are gone when stop returns, if that lease has ended. All others stay until
// their lifetime ends, so that they survive a restart of the agent.
func Start(configs []Config, o Options) (stop func(), err error) {
	status := newStatusWriter(configs, o.StateDir, o.Log)
	var groups []*group
	for _, config := range configs {
		g := &group{changed: newSignal(), status: status}
		for _, text := range config.Addresses {
			g.addresses = append(g.addresses, &address{
				ip:            netip.MustParseAddr(text),
				interfaceName: config.Interface,
				log:           o.Log.With("cluster", config.Cluster, "address", text),
			})
		}
		if g.source, err = newSource(config, o, g.changed); err != nil {
			return nil, err
		}
		groups = append(groups, g)
	}
	ctx, cancel := context.WithCancel(context.Background())
	go panics.Loop(ctx, func() { status.run(ctx) })
	var running sync.WaitGroup
	for _, g := range groups {
		g.source.start(ctx)
		// A panic must not end the agent, because self-fencing would then stop the primary.
		running.Go(func() { panics.Loop(ctx, func() { g.run(ctx) }) })
	}
	stopped := make(chan struct{})
	go func() {
		running.Wait()
		close(stopped)
	}()
	return func() {
		cancel()
		select {
		case <-stopped:
		case <-time.After(stopTimeout):
		}
	}, nil
}

func newSource(config Config, o Options, changed signal) (source, error) {
	if lease := o.Leases[config.Cluster]; lease != nil {
		lease.subscribe(changed)
		return lease, nil
	}
	if config.Patroni != nil {
		return newPatroniSource(config, o.Witnesses, changed)
	}
	return newCorosyncSource(config, o.Witnesses, changed)
}

// run keeps the addresses in line with the claim. It reconciles them once more after ctx is done.
func (g *group) run(ctx context.Context) {
	for {
		isLastRound := ctx.Err() != nil
		wakeAt := selffence.Now() + time.Second
		for _, a := range g.addresses {
			due, problem := a.reconcile(g.source.claim)
			wakeAt = min(wakeAt, due)
			g.status.setProblem(a.ip, cmp.Or(problem, g.source.problem()))
		}
		if isLastRound {
			return
		}
		select {
		case <-ctx.Done():
		case <-g.changed:
		case <-time.After(wakeAt - selffence.Now()):
		}
	}
}
