package view

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/zone"
)

// fixture is a state that a test applies entries to, and a builder that follows it.
type fixture struct {
	*memlog.Log
	builder Builder
}

func newFixture(t testing.TB, cfg witness.Config) *fixture {
	f := &fixture{Log: memlog.NewBootstrapped(t).AdvanceTo(entry.Time(time.Second))}
	f.MustApply(witness.Configure{Config: cfg, By: "anna"})
	return f
}

// confirmOff confirms as an operator that a host is off.
func (f *fixture) confirmOff(host string) {
	f.T.Helper()
	f.MustApply(cluster.RequestCmd{
		Request: cluster.Request{Kind: cluster.RequestConfirmOff, Host: host, By: "anna", Reason: "test"},
	})
	f.MustApply(cluster.DecisionCmd{Decision: *witness.Decide(witness.View{State: f.State()})})
}

func (f *fixture) view() *dnsfailover.View { return must.Get(f.builder.View(f.State()))(f.T) }

// zoneText returns a zone of the state as zone file text.
func zoneText(t testing.TB, b *Builder, s *witness.State, zone string) string {
	t.Helper()
	var text strings.Builder
	must.NoError(t, must.Get(b.View(s))(t).WriteZone(&text, zone))
	return text.String()
}

// wantAll fails the test unless text contains all parts.
func wantAll(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, want := range parts {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

// configWithRecords returns a configuration with one cluster and the zone db.test, which has the
// given static records.
func configWithRecords(records string) witness.Config {
	return witness.Config{
		Hosts: []host.Host{{Name: "db1", Addresses: []string{"10.0.1.1"}}},
		Zones: []zone.ZoneSpec{{Name: "db.test", Records: records, NS: []zone.NameServer{
			{Name: "ns1", Address: "10.0.0.1"},
			{Name: "NS1", Address: "10.0.0.2"},
			{Name: "ns1", Address: "2001:db8::1"},
		}}},
		Clusters: []cluster.ClusterSpec{{
			Name:    "demo",
			Kind:    patroni.Name,
			Fencing: cluster.FencingNone,
			Zone:    "db.test.",
			Members: []cluster.MemberSpec{{Name: "pg1", Host: "db1"}},
		}},
	}
}
