package daemon

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/quorate/quorate/dnsfailover/parent"
	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/hw/supervise"
	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness/access/authn"
	"github.com/quorate/quorate/witness/access/rejected"
	"github.com/quorate/quorate/witness/alert/baseline/learner"
	"github.com/quorate/quorate/witness/alert/check"
	"github.com/quorate/quorate/witness/alert/condition"
	"github.com/quorate/quorate/witness/alert/notify"
	"github.com/quorate/quorate/witness/alert/watch"
	"github.com/quorate/quorate/witness/audit/trail"
	"github.com/quorate/quorate/witness/backup"
	"github.com/quorate/quorate/witness/cluster/memberdrift"
	"github.com/quorate/quorate/witness/cluster/traffic"
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/hardware/monitor"
	"github.com/quorate/quorate/witness/host/drivers"
	"github.com/quorate/quorate/witness/host/fence"
	"github.com/quorate/quorate/witness/host/probe"
	"github.com/quorate/quorate/witness/membership/enroll"
	"github.com/quorate/quorate/witness/metrics"
	"github.com/quorate/quorate/witness/recovery/calendar"
	"github.com/quorate/quorate/witness/recovery/drill/outage"
	"github.com/quorate/quorate/witness/recovery/report"
	"github.com/quorate/quorate/witness/recovery/runner"
	"github.com/quorate/quorate/witness/routing/announce"
	routingmonitor "github.com/quorate/quorate/witness/routing/monitor"
	"github.com/quorate/quorate/witness/secret/seal"
	"github.com/quorate/quorate/witness/service/availability/recorder"
	"github.com/quorate/quorate/witness/service/risk"
	"github.com/quorate/quorate/witness/zone/dnssec"
	"github.com/quorate/quorate/witness/zone/view"
)

// components holds the components of one witness that other components depend on. Components that
// only have to run are created in [components.listWorkers].
type components struct {
	cfg      *Config
	log      *slog.Logger
	registry *prometheus.Registry

	supervisor      *supervise.Supervisor
	node            *backend
	rejected        *rejected.Tracker
	authenticator   *authn.Authenticator
	secrets         *seal.KeyManager
	certs           *enroll.CertManager
	auditTrail      *trail.Trail
	backups         *backup.Scheduler
	drift           *drift.Detector
	liveness        *probe.LivenessProber
	fencer          *fence.Fencer
	fenceChecker    *fence.Checker
	hardwareMonitor *monitor.Monitor
	zoneKeys        *dnssec.KeyManager
	zones           *view.Source
	announcer       *announce.Announcer
	outageSimulator *outage.OutageSimulator
	reportSigner    *report.ReportSigner
	plans           *runner.Runner
	availability    *recorder.Recorder
	serviceChecker  *check.Checker
	routingMonitor  *routingmonitor.Monitor
	memberReports   *memberdrift.Store
	traffic         *traffic.Meter
	learner         *learner.Learner
	risks           *risk.Runner
	statusCollector *condition.Collector
	evaluator       *condition.Evaluator
	watcher         *watch.Watcher
	notifier        *notify.Notifier

	frontends
}

// dialHosts connects to configured hosts and targets. It refuses cloud metadata addresses.
var dialHosts = (&net.Dialer{ControlContext: fencing.DenyMetadataAddresses}).DialContext

// gpioLines is global because GPIO lines are held by the process, even if the process runs several
// witnesses.
var gpioLines = hw.Root("/").GPIOLines()

// open opens the data directory and all ports, creates the components, and registers their metrics.
// It starts no worker. The order of the steps matters, because later components use earlier ones.
func (p *components) open() error {
	p.rejected = rejected.New(p.registry)
	p.connLimiters = map[string]*connlimit.Limiter{}
	node, err := openNode(p.cfg, p.rejected.RecordConn, &p.handshakes, p.log, p.registry)
	if err != nil {
		return err
	}
	p.node = &backend{node, p.cfg}
	p.supervisor.RecordStart()
	for _, step := range []func() error{
		p.openSecurity, p.openRecords, p.openFencing, p.openZones, p.openPlans, p.openAlerts, p.openEtcd, p.openQnetd,
		p.openSentinel, p.openDNS, p.openAnnouncer, p.openRisks, p.openHTTP,
	} {
		if err := step(); err != nil {
			if p.etcd != nil {
				_ = p.etcd.Listener.Close()
			}
			_ = node.Close()
			return err
		}
	}
	node.OnEvents(metrics.NewEventRecorder(p.log, p.registry))
	p.registry.MustRegister(
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		metrics.NewStateCollector(node.View), metrics.NewHardwareCollector(p.supervisor.Report),
		metrics.NewPortCollector(p.quotaUsage, p.connLimiters),
		metrics.NewAuditCollector(node.State, p.auditTrail.ArchivedRange, p.auditTrail.Warnings),
		metrics.NewBackupCollector(p.backups.Status), metrics.NewDriftCollector(p.drift.LastDifferences),
		metrics.NewConditionCollector(p.lastConditions),
	)
	return nil
}

// openSecurity creates the managers of secrets and certificates and the authenticator, and sets the
// outbound HTTP proxy.
func (p *components) openSecurity() (err error) {
	cfg, node := p.cfg, p.node
	if p.secrets, err = seal.Open(cfg.DataDir, node, p.log); err != nil {
		return err
	}
	p.certs = &enroll.CertManager{
		Node:           node,
		Sealer:         p.secrets,
		Membership:     enrollmentAdapter{node},
		Identity:       cfg.identity,
		ServerURLs:     node.apiURLs,
		OnJoinRejected: p.rejected.RecordJoin,
		Log:            p.log,
	}
	setProxy(cfg.Proxy)
	oidc, err := cfg.Access.newOIDCProvider()
	if err != nil {
		return err
	}
	if oidc != nil {
		loadFallbackRoots()
	}
	p.authenticator = authn.New(authn.Options{
		Node:           node,
		IsStale:        node.IsStale,
		NoQuorumReason: func() string { return node.View().WitnessHealth().Reason },
		Log:            p.log,
		Cluster:        cfg.Cluster,
		OIDC:           oidc,
		RateLimit:      cfg.Access.RateLimit,
		Burst:          int(10 * cfg.Access.RateLimit),
		Sealer:         p.secrets,
		AdvertiseURL:   cfg.HTTP.Advertise,
	})
	p.rejected.OnReject = p.authenticator.RecordRejectedConn
	return nil
}

// openRecords creates the audit trail, the backup scheduler, and the drift detector, which compares
// this witness with the others.
func (p *components) openRecords() (err error) {
	cfg, node := p.cfg, p.node
	p.auditTrail, err = trail.Open(trail.Options{
		Config:   cfg.Audit,
		Node:     node,
		DataDir:  cfg.DataDir,
		Version:  p.cfg.version,
		Identity: cfg.identity,
		Log:      p.log,
	})
	if err != nil {
		return err
	}
	creator := &backup.Creator{
		Cluster:  cfg.Cluster,
		Witness:  cfg.Name,
		Version:  p.cfg.version,
		State:    node.State,
		DataKeys: p.secrets.ExportDataKeys,
		Sign:     p.auditTrail.Signer.Sign,
	}
	for _, key := range cfg.DNS.Keys {
		creator.DNSKeyFiles = append(creator.DNSKeyFiles, key.File)
	}
	makeBackup := func() ([]byte, error) {
		// A witness that has stopped serving may have a wrong state, which must not displace good
		// backups.
		if err := context.Cause(node.ServingContext()); err != nil {
			return nil, err
		}
		return creator.Create()
	}
	backupDir := cfg.Backup.Dir
	if backupDir == "" {
		backupDir = filepath.Join(cfg.DataDir, "backups")
	}
	p.backups = &backup.Scheduler{
		Dir:         backupDir,
		ClusterName: cfg.Cluster,
		State:       node.State,
		IsReplaying: node.IsReplaying,
		Create:      makeBackup,
		Log:         p.log,
	}
	p.drift = &drift.Detector{Call: node.Call, Peers: node.driftPeers, LocalReport: func() drift.WitnessReport {
		report := p.selfReport()
		report.Site = cfg.Site
		report.Version = p.cfg.version
		report.FeatureLevel = entry.MaxFeatureLevel
		report.Settings = cfg.sharedSettings()
		report.LocalCredentials = cfg.localCredentials()
		report.TZData, _ = calendar.ZoneData()
		for _, receiver := range node.State().Config.Receivers {
			report.ReceiverPorts = append(report.ReceiverPorts, drift.ListReceiverPorts(receiver.Settings["url"])...)
		}
		return report
	}}
	node.Handle(drift.ReportMethod, p.drift.HandleReport)
	return nil
}

// selfReport returns the part of this witness's drift report that is evaluated on its own, without
// a comparison with other witnesses.
func (p *components) selfReport() drift.WitnessReport {
	return drift.WitnessReport{
		Node:             p.cfg.Name,
		Certificates:     p.cfg.certificateExpiries(),
		DiskStalls:       p.node.DiskStalls(),
		HardwareProblems: p.supervisor.Report().Problems,
		RejectedClients:  p.rejected.Recent(),
	}
}

// openPlans creates the runner of recovery plans, the simulator of witness outages for drills, the
// signer of reports, and the recorder of availability.
func (p *components) openPlans() error {
	env := runner.Env{Node: p.node, Dial: newProviderDialer(p.cfg.Fencing.AllowLocal), Log: p.log}
	if p.cfg.DNS.Listen != "" {
		env.Resolver = localResolver{p}
	}
	p.plans = &runner.Runner{Env: env, Drivers: runner.Drivers, DecryptSettings: p.secrets.DecryptSettings}
	for _, secondary := range p.cfg.DNS.Transfer.Notify {
		p.plans.Secondaries = append(p.plans.Secondaries, secondary.Address.AddrPort.String())
	}
	p.outageSimulator = &outage.OutageSimulator{
		Node:    p.node,
		Isolate: p.node.SimulateOutage,
		Aborts:  p.plans,
		Log:     p.log,
	}
	p.reportSigner = &report.ReportSigner{Node: p.node, Version: p.cfg.version, Sign: p.auditTrail.Signer.Sign}
	p.node.Handle(outage.RPCMethod, p.outageSimulator.HandleRPC)
	p.node.Handle(report.RPCMethod, p.reportSigner.HandleRPC)
	p.availability = &recorder.Recorder{Node: p.node, Observed: p.plans.Timelines}
	p.node.Handle(recorder.RPCMethod, p.availability.HandleRPC)
	p.registry.MustRegister(metrics.NewAvailabilityCollector(p.node.State))
	return nil
}

// openFencing creates the prober that checks whether a host is still alive, the fencer that powers
// hosts off, and the checker that tests the fence devices periodically.
func (p *components) openFencing() error {
	cfg, node := p.cfg, p.node
	p.liveness = &probe.LivenessProber{
		Node:     node,
		Sockets:  &probe.SocketTracker{},
		Overload: &probe.OverloadTracker{State: node.State},
		Dial:     dialHosts,
	}
	p.liveness.Renewals = &probe.RenewalTracker{}
	node.Handle(probe.LivenessMethod, p.liveness.HandleLiveness)
	node.Handle(probe.RenewalMethod, p.liveness.HandleRenewal)
	p.fencer = &fence.Fencer{
		Liveness:        p.liveness,
		ShortageSince:   p.liveness.Overload.ShortageSince,
		Drivers:         drivers.All(cfg.Name, gpioLines),
		DecryptSettings: p.secrets.DecryptSettings,
		AllowLocal:      cfg.Fencing.AllowLocal,
		View:            node.View,
	}
	p.fenceChecker = &fence.Checker{
		Node:   node,
		Fencer: p.fencer,
		Log:    p.log,
		Timing: fence.CheckTiming{Interval: cfg.Fencing.CheckInterval},
	}
	return nil
}

// openZones creates the DNSSEC key manager and the source that derives the DNS zones from the
// state. It returns an error if a configured key file is unusable.
func (p *components) openZones() error {
	keys, err := p.cfg.DNS.loadSigningKeys()
	p.zoneKeys = &dnssec.KeyManager{
		Node:        p.node,
		Sealer:      p.secrets,
		Log:         p.log,
		HasFileKeys: len(p.cfg.DNS.Keys) > 0,
		Parent:      parent.Client{Resolvers: parent.SystemResolvers, Dial: new(net.Dialer).DialContext},
	}
	p.zones = &view.Source{
		Node:       p.node,
		ContactAge: p.node.ContactAge,
		InService:  p.node.InService,
		Log:        p.log,
		Builder:    &view.Builder{Keys: keys, SigningKeys: p.zoneKeys.SigningKeys, Catalog: p.cfg.DNS.Transfer.Catalog},
	}
	return err
}
