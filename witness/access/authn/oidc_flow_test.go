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

// The flow runs against a real provider in test/webui. Here are the answers that no honest one gives.
func TestProviderFlow(t *testing.T) {
	is := newIssuer(t)
	p := newPair(t, authn.Options{OIDC: is.provider()})
	for name, tc := range map[string]struct {
		query  url.Values     // beside code and state
		claims map[string]any // beside the usual ones
		fault  string
	}{
		"right":                  {},
		"begun by somebody else": {query: url.Values{"state": {"theirs"}}, fault: "started in another browser"},
		"refused":                {query: url.Values{"error": {"access_denied"}}, fault: "rejected the sign-in: access_denied"},
		"refused at length":      {query: url.Values{"error": {"call 555 0100"}}, fault: "no error code"},
		"of another sign-in":     {claims: map[string]any{"nonce": "theirs"}, fault: "a different sign-in"},
		"for another client":     {claims: map[string]any{"aud": "theirs"}, fault: "audience"},
		"without a role":         {claims: map[string]any{"groups": []string{"staff"}}, fault: "none of the user's groups"},
		"groups of another":      {claims: map[string]any{"groups": nil}, fault: "a different user"},
	} {
		h, req := http.Header{}, holding(nil)
		req.URL.RawQuery = "to=%23/clusters/shop"
		asked := must.Get(url.Parse(must.Get(p.gate.StartOIDCSignIn(h, req))(t)))(t).Query()
		code := is.token(func(c map[string]any) {
			c["nonce"] = asked.Get("nonce")
			for claim, value := range tc.claims {
				c[claim] = value
			}
		})
		req, h = holding(h), http.Header{}
		req.URL.RawQuery = tc.query.Encode() + "&code=" + code + "&state=" + asked.Get("state")
		to, err := p.other.gate.FinishOIDCSignIn(h, req)
		who, _ := p.gate.Authenticate(holding(h))
		switch {
		case tc.fault != "":
			if err == nil || !strings.Contains(err.Error(), tc.fault) || who.Name != "" {
				t.Errorf("%s: %+v, %v", name, who, err)
			}
		case to != "/#/clusters/shop" || who.Name != "oidc:anna@example.org" || who.ExpiresAt > time.Now().Add(time.Hour).UnixMilli():
			t.Errorf("%s: %s, %+v, %v", name, to, who, err)
		}
	}

	// A login is looked up at each request.
	req := p.signIn(is.token(nil))
	must.Equal(t, p.may(req, access.PermissionRead), true)
	p.node.Must(t, access.SetPrincipal{Principal: access.Principal{Name: "gone", Kind: access.KindUser, Logins: []string{"anna@example.org"}, Disabled: true}})
	must.Equal(t, p.may(req, access.PermissionRead), false)
}
