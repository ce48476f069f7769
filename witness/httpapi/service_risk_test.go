package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/service/risklog"
)

func TestRisksAreFilteredByPermission(t *testing.T) {
	d, _ := newSecuredDemo(t)
	const change = `
third_parties: [{name: sso}]
hosts: [{name: o1, addresses: [10.7.0.1]}]
clusters: [{name: other, kind: patroni, fencing: none, members: [{name: o1, host: o1}]}]
services:
  - {name: shop, depends_on: [cluster:demo, third-party:sso]}
  - {name: payroll, depends_on: [service:shop, cluster:other]}
`
	const both = `If third party \"sso\" fails, payroll and shop will be down for an unknown time.`
	must.Contain(t, d.expectStatus(http.StatusOK, "PATCH", "/v1/config?dry_run=1", change, "Who", "admin"),
		`"added":[`, both, `"removed":[]`)
	d.expectStatus(http.StatusOK, "PATCH", "/v1/config", change, "Who", "admin")

	must.Contain(t, d.expectStatus(http.StatusOK, "GET", "/v1/risks", "", "Who", "viewer"), both, "host:o1")
	for who, query := range map[string]string{"bot": "", "viewer": "?service=shop"} {
		body := d.expectStatus(http.StatusOK, "GET", "/v1/risks"+query, "", "Who", who)
		must.Contain(t, body, "shop will be down for")
		must.Equal(t, strings.Contains(body, "payroll") || strings.Contains(body, "o1"), false, body)
	}
	d.expectStatus(http.StatusNotFound, "GET", "/v1/risks?service=payroll", "", "Who", "bot")
}

func TestRiskHistory(t *testing.T) {
	d := newDemo(t)
	d.mustApply(risklog.Update{Opened: []risklog.Risk{{ID: "a"}, {ID: "b"}}}, risklog.Update{Closed: []string{"a"}})
	for query, want := range map[string]string{
		"":                           "true a=closed b=open",
		"?from=2100-01-01T00:00:00Z": "true b=open",
		"?from=1960-01-01T00:00:00Z&to=1961-01-01T00:00:00Z": "false",
	} {
		body := expectJSON[adminapi.RiskHistoryBody](d, http.StatusOK, "GET", "/v1/risks/history"+query, "")
		got := fmt.Sprint(body.Complete)
		for _, period := range body.Periods {
			got += " " + period.ID + map[bool]string{true: "=open", false: "=closed"}[period.ClosedAt.IsZero()]
		}
		must.Equal(t, got, want, query)
	}
}
