package httpapi_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

const rebootBody = `{"op":"reboot","host":"db3","reason":"hangs"}`

// A repeated idempotency key returns the result of the first request, and each principal has its
// own keys.
func TestRepeatedIdempotencyKey(t *testing.T) {
	d, _ := newSecuredDemo(t)
	send := func(who, body string, status int, replayed string) {
		t.Helper()
		res, raw := d.doRequest("POST", "/v1/fences", body, "Who", who, api.HeaderIdempotencyKey, "k")
		if res.StatusCode != status || res.Header.Get(httpapi.HeaderReplayed) != replayed {
			t.Errorf("%s: %d %v %s", who, res.StatusCode, res.Header, raw)
		}
	}
	send("fencer", rebootBody, 202, "")
	send("fencer", rebootBody, 202, "true")
	d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "off")
	send("fencer", rebootBody, 200, "true")
	done := expectJSON[adminapi.RequestStatusBody](d, 200, "POST", "/v1/fences", rebootBody, "Who", "fencer",
		api.HeaderIdempotencyKey, `"k"`)
	if done.PowerOff == nil || done.PowerOff.EvidenceKind != api.EvidenceObservedOff {
		t.Errorf("a reboot without its proof: %+v", done)
	}
	send("fencer", `{"op":"off","host":"db3","reason":"hangs"}`, 409, "")
	send("fencer", `{"op":"off","host":"db3","reason":"hangs","key":"k"}`, 400, "")
	send("admin", rebootBody, 202, "") // Another principal's use of the same key is a new request.
	d.runLeader(cluster.OutcomeUnknown, host.EvidenceUnknown, "no answer")
	send("admin", rebootBody, 424, "true")
	if raw := d.expectStatus(401, "POST", "/v1/fences", rebootBody, api.HeaderIdempotencyKey, "k"); strings.Contains(
		raw, "effect",
	) {
		t.Errorf("a rejected retry reported the effect of the original request: %s", raw)
	}
	got := expectJSON[api.RequestsBody](d, 200, "GET", "/v1/requests?key=k", "", "Who", "fencer").Requests
	if len(got) != 1 || got[0].Effect != api.EffectDone {
		t.Errorf("%+v", got)
	}
}

// lostResponseBackend commits each command, but reports a no-quorum error as if the leader's
// response were lost.
type lostResponseBackend struct{ *memapi.Backend }

func (b lostResponseBackend) Propose(ctx context.Context, c entry.Command) (witness.Result, error) {
	if _, err := b.Backend.Propose(ctx, c); err != nil {
		return witness.Result{}, err
	}
	return witness.Result{}, entry.Errorf(entry.CodeNoQuorum, "no answer came")
}

// Without a quorum, the error states whether the request may have had an effect.
func TestRequestWithoutQuorumReportsItsEffect(t *testing.T) {
	for _, tc := range []struct {
		sent   bool
		key    string
		status int
		effect api.Effect
	}{
		{false, "", 503, api.EffectNone},
		{false, "k", 503, api.EffectUnknown}, // An earlier attempt may have been accepted.
		{true, "k", 503, api.EffectUnknown},
		{true, "", 424, api.EffectUnknown}, // A retry would reboot the host twice.
	} {
		d, authenticator := newSecuredDemo(t)
		if d.rebuildAPI(httpapi.Options{Backend: lostResponseBackend{d.mem}, Authenticator: authenticator}); !tc.sent {
			loseQuorum(d)
		}
		header := []string{"Who", "fencer", api.HeaderIdempotencyKey, tc.key}
		if tc.key == "" {
			header = header[:2]
		}
		got := expectJSON[httpapi.Problem](d, tc.status, "POST", "/v1/fences", rebootBody, header...)
		if got.Effect != tc.effect || got.Deadline.IsZero() != (tc.effect == api.EffectNone) {
			t.Errorf("%+v: %+v", tc, got)
		}
		if tc.sent {
			assertContains(t, d.expectStatus(200, "GET", "/v1/requests?key="+got.Key, "", "Who", "fencer"),
				`"effect":"pending"`)
		}
	}
}

func TestCancel(t *testing.T) {
	d, _ := newSecuredDemo(t)
	order := func(who, path, body string) string {
		got := expectJSON[adminapi.RequestStatusBody](d, http.StatusAccepted, "POST", path, body, "Who", who)
		if got.Effect != api.EffectPending || got.Deadline.Sub(got.Request.Time) != cluster.DefaultStartTimeout {
			t.Errorf("%+v", got)
		}
		return fmt.Sprint("/v1/requests/", got.Request.ID, "/cancel")
	}
	cancel := func(who, path string, status int, parts ...string) {
		t.Helper()
		assertContains(t, d.expectStatus(status, "POST", path, `{"reason":"a mistake"}`, "Who", who), parts...)
	}
	const onBehalf = `{"op":"off","host":"db3","requester":"db1","reason":"x"}`
	path := order("fencer", "/v1/fences", onBehalf)
	cancel("operator", path, 403)
	cancel("bot", path, 403, "access.own-request")
	cancel("fencer", path, 200, `"effect":"none"`, cluster.RuleCanceled)
	cancel("admin", path, 200, "fencer canceled the request")
	cancel("bot", order("bot", "/v1/fences", onBehalf), 200)
	next := d.mem.State().Index + 1
	if cancel("fencer", fmt.Sprint("/v1/requests/", next, "/cancel"), 404); d.mem.State().Index == next {
		t.Error("canceling an unknown request was proposed, so it could cancel a future request")
	}

	path = order("admin", "/v1/clusters/demo/switchover", `{"reason":"x"}`)
	cancel("fencer", path, 403)
	d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "off")
	cancel("operator", path, 409, `"effect":"started"`)
}
