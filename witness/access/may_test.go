package access_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/host"
)

// crowded has more clusters beside crm and pay, every other one of the tier of pay.
func crowded(t testing.TB, n int) (l *memlog.Log, names []string) {
	l = memlog.NewTwoSites(t)
	cfg := l.Config()
	for i := range n {
		name := fmt.Sprint("c", i)
		cfg.Hosts = append(cfg.Hosts, host.Host{Name: name, Site: []string{"north", "north", "south"}[i%3], Addresses: []string{fmt.Sprintf("10.1.%d.%d", i/200, i%200+1)}})
		cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
			Name: name, Kind: patroni.Name, Fencing: "none", Tier: []string{"", "gold"}[i%2], Members: []cluster.MemberSpec{{Name: "pg", Host: name}},
		})
	}
	l.Must(witness.Configure{Config: cfg, BaseVersion: l.State().ConfigVersion, By: "test"})
	for _, c := range cfg.Clusters {
		names = append(names, c.Name)
	}
	return l, names
}

// What is offered is what is not refused.
func TestMay(t *testing.T) {
	l, names := crowded(t, 12)
	for i, roles := range []string{
		"admin", "viewer", "fencer", "operator cluster=c2", "approver tier=gold", "operator site=north", "cluster:c3", "admin cluster=c0,viewer", "viewer cluster=gone",
	} {
		who := access.Caller{Name: fmt.Sprint("p", i), Kind: access.KindUser}
		l.Must(l.SetPrincipalCommand(who.Name, who.Kind, strings.Split(roles, ",")...))
		l.Must(access.AddToken{Principal: who.Name, Token: access.Token{ID: who.Name, Hash: strings.Repeat("a", 64), Roles: []access.Grant{{Role: "admin", Cluster: "c1"}}}})
		for _, who.TokenID = range []string{"", who.Name} {
			may := l.State().EffectivePermissions(who, names)
			for _, p := range access.AllPermissions {
				all := slices.Equal(may[p], []string{access.AllClusters})
				for _, name := range append(names, "") {
					if offered, ok := all || slices.Contains(may[p], name), l.State().Authorize(who, p, access.Target{Cluster: name}).Allowed; offered != ok && (name != "" || offered) {
						t.Errorf("%s, token %q: %s of %q is offered: %t; allowed: %t", roles, who.TokenID, p, name, offered, ok)
					}
				}
			}
		}
	}
	if may := l.State().EffectivePermissions(access.Caller{Name: "p1", Kind: access.KindUser}, names); fmt.Sprint(may) != "map[read:[*]]" {
		t.Errorf("a viewer: %v", may)
	}
}

func BenchmarkMay(b *testing.B) {
	l, names := crowded(b, 1000)
	l.Must(l.SetPrincipalCommand("x", access.KindUser, "viewer", "operator tier=gold", "fencer"))
	for b.Loop() {
		l.State().EffectivePermissions(access.Caller{Name: "x", Kind: access.KindUser}, names)
	}
}
