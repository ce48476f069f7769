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

// patroniFixture is a Patroni cluster whose etcd keys a test writes.
type patroniFixture struct{ *fixture }

func newPatroniFixture(t *testing.T, fencing string) *patroniFixture {
	cfg := configWithRecords("")
	cfg.Devices = []host.Device{{Name: "bmc", Driver: "simulated"}}
	cfg.Hosts = nil
	c := &cfg.Clusters[0]
	c.Fencing, c.Members = fencing, nil
	for i := 1; i <= 3; i++ {
		name := fmt.Sprintf("db%d", i)
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:      name,
			Addresses: []string{fmt.Sprintf("10.0.1.%d", i)},
			Fence:     []host.FenceStep{{Level: 1, Device: "bmc"}},
		})
		c.Members = append(c.Members, cluster.MemberSpec{Name: fmt.Sprintf("pg%d", i), Host: name})
	}
	l := &patroniFixture{newFixture(t, cfg)}
	for id := range int64(3) {
		l.MustApply(cluster.LeaseGrant{ID: id + 1, TTL: 30})
	}
	l.putMember(1, "primary", "")
	l.MustApply(memlog.PutDemoKey("leader", "pg1", 1))
	l.putMember(2, "replica", "")
	l.putMember(3, "replica", "")
	return l
}

// putMember writes the member key of pg<n> with the given role and tags.
func (l *patroniFixture) putMember(n int64, role, tags string) {
	l.T.Helper()
	l.MustApply(memlog.PutDemoKey(fmt.Sprintf("members/pg%d", n),
		fmt.Sprintf(`{"role":%q,"state":"running","version":"4.1.0","tags":{%s}}`, role, tags), n))
}

// describeRoles returns the members that DNS publishes, as "primary; replicas".
func (l *patroniFixture) describeRoles() string {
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

// The names point to the members that Patroni's own health checks would offer to a load balancer,
// and each change gets a new serial.
func TestNamesMatchPatroniHealthChecks(t *testing.T) {
	l := newPatroniFixture(t, cluster.FencingRequired)
	step := func(what, want string, do func()) {
		t.Helper()
		before, index := l.describeRoles(), l.State().DNSIndex
		do()
		if got := l.describeRoles(); got != want {
			t.Errorf("%s: %s, want %s", what, got, want)
		} else if got != before && l.State().DNSIndex == index {
			t.Errorf("%s: the answers changed, and the serial did not", what)
		}
	}
	step("all is well", "pg1; pg2 pg3", func() {})
	step("a member that may never lead is read from", "pg1; pg2 pg3", func() {
		l.putMember(2, "replica", `"nofailover":true`)
	})
	step("one is taken out of load balancing", "pg1; pg3", func() { l.putMember(2, "replica", `"noloadbalance":true`) })
	step("and back", "pg1; pg2 pg3", func() { l.putMember(2, "replica", "") })
	step("no member of a standby cluster accepts writes", "-; pg2 pg3", func() {
		l.MustApply(memlog.PutDemoKey("config", `{"standby_cluster":{"host":"192.0.2.1"}}`, 0))
	})
	step("it is one of its own again", "pg1; pg2 pg3", func() { l.MustApply(memlog.PutDemoKey("config", `{}`, 0)) })
	step("a lost primary", "-; pg2 pg3", func() { l.MustApply(cluster.LeaseRevoke{ID: 1}) })
}

// In Patroni's maintenance mode, the primary keeps running without a lease and no other member can
// take its key, so DNS keeps naming it.
func TestMaintenanceModeKeepsThePrimaryRecord(t *testing.T) {
	for _, fencing := range []string{cluster.FencingRequired, cluster.FencingNone} {
		l := newPatroniFixture(t, fencing)
		l.MustApply(memlog.PutDemoKey("config", `{"pause":true}`, 0))
		l.MustApply(cluster.LeaseRevoke{ID: 1})
		if got := l.describeRoles(); got != "pg1; pg2 pg3" {
			t.Errorf("fencing %s: in pause: %s", fencing, got)
		}
		index := l.State().DNSIndex
		l.MustApply(memlog.PutDemoKey("config", `{"pause":false}`, 0))
		if got := l.describeRoles(); got != "-; pg2 pg3" || l.State().DNSIndex == index {
			t.Errorf("fencing %s: after the pause: %s", fencing, got)
		}
	}
}

// A prepared change lowers the TTL of the role names until it expires, and each TTL change gets a
// new serial.
func TestPreparedChangeLowersTheTTL(t *testing.T) {
	cfg := configWithRecords("")
	cfg.Zones[0].TTL = 60
	f := newFixture(t, cfg)
	expect := func(ttl uint32) {
		t.Helper()
		wantAll(t, zoneText(t, &f.builder, f.State(), "db.test"), fmt.Sprintf("\nprimary.demo.db.test.\t%d\tIN\t", ttl))
		if f.State().DNSIndex != f.State().Index {
			t.Fatalf("not a new serial (%d, entry %d)", f.State().DNSIndex, f.State().Index)
		}
	}
	request := cluster.PrepareCluster{
		Cluster:  "demo",
		State:    entry.OverridePrepare,
		Duration: time.Minute,
		By:       "anna",
		Reason:   "x",
	}
	expect(60)
	f.MustApply(request)
	expect(5)
	if _, over := f.State().Cluster(request.Cluster).ExpiredPreparation(f.Now().Add(time.Minute).Add(-1)); over {
		t.Fatal("it ends too early")
	}
	f.Advance(time.Minute)
	if end, over := f.State().Cluster(request.Cluster).ExpiredPreparation(f.Now()); over {
		f.MustApply(end)
	}
	expect(60)
	request.Duration = 0
	f.MustApply(request)
	expect(5)
	request.State = entry.OverrideClear
	f.MustApply(request)
	expect(60)
}
