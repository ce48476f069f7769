package httpapi_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

const powerOffFormat = `{"op":"off","host":%q,"by":"anna@ops","reason":"smoke","key":%q,"wait":%q}`

func TestFenceAndWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDemo(t)
		done := make(chan adminapi.RequestStatusBody)
		go func() {
			done <- expectJSON[adminapi.RequestStatusBody](d, http.StatusOK, "POST", "/v1/fences",
				fmt.Sprintf(powerOffFormat, "db3", "k1", "60s"))
		}()
		synctest.Wait()
		d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "the BMC says Off, twice")
		body := <-done
		if body.Request.Status != cluster.StatusDone || body.Action == nil ||
			body.Action.Outcome != api.OutcomeConfirmed {
			t.Errorf("%+v", body)
		}

		// The same key returns the same request, which has finished.
		again := expectJSON[adminapi.RequestStatusBody](d, http.StatusOK, "POST", "/v1/fences",
			fmt.Sprintf(powerOffFormat, "db3", "k1", ""))
		if again.Request.ID != body.Request.ID {
			t.Errorf("the same key made request %d after %d", again.Request.ID, body.Request.ID)
		}
		act := expectJSON[struct{ Action api.Action }](d, http.StatusOK, "GET", "/v1/fences/"+body.Action.ID, "")
		if act.Action.Host != "db3" {
			t.Errorf("action %+v", act)
		}
	})
}

func TestWaitEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDemo(t)
		began := time.Now()
		got := expectJSON[adminapi.RequestStatusBody](d, http.StatusAccepted, "POST", "/v1/fences",
			fmt.Sprintf(powerOffFormat, "db3", "", "20s"))
		if waited := time.Since(began); waited != 20*time.Second || got.Request.Status != cluster.StatusPending {
			t.Errorf("after %s: %+v", waited, got.Request)
		}
		path := fmt.Sprintf("/v1/requests/%d", got.Request.ID)
		if r := expectJSON[adminapi.RequestStatusBody](d, http.StatusOK, "GET", path, ""); r.Request.Status !=
			cluster.StatusPending {
			t.Errorf("%+v", r.Request)
		}
		began = time.Now()
		expectJSON[adminapi.RequestStatusBody](d, http.StatusOK, "GET", path+"?wait=30s", "")
		if waited := time.Since(began); waited != 30*time.Second {
			t.Errorf("waited %s", waited)
		}
	})
}

// Each kind of failure has its code, its status, its rule and the command that explains it.
func TestErrors(t *testing.T) {
	backend := &swappableBackend{}
	api := httpapi.New(httpapi.Options{Backend: backend})
	for name, tc := range map[string]struct {
		prepare      func(d *demo)
		method, path string
		body         string
		status       int
		code         entry.Code
		rule         string
		explain      string
	}{
		"refused": {
			method: "POST", path: "/v1/fences", body: fmt.Sprintf(powerOffFormat, "db1", "", "30s"),
			status: 422, code: entry.CodeRefused, rule: "fence.primary", explain: "witnessctl cluster explain demo",
		},
		"unproven": {
			method: "POST", path: "/v1/fences", body: fmt.Sprintf(powerOffFormat, "db3", "", "30s"),
			status: 424, code: entry.CodeUnconfirmed, explain: "witnessctl fence status db3",
		},
		"confirmed while alive": {
			method:  "POST",
			path:    "/v1/hosts/db1/confirm-off",
			body:    `{"by":"anna","reason":"I think so"}`,
			status:  422,
			code:    entry.CodeRefused,
			rule:    "confirm.live-lease",
			explain: "witnessctl cluster explain demo",
		},
		"switchover to an unknown member": {
			method:  "POST",
			path:    "/v1/clusters/demo/switchover",
			body:    `{"to":"pg9","by":"anna","reason":"x","wait":"30s"}`,
			status:  422,
			code:    entry.CodeRefused,
			rule:    "switchover.target",
			explain: "witnessctl cluster explain demo",
		},
		"switchover failed": {
			prepare: func(d *demo) {
				d.afterLeader = func() { d.mem.Delete(d.t, "failover") }
			},
			method:  "POST",
			path:    "/v1/clusters/demo/switchover",
			body:    `{"to":"pg2","by":"anna","reason":"x","wait":"30s"}`,
			status:  409,
			code:    entry.CodeConflict,
			explain: "witnessctl cluster history demo --id last",
		},
		"no reason": {
			method: "POST",
			path:   "/v1/fences",
			body:   `{"op":"off","host":"db3","by":"anna","reason":" "}`,
			status: 400,
			code:   entry.CodeInvalid,
		},
		"missing field": {
			method: "POST",
			path:   "/v1/fences",
			body:   `{"op":"off"}`,
			status: 400,
			code:   entry.CodeInvalid,
		},
		"unknown field": {
			method: "POST",
			path:   "/v1/fences",
			body:   `{"op":"off","host":"db3","by":"a","reason":"b","force":true}`,
			status: 400,
			code:   entry.CodeInvalid,
		},
		"bad op": {
			method: "POST",
			path:   "/v1/fences",
			body:   `{"op":"cycle","host":"db3","by":"a","reason":"b"}`,
			status: 400,
			code:   entry.CodeInvalid,
		},
		"not JSON": {method: "POST", path: "/v1/fences", body: `{"op":`, status: 400, code: entry.CodeInvalid},
		"long wait": {
			method: "POST",
			path:   "/v1/fences",
			body:   fmt.Sprintf(powerOffFormat, "db3", "", "1h"),
			status: 400,
			code:   entry.CodeInvalid,
		},
		"large body": {
			method: "POST",
			path:   "/v1/fences",
			body:   `{"op":"off","reason":"` + strings.Repeat("x", 70_000) + `"}`,
			status: 413,
			code:   entry.CodeInvalid,
		},
		"unknown host": {
			method: "POST",
			path:   "/v1/fences",
			body:   fmt.Sprintf(powerOffFormat, "db9", "", ""),
			status: 404,
			code:   entry.CodeNotFound,
		},
		"no cluster":   {method: "GET", path: "/v1/clusters/nope/explain", status: 404, code: entry.CodeNotFound},
		"no request":   {method: "GET", path: "/v1/requests/9999", status: 404, code: entry.CodeNotFound},
		"no action":    {method: "GET", path: "/v1/fences/x", status: 404, code: entry.CodeNotFound},
		"no path":      {method: "GET", path: "/v1/nope", status: 404, code: entry.CodeNotFound},
		"other method": {method: "DELETE", path: "/v1/status", status: 405, code: entry.CodeInvalid},
		"unknown query": {
			method: "PUT",
			path:   "/v1/config?dryrun=1",
			body:   "sites: []",
			status: 400,
			code:   entry.CodeInvalid,
		},
		"stale base": {
			method: "PUT",
			path:   "/v1/config?base=1",
			body:   "sites: []",
			status: 409,
			code:   entry.CodeConflict,
		},
		"taken away": {
			prepare: func(d *demo) { d.expirePrimaryLease() },
			method:  "PUT",
			path:    "/v1/config",
			body:    "sites: [{name: x}]",
			status:  422,
			code:    entry.CodeRefused,
			rule:    "config.failover-in-progress",
		},
		"read-only write": {
			prepare: loseQuorum, method: "POST", path: "/v1/fences", body: fmt.Sprintf(powerOffFormat, "db3", "", ""),
			status: 503, code: entry.CodeNoQuorum, explain: "witnessctl status",
		},
		"read-only config": {
			prepare: loseQuorum,
			method:  "PUT",
			path:    "/v1/config",
			body:    "sites: []",
			status:  503,
			code:    entry.CodeNoQuorum,
			explain: "witnessctl status",
		},
		"consistent read": {
			prepare: loseQuorum,
			method:  "GET",
			path:    "/v1/clusters?consistent=1",
			status:  503,
			code:    entry.CodeNoQuorum,
			explain: "witnessctl status",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDemo(t)
				d.api, backend.Backend = api, d.mem
				if tc.prepare != nil {
					tc.prepare(d)
				}
				go func() {
					synctest.Wait() // Continue when the request is waiting or has finished.
					if d.afterLeader != nil {
						d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "off")
						d.afterLeader()
						return
					}
					if d.mem.NodeInfo().HasQuorum {
						d.runLeader(cluster.OutcomeUnknown, host.EvidenceUnknown, "the BMC does not answer")
					}
				}()
				got := expectJSON[httpapi.Error](d, tc.status, tc.method, tc.path, tc.body)
				isExpectedError := got.Code == tc.code && got.Rule == tc.rule && got.Explain == tc.explain
				if !isExpectedError || got.Message == "" || got.Node != "w1" {
					t.Errorf("got %+v", got)
				}
			})
		})
	}
}

// loseQuorum makes the witness report that it has had no quorum for 42 seconds.
func loseQuorum(d *demo) {
	d.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.HasQuorum, n.ContactAge = false, 42*time.Second })
}

func TestReadOnlyErrorReportsTimeWithoutQuorum(t *testing.T) {
	d := newDemo(t)
	loseQuorum(d)
	before := d.mem.State().Index
	got := expectJSON[httpapi.Error](d, 503, "POST", "/v1/fences", fmt.Sprintf(powerOffFormat, "db3", "", ""))
	if !got.ReadOnly || got.Age != 42 || !strings.Contains(got.Message, "no quorum for 42s") {
		t.Errorf("got %+v", got)
	}
	if d.mem.State().Index != before {
		t.Error("something was written")
	}
	if ex := getJSON[api.Explanation](d, "/v1/clusters/demo/explain"); !ex.ReadOnly ||
		!strings.Contains(ex.Summary, "has had no quorum for 42s") {
		t.Errorf("explain: %+v", ex)
	}
}

// The text of an unexpected error is not shown to the client.
func TestInternalErrorsStayInside(t *testing.T) {
	d := newDemo(t)
	d.rebuildAPI(httpapi.Options{ZoneFile: func(string) (string, error) { return "", errors.New("secret detail") }})

	got := expectJSON[httpapi.Error](d, 500, "GET", "/v1/dns/db.example.org", "")
	if got.Code != entry.CodeInternal || strings.Contains(got.Message, "secret") {
		t.Errorf("got %+v", got)
	}
}

func TestForeignPagesCannotWrite(t *testing.T) {
	d := newDemo(t)
	d.expectStatus(http.StatusForbidden, "POST", "/v1/fences", fmt.Sprintf(powerOffFormat, "db3", "", ""),
		"Sec-Fetch-Site", "cross-site", "Origin", "https://evil.example")
	for range d.mem.State().Requests() {
		t.Error("a request was accepted, want none")
	}
}

// timeoutBackend lets every proposal time out, so that its outcome is unknown.
type timeoutBackend struct{ *memapi.Backend }

func (timeoutBackend) Propose(context.Context, entry.Command) (witness.Result, error) {
	return witness.Result{}, context.DeadlineExceeded
}

func TestUnknownOutcome(t *testing.T) {
	d := newDemo(t)
	d.rebuildAPI(httpapi.Options{Backend: timeoutBackend{d.mem}})
	got := expectJSON[httpapi.Error](d, 424, "POST", "/v1/fences", fmt.Sprintf(powerOffFormat, "db3", "", ""))
	if got.Code != entry.CodeInDoubt || got.Effect != api.EffectUnknown {
		t.Errorf("got %+v", got)
	}
}

func TestStatusTableIsComplete(t *testing.T) {
	for _, code := range []entry.Code{
		entry.CodeInvalid, entry.CodeNotFound, entry.CodeConflict, entry.CodeRefused, entry.CodeLeaderKeyProtected,
		entry.CodeNoQuorum, entry.CodeUnconfirmed, entry.CodeKV, entry.CodeExhausted,
	} {
		if httpapi.StatusForCode(code) == http.StatusInternalServerError {
			t.Errorf("code %s has no status", code)
		}
	}
}
