package httpapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
)

func TestWhatIfIsFilteredByPermission(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.expectStatus(http.StatusOK, "PATCH", "/v1/config", `
hosts: [{name: other1, addresses: [10.7.0.1], power_feeds: ["other,a"]}]
clusters: [{name: other, kind: patroni, fencing: none, members: [{name: o1, host: other1}]}]
services:
  - {name: shop, depends_on: [cluster:demo]}
  - {name: other-payroll, depends_on: [service:shop, cluster:other]}
`, "Who", "admin")
	body := expectJSON[adminapi.WhatIfBody](d, http.StatusOK, "GET",
		"/v1/whatif?lose=cluster:demo&lose=feed:other,a&lose=cluster:demo", "", "Who", "viewer")
	must.Equal(t, len(body.Lost), 2)
	must.Equal(t, body.Summary, "Of 2 services, 2 would stop.")

	text := d.expectStatus(http.StatusOK, "GET", "/v1/whatif?lose=cluster:demo", "", "Who", "bot")
	must.Contain(t, text, "Of 1 service, 1 would stop.")
	must.Equal(t, strings.Contains(text, "other"), false, text)
	must.Contain(t, d.expectStatus(http.StatusOK, "GET", "/v1/whatif/components", "", "Who", "viewer"), "feed:other,a")
	text = d.expectStatus(http.StatusOK, "GET", "/v1/whatif/components", "", "Who", "bot")
	must.Contain(t, text, "cluster:demo", "service:shop")
	must.Equal(t, strings.Contains(text, "other"), false, text)
	for _, lost := range []string{"host:other1", "feed:other,a", "cluster:other", "service:other-payroll", "host:no"} {
		text = d.expectStatus(http.StatusNotFound, "GET", "/v1/whatif?lose="+lost, "", "Who", "bot")
		must.Equal(t, strings.Contains(strings.ReplaceAll(text, lost, ""), "other"), false, text)
	}
	must.Contain(t, d.expectStatus(http.StatusBadRequest, "GET", "/v1/whatif?lose=demo", "", "Who", "bot"), "KIND:NAME")
}
