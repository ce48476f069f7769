package vip

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/agent/selffence"
	"github.com/quorate/quorate/witness/agent/vip/core"
	"github.com/quorate/quorate/witness/client"
)

// serveOverTLS returns a source whose Patroni has fixed responses, over TLS with a private CA.
func serveOverTLS(t *testing.T, status int, leader, config string) *patroniSource {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/config" {
			_, _ = io.WriteString(w, config)
			return
		}
		w.WriteHeader(status)
		_, _ = io.WriteString(w, leader)
	}))
	t.Cleanup(server.Close)
	ca := t.TempDir() + "/ca.pem"
	must.WriteFile(t, ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	entry := Config{Member: "a", Patroni: &PatroniConfig{URL: server.URL, CA: ca}}
	s := must.Get(newPatroniSource(entry, leaseclient.Config{}, newSignal()))(t)
	s.watchErrs = []error{nil}
	return s
}

func TestPatroniAnswers(t *testing.T) {
	for _, c := range []struct {
		status int
		body   string
		want   core.Answer
	}{
		{200, `{"state": "running", "role": "master"}`, core.Leader},
		{200, `{"state": "running", "role": "master", "failsafe_mode_is_active": true}`, core.FailsafeLeader},
		{200, `{"state": "stopping", "role": "master", "failsafe_mode_is_active": true}`, core.NotLeader},
		{503, `{"state": "running", "role": "primary"}`, core.Unconfirmed},
		{503, `{"state": "stopping", "role": "primary"}`, core.NotLeader},
		{503, `{"state": "running", "role": "replica", "failsafe_mode_is_active": true}`, core.NotLeader},
	} {
		answer, _, err := serveOverTLS(t, c.status, c.body, "").queryPatroni(t.Context())
		must.NoError(t, err)
		must.Equal(t, answer, c.want, c.body)
	}
}

// Patroni can restart between two polls, before the agent has had a reason to read the lease.
func TestFirstUnconfirmedAnswerDependsOnTheLease(t *testing.T) {
	const overview = `{"cluster": {"name": "demo", "epoch": 1, "primary": "a"}, "lease": {"seconds_left": %d}}`
	respond := func(secondsLeft int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintf(w, overview, secondsLeft) }
	}
	staySilent := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	respondLate := func(w http.ResponseWriter, r *http.Request) {
		if retry.Sleep(r.Context(), time.Second) {
			respond(20)(w, r)
		}
	}
	for name, c := range map[string]struct {
		leader   http.HandlerFunc
		wait     time.Duration
		hasClaim bool
	}{
		"the lease is valid":    {respond(20), time.Minute, true},
		"the lease has expired": {respond(0), time.Minute, false},
		"the response is late":  {respondLate, time.Millisecond, false},
	} {
		s := serveOverTLS(t, http.StatusServiceUnavailable, `{"state": "running", "role": "primary"}`, "")
		s.config.Cluster = "demo"
		s.leaseWait = c.wait
		for _, handler := range []http.HandlerFunc{staySilent, c.leader} {
			witness := httptest.NewServer(handler)
			t.Cleanup(witness.Close)
			caller := must.Get(client.New([]string{witness.URL}, client.Identity{}, client.Options{}))(t)
			s.witnesses = append(s.witnesses, caller)
		}
		s.state.HandleAnswer(selffence.Now(), core.Leader)
		s.pollPatroni(t.Context())
		now := selffence.Now()
		must.Equal(t, s.claim(now).Until > now, c.hasClaim, name)
	}
}

func TestShortPatroniLeaseIsReported(t *testing.T) {
	findProblem := func(config string) string {
		s := serveOverTLS(t, http.StatusOK, `{"state": "running"}`, config)
		s.pollPatroni(t.Context())
		s.pollTimeouts(t.Context())
		return s.problem().Message
	}
	must.Contain(t, findProblem(`{"ttl": "6", "loop_wait": 2, "retry_timeout": 2}`), "from 6 to at least 9")
	must.Equal(t, findProblem(`{"retry_timeout": 3}`), "")
}

func TestWrongMemberIsReported(t *testing.T) {
	s := serveOverTLS(t, http.StatusOK, `{"state": "running"}`, "")
	s.state.HandleWatch(0, 0, core.View{Epoch: 1, Primary: "b"})
	s.pollPatroni(t.Context())
	must.Contain(t, s.problem().Message, "member b is the primary", "`member` in agent.yaml (a)")
}
