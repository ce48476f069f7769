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
	"github.com/quorate/quorate/witness/zone/dnssec"
	"github.com/quorate/quorate/witness/zone/external"
)

// leaderRows is what a leader sees to that needs memory or the network. What follows from the state alone is in witness.Jobs.
func (p *parts) leaderRows() []leader.Job {
	updater := &external.Updater{Node: p.node, DecryptSettings: p.secrets.DecryptSettings, Dial: dialProviders(p.cfg.Fencing.AllowLocal), Log: p.log}
	return []leader.Job{
		leader.CompactionJob(p.node, etcdapi.DefaultQuota),
		{Name: "zone keys", Interval: time.Minute, Reconcile: p.zoneKeys.Reseal},
		{Name: "parent zones", Interval: dnssec.ParentPollInterval, Reconcile: p.zoneKeys.PollParents},
		{Name: "signatures", Interval: time.Minute, Reconcile: p.zoneKeys.RefreshSignatures},
		{Name: "external records", Interval: time.Second, RunOnChange: true, Reconcile: updater.Reconcile, Wait: updater.Wait},
		{Name: "executions", Interval: runner.ReconcileInterval, RunOnChange: true, RunOnFollowers: true, Reconcile: p.plans.Reconcile, Wait: p.plans.Wait},
		{Name: "drills", Interval: runner.ReconcileInterval, Reconcile: func(_ context.Context, v witness.View, propose func(entry.Command)) {
			for _, cmd := range v.Drills(p.plans.View(v)).DueCommands() {
				propose(cmd)
			}
		}},
	}
}

// setProxy routes outbound HTTP through the proxy. The proxy itself may run on this machine.
func setProxy(proxy httpclient.Proxy) {
	httpclient.SetProxy(proxy, dialProviders(true), func(ip netip.Addr) bool { return fencing.CheckRemoteIP(ip) != nil })
}

// dialProviders reaches providers and endpoints where fence devices may be: not at this machine and at
// addresses at which clouds give out secrets.
func dialProviders(allowLocal bool) provider.Dial {
	dialer := fencing.NewDialer(5 * time.Second)
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		trustPublic()
		if !allowLocal {
			ctx = fencing.WithRemoteOnly(ctx)
		}
		return dialer.DialContext(ctx, network, address)
	}
}
