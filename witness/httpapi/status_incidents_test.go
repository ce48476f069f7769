package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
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
