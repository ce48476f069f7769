package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
)

func TestChangeReviewNeverRevealsSecrets(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.expectStatus(http.StatusOK, "PATCH", "/v1/config", "change_review: {approval: two-person}", "Who", "admin")
	const device = `devices: [{name: new, driver: ipmi, settings: {address: 10.7.0.1, user: u, password: hunter2}}]`
	dryRun := expectJSON[adminapi.ConfigApplyResponse](d, http.StatusOK, "PATCH", "/v1/config?dry_run=1", device,
		"Who", "admin")
	must.Equal(t, fmt.Sprint(dryRun.Requirements.Approval, dryRun.Pending), "true 0")
	submitted := expectJSON[adminapi.ConfigApplyResponse](d, http.StatusOK, "PATCH", "/v1/config", device,
		"Who", "admin")
	must.Equal(t, submitted.Applied, false)

	path := fmt.Sprint("/v1/changes/", submitted.Pending)
	seen := d.expectStatus(http.StatusOK, "GET", path, "", "Who", "viewer")
	must.Contain(t, seen, `"pending"`, "device new", "10.7.0.1")
	seen += d.expectStatus(http.StatusOK, "POST", path+"/approve", `{"reason":"ok"}`, "Who", "approver")
	for _, other := range []string{"/v1/changes", "/v1/events", "/v1/conditions", "/v1/config"} {
		seen += d.expectStatus(http.StatusOK, "GET", other, "", "Who", "viewer")
	}
	must.Equal(t, strings.Contains(seen, "hunter2"), false)
	must.Equal(t, d.mem.State().Config.Device("new").Settings["password"], "hunter2")
}

func TestFreezesAreEvaluatedForEachChange(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.expectStatus(http.StatusOK, "PATCH", "/v1/config", `
change_review: {during_freeze: block}
freezes: [{name: past, during: ["2001-01-01"]}]`, "Who", "admin")
	d.expectStatus(http.StatusOK, "PATCH", "/v1/config", `freezes: [{name: always, during: [Mon-Sun]}]`, "Who", "admin")
	const remove = "/v1/config?name=freeze/always"
	_, refusal := d.doRequest("DELETE", remove, "", "Who", "admin")
	must.Contain(t, refusal, `"freeze.always"`)
	applied := expectJSON[adminapi.ConfigApplyResponse](d, http.StatusOK, "DELETE", remove+"&emergency=1", "",
		"Who", "admin", api.HeaderReason, "outage")
	must.Equal(t, applied.Unreviewed, applied.Version)
	must.Contain(t, d.expectStatus(http.StatusOK, "GET", fmt.Sprint("/v1/changes/", applied.Unreviewed), "",
		"Who", "viewer"), "- freeze always")
}
