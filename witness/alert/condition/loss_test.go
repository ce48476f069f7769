package condition

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/host"
)

func TestDataLossRaisesAnAlert(t *testing.T) {
	w := newFixture(t, 0)
	cfg := *w.State().Config
	cfg.Hosts = []host.Host{
		{Name: "h1", Addresses: []string{"10.0.0.1"}},
		{Name: "h2", Addresses: []string{"10.0.0.2"}},
	}
	cfg.Clusters = []cluster.ClusterSpec{{
		Name: "db", Kind: lease.Name, Fencing: cluster.FencingSelf,
		Members: []cluster.MemberSpec{{Name: "a", Host: "h1"}, {Name: "b", Host: "h2"}},
	}}
	w.Must(t, witness.Configure{Config: cfg})
	reportLoss := func(lost string) string {
		w.Must(t, lease.MemberUpdate{
			Lease: "db", Member: "a", Session: 1, Acquire: true, Report: lease.MemberReport{LostWrites: lost},
		})
		return w.notificationsAfter(time.Minute)
	}
	must.Equal(t, reportLoss(""), "raised cluster-down")
	must.Equal(t, reportLoss("possibly row 7"), "raised data-possibly-lost", "an open alert must not hide the loss")
	must.Contain(t, dataLossConditions(w.View(), w.State().Cluster("db"))[0].Text, "may be missing data that a had")
	must.Equal(t, reportLoss("row 7"), "worsened data-lost")
	must.Contain(t, dataLossConditions(w.View(), w.State().Cluster("db"))[0].Text, "is missing data that a had")
	must.Equal(t, reportLoss("row 7"), "")
	must.Equal(t, reportLoss(""), "", "a restarted agent forgets the loss")
	must.Equal(t, w.notificationsAfter(dataLossDisplayTime), "resolved")
}
