package vip

import (
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/agent/vip/core"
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
