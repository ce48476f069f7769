package authn_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/access/authn"
	"github.com/quorate/quorate/witness/entry"
)

// issuer is a fake OpenID Connect identity provider.
type issuer struct {
	t          *testing.T
	srv        *httptest.Server
	key        *ecdsa.PrivateKey
	id         string
	down       atomic.Bool
	keyFetches atomic.Int32
}

func newIssuer(t *testing.T) *issuer {
	t.Helper()
	is := &issuer{t: t, id: "k1"}
	is.key, _ = ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // This call cannot fail.
	mux := http.NewServeMux()
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(map[string]string{
			"issuer":                 is.srv.URL,
			"jwks_uri":               is.srv.URL + "/keys",
			"authorization_endpoint": is.srv.URL,
			"token_endpoint":         is.srv.URL + "/token",
			"userinfo_endpoint":      is.srv.URL + "/token",
		})
	})
	// The tests pass the ID token as the authorization code.
	mux.HandleFunc("/token", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]any{
			"id_token":     r.FormValue("code"),
			"access_token": "opaque",
			"sub":          "another",
			"groups":       []string{"dba"},
		})
	})
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		is.keyFetches.Add(1)
		_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{
			Keys: []jose.JSONWebKey{{Key: is.key.Public(), KeyID: is.id, Algorithm: "ES256", Use: "sig"}},
		})
	})
	is.srv = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if is.down.Load() {
			http.Error(w, "down", http.StatusServiceUnavailable)
			return
		}
		mux.ServeHTTP(w, r)
	}))
	t.Cleanup(is.srv.Close)
	return is
}

// newIDToken returns a signed ID token for anna@example.org. If edit is not nil, it can change the
// claims first.
func (is *issuer) newIDToken(edit func(claims map[string]any)) string {
	is.t.Helper()
	claims := map[string]any{
		"iss": is.srv.URL, "aud": "quorate", "sub": "4711", "email": "anna@example.org", "email_verified": true,
		"exp": time.Now().Add(time.Hour).Unix(), "iat": time.Now().Unix(), "groups": []string{"staff", "dba"},
	}
	if edit != nil {
		edit(claims)
	}
	raw := must.Get(json.Marshal(claims))(is.t)
	return is.sign(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: is.key, KeyID: is.id}}, raw)
}

func (is *issuer) sign(key jose.SigningKey, raw []byte) string {
	is.t.Helper()
	signer := must.Get(jose.NewSigner(key, nil))(is.t)
	jws := must.Get(signer.Sign(raw))(is.t)
	return must.Get(jws.CompactSerialize())(is.t)
}

func (is *issuer) newProvider() *authn.Provider {
	return must.Get(authn.NewProvider(authn.ProviderConfig{
		Issuer: is.srv.URL, ClientID: "quorate", GroupRoles: map[string][]access.Grant{"dba": {{Role: "operator"}}},
	}, is.srv.Client()))(is.t)
}

// newFixtureWithProvider returns a fake identity provider, and a fixture that trusts it. The
// fixture has the admin root with the login root@example.org.
func newFixtureWithProvider(t *testing.T) (*issuer, *fixture) {
	t.Helper()
	is := newIssuer(t)
	r := newFixture(t, authn.Options{OIDC: is.newProvider()})
	r.node.Must(r.t, access.SetPrincipal{Principal: access.Principal{
		Name:   "root",
		Kind:   access.KindUser,
		Roles:  []access.Grant{{Role: "admin"}},
		Logins: []string{"root@example.org"},
	}, By: "test"})
	return is, r
}

func TestIdentityProvider(t *testing.T) {
	is, r := newFixtureWithProvider(t)
	set := func(claim string, value any) func(map[string]any) {
		return func(c map[string]any) { c[claim] = value }
	}
	public := must.Get(json.Marshal(is.key.Public()))(t)
	claims, _, _ := strings.Cut(strings.SplitN(is.newIDToken(nil), ".", 2)[1], ".")
	for name, tc := range map[string]struct{ token, want string }{
		"by group": {is.newIDToken(nil), "oidc:anna@example.org"},
		"configured": {
			is.newIDToken(func(c map[string]any) { c["sub"], c["email"] = "1", "root@example.org" }),
			"root",
		},
		"unverified address": {
			is.newIDToken(func(c map[string]any) { c["email"], c["email_verified"] = "root@example.org", false }),
			"oidc:4711",
		},
		"no group with a role": {is.newIDToken(set("groups", []string{"staff"})), "unauthenticated"},
		"for another audience": {is.newIDToken(set("aud", "another")), "unauthenticated"},
		"from another issuer":  {is.newIDToken(set("iss", "https://evil.example")), "unauthenticated"},
		"too old":              {is.newIDToken(set("exp", time.Now().Add(-time.Hour).Unix())), "unauthenticated"},
		"not signed":           {"eyJhbGciOiJub25lIn0." + claims + ".", "unauthenticated"},
		"signed with the public key as a password": {
			is.sign(jose.SigningKey{Algorithm: jose.HS256, Key: public}, []byte(`{"iss":"x"}`)), "unauthenticated",
		},
	} {
		// Vary the source address, so that invalid tokens do not throttle the other cases.
		caller, err := r.auth.Authenticate(newRequestFrom("10.1.0."+string(rune('0'+len(name)%10)), tc.token, nil))
		if caller.Name != tc.want && string(entry.ErrorCode(err)) != tc.want {
			t.Errorf("%s: %+v %v, want %s", name, caller, err, tc.want)
		}
	}
}

// TestIdentityProviderIsDown checks that tokens are verified with the cached keys while the
// provider is down.
func TestIdentityProviderIsDown(t *testing.T) {
	is, r := newFixtureWithProvider(t)
	must.Get(r.auth.Authenticate(newRequestFrom("10.0.0.1", is.newIDToken(nil), nil)))(t)
	is.down.Store(true)
	for range 20 {
		if _, err := r.auth.Authenticate(newRequestFrom("10.0.0.1", is.newIDToken(nil), nil)); err != nil {
			t.Fatalf("a valid token was rejected while the provider is down: %v", err)
		}
	}
	if n := is.keyFetches.Load(); n != 1 {
		t.Errorf("the keys were fetched %d times", n)
	}
}

// TestInvalidTokensDoNotLockOutAValidToken checks that a token that was accepted before still works
// while another client at the same address, such as a script, keeps sending an expired token.
func TestInvalidTokensDoNotLockOutAValidToken(t *testing.T) {
	is, r := newFixtureWithProvider(t)
	good := is.newIDToken(nil)
	must.Get(r.auth.Authenticate(newRequestFrom("10.0.0.1", good, nil)))(t)
	old := is.newIDToken(func(c map[string]any) { c["exp"] = time.Now().Add(-time.Hour).Unix() })
	for range 50 {
		_, _ = r.auth.Authenticate(newRequestFrom("10.0.0.1", old, nil))
	}
	if _, err := r.auth.Authenticate(newRequestFrom("10.0.0.1", good, nil)); err != nil {
		t.Errorf("a good token from that address: %v", err)
	}
}

// TestPlaintextIssuerMustBeLoopback checks that only the host 127.0.0.1 may be used without TLS.
func TestPlaintextIssuerMustBeLoopback(t *testing.T) {
	for issuer, want := range map[string]bool{
		"https://id.example.test/realm":    true,
		"http://127.0.0.1":                 true,
		"http://127.0.0.1:8080/realm":      true,
		"http://127.0.0.1.example.test":    false,
		"http://127.0.0.1@example.test":    false,
		"http://127.0.0.1:80@example.test": false,
		"http://127.0.0.1:port":            false,
		"http://example.test/127.0.0.1":    false,
		"ftp://127.0.0.1":                  false,
		"":                                 false,
	} {
		_, err := authn.NewProvider(authn.ProviderConfig{Issuer: issuer, ClientID: "quorate"}, nil)
		if (err == nil) != want {
			t.Errorf("issuer %q: got error %v, want accepted = %v", issuer, err, want)
		}
	}
}
