package httpapi_test

import (
	"cmp"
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

const reboot = `{"op":"reboot","host":"db3","reason":"hangs"}`

func TestRepeatedOrder(t *testing.T) {
	d, _ := guarded(t)
	send := func(who, body string, status int, replayed string) {
		t.Helper()
		res, raw := d.call("POST", "/v1/fences", body, "Who", who, api.HeaderIdempotencyKey, "k")
		if res.StatusCode != status || res.Header.Get(httpapi.HeaderReplayed) != replayed {
			t.Errorf("%s: %d %v %s", who, res.StatusCode, res.Header, raw)
		}
	}
	send("fencer", reboot, 202, "")
	send("fencer", reboot, 202, "true")
	d.settle(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "off")
	send("fencer", reboot, 200, "true")
	if got := want[adminapi.RequestStatusBody](d, 200, "POST", "/v1/fences", reboot, "Who", "fencer", api.HeaderIdempotencyKey, `"k"`); got.PowerOff == nil || got.PowerOff.EvidenceKind != api.EvidenceObservedOff {
		t.Errorf("a reboot without its proof: %+v", got)
	}
	send("fencer", `{"op":"off","host":"db3","reason":"hangs"}`, 409, "")
	send("fencer", `{"op":"off","host":"db3","reason":"hangs","key":"k"}`, 400, "")
	send("admin", reboot, 202, "") // another one's key
	d.settle(cluster.OutcomeUnknown, host.EvidenceUnknown, "no answer")
	send("admin", reboot, 424, "true")
	if raw := d.expect(401, "POST", "/v1/fences", reboot, api.HeaderIdempotencyKey, "k"); strings.Contains(raw, "effect") {
		t.Errorf("a repetition that is not let in speaks for the order: %s", raw)
	}
	if got := want[api.RequestsBody](d, 200, "GET", "/v1/requests?key=k", "", "Who", "fencer").Requests; len(got) != 1 || got[0].Effect != api.EffectDone {
		t.Errorf("%+v", got)
	}
}

// deaf is a witness that hears nothing of what it has sent to the leader.
type deaf struct{ *memapi.Backend }

func (b deaf) Propose(ctx context.Context, c entry.Command) (witness.Result, error) {
	_, err := b.Backend.Propose(ctx, c)
	return witness.Result{}, cmp.Or(err, error(entry.Errorf(entry.CodeNoQuorum, "no answer came")))
}

func TestOrderWithoutMajority(t *testing.T) {
	for _, tc := range []struct {
		sent   bool
		key    string
		status int
		effect api.Effect
	}{
		{false, "", 503, api.EffectNone},
		{false, "k", 503, api.EffectUnknown}, // an attempt before this one may have got through
		{true, "k", 503, api.EffectUnknown},
		{true, "", 424, api.EffectUnknown}, // to repeat it would reboot twice
	} {
		d, door := guarded(t)
		if d.serve(httpapi.Options{Backend: deaf{d.mem}, Authenticator: door}); !tc.sent {
			cutOff(d)
		}
		header := []string{"Who", "fencer", api.HeaderIdempotencyKey, tc.key}
		if tc.key == "" {
			header = header[:2]
		}
		got := want[httpapi.Problem](d, tc.status, "POST", "/v1/fences", reboot, header...)
		if got.Effect != tc.effect || got.Deadline.IsZero() != (tc.effect == api.EffectNone) {
			t.Errorf("%+v: %+v", tc, got)
		}
		if tc.sent {
			has(t, d.expect(200, "GET", "/v1/requests?key="+got.Key, "", "Who", "fencer"), `"effect":"pending"`)
		}
	}
}

func TestCancel(t *testing.T) {
	d, _ := guarded(t)
	order := func(who, path, body string) string {
		got := want[adminapi.RequestStatusBody](d, http.StatusAccepted, "POST", path, body, "Who", who)
		if got.Effect != api.EffectPending || got.Deadline.Sub(got.Request.Time) != cluster.DefaultStartTimeout {
			t.Errorf("%+v", got)
		}
		return fmt.Sprint("/v1/requests/", got.Request.ID, "/cancel")
	}
	cancel := func(who, path string, status int, parts ...string) {
		t.Helper()
		has(t, d.expect(status, "POST", path, `{"reason":"a mistake"}`, "Who", who), parts...)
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
		t.Error("it was proposed, and could meet an order that nobody has looked at")
	}

	path = order("admin", "/v1/clusters/demo/switchover", `{"reason":"x"}`)
	cancel("fencer", path, 403)
	d.settle(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "off")
	cancel("operator", path, 409, `"effect":"started"`)
}
