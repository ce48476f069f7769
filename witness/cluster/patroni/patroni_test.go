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

// Patroni accepts "on", "yes" and 1 as true, and strings as numbers. If the witnesses missed a
// failsafe_mode or pause setting that Patroni applies, they would release or power off a primary
// that keeps running.
func TestPatroniSettingsAsPatroniReadsThem(t *testing.T) {
	type settings struct {
		cluster.Settings
		Failsafe bool
	}
	for text, want := range map[string]settings{
		`{"ttl":30,"loop_wait":10,"maximum_lag_on_failover":1048576,"pause":true,"failsafe_mode":true}`: {
			Settings: cluster.Settings{TTL: 30, RenewInterval: 10, MaxLag: 1048576, Pause: true},
			Failsafe: true,
		},
		`{"pause":"on","failsafe_mode":"yes","loop_wait":"20"}`: {
			Settings: cluster.Settings{Pause: true, RenewInterval: 20},
			Failsafe: true,
		},
		`{"pause":1,"failsafe_mode":"True"}`: {
			Settings: cluster.Settings{Pause: true},
			Failsafe: true,
		},
		`{"pause":"off","failsafe_mode":0,"ttl":null}`:                      {},
		`{"pause":"perhaps","failsafe_mode":[1],"ttl":1e30,"loop_wait":{}}`: {},
		`{"pause":true} trailing`:                                           {},
	} {
		sc := scenario.Play(t, "config pg=pg1@h1 fencing=none")
		sc.MustApply(memlog.PutTxn("/service/pg/config", text, 0))
		c := sc.State().Cluster("pg")
		if got := (settings{c.Settings, patroni.StateOf(c).Failsafe}); got != want {
			t.Errorf("%s is read as %+v, want %+v", text, got, want)
		}
	}
}

// DNS answers are cached until DNSIndex changes, so the current primary must not change without it.
func TestPausedPrimaryChangesOnlyWithDNSIndex(t *testing.T) {
	sc := scenario.Play(t,
		"config pg=pg1@h1,pg2@h2\nsettings pg pause=true\nlease 1\nlease 2\nmember pg pg1 role=primary lease=1\n"+
			"create /service/pg/leader pg1 lease=1\nmember pg pg2 lease=2\nexpire 1")
	for _, step := range []string{
		"request fence-off h1 override=fence.primary,patroni.managed",
		"decide",
		"finished h1 unknown unknown",
	} {
		old := sc.State()
		sc.Run(step)
		was := old.CurrentPrimary(old.Cluster("pg"))
		is := sc.State().CurrentPrimary(sc.State().Cluster("pg"))
		if was != is && old.DNSIndex == sc.State().DNSIndex {
			t.Errorf("%s: %q instead of %q, with the same serial", step, is, was)
		}
	}
}

// An operator may point Patroni at the witnesses first and configure the cluster later. The cluster
// keeps its primary throughout, and an event reports what is missing.
func TestUnconfiguredCluster(t *testing.T) {
	l := memlog.NewTwoSites(t)
	l.MustApply(l.SetPrincipalCommand("patroni", access.KindServiceAccount, "cluster:demo"))
	caller := access.Caller{Name: "patroni", Kind: access.KindServiceAccount}
	if got, all := l.State().WritableKeyPrefixes(caller); all || !slices.Equal(got, []string{"/service/demo/"}) {
		t.Errorf("the role for an unconfigured cluster may write to %v (all: %v), want only /service/demo/", got, all)
	}
	l.MustApply(cluster.LeaseGrant{ID: 1, TTL: 30})
	l.MustApply(memlog.CreateTxn("/service/demo/leader", "pg1", 1))
	l.ExpectEvent("unconfigured-cluster",
		"cluster demo is not configured in Quorate, so it has no fencing and no DNS names. Its primary is pg1")
	l.ExpectEvent("unconfigured-cluster", "`witnessctl cluster adopt`")
	want := cluster.UnconfiguredCluster{Namespace: "service", Scope: "demo", Leader: "pg1"}
	if got := l.State().UnconfiguredClusters(); len(got) != 1 || got[0] != want {
		t.Errorf("undeclared: %+v", got)
	}

	cfg := l.Config()
	cfg.Hosts = append(cfg.Hosts, host.Host{
		Name:      "db1",
		Addresses: []string{"10.1.0.1"},
		Fence:     []host.FenceStep{{Level: 1, Device: "bmc"}},
	})
	cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
		Name:    "demo",
		Kind:    patroni.Name,
		Members: []cluster.MemberSpec{{Name: "pg1", Host: "db1"}},
	})
	l.MustApply(witness.Configure{Config: cfg})
	if c := l.State().Cluster("demo"); c.Primary != "pg1" || c.Epoch != 1 {
		t.Errorf("%s is the primary of demo with epoch %d, want the existing leader pg1 with epoch 1",
			c.Primary, c.Epoch)
	}
	if got := l.State().UnconfiguredClusters(); len(got) != 0 {
		t.Errorf("still undeclared: %+v", got)
	}
	if got, _ := l.State().WritableKeyPrefixes(caller); !slices.Equal(got, []string{"/service/demo/"}) {
		t.Errorf("after the declaration the role opens %v", got)
	}
}

// A replica that is pointed at the witnesses before its primary finds no leader key there. It must
// not become a second primary.
func TestReplicaArrivesFirst(t *testing.T) {
	key := func(name, role string, lease int64) cluster.Txn {
		return memlog.PutTxn("/service/crm/members/"+name, `{"state":"running","role":"`+role+`"}`, lease)
	}
	second := memlog.CreateTxn("/service/crm/leader", "pg-n2", 2)
	replica, initialize := key("pg-n2", "replica", 2), memlog.CreateTxn("/service/crm/initialize", "", 0)
	type cmds = []entry.Command
	for name, c := range map[string]struct {
		refused []cmds // After each of these groups, pg-n2 is refused the leader key.
		then    cmds
		holder  string
	}{
		"then the primary": {
			[]cmds{{replica}, {key("pg-n1", "master", 1)}},
			cmds{memlog.CreateTxn("/service/crm/leader", "pg-n1", 1)},
			"pg-n1",
		},
		"without a type": {refused: []cmds{{}}},
		// Patroni 3.0.2 starts like this with an empty data directory.
		"a new database": {
			nil,
			cmds{initialize, key("pg-n2", "uninitialized", 2), second},
			"pg-n2",
		},
		"a new database that came to nothing": {
			refused: []cmds{
				{
					initialize,
					cluster.Txn{Req: kv.DeleteTxn(kv.DeleteRequest{Key: []byte("/service/crm/initialize")})},
					replica,
				},
			},
		},
		"all were stopped, and all are seen": {
			[]cmds{{replica}, {key("pg-n1", "replica", 1)}},
			cmds{key("pg-n3", "replica", 3), second},
			"pg-n2",
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := memlog.NewTwoSites(t)
			l.MustApply(cluster.LeaseGrant{ID: 1, TTL: 30}, cluster.LeaseGrant{ID: 2, TTL: 30},
				cluster.LeaseGrant{ID: 3, TTL: 30})
			for _, before := range c.refused {
				l.MustApply(before...)
				l.ExpectRejectedAs(entry.CodeLeaderKeyProtected, "promotion.migrating", second)
			}
			if l.MustApply(c.then...); c.holder != "" {
				l.ExpectEvent("promoted", c.holder+" became the primary of crm (epoch 1)")
			}
		})
	}
}
