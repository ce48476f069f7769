package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery/drill"
)

func TestServicesAreFilteredByPermission(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.expectStatus(http.StatusOK, "PATCH", "/v1/config", `
hosts: [{name: o1, addresses: [10.7.0.1]}]
clusters: [{name: other, kind: patroni, fencing: none, members: [{name: o1, host: o1}]}]
services:
  - {name: shop, depends_on: [cluster:demo]}
  - {name: payroll, depends_on: [service:shop, cluster:other]}
`, "Who", "admin")
	listNames := func(who, query string) string {
		var names []string
		body := expectJSON[adminapi.ServicesBody](d, http.StatusOK, "GET", "/v1/services"+query, "", "Who", who)
		for _, s := range body.Services {
			names = append(names, s.Name)
		}
		return strings.Join(names, " ")
	}
	must.Equal(t, listNames("viewer", ""), "payroll shop")
	must.Equal(t, listNames("viewer", "?cursor=after:payroll"), "shop")
	must.Equal(t, listNames("bot", ""), "shop")
	must.Equal(t, listNames("half", ""), "")

	for who, want := range map[string]string{"viewer": "[payroll]", "bot": "[]"} {
		body := expectJSON[adminapi.ServiceBody](d, http.StatusOK, "GET", "/v1/services/shop", "", "Who", who)
		must.Equal(t, fmt.Sprint(body.Dependents), want)
	}
	for _, name := range []string{"payroll", "missing"} {
		must.Contain(t, d.expectStatus(http.StatusNotFound, "GET", "/v1/services/"+name, "", "Who", "bot"),
			"does not exist, or you have no permission to view it")
	}
}

// The result of a network drill also names the clusters that share a host with the drill's cluster.
func TestDrillListHidesResultsOfOtherClusters(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.expectStatus(http.StatusOK, "PATCH", "/v1/config", `drills: [{name: shared, kind: dry-run, cluster: demo}]`,
		"Who", "admin")
	result := &drill.Result{ID: 1, Drill: "shared", Outcome: drill.Passed, Clusters: []string{"demo", "other"}}
	must.NoError(t, d.mem.State().Drills.Load(&drill.Snapshot{Results: []*drill.Result{result}}))
	for who, want := range map[string]bool{"viewer": true, "bot": false} {
		drills := expectJSON[api.DrillsBody](d, http.StatusOK, "GET", "/v1/drills", "", "Who", who).Drills
		must.Equal(t, len(drills), 1, who)
		must.Equal(t, drills[0].LastResult != nil, want, who)
	}
}
