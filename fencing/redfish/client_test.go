package redfish

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// TestRequestsAfterFailedRelogin checks that requests fail with an error after a new login has
// failed, and that the next operation logs in again.
func TestRequestsAfterFailedRelogin(t *testing.T) {
	var isRejecting atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if isRejecting.Load() {
			w.WriteHeader(http.StatusUnauthorized)
		}
		w.Header().Set("X-Auth-Token", "token")
		w.Header().Set("Location", "/redfish/v1/Sessions/1")
		_, _ = io.WriteString(w, `{"Links":{"Sessions":{"@odata.id":"/redfish/v1/Sessions"}}}`)
	}))
	defer server.Close()
	const path = "/redfish/v1/Systems/1"
	config := Config{URL: server.URL, Username: "user", Password: "password", Auth: AuthSession, System: path}
	config.Insecure = true
	d := must.Get(New(config))(t)
	d.transport.callCtx = t.Context()
	must.NoError(t, d.connect())
	isRejecting.Store(true)
	for range 2 {
		if _, err := d.get(path); err == nil {
			t.Error("a read without a login succeeded")
		}
		if _, err := d.post(path, struct{}{}, ""); err == nil {
			t.Error("an action without a login succeeded")
		}
	}
	isRejecting.Store(false)
	must.NoError(t, d.connect())
	must.Equal(t, must.Get(d.get(path))(t).status, http.StatusOK, "the status after a new login")
}
