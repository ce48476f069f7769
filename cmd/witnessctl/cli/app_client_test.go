package cli

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate/quorate/witness/api"
)

// A change that may have reached a witness must be reported as unknown, and any other failure as
// unreachable.
func TestSendReportsAnUnknownOutcome(t *testing.T) {
	serve := func(handler http.HandlerFunc) string {
		server := httptest.NewServer(handler)
		t.Cleanup(server.Close)
		return server.URL
	}
	respond := func(status int, body string) string {
		return serve(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		})
	}
	reset := serve(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	truncated := serve(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "10") })
	noQuorum := respond(http.StatusServiceUnavailable, `{"code":"no-quorum","message":"no leader"}`)
	badTLS := strings.Replace(reset, "http:", "https:", 1)
	const down = "http://127.0.0.1:1"
	change := postCall("/v1/secrets/rotate", nil)

	const unknown, unreachable = "the outcome is unknown", "no witness is reachable"
	for _, tc := range []struct {
		name    string
		call    apiCall
		servers []string
		want    string
	}{
		{"reset", change, []string{reset, noQuorum}, unknown},
		{"truncated response", change, []string{truncated}, unknown},
		{"proxy timeout", change, []string{respond(http.StatusGatewayTimeout, "")}, unknown},
		{"after a witness that is down", change, []string{down, reset}, unknown},
		{"after a witness without quorum", change, []string{noQuorum, reset}, unknown},
		{"repeatable change", change.asRepeatable(), []string{reset, noQuorum, down}, unknown},
		{"connection refused", change, []string{down}, unreachable},
		{"failed TLS handshake", change, []string{badTLS}, unreachable},
		{"next witness after a failed TLS handshake", change, []string{badTLS, noQuorum}, "no leader"},
		{"other web server", change, []string{respond(http.StatusNotFound, "")}, unreachable},
		{"read", getCall("/v1/status", nil), []string{reset}, unreachable},
		{
			"dry run",
			postCall("/v1/fences", api.FenceRequest{DryRun: true}).asRepeatable(),
			[]string{reset},
			unreachable,
		},
		{
			"dry run in the query",
			apiCall{method: http.MethodPut, path: "/v1/config", query: buildQuery("dry_run", "1")},
			[]string{reset},
			unreachable,
		},
	} {
		err := (&app{servers: tc.servers}).send(t.Context(), tc.call, nil)
		if err == nil || !strings.HasPrefix(err.Error(), tc.want) {
			t.Errorf("%s: want %q, got: %v", tc.name, tc.want, err)
		} else if tc.want == unknown &&
			(exitCode(err) != ExitError || !strings.Contains(err.Error(), "`witnessctl events`")) {
			t.Errorf("%s: exit code %d: %v", tc.name, exitCode(err), err)
		}
	}

	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	silent := serve(func(_ http.ResponseWriter, r *http.Request) {
		giveUp()
		<-r.Context().Done()
	})
	if err := (&app{servers: []string{silent}}).send(ctx, change, nil); err == nil ||
		!strings.HasPrefix(err.Error(), unknown) {
		t.Errorf("no response: want %q, got: %v", unknown, err)
	}
}

func TestOnlyCertificateAlertsShowThatARequestHadNoEffect(t *testing.T) {
	// The numbers are those of RFC 8446, section 6.
	for alert, want := range map[tls.AlertError]bool{20: false, 42: true, 45: true, 48: true, 80: false, 116: true} {
		if got := isCertificateAlert(&net.OpError{Op: "remote error", Err: alert}); got != want {
			t.Errorf("%v: got %t, want %t", alert, got, want)
		}
	}
}
