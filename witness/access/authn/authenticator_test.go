package authn_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/access/authn"
	"github.com/quorate/quorate/witness/entry"
)

// fixture is an Authenticator on top of an in-memory Raft log.
type fixture struct {
	t    *testing.T
	node *memlog.Node
	auth *authn.Authenticator
}

func newFixture(t *testing.T, opts authn.Options) *fixture {
	t.Helper()
	r := &fixture{t: t, node: memlog.New()}
	opts.Node = r.node
	opts.Log = slog.New(slog.DiscardHandler)
	opts.Cluster = "lab"
	r.auth = authn.New(opts)
	r.node.Must(r.t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	return r
}

// addUserWithToken creates a user with one role, and returns a token for that user. expires is in
// Unix milliseconds, or 0 for never.
func (r *fixture) addUserWithToken(name, role string, expires int64) string {
	r.t.Helper()
	text := access.FormatSecret(access.TokenPrefix, "id"+name, strings.Repeat("s", 40))
	r.node.Must(r.t, access.SetPrincipal{
		Principal: access.Principal{Name: name, Kind: access.KindUser, Roles: []access.Grant{{Role: role}}},
		By:        "test",
	})
	t := access.Token{CreatedBy: "test", ExpiresAt: expires}
	t.ID, t.Hash, _ = access.ParseSecret(access.TokenPrefix, text)
	r.node.Must(r.t, access.AddToken{Principal: name, Token: t})
	return text
}

// addBreakGlassCode configures one break-glass code and returns its text.
func (r *fixture) addBreakGlassCode() string {
	code := access.FormatSecret(access.BreakGlassPrefix, "g1", strings.Repeat("g", 40))
	id, hash, _ := access.ParseSecret(access.BreakGlassPrefix, code)
	r.node.Must(r.t, access.SetBreakGlassCodes{Codes: []access.BreakGlassCode{{ID: id, Hash: hash}}, By: "anna"})
	return code
}

// newRequestFrom returns a request from an address, with an optional bearer token and an optional
// verified client certificate.
func newRequestFrom(address, token string, cert *x509.Certificate) *http.Request {
	req := httptest.NewRequest("GET", "/", nil)
	req.RemoteAddr = address + ":4711"
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	if cert != nil {
		req.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{cert}}}
	}
	return req
}

// newCertificate returns an unsigned certificate with a common name and URIs.
func newCertificate(name string, uris ...string) *x509.Certificate {
	c := &x509.Certificate{Subject: pkix.Name{CommonName: name}}
	for _, text := range uris {
		u, _ := url.Parse(text) // The URIs in these tests are valid.
		c.URIs = append(c.URIs, u)
	}
	return c
}

func TestAuthenticate(t *testing.T) {
	r := newFixture(t, authn.Options{})
	if caller, err := r.auth.Authenticate(newRequestFrom("10.0.0.1", "", nil)); err != nil || !caller.AuthDisabled {
		t.Errorf("got %+v (%v) without configured principals, want access control to be disabled", caller, err)
	}
	secured := newRequestFrom("10.0.0.1", "", nil)
	secured.TLS = &tls.ConnectionState{}
	if _, err := r.auth.Authenticate(secured); entry.ErrorCode(err) != "unauthenticated" {
		t.Errorf("got %v over TLS without configured principals, want unauthenticated", err)
	}
	anna := r.addUserWithToken("anna", "admin", 0)
	late := r.addUserWithToken("late", "viewer", 1)
	twice := newRequestFrom("10.0.0.1", anna, nil)
	twice.Header.Add("Authorization", "Bearer "+late)
	basic := newRequestFrom("10.0.0.1", "", nil)
	basic.SetBasicAuth("anna", anna)
	unverified := newRequestFrom("10.0.0.1", "", nil)
	unverified.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{newCertificate("anna")}}
	for name, tc := range map[string]struct {
		req *http.Request
		// want is the caller's name, or the error code.
		want string
	}{
		"token":         {newRequestFrom("10.0.0.1", anna, nil), "anna"},
		"nothing":       {newRequestFrom("10.0.0.1", "", nil), "unauthenticated"},
		"wrong secret":  {newRequestFrom("10.0.0.1", anna[:len(anna)-1]+"x", nil), "unauthenticated"},
		"no secret":     {newRequestFrom("10.0.0.1", "qt_idanna_", nil), "unauthenticated"},
		"expired":       {newRequestFrom("10.0.0.1", late, nil), "unauthenticated"},
		"two tokens":    {twice, "unauthenticated"},
		"basic":         {basic, "unauthenticated"},
		"foreign token": {newRequestFrom("10.0.0.1", "eyJhbGciOiJub25lIn0.e30.", nil), "unauthenticated"},
		"certificate": {
			newRequestFrom("10.0.0.1", "", newCertificate("whatever", "quorate://lab/principal/anna")),
			"anna",
		},
		"of another cluster": {
			newRequestFrom("10.0.0.1", "", newCertificate("anna", "quorate://other/principal/anna")),
			"unauthenticated",
		},
		"of a witness": {
			newRequestFrom("10.0.0.1", "", newCertificate("w2", "quorate://lab/witness/w2")),
			"witness:w2",
		},
		"of something else": {
			newRequestFrom("10.0.0.1", "", newCertificate("anna", "quorate://lab/robot/anna")),
			"unauthenticated",
		},
		"by the user's own CA":     {newRequestFrom("10.0.0.1", "", newCertificate("anna")), "anna"},
		"unknown principal":        {newRequestFrom("10.0.0.1", "", newCertificate("eve")), "unauthenticated"},
		"break-glass by name":      {newRequestFrom("10.0.0.1", "", newCertificate("break-glass")), "unauthenticated"},
		"unverified":               {unverified, "unauthenticated"},
		"wrong token, certificate": {newRequestFrom("10.0.0.1", "qt_x_y", newCertificate("anna")), "unauthenticated"},
	} {
		caller, err := r.auth.Authenticate(tc.req)
		if caller.Name != tc.want && string(entry.ErrorCode(err)) != tc.want {
			t.Errorf("%s: %+v %v, want %s", name, caller, err, tc.want)
		}
		if err != nil && caller.Name != "" {
			t.Errorf("%s: the caller %+v is returned together with the error %v", name, caller, err)
		}
	}
	r.node.Must(r.t, access.RevokeToken{ID: "idanna", By: "test"})
	if _, err := r.auth.Authenticate(newRequestFrom("10.0.0.1", anna, nil)); entry.ErrorCode(err) != "unauthenticated" {
		t.Errorf("revoked: %v", err)
	}
}

// TestGuessing checks that 10,000 failed logins are throttled and become a few events with the
// exact count, even if the quorum is lost for a while. Valid tokens, certificates and break-glass
// codes must still work.
func TestGuessing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(t, authn.Options{})
		anna := r.addUserWithToken("anna", "admin", 0)
		breakGlassCode := r.addBreakGlassCode()
		must.Get(r.auth.Authenticate(newRequestFrom("10.0.0.1", anna, nil)))(t)
		stop := must.Run(t, r.auth.Run)
		paused := 0
		for i := range 10000 {
			r.node.SetIsolated(i >= 3000 && i < 7000)
			_, err := r.auth.Authenticate(newRequestFrom([]string{"10.0.0.1", "10.0.0.9"}[i%2],
				fmt.Sprintf("qt_idanna_guess%d", i), nil))
			if entry.ErrorCode(err) == "exhausted" {
				paused++
			} else if entry.ErrorCode(err) != "unauthenticated" {
				t.Fatalf("guess %d: %v", i, err)
			}
			time.Sleep(time.Millisecond)
		}
		if _, err := r.auth.Authenticate(newRequestFrom("10.0.0.1", anna, nil)); err != nil {
			t.Errorf("a valid client at the address of the attacker is locked out: %v", err)
		}
		if _, err := r.auth.Authenticate(newRequestFrom("10.0.0.9", "", newCertificate("anna"))); err != nil {
			t.Errorf("a certificate is locked out: %v", err)
		}
		if _, err := r.auth.Authenticate(newRequestFrom("10.0.0.9", anna+"x", nil)); paused < 9000 ||
			entry.ErrorCode(err) != "exhausted" {
			t.Errorf("the guessers are not slowed down: %d of 10000 guesses, then %v", paused, err)
		}
		for _, address := range []string{"10.0.0.9", "10.0.0.20"} {
			if _, err := r.auth.Authenticate(newRequestFrom(address, anna, nil)); err != nil {
				t.Errorf("failed guesses locked out a client with the valid token at %s: %v", address, err)
			}
		}
		if _, _, _, err := r.auth.UseBreakGlassCode(t.Context(), breakGlassCode, "anna", "locked out",
			"10.0.0.9:1"); err != nil {
			t.Errorf("the glass does not break: %v", err)
		}
		stop()
		events, total := 0, 0
		for _, ev := range r.node.State().Events(0) {
			if ev.Kind == "login-failed" {
				var n int
				if _, err := fmt.Sscanf(ev.Text(), "w1 refused %d login", &n); err != nil {
					t.Errorf("%s: %v", ev.Text(), err)
				}
				events, total = events+1, total+n
			}
		}
		if total != 10001 || events > 10 {
			t.Errorf("%d events report %d failed logins, want at most 10 events for 10001 logins", events, total)
		}
		t.Logf("%d events, %d guesses were rejected without a check", events, paused)
	})
}

// TestRate checks that the rate limit applies per principal, and per address for a named bucket.
func TestRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(t, authn.Options{RateLimit: 10, Burst: 20})
		anna, bob := access.Caller{Name: "anna"}, access.Caller{Name: "bob"}
		passed := 0
		for range 100 {
			if err := r.auth.CheckRateLimit(anna, "10.0.0.1", ""); err == nil {
				passed++
			} else if entry.ErrorCode(err) != "exhausted" {
				t.Fatal(err)
			}
		}
		if passed != 20 {
			t.Errorf("%d passed at once", passed)
		}
		if err := r.auth.CheckRateLimit(bob, "10.0.0.1", ""); err != nil {
			t.Errorf("another principal: %v", err)
		}
		for _, node := range []string{"10.0.0.1", "10.0.0.2"} {
			for i := range 21 {
				if err := r.auth.CheckRateLimit(anna, node, "fence"); (err == nil) != (i < 20) {
					t.Errorf("request %d from %s: got %v, want only the first 20 to be allowed", i, node, err)
				}
			}
		}
		time.Sleep(time.Second)
		if err := r.auth.CheckRateLimit(anna, "10.0.0.1", ""); err != nil {
			t.Errorf("a second later: %v", err)
		}
	})
}

// TestBreakGlassWithoutQuorum checks that a break-glass session is read-only without a quorum,
// gains full access when the quorum returns, and then expires.
func TestBreakGlassWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(t, authn.Options{})
		r.addUserWithToken("anna", "admin", 0)
		breakGlassCode := r.addBreakGlassCode()
		r.node.SetIsolated(true)
		token, _, readOnly, err := r.auth.UseBreakGlassCode(t.Context(), breakGlassCode, "anna", "all is dark",
			"10.0.0.1:1")
		if err != nil || !readOnly {
			t.Fatalf("%v %v", readOnly, err)
		}
		may := func(p access.Permission) bool {
			t.Helper()
			caller, err := r.auth.Authenticate(newRequestFrom("10.0.0.1", token, nil))
			return err == nil && r.node.State().Authorize(caller, p, access.Target{}).Allowed
		}
		if !may(access.PermissionRead) || may(access.PermissionConfigure) {
			t.Error("without a quorum the session is for reading")
		}
		_, _, _, err = r.auth.UseBreakGlassCode(t.Context(), breakGlassCode, "eve", "again", "10.0.0.1:1")
		if entry.ErrorCode(err) != "unauthenticated" {
			t.Errorf("the code opens twice: %v", err)
		}
		r.node.SetIsolated(false)
		must.Run(t, r.auth.Run)
		time.Sleep(10 * time.Second)
		if !may(access.PermissionConfigure) || len(r.node.State().BreakGlassCodes()) != 0 {
			t.Error("with a quorum the code is used up, and the session may do everything")
		}
		time.Sleep(time.Hour)
		if may(access.PermissionRead) {
			t.Error("the session does not end")
		}
	})
}

// TestAllCallersAreRejectedBeforeTheStateIsLoaded checks a witness that starts without a quorum, so
// that its state is empty. It rejects all callers, and explains the cause only to certificates of
// its own witness cluster.
func TestAllCallersAreRejectedBeforeTheStateIsLoaded(t *testing.T) {
	empty := memlog.New()
	empty.SetIsolated(true)
	gate := authn.New(authn.Options{
		Node:           empty,
		Log:            slog.New(slog.DiscardHandler),
		Cluster:        "lab",
		IsStale:        func() bool { return true },
		NoQuorumReason: func() string { return "waits for w2" },
	})
	for cluster, told := range map[string]bool{"lab": true, "other": false} {
		_, err := gate.AuthenticateCertificate(newCertificate("admin", "quorate://"+cluster+"/principal/admin"),
			"10.0.0.1")
		if err == nil || strings.Contains(err.Error(), "waits for w2") != told ||
			(entry.ErrorCode(err) == entry.CodeNoQuorum) != told {
			t.Errorf("%s: %v", cluster, err)
		}
	}
}
