package memberdrift

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

// fixture has the cluster demo. Its member pgN runs on the host hN, with the address 10.0.0.N.
type fixture struct {
	*Store
	t    *testing.T
	node *memlog.Node
}

func runWithFixture(t *testing.T, test func(*testing.T, *fixture)) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		f := &fixture{NewStore(), t, node}
		f.configure(cluster.DriftSpec{Enabled: true})
		test(t, f)
	})
}

func (f *fixture) configure(drift cluster.DriftSpec) {
	cfg := *f.node.State().Config
	cfg.Clusters = slices.Clone(cfg.Clusters)
	cfg.Clusters[0].Drift = drift
	cfg.Receivers = []alert.Receiver{{Name: "ops", Driver: alert.DriverNtfy}}
	f.node.Must(f.t, witness.Configure{Config: cfg})
}

// reportValues reports an item named x from h1, h2 and so on. The value "-" omits the item.
func (f *fixture) reportValues(sourceName string, values ...string) {
	for i, value := range values {
		s := api.ConfigSource{Name: sourceName}
		if value != "-" {
			s.Items = []api.ConfigItem{{Name: "x", Value: value}}
		}
		f.reportSource(fmt.Sprint("h", i+1), "key", s)
	}
}

func (f *fixture) reportSource(host, keyID string, s api.ConfigSource) {
	f.Record("demo", &api.MemberConfigReport{Host: host, Digest: "d", KeyID: keyID, Sources: []api.ConfigSource{s}})
}

func (f *fixture) expectStatus(want string, unknown ...string) api.ClusterDrift {
	f.t.Helper()
	got := f.Drift(f.node.State(), f.node.DemoCluster().Spec)
	must.Equal(f.t, got.Status, want, got)
	must.Contain(f.t, strings.Join(got.Unknown, "\n"), unknown...)
	return got
}

func TestValuesAreCompared(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		for _, tc := range []struct{ source, values, want string }{
			{"postgresql", "1|1|1", api.DriftNone},
			{"postgresql", "1|1|2", api.DriftFound},
			{"postgresql", "||-", api.DriftFound},
			{"file:a", "1|1|-", api.DriftFound},
			{"file:a", "-|-|-", api.DriftUnknown},
			{"nftables", "-|-|-", api.DriftNone},
			{"nftables", "daddr 10.0.0.1|daddr 10.0.0.2|daddr 10.0.0.3", api.DriftNone},
			{"nftables", "10.0.0.2, 10.0.0.3|10.0.0.1, 10.0.0.3|10.0.0.1, 10.0.0.2", api.DriftNone},
			{"nftables", "10.0.0.1 a|10.0.0.1 a|10.0.0.1 a", api.DriftNone},
			{"nftables", "saddr 10.0.0.2|saddr 10.0.0.2|saddr 10.0.0.1", api.DriftFound},
			{"nftables", "10.0.0.11|10.0.0.21|10.0.0.31", api.DriftFound},
			{"nftables", "10.0.0.1/8|10.0.0.2/8|10.0.0.3/8", api.DriftFound},
			{"corosync", "10.0.0.1|10.0.0.2|10.0.0.3", api.DriftFound},
		} {
			f.reportValues(tc.source, strings.Split(tc.values, "|")...)
			must.Equal(t, f.Drift(f.node.State(), f.node.DemoCluster().Spec).Status, tc.want, tc)
		}
	})
}

func TestDeclarationCoversOnlyItsMembers(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.reportValues("postgresql", "1", "1", "2")
		f.expectStatus(api.DriftFound)
		f.configure(cluster.DriftSpec{Enabled: true, Expected: []cluster.ExpectedDifference{
			{Item: "postgresql:*", Members: []string{"pg3"}, Reason: "small host"},
		}})
		must.Equal(t, f.expectStatus(api.DriftNone).Expected[0].Reason, "small host")
		f.reportValues("postgresql", "1", "3", "2")
		f.expectStatus(api.DriftFound)
		f.configure(cluster.DriftSpec{})
		f.expectStatus(api.DriftDisabled)
		must.Equal(t, len(f.Conditions(f.node.View())), 0)
	})
}

func TestWhatWasNotComparedIsUnknown(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.expectStatus(api.DriftUnknown, "pg1", "pg2", "pg3")
		f.reportValues("redis", "hmac:1", "hmac:1")
		f.expectStatus(api.DriftUnknown, "the agent on h3 has sent no recent report")
		f.reportSource("h3", "key", api.ConfigSource{Name: "redis", Error: "it is down"})
		f.expectStatus(api.DriftUnknown, "the redis configuration of pg3 was not compared. Cause: it is down")
		f.reportSource("h3", "key", api.ConfigSource{Name: "nftables"})
		f.expectStatus(api.DriftUnknown, "redis configuration of pg3", "nftables configuration of pg1")
		f.reportSource("h3", "other", api.ConfigSource{
			Name:  "redis",
			Items: []api.ConfigItem{{Name: "x", Value: "hmac:2"}},
		})
		f.expectStatus(api.DriftUnknown, "different key files")
	})
}

func TestReportsExpireUnlessTheirDigestIsRepeated(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		repeat := func(host, digest string) bool {
			return f.Record("demo", &api.MemberConfigReport{Host: host, Digest: digest})
		}
		must.Equal(t, repeat("h1", "d"), true)
		f.reportValues("redis", "1", "1", "1")
		time.Sleep(maxReportAge)
		f.expectStatus(api.DriftNone)
		must.Equal(t, repeat("h1", "d") || repeat("h2", "d"), false)
		must.Equal(t, repeat("h3", "changed"), true)
		time.Sleep(time.Second)
		must.Equal(t, len(f.expectStatus(api.DriftUnknown, "pg3").Unknown), 1)
	})
}

func TestAlertStaysOpenWhileDriftIsUnknown(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		listKinds := func() (kinds []string) {
			for _, c := range f.Conditions(f.node.View()) {
				kinds = append(kinds, c.Kind)
			}
			return kinds
		}
		must.Equal(t, len(listKinds()), 0, "before the agents could report")
		var tracker alert.Tracker
		for range 60 {
			f.reportValues("redis", "1", "1", "2")
			s := f.node.State()
			now := time.Now()
			v := alert.View{State: &s.Alerts, Config: s.Config.AlertConfig(), Now: f.node.ElapsedAt(now), Wall: now}
			tracker.Observe(v, alert.ConditionSet{Others: f.Conditions(f.node.View())})
			for _, revision := range tracker.DueRevisions(v) {
				f.node.Must(t, revision)
			}
			time.Sleep(time.Second)
		}
		must.Contain(t, f.Conditions(f.node.View())[0].Text, "differ in redis:x")
		time.Sleep(maxReportAge)
		must.Equal(t, fmt.Sprint(listKinds()), "[member-drift-unknown member-drift]")
		f.Store = NewStore()
		must.Equal(t, fmt.Sprint(listKinds()), "[member-drift]", "after a restart of the witness")
		f.reportValues("redis", "1", "1", "1")
		must.Equal(t, len(listKinds()), 0)
	})
}

func TestReportsOfARemovedClusterAreDropped(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.reportValues("redis", "1", "1", "1")
		f.Conditions(witness.View{State: witness.New()})
		must.Equal(t, len(f.clusters), 0)
	})
}
