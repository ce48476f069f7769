package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

func (d *demo) getReplicationMap(who, query string) adminapi.ReplicationMapBody {
	d.t.Helper()
	return expectJSON[adminapi.ReplicationMapBody](d, http.StatusOK, "GET", "/v1/replication-map"+query, "", "Who", who)
}

func TestReplicationMap(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.addManyClusters()
	describeDemo := func() (out string) {
		for _, m := range d.getReplicationMap("viewer", "?cluster=demo").Clusters[0].Members {
			out += fmt.Sprintf("%s %s %s %s; ", m.Host, m.HostStatus, m.Role, m.Mode)
		}
		return out
	}
	must.Equal(t, describeDemo(), "db1 up primary ; db2 up replica async; db3 up replica async; ")

	page := d.getReplicationMap("viewer", "?q=C19&offset=8&status=down")
	must.Equal(t, fmt.Sprint(page.Total, len(page.Clusters), " ", page.Clusters[0].Name), "10 2 c198")
	must.Equal(t, len(d.getReplicationMap("viewer", "").Clusters), 20)
	must.Equal(t, d.getReplicationMap("viewer", "?site=nowhere").Total, 0)

	d.expirePrimaryLease()
	d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "off")
	must.Contain(t, describeDemo(), "db1 fenced", "db2 up replica ;")
}

func TestIncidentsAndMapHideForbiddenClusters(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.addManyClusters()
	roles := []access.Grant{{Role: "viewer", Cluster: "c007"}}
	d.mustApply(access.SetPrincipal{
		Principal: access.Principal{Name: "other", Kind: access.KindUser, Roles: roles},
		By:        "test",
	})
	d.expirePrimaryLease()

	all := expectJSON[adminapi.IncidentsBody](d, http.StatusOK, "GET", "/v1/incidents", "", "Who", "viewer")
	first := all.Incidents[0].Clusters[0]
	summary := fmt.Sprint(first.Name, " ", first.Health.Status, " ", first.Transition.Kind)
	must.Equal(t, summary, "demo failover failover")
	must.Equal(t, all.Total < 10, true, "for whether the 200 clusters without a primary are merged")

	for _, path := range []string{"/v1/incidents", "/v1/replication-map", "/v1/availability"} {
		body := d.expectStatus(http.StatusOK, "GET", path, "", "Who", "other")
		for _, hidden := range []string{"demo", "db1", "c008", "shop"} {
			must.Equal(t, strings.Contains(body, hidden), false, path, " reveals ", hidden, ": ", body)
		}
	}
	must.Equal(t, d.getReplicationMap("other", "").Clusters[0].Name, "c007")
}

func (d *demo) getIncidents() adminapi.IncidentsBody {
	d.t.Helper()
	return getJSON[adminapi.IncidentsBody](d, "/v1/incidents")
}

func TestAPausedClusterWithoutALeaseIsUnobserved(t *testing.T) {
	d := newDemo(t)
	d.mem.Put(t, "config", `{"ttl":20,"pause":true}`, 0)
	must.Equal(t, d.getIncidents().UnobservedClusters, 0)
	d.expirePrimaryLease()
	must.Equal(t, d.getIncidents().UnobservedClusters, 1)
}

func TestAnIncidentHasOnlyTheEvidenceOfItsOwnFailover(t *testing.T) {
	d := newDemo(t)
	d.expirePrimaryLease()
	d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "off")
	affected := d.getIncidents().Incidents[0].Clusters[0]
	must.Equal(t, affected.Evidence, "observed-off")
	must.Equal(t, affected.NoReplicaLeft, false)

	d.mem.Promote(t, "pg2", 2)
	d.mustApply(cluster.LeaseExpire{IDs: []int64{2}, Term: 3})
	must.Equal(t, d.getIncidents().Incidents[0].Clusters[0].Evidence, "")
}

func TestALostQuorumListsTheClustersByFailsafeMode(t *testing.T) {
	for members, want := range map[string]string{`{"pg1":"url"}`: "[demo] 200 10", `{"pg2":"url"}`: "[] 201 10"} {
		d := newDemo(t)
		d.addManyClusters()
		d.mem.Put(t, "config", `{"ttl":20,"failsafe_mode":true}`, 0)
		d.mem.Put(t, "failsafe", members, 0)
		d.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.HasQuorum, n.ContactAge = false, time.Minute })
		incident := d.getIncidents().Incidents[0]
		without := incident.WithoutFailsafe
		must.Equal(t, fmt.Sprint(incident.WithFailsafe.Names, without.Total, len(without.Names)), want)
	}
}

func TestHostActionsRequireThePermissionForEveryClusterOnTheHost(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.mem.Configure(t, func(cfg *witness.Config) {
		cfg.Hosts = append(cfg.Hosts, host.Host{Name: "shared", Addresses: []string{"10.7.0.9"}})
		for i, name := range []string{"one", "two"} {
			cfg.Hosts = append(cfg.Hosts, host.Host{Name: name, Addresses: []string{fmt.Sprint("10.7.0.", i+1)}})
			cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
				Name: name, Kind: "lease", Fencing: cluster.FencingSelf, Approval: cluster.ApprovalTwoPerson,
				Members: []cluster.MemberSpec{{Name: "a", Host: "shared"}, {Name: "b", Host: name}},
			})
		}
	})
	roles := []access.Grant{{Role: "fencer", Cluster: "one"}}
	olga := access.Principal{Name: "olga", Kind: access.KindUser, Roles: roles}
	d.mustApply(access.SetPrincipal{Principal: olga, By: "test"})
	for who, want := range map[string]string{
		"fencer": "{[shared one] [shared one] [shared one]}",
		"olga":   "{[one] [one] [one]}",
		"viewer": "{[] [] []}",
	} {
		body := expectJSON[adminapi.ClusterOverview](d, 200, "GET", "/v1/clusters/one/overview", "", "Who", who)
		must.Equal(t, fmt.Sprint(body.HostActions), want, who)
	}
}
