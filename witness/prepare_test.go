package witness

import (
	"strings"
	"testing"
	"time"

	"quorate/witness/cluster"
	"quorate/witness/cluster/patroni"
	"quorate/witness/entry"
	"quorate/witness/host"
)

func TestPrepareCluster(t *testing.T) {
	p := &pools{t: t, s: New()}
	cfg := poolConfig(nil)
	member := []cluster.MemberSpec{{Name: "pg1", Host: "h1"}}
	cfg.Clusters = []cluster.ClusterSpec{{Name: "pg", Kind: patroni.Name, Fencing: cluster.FencingNone, Zone: "a.test", Members: member}, {Name: "bare", Kind: patroni.Name, Fencing: cluster.FencingNone, Members: []cluster.MemberSpec{{Name: "x", Host: "h2"}}}}
	cfg.Hosts = append(cfg.Hosts, host.Host{Name: "h2", Addresses: []string{"192.0.2.9"}})
	p.must(entry.Bootstrap{ClusterID: 1, Level: entry.Level})
	p.must(Configure{Config: cfg})
	good := cluster.PrepareCluster{Cluster: "pg", State: entry.ForcePrepare, For: time.Minute, By: "anna", Reason: "new disk"}
	for _, tt := range []struct {
		edit func(*cluster.PrepareCluster)
		want string
	}{
		{func(c *cluster.PrepareCluster) { c.Cluster = "no" }, `no cluster "no"`},
		{func(c *cluster.PrepareCluster) { c.Cluster = "bare" }, "no names in a zone"},
		{func(c *cluster.PrepareCluster) { c.State = entry.ForceUp }, "neither prepare nor clear"},
		{func(c *cluster.PrepareCluster) { c.For = -1 }, "negative time"},
		{func(c *cluster.PrepareCluster) { c.Reason = " " }, "say who asks, and why"},
		{func(c *cluster.PrepareCluster) { c.By = "" }, "say who asks, and why"},
	} {
		c := good
		tt.edit(&c)
		if err := p.apply(c); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%+v: %v, want %q", c, err, tt.want)
		}
	}
	version := p.s.Cluster("pg").Version
	p.must(good)
	if c := p.s.Cluster("pg"); c.Prepared == nil || c.Prepared.By != "anna" || c.Version != version {
		t.Fatalf("%+v: it is recorded, and no decision is made anew for it", c)
	}

	// What the leader says too early, or twice, changes nothing and is no event.
	over, last := cluster.PrepareCluster{Cluster: "pg", State: entry.ForceClear, Over: true}, p.s.LastEvent()
	p.must(over)
	if p.s.Cluster("pg").Prepared == nil || p.s.LastEvent() != last {
		t.Fatal("it ended before its time")
	}
	p.now += time.Minute
	p.must(over)
	p.must(over)
	if p.s.Cluster("pg").Prepared != nil || p.s.LastEvent() != last+1 {
		t.Fatal("it has not ended once")
	}
}
