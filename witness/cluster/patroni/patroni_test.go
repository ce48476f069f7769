package patroni_test

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// TestPatroniSettingsAsPatroniReadsThem: Patroni takes "on", "yes" and 1 for true, and texts for numbers. A failsafe_mode or a
// pause that it knows of and the witnesses do not would release, or power off, a holder that goes on.
func TestPatroniSettingsAsPatroniReadsThem(t *testing.T) {
	type settings struct {
		cluster.Settings
		Failsafe bool
	}
	for text, want := range map[string]settings{
		`{"ttl":30,"loop_wait":10,"maximum_lag_on_failover":1048576,"pause":true,"failsafe_mode":true}`: {Settings: cluster.Settings{TTL: 30, RenewInterval: 10, MaxLag: 1048576, Pause: true}, Failsafe: true},
		`{"pause":"on","failsafe_mode":"yes","loop_wait":"20"}`:                                         {Settings: cluster.Settings{Pause: true, RenewInterval: 20}, Failsafe: true},
		`{"pause":1,"failsafe_mode":"True"}`:                                                            {Settings: cluster.Settings{Pause: true}, Failsafe: true},
		`{"pause":"off","failsafe_mode":0,"ttl":null}`:                                                  {},
		`{"pause":"perhaps","failsafe_mode":[1],"ttl":1e30,"loop_wait":{}}`:                             {},
		`{"pause":true} trailing`:                                                                       {},
	} {
		sc := scenario.Play(t, "config pg=pg1@h1 fencing=none")
		sc.Must(memlog.PutTxn("/service/pg/config", text, 0))
		c := sc.State().Cluster("pg")
		if got := (settings{c.Settings, patroni.StateOf(c).Failsafe}); got != want {
			t.Errorf("%s is read as %+v, want %+v", text, got, want)
		}
	}
}

// Answers are kept until DNSIndex changes, so who leads may not change without it.
func TestNameInPauseChangesWithTheSerialOnly(t *testing.T) {
	sc := scenario.Play(t, "config pg=pg1@h1,pg2@h2\nsettings pg pause=true\nlease 1\nlease 2\nmember pg pg1 role=primary lease=1\n"+
		"create /service/pg/leader pg1 lease=1\nmember pg pg2 lease=2\nexpire 1")
	for _, step := range []string{"request fence-off h1 override=fence.primary,patroni.managed", "decide", "finished h1 unknown unknown"} {
		old := sc.State()
		sc.Run(step)
		if was, is := old.CurrentPrimary(old.Cluster("pg")), sc.State().CurrentPrimary(sc.State().Cluster("pg")); was != is && old.DNSIndex == sc.State().DNSIndex {
			t.Errorf("%s: %q instead of %q, with the same serial", step, is, was)
		}
	}
}

// TestUndeclaredCluster: whoever points Patroni at the witnesses first and declares
// the cluster later has a database all the time, and is told what is missing.
func TestUndeclaredCluster(t *testing.T) {
	l := memlog.NewTwoSites(t)
	l.Must(l.SetPrincipalCommand("patroni", access.KindServiceAccount, "cluster:demo"))
	who := access.Caller{Name: "patroni", Kind: access.KindServiceAccount}
	if got, all := l.State().WritableKeyPrefixes(who); all || !slices.Equal(got, []string{"/service/demo/"}) {
		t.Errorf("the role of a cluster that is not declared opens %v, %v", got, all)
	}
	l.Must(cluster.LeaseGrant{ID: 1, TTL: 30})
	l.Must(memlog.CreateTxn("/service/demo/leader", "pg1", 1))
	l.ExpectEvent("unconfigured-cluster", "cluster demo is not configured in Quorate, so it has no fencing and no DNS names. Its primary is pg1")
	l.ExpectEvent("unconfigured-cluster", "`witnessctl cluster adopt`")
	if got := l.State().UnconfiguredClusters(); len(got) != 1 || got[0] != (cluster.UnconfiguredCluster{Namespace: "service", Scope: "demo", Leader: "pg1"}) {
		t.Errorf("undeclared: %+v", got)
	}

	cfg := l.Config()
	cfg.Hosts = append(cfg.Hosts, host.Host{Name: "db1", Addresses: []string{"10.1.0.1"}, Fence: []host.FenceStep{{Level: 1, Device: "bmc"}}})
	cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{Name: "demo", Kind: patroni.Name, Members: []cluster.MemberSpec{{Name: "pg1", Host: "db1"}}})
	l.Must(witness.Configure{Config: cfg})
	if c := l.State().Cluster("demo"); c.Primary != "pg1" || c.Epoch != 1 {
		t.Errorf("%s holds demo with epoch %d; pg1 led before it was declared", c.Primary, c.Epoch)
	}
	if got := l.State().UnconfiguredClusters(); len(got) != 0 {
		t.Errorf("still undeclared: %+v", got)
	}
	if got, _ := l.State().WritableKeyPrefixes(who); !slices.Equal(got, []string{"/service/demo/"}) {
		t.Errorf("after the declaration the role opens %v", got)
	}
}

// TestReplicaArrivesFirst: a replica that is pointed at the witnesses before its
// primary finds no leader key there, and must not become a second primary.
func TestReplicaArrivesFirst(t *testing.T) {
	key := func(name, role string, lease int64) cluster.Txn {
		return memlog.PutTxn("/service/crm/members/"+name, `{"state":"running","role":"`+role+`"}`, lease)
	}
	second := memlog.CreateTxn("/service/crm/leader", "pg-n2", 2)
	replica, initialize := key("pg-n2", "replica", 2), memlog.CreateTxn("/service/crm/initialize", "", 0)
	type cmds = []entry.Command
	for name, c := range map[string]struct {
		refused []cmds // pg-n2 is refused after each
		then    cmds
		holder  string
	}{
		"then the primary":             {[]cmds{{replica}, {key("pg-n1", "master", 1)}}, cmds{memlog.CreateTxn("/service/crm/leader", "pg-n1", 1)}, "pg-n1"},
		"without a word of what it is": {refused: []cmds{{}}},
		// as Patroni 3.0.2 begins with an empty data directory
		"a new database":                      {nil, cmds{initialize, key("pg-n2", "uninitialized", 2), second}, "pg-n2"},
		"a new database that came to nothing": {refused: []cmds{{initialize, cluster.Txn{Req: kv.DeleteTxn(kv.DeleteRequest{Key: []byte("/service/crm/initialize")})}, replica}}},
		"all were stopped, and all are seen":  {[]cmds{{replica}, {key("pg-n1", "replica", 1)}}, cmds{key("pg-n3", "replica", 3), second}, "pg-n2"},
	} {
		t.Run(name, func(t *testing.T) {
			l := memlog.NewTwoSites(t)
			l.Must(cluster.LeaseGrant{ID: 1, TTL: 30}, cluster.LeaseGrant{ID: 2, TTL: 30}, cluster.LeaseGrant{ID: 3, TTL: 30})
			for _, before := range c.refused {
				l.Must(before...)
				l.ExpectRejectedAs(entry.CodeGuarded, "promotion.migrating", second)
			}
			if l.Must(c.then...); c.holder != "" {
				l.ExpectEvent("promoted", c.holder+" became the primary of crm (epoch 1)")
			}
		})
	}
}
