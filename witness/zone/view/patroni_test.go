package view

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"quorate/witness/cluster"
	"quorate/witness/entry"
	"quorate/witness/host"
	"quorate/witness/kv"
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
		l.apply(cluster.LeaseGrant{ID: id + 1, TTL: 30})
	}
	l.member(1, "primary", "")
	l.put("leader", "pg1", 1)
	l.member(2, "replica", "")
	l.member(3, "replica", "")
	return l
}

func (l *demo) put(key, value string, lease int64) {
	l.t.Helper()
	l.apply(cluster.Txn{Req: kv.PutTxn(kv.PutRequest{Key: []byte("/service/demo/" + key), Value: []byte(value), Lease: lease})})
}

func (l *demo) member(n int64, role, tags string) {
	l.t.Helper()
	l.put(fmt.Sprintf("members/pg%d", n), fmt.Sprintf(`{"role":%q,"state":"running","version":"4.1.0","tags":{%s}}`, role, tags), n)
}

// names returns who is named as primary, and as replicas.
func (l *demo) names() string {
	l.t.Helper()
	v := clusterView(l.s, l.s.Cluster("demo"))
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
		before, index := l.names(), l.s.DNSIndex
		do()
		if got := l.names(); got != want {
			t.Errorf("%s: %s, want %s", what, got, want)
		} else if got != before && l.s.DNSIndex == index {
			t.Errorf("%s: the answers changed, and the serial did not", what)
		}
	}
	step("all is well", "pg1; pg2 pg3", func() {})
	step("a member that may never lead is read from", "pg1; pg2 pg3", func() { l.member(2, "replica", `"nofailover":true`) })
	step("one is taken out of load balancing", "pg1; pg3", func() { l.member(2, "replica", `"noloadbalance":true`) })
	step("and back", "pg1; pg2 pg3", func() { l.member(2, "replica", "") })
	step("nobody in a standby cluster takes writes", "-; pg2 pg3", func() { l.put("config", `{"standby_cluster":{"host":"192.0.2.1"}}`, 0) })
	step("it is one of its own again", "pg1; pg2 pg3", func() { l.put("config", `{}`, 0) })
	step("a lost primary", "-; pg2 pg3", func() { l.apply(cluster.LeaseRevoke{ID: 1}) })
}

// TestPauseKeepsTheName: in Patroni's maintenance mode a leader runs on without a lease, and
// nobody else can get its key.
func TestPauseKeepsTheName(t *testing.T) {
	for _, fencing := range []string{cluster.FencingRequired, cluster.FencingNone} {
		l := newDemo(t, fencing)
		l.put("config", `{"pause":true}`, 0)
		l.apply(cluster.LeaseRevoke{ID: 1})
		if got := l.names(); got != "pg1; pg2 pg3" {
			t.Errorf("fencing %s: in pause: %s", fencing, got)
		}
		index := l.s.DNSIndex
		l.put("config", `{"pause":false}`, 0)
		if got := l.names(); got != "-; pg2 pg3" || l.s.DNSIndex == index {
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
		wantAll(t, zoneText(t, &f.builder, f.s, "db.test"), fmt.Sprintf("\nprimary.demo.db.test.\t%d\tIN\t", ttl))
		if f.s.DNSIndex != f.s.Index {
			t.Fatalf("not a new serial (%d, entry %d)", f.s.DNSIndex, f.s.Index)
		}
	}
	order := cluster.PrepareCluster{Cluster: "demo", State: entry.OverridePrepare, For: time.Minute, By: "anna", Reason: "x"}
	expect(60)
	f.apply(order)
	expect(5)
	if _, over := f.s.Cluster(order.Cluster).PreparedOver(f.now + time.Minute - 1); over {
		t.Fatal("it ends too early")
	}
	f.now += time.Minute
	if end, over := f.s.Cluster(order.Cluster).PreparedOver(f.now); over {
		f.apply(end)
	}
	expect(60)
	order.For = 0
	f.apply(order)
	expect(5)
	order.State = entry.OverrideClear
	f.apply(order)
	expect(60)
}
