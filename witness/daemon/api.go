package daemon

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/quorate/quorate/hw/supervise"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access/authn"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/backup"
	"github.com/quorate/quorate/witness/host/drivers"
	"github.com/quorate/quorate/witness/host/fence"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/membership/appliance"
	"github.com/quorate/quorate/witness/zone/view"
)

// newHTTPHandler returns the handler of the HTTP API. It passes in the components of this witness
// as interfaces and functions, because package httpapi does not depend on them directly.
func (p *components) newHTTPHandler(limiter *connlimit.Limiter) http.Handler {
	opts := httpapi.Options{
		Backend:                httpBackend{p.node},
		IsOverloaded:           p.node.HasRecentStall,
		Membership:             p.node.Node,
		CheckReplayed:          p.node.CheckReplayed,
		ServingContext:         p.node.ServingContext,
		Log:                    p.log,
		Authenticator:          authn.ConnAuthenticator{Authenticator: p.authenticator, Limiter: limiter},
		AuthenticateRoleChecks: p.cfg.Access.RoleChecks == "authenticated",
		CORSOrigins:            p.cfg.HTTP.CORSOrigins,
		Sessions:               p.authenticator,
		AdvertiseURL:           p.cfg.HTTP.Advertise,
		CertIssuer:             p.certs,
		Secrets:                p.secrets,
		OnRenewalRejected:      limiter.OnReject,
		OnRenewal:              p.liveness.Renewals.Record,
		Audit:                  p.auditTrail,
		Sign:                   p.auditTrail.Signer.Sign,
		Backups:                backupAdapter{p.backups},
		Plans:                  p.plans,
		Conditions:             p.evaluateConditions,
		EvaluateHealth:         p.evaluateHealth,
		Drift:                  p.drift,
		Hardware:               p.supervisor.Report,
		QuotaUsage:             p.quotaUsage,
		QnetdInfo:              p.qnetdInfoFunc(),
		Metrics:                promhttp.HandlerFor(p.registry, promhttp.HandlerOpts{}),

		Checker:          p.serviceChecker,
		Routing:          p.routingMonitor,
		MemberReports:    p.memberReports,
		Traffic:          p.traffic,
		Baselines:        p.learner.Report,
		RoundTripHistory: p.learner.RoundTripHistory,
		ClusterBackups:   p.serviceChecker.Backups,
		HostHardware:     p.hardwareMonitor.Host,
		Risks:            p.risks,
		ConfigChecks:     drivers.ManifestChecks(p.fencer.CheckSettings),
		FenceWarnings:    p.fenceChecker.Warnings,
		TestHostFencing:  newHostFenceTester(p.node, p.fencer, p.fenceChecker),
		TestFenceDevices: newDeviceTester(p.cfg.Name, p.fencer),
		SearchVMs:        p.searchVMs,

		ZoneFile:       p.zones.ZoneText,
		ZoneWarnings:   view.Warnings,
		TraceDNS:       p.traceDNS,
		NewZoneKey:     p.zoneKeys.NewKeyCommand,
		DNSPropagation: p.dnsPropagationFunc(),

		SignedReport: p.reportSigner.Issue,
		Receivers:    p.notifier,
		DeriveKey:    p.secrets.DeriveKey,
	}
	if supervise.OnAppliance() {
		opts.Updater = appliance.NewUpdater(p.cfg.DataDir)
		opts.Appliance = appliance.InitClient{Socket: settings.WitnessSocket}
	}
	return httpapi.New(opts)
}

// httpBackend adapts the Raft node to the backend interface of the HTTP API.
type httpBackend struct{ *backend }

// Changed returns a channel that is closed when the next log entry is applied. Unlike
// backend.Changed, it does not ignore the entries of routine client traffic, because an API client
// may wait for any entry.
func (b httpBackend) Changed() <-chan struct{} { return b.backend.Node.Changed() }

// NodeInfo returns the Raft role and position of this witness, and its view of all witnesses.
func (b httpBackend) NodeInfo() httpapi.NodeInfo {
	s := b.State()
	leader, _ := b.Leader()
	info := httpapi.NodeInfo{
		Name: b.Name(), Site: b.cfg.Site, Version: b.cfg.version, Role: "follower", Leader: leader,
		Term: s.Term, Index: s.Index, ContactAge: b.ContactAge(), HeartbeatTimeout: b.cfg.Timing.Heartbeat,
		IsReplaying: b.IsReplaying(),
	}
	switch {
	case b.IsLeader():
		info.Role = "leader"
	case leader == "":
		info.Role = "candidate"
	}
	info.HasQuorum = leader != "" && !b.IsStale()
	for _, m := range b.Witnesses() {
		info.Witnesses = append(info.Witnesses, adminapi.WitnessInfo{
			Name:       m.Name,
			Peer:       m.PeerAddr,
			API:        m.Meta["http"],
			Version:    m.Meta["version"],
			Voter:      m.Voter,
			Appliance:  m.Meta[metaAppliance] == "true",
			Alive:      m.IsAlive(),
			Site:       m.Meta["site"],
			RoundTrips: m.RTT,
			Impaired:   m.Impaired,
		})
	}
	return info
}

// backupAdapter adapts the backup scheduler to the HTTP API.
type backupAdapter struct{ schedule *backup.Scheduler }

func (b backupAdapter) Create() ([]byte, error) { return b.schedule.Create() }

// Status returns the status of the scheduled backups as an API type.
func (b backupAdapter) Status() api.BackupStatus {
	st := b.schedule.Status()
	out := api.BackupStatus{
		Recipients: len(b.schedule.State().Config.Backup.Recipients),
		Dir:        st.Dir,
		Copies:     st.Copies,
		Overdue:    st.Overdue,
		Error:      st.LastError,
	}
	if !st.LastUpToDate.IsZero() {
		out.Last = st.LastUpToDate.UTC()
		out.LastAge = time.Since(st.LastUpToDate).Seconds()
	}
	return out
}

// qnetdInfoFunc returns a function that describes the quorum device port for the HTTP API. It
// returns nil if that port is disabled.
func (p *components) qnetdInfoFunc() func() api.QnetdInfo {
	q := p.qnetd
	if q == nil {
		return nil
	}
	return func() api.QnetdInfo {
		return api.QnetdInfo{
			Address:        q.Addr(),
			TLS:            q.TLS.Mode,
			CertRequired:   q.TLS.CertRequired,
			Clients:        q.ClientCount(),
			ContactTimeout: q.ContactTimeout.Seconds(),
		}
	}
}

// newHostFenceTester returns the function with which the HTTP API tests the fence devices of a host
// from this witness. The function passes the result to checker and converts it to the API type. A
// device that is known to control the wrong machine is reported as not ready.
func newHostFenceTester(
	node *backend, fencer *fence.Fencer, checker *fence.Checker,
) func(context.Context, string) (api.FenceTest, error) {
	return func(ctx context.Context, host string) (api.FenceTest, error) {
		res, err := fencer.Check(ctx, node.State(), host)
		if err != nil {
			return api.FenceTest{}, err
		}
		checker.ReportTest(ctx, &res)
		out := api.FenceTest{Host: host, State: string(res.State), Devices: []api.DeviceTest{}}
		for i := range res.Devices {
			device := &res.Devices[i]
			trust := node.State().DeviceTrust(host, device.Device)
			test := api.DeviceTest{
				Device:      device.Device,
				Level:       device.Level,
				Ready:       device.Ready,
				State:       string(device.State),
				Identity:    device.Identity,
				FollowsHost: trust.FollowsHost,
				Errors:      append([]string{}, device.Errors...),
				Warnings:    append([]string{}, device.Warnings...),
				Duration:    device.Duration.Seconds(),
			}
			if d := node.State().Config.Device(device.Device); d != nil && d.IsVMDriver() {
				test.Warnings = append(test.Warnings, node.View().Clusters().PlacementWarnings(host)...)
			}
			if node.State().Config.Device(device.Device).FencesStorage() {
				test.State = device.DescribeBlocklist()
			}
			if wrong := cmp.Or(device.WrongReason, trust.WrongReason); wrong != "" {
				test.Ready = false
				test.Errors = append(test.Errors, wrong)
			}
			out.Devices = append(out.Devices, test)
		}
		return out, nil
	}
}

// deviceTestTimeout limits the test of all fence devices in a configuration.
const deviceTestTimeout = 20 * time.Second

// newDeviceTester returns the function with which the HTTP API tests the named fence devices of a
// configuration that has not been applied yet. The function skips unknown devices, and GPIO relays
// on the board of another witness, which only that witness can test.
func newDeviceTester(
	witnessName string, fencer *fence.Fencer,
) func(context.Context, *witness.Config, []string) map[string]api.DeviceTest {
	return func(ctx context.Context, cfg *witness.Config, names []string) map[string]api.DeviceTest {
		ctx, cancel := context.WithTimeout(ctx, deviceTestTimeout)
		defer cancel()
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			device := cfg.Device(name)
			if device == nil {
				return true
			}
			return device.Driver == "gpio" && device.Settings["witness"] != witnessName
		})
		out := map[string]api.DeviceTest{}
		for name, d := range fencer.CheckDevices(ctx, cfg, names) {
			out[name] = api.DeviceTest{
				Device:     name,
				Ready:      d.Ready,
				Definitive: d.Definitive,
				State:      string(d.State),
				Identity:   d.Identity,
				Errors:     d.Errors,
				Warnings:   d.Warnings,
			}
		}
		return out
	}
}
