package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/client"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

// testWitnesses serves the real API on a state machine in memory.
type testWitnesses struct {
	*memapi.Backend
	handler   http.Handler
	powerOffs atomic.Int32
}

// newWitnesses returns witnesses with the hosts h1 to h3. Every power action ends with the given
// outcome.
func newWitnesses(t *testing.T, outcome cluster.Outcome) *testWitnesses {
	w := &testWitnesses{Backend: memapi.NewThreeWitnesses(8080)}
	w.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	w.SetUpPatroni(t, cluster.FastFailoverOff)
	w.handler = httpapi.New(httpapi.Options{Backend: w.Backend})
	t.Cleanup(w.RunOnChange(func() {
		w.RunLeaderUntilIdle(t, func(a *cluster.Action) cluster.ActionResult {
			w.powerOffs.Add(1)
			return cluster.ActionResult{
				Action:       a.ID,
				Executor:     "w1",
				Outcome:      outcome,
				EvidenceKind: host.EvidenceObservedOff,
			}
		})
	}))
	return w
}

// newTestClient starts a server for each handler, and returns a client that treats them as
// witnesses.
func newTestClient(t *testing.T, handlers ...http.Handler) *client.Client {
	var urls []string
	for _, h := range handlers {
		server := httptest.NewServer(h)
		t.Cleanup(server.Close)
		urls = append(urls, server.URL)
	}
	return must.Get(client.New(urls, client.Identity{}, client.Options{}))(t)
}

func contextWithTimeout(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func newPowerOffRequest(name string) api.FenceRequest {
	return api.FenceRequest{Op: api.OpOff, Host: name, By: "anna", Reason: "test"}
}

func TestFenceRunsOnceAfterALostResponse(t *testing.T) {
	w := newWitnesses(t, cluster.OutcomeConfirmed)
	var first api.RequestStatusBody
	losesResponses := http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		lost := httptest.NewRecorder()
		w.handler.ServeHTTP(lost, r)
		_ = json.Unmarshal(lost.Body.Bytes(), &first)
		out.WriteHeader(http.StatusBadGateway)
	})
	c := newTestClient(t, losesResponses, w.handler)
	result := must.Get(c.Fence(contextWithTimeout(t), newPowerOffRequest("h3")))(t)
	must.Equal(t, result.Action.EvidenceKind, api.EvidenceObservedOff)
	must.Equal(t, result.Request.ID, first.Request.ID)
	must.Equal(t, w.powerOffs.Load(), 1)
}

func TestFenceFailsUnlessConfirmed(t *testing.T) {
	c := newTestClient(t, newWitnesses(t, cluster.OutcomeUnknown).handler)
	for name, want := range map[string]api.Code{
		"h1": api.CodeRefused,
		"h3": api.CodeUnconfirmed,
		"h9": api.CodeNotFound,
	} {
		_, err := c.Fence(contextWithTimeout(t), newPowerOffRequest(name))
		if refusal, ok := errors.AsType[*api.Error](err); !ok || refusal.Code != want {
			t.Errorf("%s: %#v, want %s", name, err, want)
		}
	}
}

// The witnesses fail in turn, and there are more events than fit in one response.
func TestEventsArriveOnceAndInOrder(t *testing.T) {
	w := newWitnesses(t, cluster.OutcomeConfirmed)
	note := audit.Note{Kind: audit.NoteResumed, Text: "test"}
	var calls atomic.Int32
	unreliable := http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if calls.Add(1)%2 == 0 {
			out.WriteHeader(http.StatusBadGateway)
			return
		}
		if index := r.FormValue("index"); index != "" && index != "0" { // The client waits for a new event.
			w.Do(t, note)
		}
		w.handler.ServeHTTP(out, r)
	})
	c := newTestClient(t, unreliable, unreliable)
	last := must.Get(c.LastEvent(contextWithTimeout(t)))(t)
	for range 1100 {
		w.Do(t, note)
	}
	end := last + 1103
	for event, err := range c.Events(contextWithTimeout(t), last) {
		must.NoError(t, err)
		must.Equal(t, event.Seq, last+1)
		if last++; last == end {
			break
		}
	}
	for _, err := range c.Events(contextWithTimeout(t), end+100) {
		must.Equal(t, err, client.ErrEventGap)
	}
}

func TestFenceRejectsRequestsThatWouldNotPowerOff(t *testing.T) {
	c := newTestClient(t, newWitnesses(t, cluster.OutcomeConfirmed).handler)
	dryRun, keyed := newPowerOffRequest("h3"), newPowerOffRequest("h3")
	dryRun.DryRun = true
	keyed.IdempotencyKey = "used before"
	for _, request := range []api.FenceRequest{dryRun, keyed} {
		_, err := c.Fence(contextWithTimeout(t), request)
		must.Contain(t, fmt.Sprint(err), "the request was not sent")
	}
}

func TestUntrustedCertificateIsNotRetried(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	ctx := contextWithTimeout(t)
	_, err := must.Get(client.New([]string{server.URL}, client.Identity{}, client.Options{}))(t).LastEvent(ctx)
	must.Contain(t, fmt.Sprint(err), "certificate")
	must.NoError(t, ctx.Err())
}
