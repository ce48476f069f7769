package risk_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/service/risk"
)

// baseline is a configuration without risks. The tests replace some of its items.
const baseline = `
sites: [{name: north, jurisdiction: IE}, {name: south, jurisdiction: DE}, {name: west}]
witnesses:
  - {name: w1, site: north, power_feed: p1, uplink: u1}
  - {name: w2, site: south, power_feed: p2, uplink: u2}
  - {name: w3, site: west, power_feed: p3, uplink: u3}
hosts:
  - {name: o1, site: north, addresses: [10.0.0.1], power_feeds: [a], uplinks: [x]}
  - {name: o2, site: south, addresses: [10.0.0.2], power_feeds: [b], uplinks: [y]}
  - {name: u1, site: north, addresses: [10.0.0.3], power_feeds: [a], uplinks: [x]}
  - {name: u2, site: south, addresses: [10.0.0.4], power_feeds: [b], uplinks: [y]}
clusters:
  - {name: orders, kind: patroni, fencing: self, members: [{name: a, host: o1}, {name: b, host: o2}]}
  - {name: users, kind: patroni, fencing: self, members: [{name: a, host: u1}, {name: b, host: u2}]}
tiers: [{name: bronze, rto: 8h, rpo: 24h}, {name: gold, rto: 1m, rpo: 0s, max_backup_age: 24h}]
services:
  - {name: shop, tier: gold, depends_on: [cluster:orders], impact: {cost_per_hour: 100, currency: EUR}}
  - {name: forum, tier: bronze, depends_on: [cluster:users], impact: {cost_per_hour: 900, currency: EUR}}
`

// fixture holds running Patroni clusters, and what the other features observe about them.
type fixture struct {
	t     testing.TB
	node  *memlog.Node
	lease int64

	roundTrip time.Duration
	backups   api.ClusterBackups // backups applies to all clusters.
	slots     []api.LogicalSlot
	drift     string
	power     string
}

// mergeConfig returns the configuration with the items of a YAML document added or replaced.
func mergeConfig(t testing.TB, cfg *witness.Config, text string) *witness.Config {
	merged, errs := manifest.Read(manifest.Source{Name: "a.yaml", Raw: []byte(text)}).MergeInto(cfg, manifest.Checks{})
	must.Equal(t, len(errs), 0, errs)
	return merged
}

// newFixture starts the clusters of the baseline after some changes.
func newFixture(t testing.TB, changes string) *fixture {
	cfg := mergeConfig(t, &witness.Config{}, baseline)
	if changes != "" {
		cfg = mergeConfig(t, cfg, changes)
	}
	return startClusters(t, memlog.New("w1", "w2", "w3"), cfg)
}

// startClusters runs all clusters with their first member as the primary, and the second as its
// synchronous standby.
func startClusters(t testing.TB, node *memlog.Node, cfg *witness.Config) *fixture {
	f := &fixture{
		t:         t,
		node:      node,
		roundTrip: time.Millisecond,
		backups:   api.ClusterBackups{NewestAt: time.Now(), RestoreTestedAt: time.Now(), Retention: api.RetentionMet},
		drift:     api.DriftNone,
		power:     api.HardwareOK,
	}
	f.node.FreezeClocks(time.UnixMilli(1))
	f.node.Must(t, witness.Configure{Config: *cfg})
	for _, c := range cfg.Clusters {
		f.putKey(c.Name, "config", `{"ttl":30,"loop_wait":10,"synchronous_mode":true}`)
		f.startMember(c.Name, "a", "primary")
		f.node.Must(t, memlog.PutTxn(c.Prefix()+"leader", "a", f.lease))
		f.putKey(c.Name, "status", `{"optime":5000}`)
		for _, m := range c.Members[1:] {
			f.startMember(c.Name, m.Name, "replica")
			f.putKey(c.Name, "sync", `{"leader":"a","sync_standby":"b"}`)
		}
	}
	f.node.Advance(time.Minute)
	return f
}

func (f *fixture) putKey(name, key, value string) {
	f.node.Must(f.t, memlog.PutTxn("/service/"+name+"/"+key, value, 0))
}

func (f *fixture) startMember(name, member, role string) {
	f.lease++
	f.node.Must(f.t, cluster.LeaseGrant{ID: f.lease, TTL: 30}, memlog.PutTxn("/service/"+name+"/members/"+member,
		fakepatroni.MemberJSON("10.0.0.1", 8008, role, 5000), f.lease))
}

func (f *fixture) sources() risk.Sources {
	return risk.Sources{
		Witnesses: func() []membership.WitnessInfo {
			trips := map[string]time.Duration{"w2": f.roundTrip, "w3": time.Millisecond}
			return []membership.WitnessInfo{
				{Name: "w1", Alive: true, RoundTrips: trips}, {Name: "w2", Alive: true}, {Name: "w3", Alive: true},
			}
		},
		Backups: func(*witness.State) map[string]api.ClusterBackups {
			return map[string]api.ClusterBackups{"orders": f.backups, "users": f.backups}
		},
		LogicalSlots: func(*witness.State, *cluster.Cluster) api.LogicalSlots {
			return api.LogicalSlots{Slots: f.slots}
		},
		Drift: func(string) api.ClusterDrift { return api.ClusterDrift{Status: f.drift} },
		Hardware: func(_ *witness.State, name string) api.HostHardware {
			healthy := api.HardwareArea{Health: api.HardwareOK}
			if name == "o2" {
				return api.HostHardware{Power: api.HardwareArea{Health: f.power}, Storage: healthy}
			}
			return api.HostHardware{Power: healthy, Storage: healthy}
		},
	}
}

func (f *fixture) analyze() *risk.Analysis {
	return must.Get(risk.Analyze(context.Background(), f.node.View(), f.sources()))(f.t)
}

// formatItems lists the ID and the services of each item. It omits the unknown drift of clusters
// without drift detection.
func formatItems(t testing.TB, prefix string, items []risk.Item) (out []string) {
	for _, item := range items {
		isSentence := strings.Index(item.Text, ".") == len(item.Text)-1 && !strings.Contains(item.Text, "{")
		isComplete := item.Remedy != "" && slices.Contains(risk.Kinds, item.Kind)
		if !isSentence || len(item.Text) > 100 || !isComplete {
			t.Errorf("the item is incomplete, or its text is too long: %+v", item)
		}
		if item.ID != "drift/not-compared" {
			out = append(out, fmt.Sprint(prefix, item.ID, item.Services))
		}
	}
	return out
}

// formatReport lists the risks, and then each unknown after a question mark.
func formatReport(t testing.TB, r risk.Report) string {
	return strings.Join(append(formatItems(t, "", r.Risks), formatItems(t, "?", r.Unknown)...), " ")
}

const (
	// sharedFeed puts both hosts of orders on one power feed, which is at one site.
	sharedFeed = "hosts: [{name: o2, site: north, addresses: [10.0.0.2], power_feeds: [a], uplinks: [y]}]\n"
	// sharedCarrier makes the quorum depend on one uplink.
	sharedCarrier = "witnesses: [{name: w2, site: south, power_feed: p2, uplink: u1}]\n"
	ordersWith    = "clusters: [{name: orders, kind: patroni, " +
		"members: [{name: a, host: o1}, {name: b, host: o2}], %s}]\n"
	thirdMember = `
hosts: [{name: o3, site: west, addresses: [10.0.0.5], power_feeds: [c], uplinks: [z]}]
clusters:
  - {name: orders, kind: patroni, fencing: self, members: [{name: a, host: o1}, {name: b, host: o2}, {name: c, host: o3}]}
`
)

func makeOrdersAsynchronous(f *fixture) { f.putKey("orders", "config", `{"ttl":30,"loop_wait":10}`) }

func stopOrdersReplica(f *fixture) { f.node.Must(f.t, cluster.LeaseRevoke{ID: 2}) }

func TestRules(t *testing.T) {
	for _, c := range []struct {
		name, changes string
		prepare       func(*fixture)
		want          string
	}{
		{name: "baseline"},
		{name: "a feed implies its site", changes: sharedFeed, want: "single-point/feed:a[shop]"},
		{
			name: "one risk for two clusters",
			changes: `hosts:
  - {name: o2, site: north, addresses: [10.0.0.2], power_feeds: [b], uplinks: [y]}
  - {name: u2, site: north, addresses: [10.0.0.4], power_feeds: [b], uplinks: [y]}`,
			want: "single-point/site:north[shop forum]",
		},
		{
			name: "the risk of a site includes a cluster that has a narrower risk",
			changes: `hosts:
  - {name: o2, site: north, addresses: [10.0.0.2], power_feeds: [a], uplinks: [y]}
  - {name: u2, site: north, addresses: [10.0.0.4], power_feeds: [b], uplinks: [y]}`,
			want: "single-point/site:north[shop forum] single-point/feed:a[shop]",
		},
		{
			name:    "a feed and an uplink are independent",
			changes: "hosts: [{name: o2, site: north, addresses: [10.0.0.2], power_feeds: [a], uplinks: [x]}]",
			want:    "single-point/feed:a[shop] single-point/uplink:x[shop]",
		},
		{
			name:    "a hypervisor implies everything else",
			changes: "hosts:\n" + formatVM("o1", 1) + formatVM("o2", 2),
			want:    "single-point/hypervisor:kvm[shop]",
		},
		{
			name:    "members have migrated to one hypervisor",
			changes: vmsWithDrivers,
			prepare: func(f *fixture) { f.reportLocation(host.Location{Hypervisor: "kvm"}, "o1", "o2") },
			want:    "single-point/hypervisor:kvm[shop]",
		},
		{
			name:    "a witness has migrated to the hypervisor of a member",
			changes: vmsWithDrivers,
			prepare: func(f *fixture) { f.reportLocation(host.Location{Hypervisor: "kvm"}, "o1", "") },
			want:    "shared-location/hypervisor:kvm[shop]",
		},
		{
			name:    "all members are in one availability zone",
			changes: vmsWithDrivers,
			prepare: func(f *fixture) { f.reportLocation(host.Location{Zone: "eu-1a"}, "o1", "o2") },
			want:    "shared-location/zone:eu-1a[shop]",
		},
		{
			name: "only an asynchronous replica survives",
			changes: strings.Replace(thirdMember, "hosts: [",
				"hosts: [{name: o2, site: north, addresses: [10.0.0.2], power_feeds: [b], uplinks: [y]}, ", 1),
			want: "single-point/site:north[shop]",
		},
		{name: "shared carrier", changes: sharedCarrier, want: "witness-quorum/uplink:u1[shop forum]"},
		{
			name:    "a witness is down",
			prepare: func(f *fixture) { f.node.SetAlive("w1", "w2") },
			want:    "witness-quorum/witness:w1[shop forum]",
		},
		{name: "the replica is down", prepare: stopOrdersReplica, want: "no-failover/cluster:orders[shop]"},
		{
			name:    "asynchronous without fencing",
			prepare: makeOrdersAsynchronous,
			want:    "data-loss/cluster:orders[shop] no-fencing/cluster:orders[shop]",
		},
		{
			name:    "asynchronous on an assumption",
			changes: fmt.Sprintf(ordersWith, "fencing: none"),
			prepare: makeOrdersAsynchronous,
			want:    "data-loss/cluster:orders[shop] split-brain/cluster:orders[shop]",
		},
		{
			name:    "the lag is not measured",
			changes: fmt.Sprintf(ordersWith, "fencing: none") + "tiers: [{name: gold, rto: 1m, rpo: 1h}]",
			prepare: makeOrdersAsynchronous,
			want:    "split-brain/cluster:orders[shop] ?data-loss/not-measured[shop]",
		},
		{
			name: "strict mode",
			prepare: func(f *fixture) {
				f.putKey("orders", "config", `{"ttl":30,"synchronous_mode":true,"synchronous_mode_strict":true}`)
			},
			want: "no-standby/cluster:orders[shop]",
		},
		{
			name:    "a slow recovery affects only the stricter service",
			changes: "services: [{name: till, tier: gold, rto: 10s, depends_on: [cluster:orders]}]",
			want:    "slow-recovery/cluster:orders[till]",
		},
		{
			name: "a chain of slow services",
			changes: `services:
  - {name: shop, tier: gold, depends_on: [cluster:orders, service:tax]}
  - {name: tax, tier: bronze, depends_on: [service:forum]}`,
			want: "slow-dependency/service:tax[shop]",
		},
		{
			name: "a slow service behind a service without an RTO",
			changes: `services:
  - {name: shop, tier: gold, depends_on: [cluster:orders, service:tax]}
  - {name: tax, depends_on: [service:forum]}`,
			want: "slow-dependency/service:forum[shop] ?slow-recovery/no-objectives[tax]",
		},
		{
			name: "a slow service that a cluster without a primary may need",
			changes: "hosts: [{name: o2, site: south, addresses: [10.0.0.2], power_feeds: [b], uplinks: [y], " +
				"depends_on: [service:forum]}]",
			prepare: func(f *fixture) { f.node.Must(f.t, cluster.LeaseRevoke{ID: 1}, cluster.LeaseRevoke{ID: 2}) },
			want:    "?no-failover/not-running[shop] ?slow-dependency/service:forum[shop]",
		},
		{
			name: "third parties",
			changes: `
third_parties: [{name: sso, rto: 4h}, {name: dns}, {name: ntp}]
hosts:
  - {name: u1, site: north, addresses: [10.0.0.3], power_feeds: [a], uplinks: [x], depends_on: [third-party:dns]}
  - {name: u2, site: south, addresses: [10.0.0.4], power_feeds: [b], uplinks: [y], depends_on: [third-party:ntp]}
services:
  - {name: shop, tier: gold, depends_on: [cluster:orders, third-party:sso]}
  - {name: blog, tier: bronze, depends_on: [third-party:sso]}`,
			want: "slow-dependency/third-party:sso[shop] single-point/third-party:dns[forum]",
		},
		{
			name:    "a slow link affects only the stricter tier",
			changes: "tiers: [{name: bronze, rto: 8h, rpo: 24h, max_commit_delay: 50ms}]",
			prepare: func(f *fixture) { f.roundTrip = 30 * time.Millisecond },
			want:    "slow-link/north+south[shop]",
		},
		{
			name:    "commits do not wait for the slow link",
			changes: thirdMember,
			prepare: func(f *fixture) {
				f.roundTrip = 30 * time.Millisecond
				f.putKey("orders", "sync", `{"leader":"a","sync_standby":"c"}`)
			},
			want: "slow-link/north+south[forum]",
		},
		{
			name:    "the link is not measured",
			prepare: func(f *fixture) { f.roundTrip = 0 },
			want:    "?slow-link/not-measured[shop forum]",
		},
		{
			name:    "a backup is older than the RPO but not than max_backup_age",
			changes: "tiers: [{name: bronze, rto: 8h, rpo: 1h}, {name: gold, rto: 1m, rpo: 1h, max_backup_age: 24h}]",
			prepare: func(f *fixture) { f.backups.NewestAt = time.Now().Add(-2 * time.Hour) },
			want:    "old-backup/cluster:users[forum]",
		},
		{
			name: "without a replica, the RPO applies to the backup",
			changes: "clusters: [{name: orders, kind: patroni, fencing: self, members: [{name: a, host: o1}]}]\n" +
				"tiers: [{name: gold, rto: 1m, rpo: 1h, max_backup_age: 24h, drill_interval: 90d}]",
			prepare: func(f *fixture) { f.backups.NewestAt = time.Now().Add(-2 * time.Hour) },
			want:    "old-backup/cluster:orders[shop] single-point/host:o1[shop]",
		},
		{
			name:    "no backup is reported",
			prepare: func(f *fixture) { f.backups = api.ClusterBackups{} },
			want:    "?old-backup/not-reported[shop forum]",
		},
		{
			name:    "short retention",
			prepare: func(f *fixture) { f.backups.Retention = api.RetentionExpiresEarly },
			want:    "short-retention/cluster:orders[shop] short-retention/cluster:users[forum]",
		},
		{
			name:    "the copy of a slot is unknown",
			prepare: func(f *fixture) { f.slots = []api.LogicalSlot{{Survives: api.SlotUnknown, Reason: "no report"}} },
			want:    "?logical-slot/not-reported[shop forum]",
		},
		{
			name:    "drift",
			changes: fmt.Sprintf(ordersWith, "fencing: self, drift: {enabled: true}"),
			prepare: func(f *fixture) { f.drift = api.DriftFound },
			want:    "drift/cluster:orders[shop]",
		},
		{
			name:    "a failed power supply",
			prepare: func(f *fixture) { f.power = api.HardwareDegraded },
			want:    "power-supply/host:o2[shop]",
		},
		{
			name: "contracts",
			changes: `contracts:
  - {name: old, kind: warranty, covers: [host:u2], ends: 2020-01-01}
  - {name: cooling, kind: support, covers: [site:south], ends: 2020-01-01}
  - {name: unused, kind: support, covers: [site:west], ends: 2020-01-01}
  - {name: new, kind: license, covers: [cluster:orders], ends: 9999-01-01}`,
			want: "expired-contract/cooling[shop forum] expired-contract/old[forum]",
		},
		{
			name: "an unconfigured member violates residency",
			changes: "services: [{name: shop, tier: gold, depends_on: [cluster:orders], " +
				"residency: {replicas: [IE, DE]}}]",
			prepare: func(f *fixture) { f.startMember("orders", "stray", "replica") },
			want:    "residency/cluster:orders[shop]",
		},
		{
			name: "missing configuration",
			changes: "hosts: [{name: u2, site: south, addresses: [10.0.0.4]}]\nwitnesses: [{name: w3, site: west}]\n" +
				"services: [{name: blog, depends_on: [cluster:users]}]",
			want: "?witness-quorum/witness-placement[shop forum blog] ?single-point/host-placement[forum blog] " +
				"?slow-recovery/no-objectives[blog]",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t, c.changes)
			if c.prepare != nil {
				c.prepare(f)
			}
			must.Equal(t, formatReport(t, f.analyze().Report(risk.Filter{})), c.want)
		})
	}
}

// vmsWithDrivers makes VMs of the hosts of the cluster orders. Their configured hypervisors differ.
const vmsWithDrivers = `
devices: [{name: vm1, driver: proxmox}, {name: vm2, driver: proxmox}]
hosts:
  - {name: o1, site: north, addresses: [10.0.0.1], power_feeds: [a], uplinks: [x], hypervisor: old1,
     fence: [{level: 1, device: vm1}]}
  - {name: o2, site: south, addresses: [10.0.0.2], power_feeds: [b], uplinks: [y], hypervisor: old2,
     fence: [{level: 1, device: vm2}]}
`

// reportLocation makes w1 report a location for each host, or for itself if the name is empty.
func (f *fixture) reportLocation(location host.Location, hosts ...string) {
	for _, name := range hosts {
		item := host.Observation{Host: name, Kind: host.SignalLocation, Location: location}
		f.node.Must(f.t, host.Observe{Witness: "w1", Items: []host.Observation{item}})
	}
}

func formatVM(name string, number int) string {
	return fmt.Sprintf("  - {name: %s, site: north, addresses: [10.0.0.%d], power_feeds: [a], uplinks: [x], "+
		"hypervisor: kvm}\n", name, number)
}

func TestMissingSourcesAreUnknown(t *testing.T) {
	analysis := must.Get(risk.Analyze(t.Context(), newFixture(t, "").node.View(), risk.Sources{}))(t)
	report := analysis.Report(risk.Filter{})
	must.Equal(t, len(report.Risks), 0)
	must.Equal(t, fmt.Sprint(formatItems(t, "", report.Unknown)), "[logical-slot/not-reported[shop forum] "+
		"old-backup/not-reported[shop forum] power-supply/not-read[shop forum] slow-link/not-measured[shop forum] "+
		"storage/not-read[shop forum]]")
}

func TestRanking(t *testing.T) {
	f := newFixture(t, `
third_parties: [{name: cheap}, {name: costly}, {name: many}, {name: gold}, {name: test}]
services:
  - {name: a, tier: bronze, depends_on: [third-party:cheap]}
  - {name: b, tier: bronze, depends_on: [third-party:costly], impact: {cost_per_hour: 5, currency: USD}}
  - {name: c, tier: bronze, depends_on: [third-party:many]}
  - {name: d, tier: bronze, depends_on: [service:c]}
  - {name: e, tier: gold, depends_on: [third-party:gold]}
  - {name: f, tier: gold, depends_on: [third-party:test], environment: non-production}`)
	var names []string
	for _, item := range f.analyze().Report(risk.Filter{}).Risks {
		names = append(names, item.Component.Name())
	}
	must.Equal(t, fmt.Sprint(names), "[gold costly many cheap test]")
}

func TestRestrictedUserLearnsNothingAboutOthers(t *testing.T) {
	f := newFixture(t, sharedCarrier+"hosts:\n"+formatVM("o1", 1)+formatVM("o2", 2)+formatVM("u1", 3)+formatVM("u2", 4))
	canRead := func(name, host string) bool { return name == "orders" || strings.HasPrefix(host, "o") }
	report := f.analyze().Report(risk.Filter{CanRead: canRead})
	must.Equal(t, formatReport(t, report), "single-point/hypervisor:kvm[shop] witness-quorum/hidden[shop]")
	must.Equal(t, report.Risks[0].CostPerHour["EUR"], 100)
	text := string(must.Get(json.Marshal(report))(t))
	for _, secret := range []string{"users", "forum", "u1"} {
		must.Equal(t, strings.Contains(text, secret), false, secret, text)
	}
}

func TestPreview(t *testing.T) {
	const separateFeed = "hosts: [{name: o2, site: north, addresses: [10.0.0.2], power_feeds: [b], uplinks: [y]}]"
	for _, c := range []struct{ before, changes, want string }{
		{"", sharedFeed, "+single-point/feed:a[shop]"},
		// The shared site has existed before, although the shared feed has implied it.
		{sharedFeed, separateFeed, "-single-point/feed:a[shop]"},
		{separateFeed, sharedFeed, "+single-point/feed:a[shop]"},
		{sharedFeed, "services: [{name: till, tier: gold, depends_on: [service:shop]}]", "+single-point/feed:a[till]"},
		// A risk is not removed if it can no longer be assessed.
		{
			separateFeed, "hosts: [{name: o2, addresses: [10.0.0.2], power_feeds: [b], uplinks: [y]}]",
			"?single-point/host-placement[shop] ?slow-link/not-measured[shop]",
		},
	} {
		f := newFixture(t, c.before)
		next, refused := f.node.State().WithConfig(mergeConfig(t, f.node.State().Config, c.changes))
		must.Equal(t, refused, nil)
		change := must.Get(risk.NewRunner(f.sources()).Preview(t.Context(), f.node.View(), next))(t)
		got := slices.Concat(formatItems(t, "+", change.Added), formatItems(t, "-", change.Removed),
			formatItems(t, "?", change.Unknown))
		if text := strings.Join(got, " "); text != c.want {
			t.Errorf("%s: got %q, want %q", c.changes, text, c.want)
		}
	}
}

func TestRiskStaysOpenWhileItIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "")
		runner := risk.NewRunner(f.sources())
		isOpenLater := func(power string) bool {
			f.power = power
			for range 4 {
				time.Sleep(risk.RecordInterval)
				f.node.Advance(risk.RecordInterval)
				runner.Reconcile(t.Context(), f.node.View(), func(cmd entry.Command) { f.node.Must(t, cmd) })
			}
			return f.node.State().Risks.Open("power-supply/host:o2") != nil
		}
		must.Equal(t, isOpenLater(api.HardwareDegraded), true)
		must.Equal(t, isOpenLater(api.HardwareUnknown), true)
		must.Equal(t, isOpenLater(api.HardwareOK), false)
	})
}

func TestRequestPreemptsPeriodicAnalysis(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "")
		runner := risk.NewRunner(risk.Sources{StandbyLags: func(string) []recovery.StandbyLag {
			time.Sleep(2 * time.Millisecond) // This is the work for one cluster.
			return nil
		}})
		reconcile := func() { runner.Reconcile(t.Context(), f.node.View(), func(entry.Command) {}) }
		reconcile()
		periodic := runner.Latest()

		time.Sleep(risk.RecordInterval)
		go reconcile()
		time.Sleep(periodic.Duration / 4)
		requestedAt := time.Now()
		requested := must.Get(runner.Analyze(t.Context(), f.node.View(), 0))(t)
		must.Equal(t, requested.StartedAt.Equal(requestedAt), true, "the request must not wait or get older data")
		must.Equal(t, requested.Duration < periodic.Duration/2, true, requested.Duration, periodic.Duration)
		time.Sleep(time.Second)
		must.Equal(t, runner.Latest() == requested, true, "the periodic job must reuse the requested analysis")
	})
}

func TestSuccessiveRequestsArePaced(t *testing.T) {
	for clusters, isPaced := range map[int]bool{20: false, 300: true} {
		synctest.Test(t, func(t *testing.T) {
			cfg := fakepatroni.ServicesConfig(clusters, 5432)
			f := startClusters(t, memlog.New("w1", "w2", "w3"), &cfg)
			sources := f.sources()
			sources.LogicalSlots = func(*witness.State, *cluster.Cluster) api.LogicalSlots {
				time.Sleep(50 * time.Microsecond) // This is the work for one cluster.
				return api.LogicalSlots{}
			}
			runner := risk.NewRunner(sources)
			request := func() time.Duration {
				return must.Get(runner.Analyze(t.Context(), f.node.View(), 0))(t).Duration
			}
			first, second := request(), request()
			must.Equal(t, second > 5*first, isPaced, first, second)
			must.Equal(t, second == first, !isPaced, first, second)
			time.Sleep(time.Minute)
			must.Equal(t, request(), first, "a request after a pause must be fast")
		})
	}
}

func TestConcurrentRequestsShareOneRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "")
		runs := 0
		runner := risk.NewRunner(risk.Sources{Witnesses: func() []membership.WitnessInfo {
			runs++
			time.Sleep(time.Second)
			return nil
		}})
		var requests sync.WaitGroup
		for range 10 {
			requests.Go(func() {
				if _, err := runner.Analyze(t.Context(), f.node.View(), 0); err != nil {
					t.Error(err)
				}
			})
		}
		requests.Wait()
		must.Get(runner.Analyze(t.Context(), f.node.View(), time.Minute))(t)
		must.Equal(t, runs, 1)

		f.node.Must(t, witness.Configure{Config: *mergeConfig(t, f.node.State().Config, sharedFeed)})
		must.Get(runner.Analyze(t.Context(), f.node.View(), time.Minute))(t)
		must.Equal(t, runs, 2)
	})
}
