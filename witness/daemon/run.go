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

// Options contains the arguments of [Run].
type Options struct {
	Config  Config
	Log     *slog.Logger
	Version string // The version of the program. The default is "dev".

	ready func(*components) // Tests set this. It is called when all ports are open.
}

// Run runs one witness until ctx is canceled or a component fails.
//
// At shutdown, it first stops the servers and workers, so that clients move to other witnesses. A
// power action in progress stays pending, and the next leader repeats it. Run then transfers the
// leadership, if this witness has it, and closes the Raft log.
func Run(ctx context.Context, opts Options) error {
	cfg := &opts.Config
	cfg.version = cmp.Or(opts.Version, "dev")
	if err := errors.Join(cfg.checkPortEncryption()...); err != nil {
		return err
	}
	p := &components{cfg: cfg, log: opts.Log.With("node", cfg.Name), registry: prometheus.NewRegistry()}
	panics.SetLogger(p.log)
	for _, f := range doctor.CheckSecretPermissions(cfg.secretFiles()) {
		p.log.Error(f.Text, "do", health.FormatSteps(f.NextSteps))
	}
	// The supervisor is opened first, so that its watchdog also covers a start that hangs.
	p.supervisor = supervise.Open(cfg.Hardware, cfg.DataDir, p.log)
	if err := p.open(); err != nil {
		// The argument of Close says whether to disarm the hardware watchdog.
		p.supervisor.Close(true)
		return err
	}
	// The watchdog is disarmed only if the shutdown was requested. After a failure it keeps
	// running.
	defer func() { p.supervisor.Close(ctx.Err() != nil) }()
	if opts.ready != nil {
		opts.ready(p)
	}
	return p.serve(ctx)
}

// worker is a component that runs until its context ends. An error stops the witness. After a
// panic, the worker is restarted.
type worker = func(context.Context) error

// listWorkers returns everything that runs in a witness alongside the Raft node.
func (p *components) listWorkers() []worker {
	cfg := p.cfg
	node := p.node
	log := p.log
	healthCheck := supervise.NewHealthCheck(node.CheckHealth, p.apiHandler)
	reporter := &probe.Reporter{
		Node:        node,
		Sessions:    p,
		Connections: p.liveness.Sockets,
		Overload:    p.liveness.Overload,
		Log:         log,
		Timing:      cfg.Probe,
		OnLatency:   p.learner.RecordConnectTime,
	}
	// Let the node's views include the measured time that it takes to detect the failure of each
	// host.
	node.SetMeasuredDetection(reporter.DetectionTime)
	all := append(p.serverWorkers,
		// These workers make decisions and fence hosts. The DNS zones are maintained by jobs of the
		// leader loop.
		(&leader.Loop{Node: node, Executor: p.fencer, Jobs: p.leaderJobs(), Log: log}).Run,
		p.fenceChecker.Run,

		// This worker announces the service addresses and the anycast addresses to the routers.
		p.announcer.Run,

		// These workers check hosts and services.
		p.serviceChecker.Run,
		p.routingMonitor.Run,
		p.learner.Run,
		func(ctx context.Context) error { return p.traffic.Run(ctx, node) },
		p.hardwareMonitor.Run,
		reporter.Run,
		(&probe.WriteProber{Node: node, Log: log, Timing: cfg.Probe, Dial: dialHosts}).Run,
		(&probe.FailoverProber{Node: node, Log: log, Dial: dialHosts}).Run,
		(&healthcheck.Checker{Node: node, Log: log, Dial: dialHosts}).Run,

		// These workers raise alerts and send notifications.
		p.statusCollector.Run,
		p.watcher.Run,
		func(ctx context.Context) error { return watch.SnapshotOnConfigChange(ctx, node, node.TakeSnapshot) },
		p.notifier.Run,

		// These workers manage authentication, secrets and certificates.
		p.authenticator.Run,
		func(ctx context.Context) error {
			return authn.BootstrapAdmin(ctx, node, !cfg.isPlaintext(portHTTP), log)
		},
		p.secrets.Run,
		p.certs.Run,

		// These workers keep the audit log and the backups.
		p.auditTrail.RunArchiver,
		p.auditTrail.Signer.Run,
		p.auditTrail.RunForwarder,
		p.backups.Run,

		// These workers monitor and manage the witness itself.
		p.drift.Run,
		p.outageSimulator.Run,
		(&appliance.EventReporter{Node: node, Dir: filepath.Join(cfg.DataDir, "versions"), Log: log}).Run,
		func(ctx context.Context) error { return p.supervisor.Run(ctx, node.ledState, healthCheck) },
		func(ctx context.Context) error { return supervise.NotifySystemd(ctx, healthCheck, log) },
		func(ctx context.Context) error { metrics.ServeProfiler(ctx, cfg.DataDir, log); return nil },
	)
	if cfg.Peer.Gossip != "" && !cfg.isPlaintext(portPeer) {
		all = append(all, func(ctx context.Context) error {
			return p.certs.RotateGossipKey(ctx, node, p.secrets.DeriveKey)
		})
	}
	if supervise.OnAppliance() {
		// Once the new version of the appliance is confirmed, it will not be rolled back, so the
		// witnesses may enable its new features.
		all = append(all, func(ctx context.Context) error {
			return appliance.WaitVersionConfirmed(ctx, node.EndVersionTrial, settings.WitnessSocket,
				appliance.ConfirmPollInterval)
		})
	}
	return all
}

// serve runs the Raft node and the workers, and stops them in the order that [Run] describes. The
// node has its own context, so that it outlives the workers and can still transfer its leadership.
func (p *components) serve(ctx context.Context) error {
	nodeCtx, stopNode := context.WithCancel(context.WithoutCancel(ctx))
	defer stopNode()
	nodeDone := make(chan error, 1)
	go func() { nodeDone <- p.node.Run(nodeCtx) }() // Must not recover from a panic: it replays the log at startup.

	workersCtx, stopWorkers := context.WithCancelCause(ctx)
	defer stopWorkers(nil)
	group, groupCtx := panics.NewSupervisor(workersCtx)
	for _, work := range p.listWorkers() {
		group.Go(func() error { return work(groupCtx) })
	}
	p.log.Info("witness started", "version", p.cfg.version, "etcd", p.EtcdAddr, "http", p.HTTPAddr, "dns", p.DNSAddr)
	workersDone := make(chan error, 1)
	panics.Go(func() { workersDone <- group.Wait() })

	var err error
	select {
	case err = <-nodeDone:
		stopWorkers(err)
		return errors.Join(err, <-workersDone)
	case err = <-workersDone:
	}
	if p.node.IsLeader() {
		transferCtx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		if transferErr := p.node.TransferLeadership(transferCtx, ""); transferErr != nil {
			p.log.Info("cannot transfer the Raft leadership, so the other witnesses will hold an election",
				"err", transferErr)
		}
		cancel()
	}
	stopNode()
	return errors.Join(err, <-nodeDone)
}
