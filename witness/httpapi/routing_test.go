package httpapi_test

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/routing"
	"github.com/quorate/quorate/witness/routing/monitor"
)

// idleMonitor is a monitor that has no reports, and does not wait for any.
type idleMonitor struct {
	*monitor.Monitor
	view func() witness.View
}

func (m idleMonitor) CheckNow(_ context.Context, include func(string) bool) api.Routing {
	return m.Status(m.view(), include)
}

func TestRoutingIsShownOnlyToPermittedReaders(t *testing.T) {
	d, authenticator := newSecuredDemo(t)
	d.rebuildAPI(httpapi.Options{
		Authenticator: authenticator,
		Routing:       idleMonitor{&monitor.Monitor{}, d.mem.View},
	})
	d.mem.Configure(t, func(cfg *witness.Config) {
		cfg.BGP.LocalAS = 65100
		cfg.Routers = []routing.RouterSpec{{Name: "edge", AS: 65000, Addresses: []string{"10.99.0.1"}}}
		cfg.Cluster("demo").ServiceAddresses = []cluster.ServiceAddress{{Address: "10.100.0.10", Method: "bgp"}}
	})
	tenant := access.Principal{
		Name: "tenant", Kind: access.KindUser, Roles: []access.Grant{{Role: "viewer", Cluster: "demo"}},
	}
	d.mustApply(access.SetPrincipal{Principal: tenant, By: "test"})
	for _, call := range [][3]string{{"GET", "/v1/routing", ""}, {"POST", "/v1/routing/check", "{}"}} {
		for _, who := range []string{"viewer", "tenant", "half"} {
			body := d.expectStatus(http.StatusOK, call[0], call[1], call[2], "Who", who)
			must.Equal(t, strings.Contains(body, "10.100.0.10"), who != "half", who, body)
			must.Equal(t, strings.Contains(body, "10.99.0.1"), who == "viewer", who, body)
		}
	}
	d.expectStatus(http.StatusNotFound, "GET", "/v1/routing?cluster=demo", "", "Who", "half")
	d.expectStatus(http.StatusNotFound, "POST", "/v1/routing/check", `{"cluster":"demo"}`, "Who", "half")
	status := d.expectStatus(http.StatusOK, "GET", "/v1/status", "", "Who", "half")
	must.Equal(t, strings.Contains(status, `"routing"`), false, status)
}
