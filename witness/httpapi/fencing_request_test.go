package httpapi_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

func TestDryRunChangesNothing(t *testing.T) {
	d := newDemo(t)
	before := d.mem.State()
	for host, part := range map[string]string{
		"db3": "would be executed by the Raft leader",
		"db1": "rejected by rule fence.primary",
	} {
		for _, op := range []string{"off", "reboot"} {
			got := expectJSON[adminapi.RequestStatusBody](d, http.StatusOK, "POST", "/v1/fences",
				fmt.Sprintf(`{"op":%q,"host":%q,"by":"a","reason":"b","dry_run":true}`, op, host))
			if !strings.Contains(got.DryRunSummary, part) || got.Preview == nil || len(got.Preview.Findings) < 2 {
				t.Errorf("%s of %s: %q, %+v", op, host, got.DryRunSummary, got.Preview)
			}
		}
	}
	on := expectJSON[adminapi.RequestStatusBody](d, http.StatusOK, "POST", "/v1/fences",
		`{"op":"on","host":"db3","by":"a","reason":"b","dry_run":true}`)
	if !strings.Contains(on.DryRunSummary, "would be executed by the Raft leader") {
		t.Errorf("on: %q", on.DryRunSummary)
	}
	expectJSON[httpapi.Error](d, http.StatusNotFound, "POST", "/v1/fences",
		`{"op":"off","host":"nosuch","by":"a","reason":"b","dry_run":true}`)
	if d.mem.State() != before {
		t.Error("a dry run changed the state")
	}
}

func TestInvalidFenceRequestIsNotProposed(t *testing.T) {
	d := newDemo(t)
	before := d.mem.State()
	for _, field := range []string{
		`"override":["fence.hodler"]`, `"override":["fence.vote"]`, `"timeout":"-1s"`, `"timeout":"soon"`,
		`"timeout":"25h"`, `"wait":"6m"`,
	} {
		expectJSON[httpapi.Error](d, http.StatusBadRequest, "POST", "/v1/fences",
			`{"op":"off","host":"db3","by":"a","reason":"b",`+field+`}`)
	}
	if d.mem.State() != before {
		t.Error("something was written")
	}
	d.mustApply(cluster.RequestCmd{
		Request: cluster.Request{Kind: cluster.RequestFenceOff, Host: "db3", By: "a", Reason: "b", IdempotencyKey: "k"},
	})
	got := expectJSON[httpapi.Error](d, http.StatusConflict, "POST", "/v1/fences",
		fmt.Sprintf(powerOffFormat, "db2", "k", ""))
	if !strings.Contains(got.Message, `"k"`) {
		t.Errorf("%+v", got)
	}
}

// Among the nodes of a cluster, only the primary may request that another node be powered off.
func TestRequesterWithoutTheVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDemo(t)
		ask := func(who string, status int) {
			t.Helper()
			var asking sync.WaitGroup
			asking.Go(func() {
				d.expectStatus(status, "POST", "/v1/fences", fmt.Sprintf(
					`{"op":"off","host":"db3","by":"stonith","reason":"lost","requester":%q,"wait":"5s"}`, who,
				))
			})
			synctest.Wait()
			d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "the BMC says Off, twice")
			asking.Wait()
		}
		ask("pg2", http.StatusUnprocessableEntity)
		ask("db2", http.StatusUnprocessableEntity)
		ask("unheard-of", http.StatusUnprocessableEntity)
		ask("pg1", http.StatusOK)
	})
}

func TestApproval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDemo(t)
		d.mem.Configure(t, func(cfg *witness.Config) { cfg.Clusters[0].Approval = cluster.ApprovalTwoPerson })
		settle := func() { d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "the BMC says Off, twice") }

		first := expectJSON[adminapi.RequestStatusBody](d, http.StatusAccepted, "POST", "/v1/fences",
			fmt.Sprintf(powerOffFormat, "db3", "k1", ""))
		settle()
		// Even a client that wants to wait is told at once that an approval is needed.
		again := expectJSON[adminapi.RequestStatusBody](d, http.StatusAccepted, "POST", "/v1/fences",
			fmt.Sprintf(powerOffFormat, "db3", "k1", "60s"))
		if again.Request.ID != first.Request.ID || again.Request.Status != cluster.StatusAwaitingApproval ||
			again.Action != nil {
			t.Fatalf("%+v", again)
		}
		path := fmt.Sprintf("/v1/requests/%d/", first.Request.ID)
		got := expectJSON[httpapi.Error](d, http.StatusUnprocessableEntity, "POST", path+"approve",
			`{"by":"Anna@ops","reason":"me"}`)
		if got.Rule != "approval.two-person" {
			t.Errorf("%+v", got)
		}
		expectJSON[httpapi.Error](d, http.StatusBadRequest, "POST", path+"approve", `{"by":"bert","reason":" "}`)
		expectJSON[httpapi.Error](d, http.StatusNotFound, "POST", "/v1/requests/9999/approve",
			`{"by":"bert","reason":"x"}`)
		expectJSON[adminapi.RequestStatusBody](d, http.StatusAccepted, "POST", path+"approve",
			`{"by":"bert","reason":"I see smoke"}`)
		settle()
		done := expectJSON[adminapi.RequestStatusBody](d, http.StatusOK, "GET", strings.TrimSuffix(path, "/"), "")
		if done.Request.Status != cluster.StatusDone || len(done.Request.Approvals) != 1 ||
			done.Request.Approvals[0].By != "bert" {
			t.Errorf("%+v", done.Request)
		}
		expectJSON[httpapi.Error](d, http.StatusConflict, "POST", path+"deny", `{"by":"carl","reason":"no"}`)

		history := getJSON[struct{ Records []api.FenceRecord }](d, "/v1/fences/history?host=db3")
		if len(history.Records) != 1 || history.Records[0].Request.By != "anna@ops" ||
			history.Records[0].Action.Rule != "fence.request" {
			t.Errorf("%+v", history)
		}
	})
}

// The stream of one request has only its own events, in order.
func TestFollowOneFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDemo(t)
		other := expectJSON[adminapi.RequestStatusBody](d, http.StatusAccepted, "POST", "/v1/fences",
			`{"op":"on","host":"db2","by":"a","reason":"b"}`)
		mine := expectJSON[adminapi.RequestStatusBody](d, http.StatusAccepted, "POST", "/v1/fences",
			`{"op":"reboot","host":"db3","by":"a","reason":"b"}`)
		streams := map[uint64]chan string{}
		for _, id := range []uint64{mine.Request.ID, other.Request.ID} {
			streams[id] = make(chan string, 1)
			go func() {
				_, raw := d.doRequest("GET", fmt.Sprintf("/v1/fences/%d/events", id), "")
				// A hexadecimal hash can contain "db2" or "db3" by chance.
				streams[id] <- regexp.MustCompile(`"hash":"[0-9a-f]*"`).ReplaceAllString(raw, "")
			}()
		}
		synctest.Wait()
		d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "read twice")
		got := <-streams[mine.Request.ID] // The stream ends when the request has finished.
		last := -1
		for _, kind := range []string{
			"requested-reboot", "planned-fence-off", "fence-off-confirmed", "planned-fence-on", "fence-on-confirmed",
			"request-done",
		} {
			at := strings.Index(got, `"kind":"`+kind+`"`)
			if at <= last {
				t.Errorf("%s is missing or out of order in\n%s", kind, got)
			}
			last = at
		}
		if strings.Contains(got, "db2") {
			t.Errorf("the stream contains events of another request:\n%s", got)
		}
		if got := <-streams[other.Request.ID]; !strings.Contains(got, "db2") || strings.Contains(got, "db3") {
			t.Errorf("the other one:\n%s", got)
		}
		expectJSON[httpapi.Error](d, http.StatusNotFound, "GET", "/v1/fences/nosuch/events", "")

		act := d.mem.State().Request(mine.Request.ID).PowerOffAction
		if raw := expectJSON[struct {
			Action  api.Action
			Request api.Request
		}](d, http.StatusOK, "GET", "/v1/fences/"+act, ""); raw.Action.Outcome != api.OutcomeConfirmed ||
			raw.Request.Kind != cluster.RequestReboot {
			t.Errorf("%+v", raw)
		}
	})
}

// A request whose timeout passes before the leader decides is refused, and powers nothing off.
func TestTimedOutFenceRequestIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDemo(t)
		got := expectJSON[adminapi.RequestStatusBody](d, http.StatusAccepted, "POST", "/v1/fences",
			`{"op":"off","host":"db3","by":"a","reason":"b","timeout":"30s"}`)
		d.mem.Advance(31 * time.Second)
		d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "read twice")
		r := d.mem.State().Request(got.Request.ID)
		if r.Status != cluster.StatusRefused || r.Rule != "request.timeout" || d.mem.State().Host("db3").Fenced {
			t.Errorf("%+v", r)
		}
	})
}
