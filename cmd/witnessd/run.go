package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"golang.org/x/sync/errgroup"

	"quorate/dnsfailover/parent"
	"quorate/fencing"
	"quorate/image/appliance"
	"quorate/witness/host/drivers"
	"quorate/witness/host/probe"
	"quorate/witness/leader"
	"quorate/witness/raft"
	"quorate/witness/secret/seal"
)

// Options is what Run needs.
type Options struct {
	Config Config
	Log    *slog.Logger
	Ready  func(*Services) // called once when everything listens; may be nil
}

// Services are the addresses on which a running witness listens.
type Services struct {
	Etcd, HTTP, DNS, Qnetd string
	Backend                *backend
	Compare                *drifter
	Backups                *backups
	Reveal                 func(device string, settings map[string]string) (map[string]string, error)
}

// Run runs one witness until ctx ends. It stops in this order: the front ends,
// so that clients turn to other witnesses; the loops: a power
// action in hand stays pending for the next leader, since off is idempotent;
// leadership, if held, goes to another witness; then the log.
func Run(ctx context.Context, opts Options) error {
	if err := errors.Join(opts.Config.portFaults()...); err != nil {
		return err
	}
	log := opts.Log.With("node", opts.Config.Node)
	for _, p := range opts.Config.exposedSecrets() {
		log.Error(p.Text, "do", p.Do)
	}
	reg := prometheus.NewRegistry()
	reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	strange := newStrangers(reg)
	under := openMachine(&opts.Config, log)
	serves := false
	defer func() { under.close(ctx.Err() != nil || !serves) }()
	n, err := openNode(opts.Config, strange, log, reg)
	if err != nil {
		return err
	}
	under.begin(&opts.Config)
	b := newBackend(n, opts.Config)
	reg.MustRegister(newStateMetrics(b.View), newMachineMetrics(under.Report))
	n.OnEvents(newEventLog(log, reg).write)

	keeper, err := seal.Open(opts.Config.Data, b, log)
	if err != nil {
		_ = n.Close()
		return err
	}
	look := (&net.Dialer{ControlContext: fencing.NoSecrets}).DialContext
	certs := newIdentityKeeper(opts.Config, b, keeper, log)
	life := &probe.Life{Node: b, Sockets: &probe.Sockets{}, Hearing: &probe.Hearing{State: b.State}, Dial: look}
	b.Handle(probe.LifeMethod, life.Answer)
	fencer := &leader.Fencer{Life: life, Short: life.Hearing.Short, Drivers: drivers.Fence(opts.Config.Node, lines), Reveal: keeper.Reveal, AllowLocal: opts.Config.Fencing.AllowLocal}
	checker := &leader.Checker{Node: b, Fencer: fencer, Log: log, Timing: leader.CheckTiming{Interval: opts.Config.Fencing.Check}}
	compare := newDrifter(b, &opts.Config, under, strange, reg)
	history, err := openAuditor(opts.Config, b, log, reg)
	if err != nil {
		_ = n.Close()
		return err
	}
	dnskeys := &zoneKeys{node: b, seal: keeper, log: log, name: opts.Config.Node, parent: parent.Asker{Resolvers: parent.System, Dial: new(net.Dialer).DialContext}}
	saver := newBackups(b, keeper, history.notary.Sign, &opts.Config, reg, log)
	front, err := listen(opts.Config, b, fenceCare{fencer, checker, keeper, compare, saver, history, dnskeys, certificateSigner{certs, strange}, under, life}, strange, log, reg)
	if err != nil {
		_ = n.Close()
		return err
	}
	if opts.Ready != nil {
		opts.Ready(&Services{Etcd: front.etcdAddr, HTTP: front.httpAddr, DNS: front.dnsAddr, Qnetd: front.qnetdAddr(), Backend: b, Compare: compare, Backups: saver, Reveal: keeper.Reveal})
	}

	nctx, stopNode := context.WithCancel(context.WithoutCancel(ctx))
	defer stopNode()
	nodeDone := make(chan error, 1)
	go func() { nodeDone <- n.Run(nctx) }()

	fctx, stopFront := context.WithCancelCause(ctx)
	defer stopFront(nil)
	g, gctx := errgroup.WithContext(fctx)
	front.start(g, gctx)
	loop := &leader.Loop{Node: b, Executor: fencer, Log: log}
	g.Go(func() error { return loop.Run(gctx) })
	g.Go(func() error { return keeper.Run(gctx) })
	g.Go(func() error { return certs.Run(gctx) })
	history.start(g, gctx)
	g.Go(func() error { return compare.Run(gctx) })
	g.Go(func() error { return checker.Run(gctx) })
	g.Go(func() error { return saver.Run(gctx) })
	timing := probe.Timing{Interval: opts.Config.Probe.Interval, Timeout: opts.Config.Probe.Timeout, Fall: opts.Config.Probe.Fall, Rate: opts.Config.Probe.Rate}
	g.Go(func() error {
		return (&probe.Reporter{Node: b, Sessions: front, Hearing: life.Hearing, Log: log, Timing: timing}).Run(gctx)
	})
	g.Go(func() error { return (&probe.Writes{Node: b, Log: log, Timing: timing, Dial: look}).Run(gctx) })
	g.Go(func() error { return (&probe.Checker{Node: b, Log: log, Dial: look}).Run(gctx) })
	g.Go(func() error { return (&compactor{node: b, log: log}).Run(gctx) })
	g.Go(func() error { return (&founder{node: b, log: log, secured: !opts.Config.inClear(portHTTP)}).Run(gctx) })
	g.Go(func() error { return dnskeys.Run(gctx) })
	if onAppliance() {
		g.Go(func() error { return settle(gctx, n, appliance.WitnessSocket, keptTime) })
	}
	g.Go(func() error { return newVersions(b, opts.Config.Data, log).Run(gctx) })
	g.Go(func() error { return dnskeys.watchParents(gctx) })
	abroad := &foreigner{node: b, name: opts.Config.Node, reveal: keeper.Reveal, dial: dialProviders(opts.Config.Fencing.AllowLocal), log: log}
	g.Go(func() error { return abroad.Run(gctx) })
	signer := &resigner{node: b, log: log, signs: len(opts.Config.DNS.Keys) > 0}
	g.Go(func() error { return signer.Run(gctx) })
	g.Go(func() error { serveProfiler(gctx, opts.Config.Data, log); return nil })
	serves = true
	well := oneAtATime(healthy(b, front.api))
	g.Go(func() error { return under.Run(gctx, b, well) })
	g.Go(func() error { return newSupervisor(well, log).Run(gctx) })
	log.Info("witness runs", "version", version, "etcd", front.etcdAddr, "http", front.httpAddr, "dns", front.dnsAddr)

	frontDone := make(chan error, 1)
	go func() { frontDone <- g.Wait() }()
	select {
	case err = <-nodeDone:
		stopFront(err)
		return errors.Join(err, <-frontDone)
	case err = <-frontDone:
	}
	if n.IsLeader() {
		tctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		if terr := n.TransferLeadership(tctx, ""); terr != nil {
			log.Info("leadership not handed over; the others will elect", "err", terr)
		}
		cancel()
	}
	stopNode()
	return errors.Join(err, <-nodeDone)
}

func openNode(cfg Config, strange *strangers, log *slog.Logger, reg prometheus.Registerer) (*raft.Node, error) {
	key, err := cfg.gossipKey()
	if err != nil {
		return nil, err
	}
	var secure func() *tls.Config
	if !cfg.inClear(portPeer) {
		secure = cfg.identity.Peer
	}
	return raft.Open(raft.Options{
		Name: cfg.Node, Cluster: cfg.Cluster, DataDir: cfg.Data,
		Listen: cfg.Peer.Listen, Advertise: cfg.Peer.Advertise, Peers: cfg.Peers,
		Bootstrap: !cfg.Join, Join: cfg.Join, GossipListen: cfg.Peer.Gossip, GossipKey: key, TLS: secure, Refused: strange.refuse,
		HeartbeatTimeout: cfg.Timing.Heartbeat, ElectionTimeout: cfg.Timing.Election,
		Meta: map[string]string{"etcd": cfg.Etcd.Advertise, "http": cfg.HTTP.Advertise, "site": cfg.Site, "version": version, metaAppliance: strconv.FormatBool(onAppliance()), raft.MetaGossip: cfg.Peer.Gossip},
		Log:  log, Registerer: reg, Trial: onAppliance(),
		Generation: cfg.Hardware.generation(log), IgnoreGeneration: cfg.Hardware.IgnoreGeneration,
	})
}

func listenOn(addr, what string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("%s cannot listen on %s: is the address on this machine, and is another program there? %w", what, addr, err)
	}
	return l, nil
}
