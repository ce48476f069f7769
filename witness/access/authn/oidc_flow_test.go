package authn_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/access/authn"
)

// TestProviderFlow checks browser sign-in with responses that a correct provider would not give.
// The tests in test/webui run the flow against a real provider.
func TestProviderFlow(t *testing.T) {
	is := newIssuer(t)
	p := newWitnessPair(t, authn.Options{OIDC: is.newProvider()})
	for name, tc := range map[string]struct {
		// query is sent in addition to the code and the state.
		query url.Values
		// claims adds to or overrides the default claims.
		claims map[string]any
		// fault is a part of the expected error, or "" for success.
		fault string
	}{
		"right":                      {},
		"started in another browser": {query: url.Values{"state": {"theirs"}}, fault: "started in another browser"},
		"refused": {
			query: url.Values{"error": {"access_denied"}},
			fault: "rejected the sign-in: access_denied",
		},
		"refused at length":  {query: url.Values{"error": {"call 555 0100"}}, fault: "no error code"},
		"of another sign-in": {claims: map[string]any{"nonce": "theirs"}, fault: "a different sign-in"},
		"for another client": {claims: map[string]any{"aud": "theirs"}, fault: "audience"},
		"without a role": {
			claims: map[string]any{"groups": []string{"staff"}},
			fault:  "None of your SSO groups",
		},
		"groups of another": {claims: map[string]any{"groups": nil}, fault: "does not match the user"},
	} {
		h, req := http.Header{}, newRequestWithCookies(nil)
		req.URL.RawQuery = "to=%23/clusters/shop"
		asked := must.Get(url.Parse(must.Get(p.auth.StartOIDCSignIn(h, req))(t)))(t).Query()
		code := is.newIDToken(func(c map[string]any) {
			c["nonce"] = asked.Get("nonce")
			for claim, value := range tc.claims {
				c[claim] = value
			}
		})
		req, h = newRequestWithCookies(h), http.Header{}
		req.URL.RawQuery = tc.query.Encode() + "&code=" + code + "&state=" + asked.Get("state")
		to, err := p.other.auth.FinishOIDCSignIn(h, req)
		caller, _ := p.auth.Authenticate(newRequestWithCookies(h))
		switch {
		case tc.fault != "":
			if err == nil || !strings.Contains(err.Error(), tc.fault) || caller.Name != "" {
				t.Errorf("%s: %+v, %v", name, caller, err)
			}
		case to != "/#/clusters/shop" || caller.Name != "oidc:anna@example.org" ||
			caller.ExpiresAt > time.Now().Add(time.Hour).UnixMilli():
			t.Errorf("%s: %s, %+v, %v", name, to, caller, err)
		}
	}

	// A session's login is looked up again for each request.
	req := p.signIn(is.newIDToken(nil))
	must.Equal(t, p.isAllowed(req, access.PermissionRead), true)
	p.node.Must(t, access.SetPrincipal{
		Principal: access.Principal{
			Name:     "gone",
			Kind:     access.KindUser,
			Logins:   []string{"anna@example.org"},
			Disabled: true,
		},
	})
	must.Equal(t, p.isAllowed(req, access.PermissionRead), false)
}
