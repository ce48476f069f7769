package daemon

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/hw/supervise"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/access/authn"
	"github.com/quorate/quorate/witness/alert/watch"
	"github.com/quorate/quorate/witness/doctor"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host/probe"
	"github.com/quorate/quorate/witness/leader"
	"github.com/quorate/quorate/witness/membership/appliance"
	"github.com/quorate/quorate/witness/metrics"
	"github.com/quorate/quorate/witness/pool/healthcheck"
)

// Options is what Run needs.
type Options struct {
	Config  Config
	Log     *slog.Logger
	Version string // The version of the program. The default is "dev".

	ready func(*parts) // Tests set this. It is called when all ports are open.
}

// Run runs one witness until ctx is cancelled or a component fails.
//
// It first stops the servers and workers, so that clients move to other witnesses. A power action in
// progress stays pending, and the next leader repeats it. Run then transfers the leadership, if this
// witness has it, and closes the Raft log.
func Run(ctx context.Context, opts Options) error {
	cfg := &opts.Config
	cfg.version = cmp.Or(opts.Version, "dev")
	if err := errors.Join(cfg.portFaults()...); err != nil {
		return err
	}
	p := &parts{cfg: cfg, log: opts.Log.With("node", cfg.Name), reg: prometheus.NewRegistry()}
	panics.SetLogger(p.log)
	for _, f := range doctor.CheckSecretPermissions(cfg.secretFiles()) {
		p.log.Error(f.Text, "do", health.FormatSteps(f.NextSteps))
	}
	p.machine = supervise.Open(cfg.Hardware, cfg.DataDir, p.log) // first: its watchdog covers a start that hangs
	if err := p.open(); err != nil {
		p.machine.Close(true)
		return err
	}
	defer func() { p.machine.Close(ctx.Err() != nil) }()
	if opts.ready != nil {
		opts.ready(p)
	}
	return p.serve(ctx)
}

// worker is a part that runs until its context ends. An error stops the witness. After a panic, the
// worker is restarted.
type worker = func(context.Context) error

// workers is the list of all that runs in a witness beside its log.
func (p *parts) workers() []worker {
	cfg, node, log := p.cfg, p.node, p.log
	healthy := supervise.NewHealthCheck(node.CheckHealth, p.api)
	reporter := &probe.Reporter{
		Node:        node,
		Sessions:    p,
		Connections: p.life.Sockets,
		Overload:    p.life.Overload,
		Log:         log,
		Timing:      cfg.Probe,
		OnLatency:   p.learner.RecordConnectTime,
	}
	node.SetMeasuredDetection(reporter.DetectionTime)
	all := append(p.servers,
		// Deciding and fencing; the zones are rows of the loop.
		(&leader.Loop{Node: node, Executor: p.fencer, Jobs: p.leaderRows(), Log: log}).Run,
		p.checker.Run,

		// Looking at hosts and services.
		p.checks.Run,
		p.learner.Run,
		reporter.Run,
		(&probe.WriteProber{Node: node, Log: log, Timing: cfg.Probe, Dial: dialHosts}).Run,
		(&probe.FailoverProber{Node: node, Log: log, Dial: dialHosts}).Run,
		(&healthcheck.Checker{Node: node, Log: log, Dial: dialHosts}).Run,

		// Telling people.
		p.reports.Run,
		p.watcher.Run,
		func(ctx context.Context) error { return watch.SnapshotOnConfigChange(ctx, node, node.TakeSnapshot) },
		p.courier.Run,

		// Trust.
		p.gate.Run,
		func(ctx context.Context) error { return authn.BootstrapAdmin(ctx, node, !cfg.inClear(portHTTP), log) },
		p.secrets.Run,
		p.certs.Run,

		// Records.
		p.trail.RunArchiver,
		p.trail.Signer.Run,
		p.trail.RunForwarder,
		p.backups.Run,

		// The witness itself.
		p.drift.Run,
		p.leaver.Run,
		(&appliance.EventReporter{Node: node, Dir: filepath.Join(cfg.DataDir, "versions"), Log: log}).Run,
		func(ctx context.Context) error { return p.machine.Run(ctx, node.lamp, healthy) },
		func(ctx context.Context) error { return supervise.NotifySystemd(ctx, healthy, log) },
		func(ctx context.Context) error { metrics.ServeProfiler(ctx, cfg.DataDir, log); return nil },
	)
	if cfg.Peer.Gossip != "" && !cfg.inClear(portPeer) {
		all = append(all, func(ctx context.Context) error { return p.certs.RotateGossipKey(ctx, node, p.secrets.DeriveKey) })
	}
	if supervise.OnAppliance() {
		all = append(all, func(ctx context.Context) error {
			return appliance.WaitVersionConfirmed(ctx, node.EndVersionTrial, settings.WitnessSocket, appliance.ConfirmPollInterval)
		})
	}
	return all
}

// serve runs the log and the workers, and stops them in the order that [Run] tells.
func (p *parts) serve(ctx context.Context) error {
	nctx, stopNode := context.WithCancel(context.WithoutCancel(ctx))
	defer stopNode()
	nodeDone := make(chan error, 1)
	go func() { nodeDone <- p.node.Run(nctx) }() // Must not recover: it replays the log at startup.

	wctx, stopWorkers := context.WithCancelCause(ctx)
	defer stopWorkers(nil)
	g, gctx := panics.NewSupervisor(wctx)
	for _, work := range p.workers() {
		g.Go(func() error { return work(gctx) })
	}
	p.log.Info("witness started", "version", p.cfg.version, "etcd", p.EtcdAddr, "http", p.HTTPAddr, "dns", p.DNSAddr)
	workersDone := make(chan error, 1)
	panics.Go(func() { workersDone <- g.Wait() })

	var err error
	select {
	case err = <-nodeDone:
		stopWorkers(err)
		return errors.Join(err, <-workersDone)
	case err = <-workersDone:
	}
	if p.node.IsLeader() {
		tctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		if terr := p.node.TransferLeadership(tctx, ""); terr != nil {
			p.log.Info("cannot transfer the Raft leadership, so the other witnesses will hold an election", "err", terr)
		}
		cancel()
	}
	stopNode()
	return errors.Join(err, <-nodeDone)
}
