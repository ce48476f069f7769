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

// newLogWithClusters returns a log with n clusters in addition to crm and pay, and the names of all
// clusters. Every second added cluster has the tier of pay.
func newLogWithClusters(t testing.TB, n int) (l *memlog.Log, names []string) {
	l = memlog.NewTwoSites(t)
	cfg := l.Config()
	for i := range n {
		name := fmt.Sprint("c", i)
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:      name,
			Site:      []string{"north", "north", "south"}[i%3],
			Addresses: []string{fmt.Sprintf("10.1.%d.%d", i/200, i%200+1)},
		})
		cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
			Name:    name,
			Kind:    patroni.Name,
			Fencing: "none",
			Tier:    []string{"", "gold"}[i%2],
			Members: []cluster.MemberSpec{{Name: "pg", Host: name}},
		})
	}
	l.MustApply(witness.Configure{Config: cfg, BaseVersion: l.State().ConfigVersion, By: "test"})
	for _, c := range cfg.Clusters {
		names = append(names, c.Name)
	}
	return l, names
}

// TestEffectivePermissions checks that EffectivePermissions agrees with Authorize.
func TestEffectivePermissions(t *testing.T) {
	l, names := newLogWithClusters(t, 12)
	for i, roles := range []string{
		"admin", "viewer", "fencer", "operator cluster=c2", "approver tier=gold", "operator site=north", "cluster:c3",
		"admin cluster=c0,viewer", "viewer cluster=gone",
	} {
		caller := access.Caller{Name: fmt.Sprint("p", i), Kind: access.KindUser}
		l.MustApply(l.SetPrincipalCommand(caller.Name, caller.Kind, strings.Split(roles, ",")...))
		l.MustApply(access.AddToken{
			Principal: caller.Name,
			Token: access.Token{
				ID:    caller.Name,
				Hash:  strings.Repeat("a", 64),
				Roles: []access.Grant{{Role: "admin", Cluster: "c1"}},
			},
		})
		for _, caller.TokenID = range []string{"", caller.Name} {
			may := l.State().EffectivePermissions(caller, names)
			for _, p := range access.AllPermissions {
				all := slices.Equal(may[p], []string{access.AllClusters})
				for _, name := range append(names, "") {
					offered := all || slices.Contains(may[p], name)
					ok := l.State().Authorize(caller, p, access.Target{Cluster: name}).Allowed
					if offered != ok && (name != "" || offered) {
						t.Errorf("%s, token %q: %s of %q is offered: %t; allowed: %t",
							roles, caller.TokenID, p, name, offered, ok)
					}
				}
			}
		}
	}
	if may := l.State().EffectivePermissions(access.Caller{Name: "p1", Kind: access.KindUser},
		names); fmt.Sprint(may) != "map[read:[*]]" {
		t.Errorf("a viewer: %v", may)
	}
}

func BenchmarkEffectivePermissions(b *testing.B) {
	l, names := newLogWithClusters(b, 1000)
	l.MustApply(l.SetPrincipalCommand("x", access.KindUser, "viewer", "operator tier=gold", "fencer"))
	for b.Loop() {
		l.State().EffectivePermissions(access.Caller{Name: "x", Kind: access.KindUser}, names)
	}
}
