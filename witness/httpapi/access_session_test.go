package httpapi_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access/authn"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/secret/seal"
)

// newDemoWithSessions returns the secured demo with the real authenticator, and a token of the
// operator.
func newDemoWithSessions(t *testing.T) (d *demo, token string) {
	d, _ = newSecuredDemo(t)
	token = expectJSON[api.TokenBody](d, 200, "POST", "/v1/access/principals/operator/tokens", `{}`, "Who",
		"admin").Token
	log := slog.New(slog.DiscardHandler)
	keys := must.Get(seal.Open(t.TempDir(), d.mem.Witness("w1"), log))(t)
	must.Run(t, keys.Run)
	d.mem.Witness("w1").WaitForState(t, "the data key", func(s *witness.State) bool { return s.DataKeyVersion() != 0 })
	gate := authn.New(authn.Options{Node: d.mem.Witness("w1"), Log: log, Sealer: keys})
	d.rebuildAPI(httpapi.Options{Authenticator: gate, Sessions: gate})
	return d, token
}

const (
	ownOrigin   = "http://example.com" // This is the origin of httptest requests.
	prepareBody = `{"state":"prepare","reason":"r"}`
)

// A browser signs in, needs its CSRF token for changes, and loses its streams when it signs out.
func TestSession(t *testing.T) {
	d, token := newDemoWithSessions(t)
	stranger, order := expectJSON[adminapi.SessionBody](d, 200, "GET", "/v1/session", ""), `{"token":"`+token+`"}`
	must.Equal(t,
		fmt.Sprint(stranger.AccessControlDisabled, stranger.Name, stranger.Permissions, stranger.AuthMethods.Token),
		fmt.Sprint(false, "", map[string]int{}, true))
	assertContains(t, d.expectStatus(403, "POST", "/v1/session", order, "Origin", ownOrigin), "http.csrf")
	d.expectStatus(400, "POST", "/v1/session", `{"code":"x"}`)
	res, raw := d.doRequest("POST", "/v1/session", order, "Origin", ownOrigin, httpapi.HeaderCSRF, stranger.CSRF)
	assertContains(t, raw, `"name":"operator"`, `"auth_method":"token"`, `"switchover":["*"]`)
	cookie, _, _ := strings.Cut(res.Header.Get("Set-Cookie"), ";")

	csrf := expectJSON[adminapi.SessionBody](d, 200, "GET", "/v1/session", "", "Cookie", cookie).CSRF
	for shown, status := range map[string]int{"": 403, stranger.CSRF: 403, csrf: 200} {
		d.expectStatus(status, "POST", "/v1/clusters/demo/prepare", prepareBody, "Cookie", cookie, httpapi.HeaderCSRF,
			shown)
	}
	d.expectStatus(200, "POST", "/v1/clusters/demo/prepare", prepareBody, "Authorization", "Bearer "+token,
		"Origin", ownOrigin)
	d.expectStatus(403, "POST", "/v1/clusters/demo/prepare", prepareBody, "Cookie", cookie, httpapi.HeaderCSRF, csrf,
		"Origin", ownOrigin+":81")
	d.expectStatus(403, "DELETE", "/v1/session", "", "Cookie", cookie)

	stream := openStream(t, d.startServer()+"/v1/events/stream", "Cookie", cookie)
	defer time.AfterFunc(10*time.Second, func() { _ = stream.Body.Close() }).Stop()
	must.Equal(t, stream.StatusCode, 200)
	assertContains(t, d.expectStatus(200, "DELETE", "/v1/session", "", "Cookie", cookie, httpapi.HeaderCSRF, csrf),
		`"name":""`)
	if _, err := io.ReadAll(stream.Body); err != nil {
		t.Errorf("the stream goes on: %v", err)
	}
	assertContains(t, d.expectStatus(401, "GET", "/v1/status", "", "Cookie", cookie), "Sign in again")
}

// A load balancer may send each request of a browser to another witness, so the CSRF token must be
// valid on all of them.
func TestBrowserBehindABalancer(t *testing.T) {
	d := newDemo(t)
	csrf := expectJSON[adminapi.SessionBody](d, 200, "GET", "/v1/session", "").CSRF
	d.rebuildAPI(httpapi.Options{})
	d.expectStatus(200, "POST", "http://127.0.0.1/v1/config/validate", "sites: []",
		"Origin", "http://127.0.0.1", httpapi.HeaderCSRF, csrf)
}

// A browser with a client certificate needs a CSRF token, and is refused once the certificate has
// expired.
func TestBrowserWithCertificate(t *testing.T) {
	d, _ := newDemoWithSessions(t)
	api, cert := d.api, &x509.Certificate{
		Subject:  pkix.Name{CommonName: "operator"},
		NotAfter: time.Now().Add(time.Hour),
	}
	send := func(method, path, body string, header http.Header) string {
		req, rec := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
		req.TLS, req.Header = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{cert}}}, header
		api.ServeHTTP(rec, req)
		return fmt.Sprint(rec.Code, " ", rec.Body)
	}
	browser := http.Header{"Sec-Fetch-Site": {"same-origin"}}
	until := cert.NotAfter.UTC().Truncate(time.Millisecond).Format(time.RFC3339Nano)
	_, csrf, _ := strings.Cut(send("GET", "/v1/session", "", browser),
		`"auth_method":"certificate","until":"`+until+`","csrf":"`)
	assertContains(t, send("POST", "/v1/clusters/demo/prepare", prepareBody, http.Header{}), "200 {")
	assertContains(t, send("POST", "/v1/clusters/demo/prepare", prepareBody, browser), "403 {", "http.csrf")
	browser.Set(httpapi.HeaderCSRF, csrf[:64])
	assertContains(t, send("POST", "/v1/clusters/demo/prepare", prepareBody, browser), "200 {")
	cert.NotAfter = time.Now()
	assertContains(t, send("GET", "/v1/status", "", browser), "401 {", "expired")
}

// After DNS rebinding, an attacker's page has the same origin as the witness. It must still be
// unable to change anything.
func TestRebindingChangesNothing(t *testing.T) {
	d := newDemo(t)
	d.rebuildAPI(httpapi.Options{AdvertiseURL: "http://w1.example.org:8080"})
	csrf := expectJSON[adminapi.SessionBody](d, 200, "GET", "/v1/session", "").CSRF
	for host, ok := range map[string]bool{
		"evil.example:8080":      false,
		"127.0.0.1.evil.example": false,
		"127.0.0.1:8080":         true,
		"[::1]:8080":             true,
		"localhost:1":            true,
		"w1.example.org:8080":    true,
	} {
		_, raw := d.doRequest("POST", "http://"+host+"/v1/config/validate", "sites: []",
			"Origin", "http://"+host, httpapi.HeaderCSRF, csrf)
		must.Equal(t, strings.Contains(raw, `"forbidden"`), !ok, host, raw)
	}
	assertContains(t,
		d.expectStatus(403, "POST", "http://127.0.0.1/v1/config/validate", "sites: []", "Origin", "http://127.0.0.1"),
		"http.csrf")
	d.expectStatus(200, "POST", "http://evil.example/v1/config/validate", "sites: []")
}
