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

// gated is guarded with the real gate, and a token of the operator.
func gated(t *testing.T) (d *demo, token string) {
	d, _ = guarded(t)
	token = want[api.TokenBody](d, 200, "POST", "/v1/access/principals/operator/tokens", `{}`, "Who", "admin").Token
	log := slog.New(slog.DiscardHandler)
	keys := must.Get(seal.Open(t.TempDir(), d.mem.Witness("w1"), log))(t)
	must.Run(t, keys.Run)
	d.mem.Witness("w1").WaitForState(t, "the data key", func(s *witness.State) bool { return s.DataKeyVersion() != 0 })
	gate := authn.New(authn.Options{Node: d.mem.Witness("w1"), Log: log, Sealer: keys})
	d.serve(httpapi.Options{Authenticator: gate, Sessions: gate})
	return d, token
}

const (
	ownOrigin = "http://example.com" // of httptest
	prepare   = `{"state":"prepare","reason":"r"}`
)

func TestSession(t *testing.T) {
	d, token := gated(t)
	stranger, order := want[adminapi.SessionBody](d, 200, "GET", "/v1/session", ""), `{"token":"`+token+`"}`
	must.Equal(t, fmt.Sprint(stranger.AccessControlDisabled, stranger.Name, stranger.Permissions, stranger.AuthMethods.Token), fmt.Sprint(false, "", map[string]int{}, true))
	has(t, d.expect(403, "POST", "/v1/session", order, "Origin", ownOrigin), "http.csrf")
	d.expect(400, "POST", "/v1/session", `{"code":"x"}`)
	res, raw := d.call("POST", "/v1/session", order, "Origin", ownOrigin, httpapi.HeaderCSRF, stranger.CSRF)
	has(t, raw, `"name":"operator"`, `"auth_method":"token"`, `"switchover":["*"]`)
	cookie, _, _ := strings.Cut(res.Header.Get("Set-Cookie"), ";")

	csrf := want[adminapi.SessionBody](d, 200, "GET", "/v1/session", "", "Cookie", cookie).CSRF
	for shown, status := range map[string]int{"": 403, stranger.CSRF: 403, csrf: 200} {
		d.expect(status, "POST", "/v1/clusters/demo/prepare", prepare, "Cookie", cookie, httpapi.HeaderCSRF, shown)
	}
	d.expect(200, "POST", "/v1/clusters/demo/prepare", prepare, "Authorization", "Bearer "+token, "Origin", ownOrigin)
	d.expect(403, "POST", "/v1/clusters/demo/prepare", prepare, "Cookie", cookie, httpapi.HeaderCSRF, csrf, "Origin", ownOrigin+":81")
	d.expect(403, "DELETE", "/v1/session", "", "Cookie", cookie)

	stream := open(t, d.listen()+"/v1/events/stream", "Cookie", cookie)
	defer time.AfterFunc(10*time.Second, func() { _ = stream.Body.Close() }).Stop()
	must.Equal(t, stream.StatusCode, 200)
	has(t, d.expect(200, "DELETE", "/v1/session", "", "Cookie", cookie, httpapi.HeaderCSRF, csrf), `"name":""`)
	if _, err := io.ReadAll(stream.Body); err != nil {
		t.Errorf("the stream goes on: %v", err)
	}
	has(t, d.expect(401, "GET", "/v1/status", "", "Cookie", cookie), "Sign in again")
}

// A balancer may send each request of a browser to another witness.
func TestBrowserBehindABalancer(t *testing.T) {
	d := newDemo(t)
	csrf := want[adminapi.SessionBody](d, 200, "GET", "/v1/session", "").CSRF
	d.serve(httpapi.Options{})
	d.expect(200, "POST", "http://127.0.0.1/v1/config/validate", "sites: []", "Origin", "http://127.0.0.1", httpapi.HeaderCSRF, csrf)
}

func TestBrowserWithCertificate(t *testing.T) {
	d, _ := gated(t)
	api, cert := d.api, &x509.Certificate{Subject: pkix.Name{CommonName: "operator"}, NotAfter: time.Now().Add(time.Hour)}
	send := func(method, path, body string, header http.Header) string {
		req, rec := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
		req.TLS, req.Header = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{cert}}}, header
		api.ServeHTTP(rec, req)
		return fmt.Sprint(rec.Code, " ", rec.Body)
	}
	browser := http.Header{"Sec-Fetch-Site": {"same-origin"}}
	until := cert.NotAfter.UTC().Truncate(time.Millisecond).Format(time.RFC3339Nano)
	_, csrf, _ := strings.Cut(send("GET", "/v1/session", "", browser), `"auth_method":"certificate","until":"`+until+`","csrf":"`)
	has(t, send("POST", "/v1/clusters/demo/prepare", prepare, http.Header{}), "200 {")
	has(t, send("POST", "/v1/clusters/demo/prepare", prepare, browser), "403 {", "http.csrf")
	browser.Set(httpapi.HeaderCSRF, csrf[:64])
	has(t, send("POST", "/v1/clusters/demo/prepare", prepare, browser), "200 {")
	cert.NotAfter = time.Now()
	has(t, send("GET", "/v1/status", "", browser), "401 {", "expired")
}

// A page whose name its owner has pointed at a witness is of the same origin as that.
func TestRebindingChangesNothing(t *testing.T) {
	d := newDemo(t)
	d.serve(httpapi.Options{AdvertiseURL: "http://w1.example.org:8080"})
	csrf := want[adminapi.SessionBody](d, 200, "GET", "/v1/session", "").CSRF
	for host, ok := range map[string]bool{"evil.example:8080": false, "127.0.0.1.evil.example": false, "127.0.0.1:8080": true, "[::1]:8080": true, "localhost:1": true, "w1.example.org:8080": true} {
		_, raw := d.call("POST", "http://"+host+"/v1/config/validate", "sites: []", "Origin", "http://"+host, httpapi.HeaderCSRF, csrf)
		must.Equal(t, strings.Contains(raw, `"forbidden"`), !ok, host, raw)
	}
	has(t, d.expect(403, "POST", "http://127.0.0.1/v1/config/validate", "sites: []", "Origin", "http://127.0.0.1"), "http.csrf")
	d.expect(200, "POST", "http://evil.example/v1/config/validate", "sites: []")
}
