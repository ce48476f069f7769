package authn_test

import (
	"crypto/x509"
	"fmt"
	"maps"
	"math/big"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/access/authn"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

type claims = map[string]any

// tokenWithClaims returns an ID token of subject 4711 in the group dba with the extra claims. By
// default it has no e-mail address.
func (is *issuer) tokenWithClaims(extra claims) string {
	return is.newIDToken(func(c claims) {
		delete(c, "email")
		delete(c, "email_verified")
		maps.Copy(c, extra)
	})
}

// actorOfRequest returns the sender of a request as the HTTP API passes it to the two-person rule.
func (r *fixture) actorOfRequest(req *http.Request) entry.Actor {
	r.t.Helper()
	caller := must.Get(r.auth.Authenticate(req))(r.t)
	return entry.Actor{
		Principal:  caller.Name,
		OnBehalfOf: caller.BreakGlassUser,
		Accounts:   r.node.State().WithLinkedAccounts(caller.Accounts, caller.Name),
	}
}

func (r *fixture) actorOfToken(token string) entry.Actor {
	return r.actorOfRequest(newRequestFrom("10.0.0.1", token, nil))
}

// applyAs applies a command in the name of an actor.
func (r *fixture) applyAs(a entry.Actor, cmd entry.Command) {
	r.node.Must(r.t, witness.AttributedCommand{
		Attribution: entry.Attribution{Principal: a.Principal, Accounts: a.Accounts},
		Cmd:         cmd,
	})
}

// addUserWithTokenAs creates a user and a token in the name of an actor, and returns the token.
func (r *fixture) addUserWithTokenAs(by entry.Actor, name string, logins ...string) string {
	r.applyAs(by, access.SetPrincipal{Principal: access.Principal{Name: name, Kind: access.KindUser, Logins: logins}})
	text := access.FormatSecret(access.TokenPrefix, "id"+name, strings.Repeat("s", 40))
	var token access.Token
	token.ID, token.Hash, _ = access.ParseSecret(access.TokenPrefix, text)
	r.applyAs(by, access.AddToken{Principal: name, Token: token})
	return text
}

func TestOnlyVerifiedClaimsMatchALogin(t *testing.T) {
	const address = "root@example.org"
	for _, tc := range []struct {
		claims claims
		want   string
	}{
		{claims{"email": address, "email_verified": true}, "root"},
		{claims{"email": address, "email_verified": "true"}, "root"},
		{claims{"email": address, "email_verified": 1}, "root"},
		{claims{"email": address, "xms_edov": true}, "root"},
		{claims{"email": address, "verified_email": true}, "root"},
		{claims{"email": address}, "oidc:4711"},
		{claims{"email": address, "email_verified": "false"}, "oidc:4711"},
		{claims{"email": address, "email_verified": 0}, "oidc:4711"},
		{claims{"email": address, "email_verified": nil}, "oidc:4711"},
		{claims{"email": address, "email_verified": true, "xms_edov": false}, "oidc:4711"},
		{claims{"sub": address}, "oidc:sub:" + address},
		{claims{"email": "0815", "email_verified": true}, "oidc:4711"},
	} {
		t.Run(fmt.Sprint(tc.claims), func(t *testing.T) {
			is, r := newFixtureWithProvider(t)
			must.Equal(t, r.actorOfToken(is.tokenWithClaims(tc.claims)).Principal, tc.want)
		})
	}
}

func TestConfiguredNameClaimMustBeVerified(t *testing.T) {
	for _, claim := range []string{"email", "preferred_username"} {
		is := newIssuer(t)
		cfg := authn.ProviderConfig{
			Issuer: is.srv.URL, ClientID: "quorate", UsernameClaim: claim,
			GroupRoles: map[string][]access.Grant{"dba": {{Role: "viewer"}}},
		}
		r := newFixture(t, authn.Options{OIDC: must.Get(authn.NewProvider(cfg, is.srv.Client()))(t)})
		r.addUserWithToken("root", "admin", 0)
		r.addUserWithTokenAs(entry.Actor{Principal: "root"}, "ann", "ann@example.org")
		must.Equal(t, r.actorOfToken(is.tokenWithClaims(claims{claim: "ann@example.org"})).Principal, "oidc:4711")
		must.Equal(t,
			r.actorOfToken(is.tokenWithClaims(claims{claim: "ann@example.org", claim + "_verified": true})).Principal,
			"ann")
	}
}

// TestLoginStaysWithItsFirstAccount checks that a login stays linked to the first account that used
// it, until the login is removed from the principal.
func TestLoginStaysWithItsFirstAccount(t *testing.T) {
	is, r := newFixtureWithProvider(t)
	name := func(subject, email string) string {
		return r.actorOfToken(is.tokenWithClaims(claims{
			"sub":            subject,
			"email":          email,
			"email_verified": true,
		})).Principal
	}
	setLogins := func(logins ...string) {
		root := *r.node.State().Principal("root")
		root.Logins = logins
		r.node.Must(t, access.SetPrincipal{Principal: root, BaseVersion: root.Version})
	}
	must.Equal(t, name("1", "root@example.org"), "root")
	setLogins("root@example.org", "sub:3")
	must.Equal(t, name("1", "renamed@example.org"), "root")
	must.Equal(t, name("2", "root@example.org"), "oidc:root@example.org")
	must.Equal(t, name("3", "any@example.org"), "root")

	setLogins()
	setLogins("root@example.org")
	must.Equal(t, name("2", "root@example.org"), "root")
	must.Equal(t, name("1", "renamed@example.org"), "oidc:renamed@example.org")
}

// TestMayBeSameUser checks which actors MayBeSameUser treats as the same person.
func TestMayBeSameUser(t *testing.T) {
	is, r := newFixtureWithProvider(t)
	root := entry.Actor{Principal: "root"}
	account := func(subject, email string, verified bool) entry.Actor {
		return r.actorOfToken(is.tokenWithClaims(claims{"sub": subject, "email": email, "email_verified": verified}))
	}
	check := func(what string, a, b entry.Actor, want bool) {
		t.Helper()
		for _, pair := range [][2]entry.Actor{{a, b}, {b, a}} {
			if same, _ := r.node.State().MayBeSameUser(pair[0], pair[1]); same != want {
				t.Errorf("%s: MayBeSameUser(%+v, %+v) = %v", what, pair[0], pair[1], same)
			}
		}
	}
	ann, bob := account("1", "ann@example.org", true), account("2", "bob@example.org", true)
	check("two accounts", ann, bob, false)
	check("another verified address", ann, account("1", "new@example.org", true), true)
	check("an unverified address", ann, account("1", "new@example.org", false), true)
	check("another account that claims the address", ann, account("3", "ann@example.org", false), false)

	carl := r.actorOfToken(r.addUserWithTokenAs(root, "carl", "c.smith@example.org"))
	check("a token, and an unverified claim of its login", carl, account("4", "c.smith@example.org", false), true)
	check("a token, and another account", carl, bob, false)
	account("4", "c.smith@example.org", true)
	check("a token, and the linked account after a rename", carl, account("4", "new@example.org", true), true)

	first, second := r.actorOfToken(r.addUserWithTokenAs(ann, "first")), r.actorOfToken(
		r.addUserWithTokenAs(ann, "second"),
	)
	check("a token that the account issued", ann, first, true)
	check("two tokens that the account issued", first, second, true)
	check("a token that was issued with such a token", ann, r.actorOfToken(r.addUserWithTokenAs(first, "third")), true)
	check("a token that another account issued", bob, first, false)

	r.applyAs(ann, membership.Certificate{Serial: "2a", Kind: "principal", Name: "carl", NotAfter: 9})
	cert := newCertificate("carl", "quorate://lab/principal/carl")
	cert.SerialNumber = big.NewInt(0x2a)
	withCertificate := func(c *x509.Certificate) entry.Actor {
		return r.actorOfRequest(newRequestFrom("10.0.0.1", "", c))
	}
	check("a certificate that the account requested", ann, withCertificate(cert), true)
	check("a certificate that another account requested", bob, withCertificate(cert), false)

	r.addUserWithTokenAs(ann, "dora", "dora@example.org")
	check("a principal that signs in with its own account", ann, account("5", "dora@example.org", true), false)
}
