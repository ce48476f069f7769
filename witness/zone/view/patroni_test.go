package view

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// demo is a Patroni cluster whose keys a test writes.
type demo struct{ *fixture }

func newDemo(t *testing.T, fencing string) *demo {
	cfg := config("")
	cfg.Devices = []host.Device{{Name: "bmc", Driver: "simulated"}}
	cfg.Hosts = nil
	c := &cfg.Clusters[0]
	c.Fencing, c.Members = fencing, nil
	for i := 1; i <= 3; i++ {
		name := fmt.Sprintf("db%d", i)
		cfg.Hosts = append(cfg.Hosts, host.Host{Name: name, Addresses: []string{fmt.Sprintf("10.0.1.%d", i)}, Fence: []host.FenceStep{{Level: 1, Device: "bmc"}}})
		c.Members = append(c.Members, cluster.MemberSpec{Name: fmt.Sprintf("pg%d", i), Host: name})
	}
	l := &demo{newFixture(t, cfg)}
	for id := range int64(3) {
		l.Must(cluster.LeaseGrant{ID: id + 1, TTL: 30})
	}
	l.member(1, "primary", "")
	l.Must(memlog.PutDemoKey("leader", "pg1", 1))
	l.member(2, "replica", "")
	l.member(3, "replica", "")
	return l
}

func (l *demo) member(n int64, role, tags string) {
	l.T.Helper()
	l.Must(memlog.PutDemoKey(fmt.Sprintf("members/pg%d", n), fmt.Sprintf(`{"role":%q,"state":"running","version":"4.1.0","tags":{%s}}`, role, tags), n))
}

// names returns who is named as primary, and as replicas.
func (l *demo) names() string {
	l.T.Helper()
	v := clusterView(l.State(), l.State().Cluster("demo"))
	primary, replicas := "-", []string(nil)
	if v.Primary != nil {
		primary = v.Primary.Name
	}
	for i := range v.Replicas {
		replicas = append(replicas, v.Replicas[i].Name)
	}
	slices.Sort(replicas)
	return primary + "; " + strings.Join(replicas, " ")
}

// TestNamesAnswerAsPatroni: names lead where Patroni's own health checks would let a load
// balancer, and each change of that gets a new serial.
func TestNamesAnswerAsPatroni(t *testing.T) {
	l := newDemo(t, cluster.FencingRequired)
	step := func(what, want string, do func()) {
		t.Helper()
		before, index := l.names(), l.State().DNSIndex
		do()
		if got := l.names(); got != want {
			t.Errorf("%s: %s, want %s", what, got, want)
		} else if got != before && l.State().DNSIndex == index {
			t.Errorf("%s: the answers changed, and the serial did not", what)
		}
	}
	step("all is well", "pg1; pg2 pg3", func() {})
	step("a member that may never lead is read from", "pg1; pg2 pg3", func() { l.member(2, "replica", `"nofailover":true`) })
	step("one is taken out of load balancing", "pg1; pg3", func() { l.member(2, "replica", `"noloadbalance":true`) })
	step("and back", "pg1; pg2 pg3", func() { l.member(2, "replica", "") })
	step("nobody in a standby cluster takes writes", "-; pg2 pg3", func() { l.Must(memlog.PutDemoKey("config", `{"standby_cluster":{"host":"192.0.2.1"}}`, 0)) })
	step("it is one of its own again", "pg1; pg2 pg3", func() { l.Must(memlog.PutDemoKey("config", `{}`, 0)) })
	step("a lost primary", "-; pg2 pg3", func() { l.Must(cluster.LeaseRevoke{ID: 1}) })
}

// TestPauseKeepsTheName: in Patroni's maintenance mode a leader runs on without a lease, and
// nobody else can get its key.
func TestPauseKeepsTheName(t *testing.T) {
	for _, fencing := range []string{cluster.FencingRequired, cluster.FencingNone} {
		l := newDemo(t, fencing)
		l.Must(memlog.PutDemoKey("config", `{"pause":true}`, 0))
		l.Must(cluster.LeaseRevoke{ID: 1})
		if got := l.names(); got != "pg1; pg2 pg3" {
			t.Errorf("fencing %s: in pause: %s", fencing, got)
		}
		index := l.State().DNSIndex
		l.Must(memlog.PutDemoKey("config", `{"pause":false}`, 0))
		if got := l.names(); got != "-; pg2 pg3" || l.State().DNSIndex == index {
			t.Errorf("fencing %s: after the pause: %s", fencing, got)
		}
	}
}

// A prepared change lowers the TTL of the roles until its time is over, and the serial says so.
func TestPreparedChangeLowersTheTTL(t *testing.T) {
	cfg := config("")
	cfg.Zones[0].TTL = 60
	f := newFixture(t, cfg)
	expect := func(ttl uint32) {
		t.Helper()
		wantAll(t, zoneText(t, &f.builder, f.State(), "db.test"), fmt.Sprintf("\nprimary.demo.db.test.\t%d\tIN\t", ttl))
		if f.State().DNSIndex != f.State().Index {
			t.Fatalf("not a new serial (%d, entry %d)", f.State().DNSIndex, f.State().Index)
		}
	}
	order := cluster.PrepareCluster{Cluster: "demo", State: entry.OverridePrepare, Duration: time.Minute, By: "anna", Reason: "x"}
	expect(60)
	f.Must(order)
	expect(5)
	if _, over := f.State().Cluster(order.Cluster).ExpiredPreparation(f.Now().Add(time.Minute).Add(-1)); over {
		t.Fatal("it ends too early")
	}
	f.Advance(time.Minute)
	if end, over := f.State().Cluster(order.Cluster).ExpiredPreparation(f.Now()); over {
		f.Must(end)
	}
	expect(60)
	order.Duration = 0
	f.Must(order)
	expect(5)
	order.State = entry.OverrideClear
	f.Must(order)
	expect(60)
}
