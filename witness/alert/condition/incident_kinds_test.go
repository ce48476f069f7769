package condition

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/host"
)

func TestCorosyncIncidents(t *testing.T) {
	sc := scenario.Play(t, "corosync lab=n1,n2")
	expectAfter := func(script, want string) {
		t.Helper()
		sc.Run(script)
		v := sc.View()
		conditions := clusterConditions(v, v.State.Cluster("lab"), v.Health("lab"))
		must.Equal(t, formatIncidents(v, conditions, true), want, "after ", script)
	}
	expectAfter("qconnect lab 1,2 1.9\ntest-devices", "")
	expectAfter("qdevice lab 2 down closed", "Automatic failover is unavailable for cluster lab [lab]")
	reportUnreachable := func(name string) {
		for _, from := range witnessNames {
			items := []host.Observation{{Kind: host.SignalReach, Host: name, Down: true}}
			sc.MustApply(host.Observe{Witness: from, Items: items})
		}
	}
	reportUnreachable("h-n2")
	expectAfter("qdevice lab 1 members 1.a 1", "Host h-n2 is unreachable [lab]")
	reportUnreachable("h-n1")
	expectAfter("qdevice lab 1 down closed", "Host h-n1 is unreachable [lab]")
}

// newGaleraFixture returns the multi-primary cluster db. Its member a runs on h1 and has the lease,
// and its member b runs on h2.
func newGaleraFixture(t *testing.T) (*fixture, func(member string, state api.ComponentState, claim string)) {
	w := newFixture(t, 0)
	cfg := *w.State().Config
	cfg.Hosts = []host.Host{
		{Name: "h1", Site: "s1", Addresses: []string{"10.0.0.1"}},
		{Name: "h2", Site: "s2", Addresses: []string{"10.0.0.2"}},
	}
	cfg.Clusters = []cluster.ClusterSpec{{
		Name: "db", Kind: lease.Name, Fencing: cluster.FencingSelf,
		Members: []cluster.MemberSpec{{Name: "a", Host: "h1"}, {Name: "b", Host: "h2"}},
	}}
	w.Must(t, witness.Configure{Config: cfg})
	var seq uint64
	report := func(member string, state api.ComponentState, claim string) {
		t.Helper()
		seq++
		c := w.State().Cluster("db")
		update := lease.MemberUpdate{Lease: "db", Member: member, Session: int64(member[0]), Acquire: true}
		update.Report = lease.MemberReport{
			Seq:       seq,
			Ready:     true,
			Primary:   c.Primary == member,
			Component: lease.Component{State: state, History: "h", Seqno: 10, Claim: claim},
		}
		w.Must(t, update)
	}
	for _, member := range []string{"a", "b", "a", "a"} {
		report(member, api.ComponentPaired, "")
	}
	must.Equal(t, w.listIncidents(true), "")
	return w, report
}

func TestTheFailureOfEitherGaleraNodeIsOneIncident(t *testing.T) {
	for _, test := range []struct{ failed, host, survivor string }{{"a", "h1", "b"}, {"b", "h2", "a"}} {
		w, report := newGaleraFixture(t)
		want := "Host " + test.host + " is unreachable [db]"
		w.reportSignal(host.SignalReach, test.host, true, witnessNames...)
		report(test.survivor, api.ComponentWaiting, "claim")
		w.Advance(2 * time.Second)
		report(test.survivor, api.ComponentWaiting, "claim")
		report(test.survivor, api.ComponentAlone, "claim")
		must.Equal(t, w.listIncidents(true), want, "after the vote")
		w.ExpireLease(t, lease.StateOf(w.State().Cluster("db")).Replica(test.failed).Session)
		must.Equal(t, w.listIncidents(true), want, "after the lease has expired")
	}
}
