package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/memberdrift"
	"github.com/quorate/quorate/witness/cluster/traffic"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

func TestMemberDriftIsShownOnlyToReadersOfTheCluster(t *testing.T) {
	d, authenticator := newSecuredDemo(t)
	d.rebuildAPI(httpapi.Options{
		Authenticator: authenticator,
		MemberReports: memberdrift.NewStore(),
		Traffic:       &traffic.Meter{},
	})
	d.mem.Configure(t, func(cfg *witness.Config) {
		cfg.Cluster("demo").Drift.Enabled = true
		cfg.Hosts = append(cfg.Hosts, host.Host{Name: "other", Addresses: []string{"10.7.0.1"}})
	})
	// The report is larger than the default limit of a request body.
	report := func(hostName, value string) string {
		padding := strings.Repeat(`{"name":"a","value":"`+strings.Repeat("x", 100)+`"},`, 1000)
		return fmt.Sprintf(`{"host":%q,"digest":"d","sources":[{"name":"redis","items":[%s{"name":"b","value":%q}]}]}`,
			hostName, padding, value)
	}
	const path = "/v1/clusters/demo/member-config"
	d.expectStatus(http.StatusOK, "POST", path, report("db1", "1"), "Who", "admin")
	d.expectStatus(http.StatusOK, "POST", path, report("db2", "2"), "Who", "admin")
	d.expectStatus(http.StatusNotFound, "POST", path, report("other", "3"), "Who", "admin")
	drift := expectJSON[api.ClusterDriftBody](d, http.StatusOK, "GET", "/v1/clusters/demo/drift", "", "Who", "viewer")
	must.Equal(t, drift.Differences[0].Item, "redis:b")
	for _, list := range []string{"/v1/member-drift", "/v1/replication-traffic"} {
		for who, seesDemo := range map[string]bool{"viewer": true, "half": false} {
			_, body := d.doRequest("GET", list, "", "Who", who)
			must.Equal(t, strings.Contains(body, "demo"), seesDemo, who, body)
		}
	}
}
