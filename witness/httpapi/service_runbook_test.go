package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/service/runbook"
)

const (
	shopRunbook = "/v1/services/shop/runbook"
	shopSignOff = shopRunbook + "/sign-off"
)

// getSignOff returns the sign-off of the service shop, as the named principal sees it.
func (d *demo) getSignOff(who string) runbook.SignOff {
	return expectJSON[adminapi.ServiceRunbookBody](d, http.StatusOK, "GET", shopRunbook, "", "Who", who).Runbook.SignOff
}

// signOffBody returns the request that signs off the current runbook of the service shop.
func (d *demo) signOffBody(who string) string {
	return fmt.Sprintf(`{"revision":%q,"reason":"reviewed"}`, d.getSignOff(who).Revision)
}

func TestRunbookSignOff(t *testing.T) {
	d, _ := newSecuredDemo(t)
	for _, name := range []string{"demo", "other"} {
		roles := []access.Grant{{Role: "approver", Cluster: name}, {Role: "viewer", Cluster: "demo"}}
		principal := access.Principal{Name: name + "-approver", Kind: access.KindUser, Roles: roles}
		d.mustApply(access.SetPrincipal{Principal: principal, By: "test"})
	}
	configure := func(text string) { d.expectStatus(http.StatusOK, "PATCH", "/v1/config", text, "Who", "admin") }
	configure(`
hosts: [{name: o1, addresses: [10.7.0.1]}]
clusters: [{name: other, kind: patroni, fencing: none, members: [{name: o1, host: o1}]}]
services: [{name: shop, depends_on: [cluster:demo]}, {name: payroll, depends_on: [cluster:other]}]
`)
	first := d.signOffBody("demo-approver")
	d.expectStatus(http.StatusForbidden, "POST", shopSignOff, first, "Who", "other-approver")
	d.expectStatus(http.StatusOK, "POST", shopSignOff, first, "Who", "demo-approver")
	must.Equal(t, d.getSignOff("viewer").Status, runbook.Current)
	must.Equal(t, d.getSignOff("viewer").SignedBy, "demo-approver")

	configure("plans: [{name: evacuate, clusters: [demo, other]}]")
	must.Equal(t, fmt.Sprint(d.getSignOff("viewer").Changes), "[{plan:evacuate added   }]")
	must.Equal(t, d.getSignOff("demo-approver").ChangesOmitted, runbook.OmittedRestricted)
	d.expectStatus(http.StatusConflict, "POST", shopSignOff, first, "Who", "approver")
	must.Contain(t, d.expectStatus(http.StatusForbidden, "POST", shopSignOff, d.signOffBody("demo-approver"),
		"Who", "demo-approver"), "no permission to view one of its recovery plans")
	d.expectStatus(http.StatusOK, "POST", shopSignOff, d.signOffBody("approver"), "Who", "approver")

	for who, seesPlan := range map[string]bool{"viewer": true, "demo-approver": false} {
		for format, title := range map[string]string{"html": "<h1>Runbook for shop", "markdown": "# Runbook for shop"} {
			text := d.expectStatus(http.StatusOK, "GET", shopRunbook+"/document?format="+format, "", "Who", who)
			must.Contain(t, text, title)
			must.Equal(t, strings.Contains(text, "evacuate"), seesPlan, who, format)
		}
	}
	for _, path := range []string{"/v1/services/payroll/runbook", "/v1/services/payroll/runbook/document"} {
		d.expectStatus(http.StatusNotFound, "GET", path, "", "Who", "demo-approver")
	}
}
