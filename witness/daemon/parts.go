package daemon

import (
	"cmp"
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
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host/drivers"
	"github.com/quorate/quorate/witness/host/fence"
	"github.com/quorate/quorate/witness/host/probe"
	"github.com/quorate/quorate/witness/membership/enroll"
	"github.com/quorate/quorate/witness/metrics"
	"github.com/quorate/quorate/witness/recovery/calendar"
	"github.com/quorate/quorate/witness/recovery/drill/outage"
	"github.com/quorate/quorate/witness/recovery/report"
	"github.com/quorate/quorate/witness/recovery/runner"
	"github.com/quorate/quorate/witness/secret/seal"
	"github.com/quorate/quorate/witness/zone/dnssec"
	"github.com/quorate/quorate/witness/zone/view"
)

// parts are those of one witness that others need. What only runs stands in [parts.workers].
type parts struct {
	cfg *Config
	log *slog.Logger
	reg *prometheus.Registry

	machine  *supervise.Supervisor
	node     *backend
	rejected *rejected.Tracker
	gate     *authn.Authenticator
	secrets  *seal.KeyManager
	certs    *enroll.CertManager
	trail    *trail.Trail
	backups  *backup.Scheduler
	drift    *drift.Detector
	life     *probe.LivenessProber
	fencer   *fence.Fencer
	checker  *fence.Checker
	zoneKeys *dnssec.KeyManager
	zones    *view.Source
	leaver   *outage.OutageSimulator
	notary   *report.ReportSigner
	plans    *runner.Runner
	checks   *check.Checker
	learner  *learner.Learner
	reports  *condition.Collector
	table    *condition.Evaluator
	watcher  *watch.Watcher
	courier  *notify.Notifier

	fronts
}

// dialHosts connects to what is declared as a host or a target.
var dialHosts = (&net.Dialer{ControlContext: fencing.DenyMetadataAddresses}).DialContext

// lines are held by this process, whichever witness in it uses them.
var lines = hw.Root("/").GPIOLines()

// open takes the data directory and all ports. Nothing runs yet.
func (p *parts) open() error {
	p.rejected, p.lobbies = rejected.New(p.reg), map[string]*connlimit.Limiter{}
	n, err := openNode(p.cfg, p.rejected.RecordConn, p.log, p.reg)
	if err != nil {
		return err
	}
	p.node = &backend{n, p.cfg}
	p.machine.RecordStart()
	for _, step := range []func() error{p.openTrust, p.openRecords, p.openFencing, p.openZones, p.openPlans, p.openAlerts, p.openEtcd, p.openQnetd, p.openDNS, p.openHTTP} {
		if err := step(); err != nil {
			if p.etcd != nil {
				_ = p.etcd.Listener.Close()
			}
			_ = n.Close()
			return err
		}
	}
	n.OnEvents(metrics.NewEventRecorder(p.log, p.reg))
	p.reg.MustRegister(
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		metrics.NewStateCollector(n.View), metrics.NewHardwareCollector(p.machine.Report), metrics.NewPortCollector(p.uses, p.lobbies),
		metrics.NewAuditCollector(n.State, p.trail.ArchivedRange, p.trail.Warnings), metrics.NewBackupCollector(p.backups.Status), metrics.NewDriftCollector(p.drift.LastDifferences),
		metrics.NewConditionCollector(p.lastConditions),
	)
	return nil
}

func (p *parts) openTrust() (err error) {
	cfg, node := p.cfg, p.node
	if p.secrets, err = seal.Open(cfg.DataDir, node, p.log); err != nil {
		return err
	}
	p.certs = &enroll.CertManager{Node: node, Sealer: p.secrets, Membership: candidates{node}, Identity: cfg.identity, ServerURLs: node.servers, OnJoinRejected: p.rejected.RecordJoin, Log: p.log}
	setProxy(cfg.Proxy)
	oidc, err := cfg.Access.provider()
	if err != nil {
		return err
	}
	if oidc != nil {
		trustPublic()
	}
	p.gate = authn.New(authn.Options{
		Node: node, IsStale: node.IsStale, NoQuorumReason: func() string { return node.View().WitnessHealth().Reason },
		Log: p.log, Cluster: cfg.Cluster, OIDC: oidc, RateLimit: cfg.Access.RateLimit, Burst: int(10 * cfg.Access.RateLimit),
		Sealer: p.secrets, AdvertiseURL: cfg.HTTP.Advertise,
	})
	p.rejected.OnReject = p.gate.RecordRejectedConn
	return nil
}

func (p *parts) openRecords() (err error) {
	cfg, node := p.cfg, p.node
	if p.trail, err = trail.Open(trail.Options{Config: cfg.Audit, Node: node, DataDir: cfg.DataDir, Version: p.cfg.version, Identity: cfg.identity, Log: p.log}); err != nil {
		return err
	}
	maker := &backup.Creator{Cluster: cfg.Cluster, Witness: cfg.Name, Version: p.cfg.version, State: node.State, DataKeys: p.secrets.ExportDataKeys, Sign: p.trail.Signer.Sign}
	for _, key := range cfg.DNS.Keys {
		maker.DNSKeyFiles = append(maker.DNSKeyFiles, key.File)
	}
	makeBackup := func() ([]byte, error) {
		if err := context.Cause(node.ServingContext()); err != nil { // A wrong state must not displace good backups.
			return nil, err
		}
		return maker.Create()
	}
	p.backups = &backup.Scheduler{Dir: cmp.Or(cfg.Backup.Dir, filepath.Join(cfg.DataDir, "backups")), ClusterName: cfg.Cluster, State: node.State, Create: makeBackup, Log: p.log}
	p.drift = &drift.Detector{Call: node.Call, Peers: node.driftPeers, LocalReport: func() drift.WitnessReport {
		self := p.self()
		self.Site, self.Version, self.FeatureLevel, self.Settings, self.LocalCredentials = cfg.Site, p.cfg.version, entry.MaxFeatureLevel, cfg.common(), cfg.rights()
		self.TZData, _ = calendar.ZoneData()
		return self
	}}
	node.Handle(drift.ReportMethod, p.drift.HandleReport)
	return nil
}

// self is the part of its report that is judged by itself, and compared with nothing.
func (p *parts) self() drift.WitnessReport {
	return drift.WitnessReport{Node: p.cfg.Name, Certificates: p.cfg.certificates(), DiskStalls: p.node.DiskStalls(), HardwareProblems: p.machine.Report().Problems, RejectedClients: p.rejected.Recent()}
}

func (p *parts) openPlans() error {
	env := runner.Env{Node: p.node, Dial: dialProviders(p.cfg.Fencing.AllowLocal), Log: p.log}
	if p.cfg.DNS.Listen != "" {
		env.Resolver = ownNames{p}
	}
	p.plans = &runner.Runner{Env: env, Drivers: runner.Drivers, DecryptSettings: p.secrets.DecryptSettings}
	for _, secondary := range p.cfg.DNS.Transfer.Notify {
		p.plans.Secondaries = append(p.plans.Secondaries, secondary.Address.AddrPort.String())
	}
	p.leaver = &outage.OutageSimulator{Node: p.node, Isolate: p.node.SimulateOutage, Aborts: p.plans, Log: p.log}
	p.notary = &report.ReportSigner{Node: p.node, Version: p.cfg.version, Sign: p.trail.Signer.Sign}
	p.node.Handle(outage.RPCMethod, p.leaver.HandleRPC)
	p.node.Handle(report.RPCMethod, p.notary.HandleRPC)
	return nil
}

func (p *parts) openFencing() error {
	cfg, node := p.cfg, p.node
	p.life = &probe.LivenessProber{Node: node, Sockets: &probe.SocketTracker{}, Overload: &probe.OverloadTracker{State: node.State}, Dial: dialHosts}
	p.life.Renewals = &probe.RenewalTracker{}
	node.Handle(probe.LivenessMethod, p.life.HandleLiveness)
	node.Handle(probe.RenewalMethod, p.life.HandleRenewal)
	p.fencer = &fence.Fencer{Liveness: p.life, ShortageSince: p.life.Overload.ShortageSince, Drivers: drivers.All(cfg.Name, lines), DecryptSettings: p.secrets.DecryptSettings, AllowLocal: cfg.Fencing.AllowLocal}
	p.checker = &fence.Checker{Node: node, Fencer: p.fencer, Log: p.log, Timing: fence.CheckTiming{Interval: cfg.Fencing.CheckInterval}}
	return nil
}

func (p *parts) openZones() error {
	keys, err := p.cfg.DNS.signingKeys()
	p.zoneKeys = &dnssec.KeyManager{Node: p.node, Sealer: p.secrets, Log: p.log, HasFileKeys: len(p.cfg.DNS.Keys) > 0, Parent: parent.Client{Resolvers: parent.SystemResolvers, Dial: new(net.Dialer).DialContext}}
	p.zones = &view.Source{Node: p.node, ContactAge: p.node.ContactAge, InService: p.node.InService, Log: p.log, Builder: &view.Builder{Keys: keys, SigningKeys: p.zoneKeys.SigningKeys, Catalog: p.cfg.DNS.Transfer.Catalog}}
	return err
}
