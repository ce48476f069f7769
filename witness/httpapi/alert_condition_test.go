package httpapi_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/httpapi"
)

func TestConditionsAreFilteredByPermission(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.mem.Delete(t, "members/pg3")
	d.mustApply(cluster.LeaseGrant{ID: 9, TTL: 30}, memlog.PutTxn("/service/nothing/leader", "x", 9))
	d.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.Witnesses[1].Alive = false })
	for who, kinds := range map[string]string{
		"viewer": "witness-down degraded untested-device partial cluster-not-configured ",
		"bot":    "witness-down degraded untested-device partial ",
		"half":   "witness-down ",
	} {
		got := ""
		for _, c := range expectJSON[api.ConditionsBody](d, http.StatusOK, "GET", "/v1/conditions", "", "Who",
			who).Conditions {
			got += c.Kind + " "
		}
		must.Equal(t, got, kinds, who)
	}
	_, page := d.doRequest("GET", "/v1/runbooks/degraded", "")
	must.Contain(t, string(page), "A cluster member is down")
	res, _ := d.doRequest("GET", "/v1/runbooks/nosuch", "")
	must.Equal(t, res.StatusCode, http.StatusNotFound)
}

// The limit on the problems of clusters does not hide a problem of the witnesses.
func TestManyClustersHideNoWitness(t *testing.T) {
	d := newDemo(t)
	d.rebuildAPI(httpapi.Options{
		Conditions: func(context.Context, witness.View, map[string]health.Health) []alert.Condition {
			return append(slices.Repeat([]alert.Condition{{Kind: alert.Degraded, Cluster: "demo"}}, 150),
				alert.Condition{Kind: alert.CertificateExpiring})
		},
	})
	got := expectJSON[adminapi.StatusBody](d, http.StatusOK, "GET", "/v1/status", "").Conditions
	must.Equal(t, len(got), 101)
	must.Equal(t, got[len(got)-1].Kind, alert.CertificateExpiring)
}

func TestOpenAlertNamesItsClearedConditions(t *testing.T) {
	d := newDemo(t)
	degraded := alert.NewCondition(alert.Degraded, "demo", "pg3 is down")
	degraded.Cluster = "demo"
	d.mustApply(alert.Revision{
		NotificationType: alert.NotificationRaised,
		Assessment: alert.Assessment{
			RootCause:  degraded.Subject,
			Severity:   alert.Warning,
			Conditions: []alert.Condition{degraded, alert.NewCondition(alert.ReceiverFailing, "ops", "no response")},
		},
	})
	id := expectJSON[api.AlertsBody](d, http.StatusOK, "GET", "/v1/alerts", "").Alerts[0].ID
	path := fmt.Sprint("/v1/alerts/", id)
	getCleared := func() string {
		return fmt.Sprint(expectJSON[api.AlertBody](d, http.StatusOK, "GET", path, "").Cleared)
	}
	must.Equal(t, getCleared(), "[cluster/demo]", "a new leader does not know about failed deliveries")
	d.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.Leader = "w2" })
	must.Equal(t, getCleared(), "[cluster/demo]", "a follower does not see failed deliveries")
	d.mem.Delete(t, "members/pg3")
	must.Equal(t, getCleared(), "[]")
}

func TestConditionThatIsNoLongerCheckedIsNotCleared(t *testing.T) {
	d := newDemo(t)
	evidence := alert.NewCondition(alert.EvidenceLost, "demo/sync", "synchronous_mode is off")
	evidence.Cluster = "demo"
	loss := alert.NewCondition(alert.DataLost, "demo/pg2/epoch-1", "row 7 is missing")
	loss.Cluster = "demo"
	d.mustApply(alert.Revision{
		NotificationType: alert.NotificationRaised,
		Assessment: alert.Assessment{
			RootCause:  evidence.Subject,
			Severity:   alert.Warning,
			Conditions: []alert.Condition{evidence, loss},
		},
	})
	id := expectJSON[api.AlertsBody](d, http.StatusOK, "GET", "/v1/alerts", "").Alerts[0].ID
	getCleared := func() string {
		return fmt.Sprint(expectJSON[api.AlertBody](d, http.StatusOK, "GET", fmt.Sprint("/v1/alerts/", id), "").Cleared)
	}
	must.Equal(t, getCleared(), "[]", "lost data stays lost when its condition expires")
	d.mem.Delete(t, "members/pg2")
	d.mem.Delete(t, "members/pg3")
	must.Equal(t, getCleared(), "[]", "an unhealthy status can hide other problems")
}
