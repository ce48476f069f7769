package daemon

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/quorate/quorate/dnsfailover/provider"
	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/httpclient"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/etcdapi"
	"github.com/quorate/quorate/witness/leader"
	"github.com/quorate/quorate/witness/recovery/runner"
	"github.com/quorate/quorate/witness/service/availability/recorder"
	"github.com/quorate/quorate/witness/service/risk"
	"github.com/quorate/quorate/witness/zone/dnssec"
	"github.com/quorate/quorate/witness/zone/external"
)

// leaderJobs returns the jobs of the leader loop that need local memory or the network. Jobs that
// depend only on the replicated state are in witness.Jobs.
func (p *components) leaderJobs() []leader.Job {
	updater := &external.Updater{
		Node:            p.node,
		DecryptSettings: p.secrets.DecryptSettings,
		Dial:            newProviderDialer(p.cfg.Fencing.AllowLocal),
		Log:             p.log,
	}
	return []leader.Job{
		leader.CompactionJob(p.node, etcdapi.DefaultQuota),
		{Name: "zone keys", Interval: time.Minute, Reconcile: p.zoneKeys.Reseal},
		{Name: "parent zones", Interval: dnssec.ParentPollInterval, Reconcile: p.zoneKeys.PollParents},
		{Name: "risks", Interval: risk.RecordInterval, Reconcile: p.risks.Reconcile},
		{Name: "signatures", Interval: time.Minute, Reconcile: p.zoneKeys.RefreshSignatures},
		{
			Name:        "external records",
			Interval:    time.Second,
			RunOnChange: true,
			IsUnused:    func(s *witness.State) bool { return !s.HasExternalRecords() },
			Reconcile:   updater.Reconcile,
			Wait:        updater.Wait,
		},
		{
			Name:           "executions",
			Interval:       runner.ReconcileInterval,
			RunOnChange:    true,
			RunOnFollowers: true,
			IsUnused:       runner.IsUnused,
			Reconcile:      p.plans.Reconcile,
			Wait:           p.plans.Wait,
		},
		{
			Name:           "availability",
			Interval:       recorder.ReconcileInterval,
			RunOnFollowers: true,
			IsUnused:       recorder.IsUnused,
			Reconcile:      p.availability.Reconcile,
		},
		{
			Name:     "drills",
			Interval: runner.ReconcileInterval,
			IsUnused: func(s *witness.State) bool { return len(s.Config.Drills) == 0 && s.Drills.Running == nil },
			Reconcile: func(_ context.Context, v witness.View, propose func(entry.Command)) {
				for _, cmd := range v.Drills(p.plans.View(v)).DueCommands() {
					propose(cmd)
				}
			},
		},
	}
}

// setProxy routes outbound HTTP through the proxy. The proxy itself may run on this machine.
func setProxy(proxy httpclient.Proxy) {
	httpclient.SetProxy(proxy, newProviderDialer(true), func(ip netip.Addr) bool {
		return fencing.CheckRemoteIP(ip) != nil
	})
}

// newProviderDialer returns the dial function for external providers and endpoints. It has the same
// restrictions as the one for fence devices: unless allowLocal is true, it refuses this machine and
// the metadata addresses at which clouds give out secrets.
func newProviderDialer(allowLocal bool) provider.Dial {
	dialer := fencing.NewDialer(5 * time.Second)
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		loadFallbackRoots()
		if !allowLocal {
			ctx = fencing.WithRemoteOnly(ctx)
		}
		return dialer.DialContext(ctx, network, address)
	}
}
