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

// httpInputs has the bodies, or from "?" on the queries, without which an operation would not come to ask who calls. Those
// of admins fail afterwards, or do no harm.
var httpInputs = map[string]string{
	"set-appliance": `{"settings":{}}`, "confirm-appliance": `{"id":"x"}`,
	"put-update": "x", "add-witness": `{"name":"w4","peer":"127.88.99.9:1","dry_run":true}`, "replace-witness": `{"name":"w4","peer":"127.88.99.9:1"}`,
	"set-vote": `{"vote":true}`, "set-witness-address": `{"peer":"127.88.99.9:1"}`, "move-leader": `{"to":"nosuch"}`,
	"pause-cluster": `{"reason":"test"}`, "resume-cluster": `{"reason":"test"}`,
	"prepare-cluster": `{"state":"clear","reason":"test"}`, "override-pool": `{"state":"clear","reason":"test"}`,
	"fence": `{"op":"off","host":"crm1","requester":"crm1","reason":"test","dry_run":true}`, "update-zone-key": `{"ds_published":true}`,
	"delete-config": "?dry_run=1&name=site/nosuch", "epoch-token": "?member=c1&nonce=0123456789abcdef", "trace-name": "?name=a.test", "list-events": "?since=0", "follow-reads": "?read=/v1/status",
	"report-backup": `{"host":"crm1"}`, "list-tasks": "?host=crm1", "end-task": `{"host":"crm1","text":"test"}`,
	"invite": `{}`, "create-token": `{}`, "create-break-glass-codes": `{"count":1}`, "issue-certificate": `{"name":"eve","request":""}`,
	"join":          `{"secret":"00000000000000000000000000000000","name":"w9","address":"a","peer":"a:1","request":""}`,
	"set-principal": `{"kind":"user","roles":[],"base":99}`, "review-access": `{"principals":["nosuch"],"reason":"test"}`,
	"acquire": leaseCall, "renew": leaseCall, "release": leaseCall, "renew-all": `{"calls":[{"lease":"crm",` + leaseCall[1:] + `]}`,
	"report-sbd":  `{}`,
	"add-note":    `{"kind":"observation","text":"test"}`,
	"sign-in":     `{"token":"x"}`,
	"break-glass": `{"code":"x","by":"anna","reason":"test"}`,
}

const leaseCall = `{"member":"c1","session":"0123456789","report":{}}`

func (r *callsRig) httpDoor() door {
	var order adminapi.RequestStatusBody
	for _, host := range []string{"pay1", "crm1"} {
		if _, text := r.admin.call("POST", "/v1/fences", `{"op":"off","host":"`+host+`","reason":"test"}`, &order); order.Request == nil {
			r.t.Fatal(text)
		}
	}
	var waits api.ExecutionBody
	r.admin.want(200, "", "PATCH", "/v1/config", "plans: [{name: rest, clusters: [crm], steps: [{id: rest, kind: wait, duration: 1h}]}]")
	if _, text := r.admin.call("POST", "/v1/plans/rest/executions", `{"reason":"test"}`, &waits); waits.Execution == nil {
		r.t.Fatal(text)
	}
	fill := strings.NewReplacer("{cluster}", "crm", "{lease}", "crm", "{host}", "crm1", "{member}", "c1", "{role}", "primary", "{id}", fmt.Sprint(order.Request.ID),
		"{zone}", "a.test", "{pool}", "nosuch", "{name}", "nosuch", "{drill}", "nosuch", "{alert}", "1", "{run}", "1", "{kind}", "failover", "{year}", "2027", "{code}", "refused", "{execution}", fmt.Sprint(waits.Execution.ID), "{plan}", "rest", "{step}", "nosuch", "{$}", "", "{file...}", "app.js")
	d := door{}
	for pattern, id := range httpapi.New(httpapi.Options{Backend: memapi.New(httpapi.NodeInfo{})}).OperationIDs() {
		method, path, _ := strings.Cut(fill.Replace(pattern), " ")
		body := httpInputs[id]
		if strings.HasPrefix(body, "?") {
			path, body = path+body, ""
		} else if method[0] == 'P' && !slices.Contains([]string{"fence-test", "install-update", "create-backup", "test-receiver"}, id) {
			body = cmp.Or(body, `{"reason":"test"}`)
		}
		d[pattern] = func(who string) bool {
			code, text := r.first(who, method, r.url(r.http[0])+path, body)
			secret := map[string]string{"owner": "pay", "staff": "pay", "agent": "pay", "other": "crm1", "other-staff": "crm1", "stranger": "crm1"}[who]
			if secret != "" && id != "openapi" && id != "audit-keys" && id != "epoch-token" && strings.Contains(text, secret) && !strings.Contains(path+body, secret) { // base64 can spell anything
				r.t.Errorf("%s tells %s of %s: %s", pattern, who, secret, text)
			}
			if code == http.StatusTooManyRequests || code == http.StatusInternalServerError {
				r.t.Errorf("%s by %s: %s", pattern, who, text)
			}
			// A wrong token, code or invitation has been looked at.
			return code != http.StatusForbidden && code != http.StatusUnauthorized || (id == "break-glass" || id == "join" || id == "sign-in") && !strings.Contains(text, `"access.unknown"`)
		}
	}
	return d
}

// first returns an answer, and of one that does not end the status.
func (r *callsRig) first(who, method, url, body string) (int, string) {
	req := must.Get(http.NewRequest(method, url, strings.NewReader(body)))(r.t)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set(httpapi.HeaderRequestID, "1") // a problem repeats it, and one in 1,400 random ones spells "pay"
	res := must.Get(r.who[who].client.Do(req))(r.t)
	defer res.Body.Close()
	if res.StatusCode == http.StatusOK && (strings.HasSuffix(url, "/v3/watch") || strings.Contains(res.Header.Get("Content-Type"), "event-stream")) {
		return res.StatusCode, ""
	}
	return res.StatusCode, string(must.Get(io.ReadAll(res.Body))(r.t))
}
