package httpapi_test

import (
	"net/http"
	"testing"

	"quorate/test/lab/memlog"
	"quorate/test/must"
	"quorate/witness/cluster"
	"quorate/witness/httpapi"
)

func TestWhoSeesWhichCondition(t *testing.T) {
	d, _ := guarded(t)
	d.mem.Delete(t, "members/pg3")
	d.apply(cluster.LeaseGrant{ID: 9, TTL: 30}, memlog.Write("/service/nothing/leader", "x", 9))
	d.mem.Describe(func(n *httpapi.NodeInfo) { n.Members[1].Alive = false })
	for who, kinds := range map[string]string{"viewer": "witness-lost degraded undeclared ", "bot": "witness-lost degraded ", "half": "witness-lost "} {
		got := ""
		for _, c := range want[httpapi.ConditionsBody](d, http.StatusOK, "GET", "/v1/conditions", "", "Who", who).Conditions {
			got += c.Kind + " "
		}
		must.Equal(t, got, kinds, who)
	}
	_, page := d.call("GET", "/v1/runbooks/degraded", "")
	must.Contain(t, string(page), "a cluster lacks a member")
	res, _ := d.call("GET", "/v1/runbooks/nosuch", "")
	must.Equal(t, res.StatusCode, http.StatusNotFound)
}
