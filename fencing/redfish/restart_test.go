package redfish

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// TestUnreadableBootTime checks that a temporary failure to read the BMC's uptime does not make an
// Off credible, and that the uptime is read again.
func TestUnreadableBootTime(t *testing.T) {
	const noResponse = 0
	for status, isTemporary := range map[int]bool{
		noResponse:                     true,
		http.StatusOK:                  true, // The body is empty.
		http.StatusNoContent:           true,
		http.StatusTooManyRequests:     true,
		http.StatusInternalServerError: true,
		http.StatusServiceUnavailable:  true,
		http.StatusForbidden:           false,
		http.StatusNotFound:            false,
		http.StatusNotImplemented:      false,
	} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			sys := system{power: "Off", manager: "/redfish/v1/Managers/1"}
			var uptimeMinutes atomic.Int64 // While this is 0, the Manager resource cannot be read.
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.URL.Path != sys.manager || uptimeMinutes.Load() > 0:
					const body = `{"LastResetTime":"2026-01-01T00:00:00Z","DateTime":"2026-01-01T00:%02d:00Z"}`
					_, _ = fmt.Fprintf(w, body, uptimeMinutes.Load())
				case status == noResponse:
					panic(http.ErrAbortHandler)
				default:
					w.WriteHeader(status)
				}
			}))
			defer server.Close()
			config := Config{URL: server.URL, Username: "user", Password: "password"}
			config.Insecure = true
			d := must.Get(New(config))(t)
			d.transport.callCtx = t.Context()
			must.NoError(t, d.connect())
			isCredible := func() bool { return d.checkOffIsCredible(sys) == nil }
			must.Equal(t, isCredible(), !isTemporary, "Off is credible after the failure")
			if !isTemporary {
				return
			}
			d.bmcStartedAt = d.bmcStartedAt.Add(-bmcSettleTime)
			must.Equal(t, isCredible(), true, "Off is credible after failures for the whole settle time")
			for minutes, want := range map[int64]bool{1: false, 10: true} {
				d.observedState = observedState{}
				uptimeMinutes.Store(0)
				isCredible()
				uptimeMinutes.Store(minutes)
				must.Equal(t, isCredible(), want, "Off is credible once the uptime can be read")
			}
		})
	}
}
