//go:build integration

package security

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/httpapi"
)

// httpInputs holds, by operation ID, the request body that an operation needs in order to reach its
// permission check. A value that starts with "?" is a query string instead. The requests that only
// admins may make either fail after that check or are harmless.
var httpInputs = map[string]string{
	"set-appliance":            `{"settings":{}}`,
	"confirm-appliance":        `{"id":"x"}`,
	"put-update":               "x",
	"add-witness":              `{"name":"w4","peer":"127.88.99.9:1","dry_run":true}`,
	"replace-witness":          `{"name":"w4","peer":"127.88.99.9:1"}`,
	"set-vote":                 `{"vote":true}`,
	"set-witness-address":      `{"peer":"127.88.99.9:1"}`,
	"move-leader":              `{"to":"nosuch"}`,
	"pause-cluster":            `{"reason":"test"}`,
	"resume-cluster":           `{"reason":"test"}`,
	"prepare-cluster":          `{"state":"clear","reason":"test"}`,
	"override-pool":            `{"state":"clear","reason":"test"}`,
	"fence":                    `{"op":"off","host":"crm1","requester":"crm1","reason":"test","dry_run":true}`,
	"update-zone-key":          `{"ds_published":true}`,
	"delete-config":            "?dry_run=1&name=site/nosuch",
	"search-vms":               `{"driver":"none","settings":[]}`,
	"sign-off-runbook":         `{"revision":"0","reason":"test"}`,
	"epoch-token":              "?member=c1&nonce=0123456789abcdef",
	"trace-name":               "?name=a.test",
	"whatif":                   "?lose=witness:w1",
	"list-events":              "?since=0",
	"follow-reads":             "?read=/v1/status",
	"report-backup":            `{"host":"crm1"}`,
	"report-storage":           `{"host":"crm1","driver":"ceph","state":"unknown"}`,
	"report-member":            `{"host":"crm1","digest":"d"}`,
	"list-tasks":               "?host=crm1",
	"end-task":                 `{"host":"crm1","text":"test"}`,
	"invite":                   `{}`,
	"create-token":             `{}`,
	"create-break-glass-codes": `{"count":1}`,
	"issue-certificate":        `{"name":"eve","request":""}`,
	"join": `{"secret":"00000000000000000000000000000000","name":"w9","address":"a",` +
		`"peer":"a:1","request":""}`,
	"set-principal": `{"kind":"user","roles":[],"base":99}`,
	"review-access": `{"principals":["nosuch"],"reason":"test"}`,
	"acquire":       leaseCallBody,
	"renew":         leaseCallBody,
	"release":       leaseCallBody,
	"renew-all":     `{"calls":[{"lease":"crm",` + leaseCallBody[1:] + `]}`,
	"report-sbd":    `{}`,
	"add-note":      `{"kind":"observation","text":"test"}`,
	"sign-in":       `{"token":"x"}`,
	"break-glass":   `{"code":"x","by":"anna","reason":"test"}`,
}

const leaseCallBody = `{"member":"c1","session":"0123456789","report":{}}`

// httpProbes returns a probe for each route of the HTTP API. It first creates the fence requests
// and the plan execution that the routes refer to. Each probe also checks that the response reveals
// nothing about a cluster that the caller may not read.
func (r *callsFixture) httpProbes() callProbes {
	var fenceRequest adminapi.RequestStatusBody
	for _, host := range []string{"pay1", "crm1"} {
		_, text := r.admin.call("POST", "/v1/fences", `{"op":"off","host":"`+host+`","reason":"test"}`, &fenceRequest)
		if fenceRequest.Request == nil {
			r.t.Fatal(text)
		}
	}
	var waitingPlan api.ExecutionBody
	r.admin.expectResponse(200, "", "PATCH", "/v1/config",
		"plans: [{name: rest, clusters: [crm], steps: [{id: rest, kind: wait, duration: 1h}]}]")
	if _, text := r.admin.call("POST", "/v1/plans/rest/executions", `{"reason":"test"}`,
		&waitingPlan); waitingPlan.Execution == nil {
		r.t.Fatal(text)
	}
	placeholders := strings.NewReplacer("{cluster}", "crm", "{lease}", "crm", "{host}", "crm1", "{member}", "c1",
		"{role}", "primary", "{month}", "2027-03", "{id}", fmt.Sprint(fenceRequest.Request.ID),
		"{zone}", "a.test", "{pool}", "nosuch", "{name}", "nosuch", "{drill}", "nosuch", "{alert}", "1", "{run}", "1",
		"{kind}", "failover", "{year}", "2027", "{code}", "refused", "{service}", "shop", "{execution}",
		fmt.Sprint(waitingPlan.Execution.ID), "{plan}", "rest", "{step}", "nosuch", "{$}", "", "{file...}", "app.js")
	probes := callProbes{}
	for pattern, id := range httpapi.New(httpapi.Options{Backend: memapi.New(httpapi.NodeInfo{})}).OperationIDs() {
		method, path, _ := strings.Cut(placeholders.Replace(pattern), " ")
		body := httpInputs[id]
		if strings.HasPrefix(body, "?") {
			path += body
			body = ""
		} else if method[0] == 'P' &&
			!slices.Contains([]string{"fence-test", "install-update", "create-backup", "test-receiver"}, id) {
			body = cmp.Or(body, `{"reason":"test"}`)
		}
		probes[pattern] = func(callerName string) bool {
			code, text := r.sendRequest(callerName, method, r.baseURL(r.httpAddrs[0])+path, body)
			// secret is a name that this caller must not learn.
			secret := map[string]string{
				"owner":       "pay",
				"staff":       "pay",
				"agent":       "pay",
				"other":       "crm1",
				"other-staff": "crm1",
				"stranger":    "crm1",
			}[callerName]
			// These responses are exempt, because base64 data can spell any word by chance.
			isExempt := id == "openapi" || id == "audit-keys" || id == "epoch-token"
			revealsSecret := secret != "" && strings.Contains(text, secret) && !strings.Contains(path+body, secret)
			if revealsSecret && !isExempt {
				r.t.Errorf("the response of %s to %s reveals %s: %s", pattern, callerName, secret, text)
			}
			if code == http.StatusTooManyRequests || code == http.StatusInternalServerError {
				r.t.Errorf("%s by %s: %s", pattern, callerName, text)
			}
			if code != http.StatusForbidden && code != http.StatusUnauthorized {
				return true
			}
			// These operations get a wrong code, invitation or token. If they reject that
			// credential, rather than an unknown caller, the call itself was allowed.
			checksCredential := id == "break-glass" || id == "join" || id == "sign-in"
			return checksCredential && !strings.Contains(text, `"access.unknown"`)
		}
	}
	return probes
}

// sendRequest sends a request as the named caller, and returns the status and the body of the
// response. For a stream that never ends, the body is empty.
func (r *callsFixture) sendRequest(callerName, method, url, body string) (int, string) {
	req := must.Get(http.NewRequest(method, url, strings.NewReader(body)))(r.t)
	req.Header.Set("Content-Type", "application/json")
	// The ID is fixed because error responses repeat it, and one in 1,400 random IDs contains
	// "pay".
	req.Header.Set(httpapi.HeaderRequestID, "1")
	res := must.Get(r.callers[callerName].client.Do(req))(r.t)
	defer res.Body.Close()
	if res.StatusCode == http.StatusOK &&
		(strings.HasSuffix(url, "/v3/watch") || strings.Contains(res.Header.Get("Content-Type"), "event-stream")) {
		return res.StatusCode, ""
	}
	return res.StatusCode, string(must.Get(io.ReadAll(res.Body))(r.t))
}
