package notify

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
)

func TestWebhookPassesTheOfficialVerifier(t *testing.T) {
	const key = "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
	verifier := must.Get(standardwebhooks.NewWebhook("whsec_" + key))(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if verifier.Verify(body, r.Header) != nil {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer server.Close()
	for secret, accepted := range map[string]bool{"whsec_" + key: true, key: true, "whsec_AAAA" + key: false} {
		settings := map[string]string{"url": server.URL, "secret": secret}
		receiver := must.Get(openTargets(alert.DriverWebhook, settings, new(net.Dialer).DialContext))(t)[0]
		err := receiver.send(t.Context(), hostileMessage("ü"))
		must.Equal(t, err == nil, accepted, secret, err)
	}
}
