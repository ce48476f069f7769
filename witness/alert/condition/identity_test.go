package condition

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/host"
)

func TestIdentityConditions(t *testing.T) {
	l := memlog.NewBootstrapped(t)
	l.MustApply(witness.Configure{Config: witness.Config{
		Hosts: []host.Host{
			{Name: "h1", Addresses: []string{"10.0.0.1"}},
			{Name: "h2", Addresses: []string{"10.0.0.2"}},
		},
		Clusters: []cluster.ClusterSpec{{
			Name: "job", Kind: lease.Name, Fencing: cluster.FencingSelf,
			Members: []cluster.MemberSpec{{Name: "a", Host: "h1"}, {Name: "b", Host: "h2"}},
		}},
	}})
	call := func(member string, session int64, from string) lease.MemberUpdate {
		return lease.MemberUpdate{
			Lease:   "job",
			Member:  member,
			Session: session,
			Acquire: true,
			Origin:  lease.Origin{Address: from},
		}
	}
	want := func(kinds ...string) {
		t.Helper()
		var got []string
		for _, c := range identityConditions(l.View(), l.State().Cluster("job")) {
			got = append(got, c.Kind)
		}
		if strings.Join(got, " ") != strings.Join(kinds, " ") {
			t.Errorf("the conditions are %v, want %v", got, kinds)
		}
	}
	l.MustApply(call("a", 1, "10.0.0.1"))
	want()
	l.Do(call("a", 1, "192.0.2.99"))
	want(alert.MemberConflict)
	l.AdvanceTo(l.Now().Add(3 * lease.ConflictRefreshInterval))
	want()
	l.MustApply(call("b", 2, "192.0.2.1"))
	want(alert.WeakIdentity)
	l.ExpireLease(t, 2)
	shared := call("b", 3, "10.0.0.2")
	shared.SharedCredential = true
	l.MustApply(shared)
	want(alert.WeakIdentity)
}
