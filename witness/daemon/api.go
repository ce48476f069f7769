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

// httpAPI hands the parts to the HTTP API, which knows none of them.
func (p *parts) httpAPI(places *connlimit.Limiter) http.Handler {
	o := httpapi.Options{
		Backend: httpBackend{p.node}, Membership: p.node.Node, CheckReplayed: p.node.CheckReplayed, ServingContext: p.node.ServingContext, Log: p.log,
		Authenticator: authn.ConnAuthenticator{Authenticator: p.gate, Limiter: places}, AuthenticateRoleChecks: p.cfg.Access.RoleChecks == "authenticated", CORSOrigins: p.cfg.HTTP.CORSOrigins,
		Sessions: p.gate, AdvertiseURL: p.cfg.HTTP.Advertise,
		CertIssuer: p.certs, Secrets: p.secrets, OnRenewalRejected: places.OnReject, OnRenewal: p.life.Renewals.Record,
		Audit: p.trail, Sign: p.trail.Signer.Sign, Backups: backups{p.backups}, Plans: p.plans,
		Conditions: p.conditions, EvaluateHealth: p.survey, Drift: p.drift, Hardware: p.machine.Report, QuotaUsage: p.uses, QnetdInfo: p.qnetdInfo(),
		Metrics: promhttp.HandlerFor(p.reg, promhttp.HandlerOpts{}),

		Checker: p.checks, Baselines: p.learner.Report, ConfigChecks: drivers.ManifestChecks(p.fencer.CheckSettings), FenceWarnings: p.checker.Warnings,
		TestHostFencing: fenceTest(p.node, p.fencer, p.checker), TestFenceDevices: declaredDevices(p.cfg.Name, p.fencer),

		ZoneFile: p.zones.ZoneText, ZoneWarnings: view.Warnings, TraceDNS: p.trace,
		NewZoneKey: p.zoneKeys.NewKeyCommand, DNSPropagation: p.propagation(),

		SignedReport: p.notary.Issue, Receivers: p.courier, DeriveKey: p.secrets.DeriveKey,
	}
	if supervise.OnAppliance() {
		o.Updater, o.Appliance = appliance.NewUpdater(p.cfg.DataDir), appliance.InitClient{Socket: settings.WitnessSocket}
	}
	return httpapi.New(o)
}

// httpBackend is the node as the HTTP API sees it.
type httpBackend struct{ *backend }

// Changed tells of each entry: a client may wait for any.
func (b httpBackend) Changed() <-chan struct{} { return b.backend.Node.Changed() }

// NodeInfo is what the HTTP API tells of this witness.
func (b httpBackend) NodeInfo() httpapi.NodeInfo {
	s := b.State()
	leader, _ := b.Leader()
	info := httpapi.NodeInfo{
		Name: b.Name(), Site: b.cfg.Site, Version: b.cfg.version, Role: "follower", Leader: leader,
		Term: s.Term, Index: s.Index, ContactAge: b.ContactAge(), HeartbeatTimeout: b.cfg.Timing.Heartbeat,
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
			Name: m.Name, Peer: m.PeerAddr, API: m.Meta["http"], Version: m.Meta["version"], Voter: m.Voter, Appliance: m.Meta[metaAppliance] == "true",
			Alive: m.IsAlive(), Site: m.Meta["site"], RoundTrips: m.RTT, Impaired: m.Impaired,
		})
	}
	return info
}

// backups is the schedule as the HTTP API sees it.
type backups struct{ schedule *backup.Scheduler }

func (b backups) Create() ([]byte, error) { return b.schedule.Create() }

func (b backups) Status() api.BackupStatus {
	st := b.schedule.Status()
	out := api.BackupStatus{Recipients: len(b.schedule.State().Config.Backup.Recipients), Dir: st.Dir, Copies: st.Copies, Overdue: st.Overdue, Error: st.LastError}
	if !st.LastUpToDate.IsZero() {
		out.Last, out.LastAge = st.LastUpToDate.UTC(), time.Since(st.LastUpToDate).Seconds()
	}
	return out
}

// qnetdInfo returns what the HTTP API tells of the port, or nil without one.
func (p *parts) qnetdInfo() func() api.QnetdInfo {
	q := p.qnetd
	if q == nil {
		return nil
	}
	return func() api.QnetdInfo {
		return api.QnetdInfo{Address: q.Addr(), TLS: q.TLS.Mode, CertRequired: q.TLS.CertRequired, Clients: q.ClientCount(), ContactTimeout: q.ContactTimeout.Seconds()}
	}
}

// fenceTest asks the fence devices of a host from here, as the API shows it.
func fenceTest(b *backend, f *fence.Fencer, c *fence.Checker) func(context.Context, string) (api.FenceTest, error) {
	return func(ctx context.Context, host string) (api.FenceTest, error) {
		res, err := f.Check(ctx, b.State(), host)
		if err != nil {
			return api.FenceTest{}, err
		}
		c.ReportTest(ctx, &res)
		out := api.FenceTest{Host: host, State: string(res.State), Devices: []api.DeviceTest{}}
		for i := range res.Devices {
			d := &res.Devices[i]
			trust := b.State().DeviceTrust(host, d.Device)
			test := api.DeviceTest{
				Device: d.Device, Level: d.Level, Ready: d.Ready, State: string(d.State), Identity: d.Identity, FollowsHost: trust.FollowsHost,
				Errors: append([]string{}, d.Errors...), Warnings: append([]string{}, d.Warnings...), Duration: d.Duration.Seconds(),
			}
			if wrong := cmp.Or(d.WrongReason, trust.WrongReason); wrong != "" {
				test.Ready, test.Errors = false, append(test.Errors, wrong)
			}
			out.Devices = append(out.Devices, test)
		}
		return out, nil
	}
}

// declaredTime bounds the look at all devices of a declaration.
const declaredTime = 20 * time.Second

// declaredDevices asks the fence devices of a configuration from here, before it holds. A relay on the board of another
// witness is for that one to ask.
func declaredDevices(node string, f *fence.Fencer) func(context.Context, *witness.Config, []string) map[string]api.DeviceTest {
	return func(ctx context.Context, cfg *witness.Config, names []string) map[string]api.DeviceTest {
		ctx, cancel := context.WithTimeout(ctx, declaredTime)
		defer cancel()
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			d := cfg.Device(name)
			return d == nil || d.Driver == "gpio" && d.Settings["witness"] != node
		})
		out := map[string]api.DeviceTest{}
		for name, d := range f.CheckDevices(ctx, cfg, names) {
			out[name] = api.DeviceTest{Device: name, Ready: d.Ready, Definitive: d.Definitive, State: string(d.State), Identity: d.Identity, Errors: d.Errors, Warnings: d.Warnings}
		}
		return out
	}
}
