package main

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

// checkScene checks the clusters, services and history that a user finds in a running demo. servers
// is the value of QUORATE_SERVER.
func checkScene(t *testing.T, servers string) {
	t.Helper()
	witnesses := &witnessAPI{servers: strings.Split(strings.ReplaceAll(servers, "http://", ""), ",")}
	get := func(path string, out any) {
		t.Helper()
		must.NoError(t, witnesses.do(t.Context(), "GET", path+"?consistent=true", nil, out))
	}
	for _, want := range []struct {
		name, primary        string
		members, switchovers int
	}{
		{"demo", "pg1", 2, 2},
		{"orders", "orders1", 3, 2},
		{"accounts", "accounts1", 2, 4}, // The fencing test and the drill each switch over twice.
	} {
		var body adminapi.ClusterBody
		get("/v1/clusters/"+want.name, &body)
		must.Equal(t, body.Cluster.Primary, want.primary, "the primary of", want.name)
		must.Equal(t, len(body.Cluster.Members), want.members, "the members of", want.name)

		var history struct {
			Runs []api.Transition `json:"runs"`
		}
		get("/v1/clusters/"+want.name+"/history", &history)
		switchovers := 0
		for _, run := range history.Runs {
			if run.Kind == cluster.TransitionSwitchover && run.Phase("promoted") != nil {
				switchovers++
			}
		}
		must.Equal(t, switchovers, want.switchovers, "the completed switchovers of", want.name)
	}

	var list adminapi.ServicesBody
	get("/v1/services", &list)
	must.Equal(t, len(list.Services), 5, "business services")

	var drills api.DrillHistoryBody
	get("/v1/drills/history", &drills)
	must.Equal(t, len(drills.Results), 1, "drill results")
	result := drills.Results[0]
	must.Equal(t, result.Outcome, "passed", result.Text)
	must.Equal(t, result.Measured && result.LossMeasured, true, "the drill measured the RTO and RPO")
	must.Equal(t, result.LostTransactions, 0, "lost transactions")
}
