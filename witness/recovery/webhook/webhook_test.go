package webhook

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/recovery"
)

var hookInput = recovery.StepInput{
	IdempotencyKey: "1-2-call", Plan: "site", Step: recovery.StepSpec{ID: "call", Kind: recovery.StepHook}, Epoch: 7,
	Remaining: 90500 * time.Millisecond,
}

const secret = "whsec_hushKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw=="

func TestSecretThatNoVerifierAcceptsIsRejected(t *testing.T) {
	_, err := Open(nil, map[string]string{"url": "https://example.org", "secret": "hush, a random text"})
	must.Contain(t, fmt.Sprint(err), "secret: the value must be the prefix whsec_")
	must.Equal(t, strings.Contains(err.Error(), "hush"), false)
}

func TestResponses(t *testing.T) {
	verifier := must.Get(standardwebhooks.NewWebhook(secret))(t)
	for _, c := range []struct {
		answers []int // The statuses to return. At 0, the step times out.
		ok      bool
		says    string
	}{
		{[]int{204}, true, "204"},
		{[]int{503, 429, 200}, true, "200"},
		{[]int{403}, false, "403 Forbidden"},
		{[]int{307}, false, "Redirects are not followed"},
		{[]int{500, 0}, false, "500 Internal Server Error. The step timed out"},
		{[]int{0}, false, "did not respond"},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		var calls atomic.Int32
		stepEnded := make(chan struct{})
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			if err := verifier.Verify(body, r.Header); err != nil {
				t.Errorf("the official verifier rejects the request: %v", err)
			}
			var event struct {
				ID, Type string
				Data     map[string]any
			}
			if err := json.Unmarshal(body, &event); err != nil {
				t.Error(err)
			}
			got := fmt.Sprintln(event.ID, event.Type, event.Data["epoch"], event.Data["plan"],
				event.Data["seconds_left"],
				r.Header.Get("Idempotency-Key"), r.Header.Get("Authorization"))
			if got != "1-2-call quorate.step.hook 7 site 90.5 1-2-call Bearer hush1\n" {
				t.Errorf("%v %s", r.Header, body)
			}
			status := c.answers[min(int(calls.Add(1)), len(c.answers))-1]
			if status == 0 {
				cancel()
				// A handler that returns sends 200, which the client could still read while it
				// disconnects.
				<-stepEnded
				return
			}
			w.Header().Set("Location", "/elsewhere")
			http.Error(w, "hush4", status)
		}))
		settings := map[string]string{"url": server.URL + "/hush3", "token": "hush1", "secret": secret}
		untrusting := must.Get(Open(new(net.Dialer).DialContext, settings))(t)
		if got := untrusting.RunStep(ctx, hookInput); got.OK || !strings.Contains(got.Text, "is not trusted") {
			t.Errorf("an unknown certificate: %+v", got)
		}
		settings["cert_sha256"] = fmt.Sprintf("%x", sha256.Sum256(server.Certificate().Raw))
		got := must.Get(Open(new(net.Dialer).DialContext, settings))(t).RunStep(ctx, hookInput)
		hasExpectedText := strings.Contains(got.Text, c.says) && !strings.Contains(got.Text, "hush")
		if got.OK != c.ok || !hasExpectedText || int(calls.Load()) != len(c.answers) {
			t.Errorf("%v: %+v after %d calls", c.answers, got, calls.Load())
		}
		cancel()
		close(stepEnded)
		server.Close()
	}
}

func TestOpenReturnsAllErrors(t *testing.T) {
	_, err := Open(nil, map[string]string{"url": "https://me:hush@host/", "token": "hush\n", "colour": "red"})
	if err == nil || strings.Count(err.Error(), "webhook: ") != 3 || strings.Contains(err.Error(), "hush") {
		t.Error(err)
	}
}
