package authn

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/oauth2"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/access"
)

// A browser signs in by the authorization code flow (OpenID Connect Core 1.0, section 3.1) with PKCE (RFC 7636). The witness
// remembers nothing of one that is under way: its secret is in a cookie, and state, nonce and challenge are hashes of that.

const (
	callbackPath = "/v1/session/callback"
	flowCookie   = "quorate-sign-in"
	flowTime     = 10 * time.Minute // that somebody may take at the provider
	maxPlace     = 500              // bytes of the place on the page to come back to
)

// IssuerHost returns the host of the identity provider, or "" without one.
func (g *Authenticator) IssuerHost() string {
	if g.opts.OIDC == nil {
		return ""
	}
	_, rest, _ := strings.Cut(g.opts.OIDC.cfg.Issuer, "://")
	name, _, _ := strings.Cut(rest, "/")
	return name
}

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// onPage returns the address of a place such as #/clusters/shop. Whatever that is, it leads nowhere but to the page.
func onPage(to string) string {
	if !strings.HasPrefix(to, "#/") || len(to) > maxPlace || strings.ContainsFunc(to, func(c rune) bool { return c <= ' ' || c > '~' }) {
		return "/"
	}
	return "/" + to
}

// StartOIDCSignIn returns where a browser signs in at the identity provider, which there has to be, and puts a cookie into h.
// The query's "to" is where on the page it goes on afterwards.
func (g *Authenticator) StartOIDCSignIn(h http.Header, r *http.Request) (location string, err error) {
	p := g.opts.OIDC
	about, err := p.discovery(r.Context())
	at, _ := url.Parse(about.AuthorizationEndpoint)
	if err == nil && (at == nil || at.Host == "") {
		err = errors.New("the provider's OIDC discovery document has no authorization_endpoint")
	}
	if err != nil {
		return "", g.unknown("access.provider-down", host(r.RemoteAddr), "", "cannot start the sign-in at the identity provider: %s", err)
	}
	secret, c := rand.Text()+rand.Text(), g.cookie(r, flowCookie)
	c.Value, c.MaxAge = secret+"."+url.QueryEscape(onPage(r.URL.Query().Get("to"))[1:]), int(flowTime.Seconds())
	c.SameSite = http.SameSiteLaxMode // the way back begins at another site
	h.Add("Set-Cookie", c.String())

	// Some providers refuse a scope that they do not know.
	scopes := slices.DeleteFunc([]string{"email", "profile", p.cfg.GroupsClaim}, func(s string) bool { return !slices.Contains(about.Scopes, s) })
	query := at.Query()
	maps.Copy(query, url.Values{
		"response_type": {"code"}, "client_id": {p.cfg.ClientID}, "redirect_uri": {g.origin(r) + callbackPath},
		"scope": {strings.Join(append(scopes, "openid"), " ")}, "state": {digest("state " + secret)}, "nonce": {digest("nonce " + secret)},
		"code_challenge": {digest(secret)}, "code_challenge_method": {"S256"},
	})
	at.RawQuery = query.Encode()
	return at.String(), nil
}

// FinishOIDCSignIn begins the session of a browser that the provider has sent back, puts its cookie into h, and returns where on
// the page it goes on. Errors are those of [Gate.Identify].
func (g *Authenticator) FinishOIDCSignIn(h http.Header, r *http.Request) (location string, err error) {
	from, query, gone := host(r.RemoteAddr), r.URL.Query(), g.cookie(r, flowCookie)
	c, _ := r.Cookie(gone.Name)
	secret, to, _ := strings.Cut(cmp.Or(c, gone).Value, ".")
	if secret == "" || !access.EqualHashes(query.Get("state"), digest("state "+secret)) {
		return "", g.unknown("access.provider-state", from, "", "this sign-in was started in another browser or more than %s ago. Sign in again", textutil.FormatAge(flowTime))
	}
	h.Add("Set-Cookie", gone.String())
	if query.Has("error") {
		return "", g.unknown("access.provider", from, "", "the identity provider rejected the sign-in: %s", errorCode(query.Get("error")))
	}
	_, s, err := g.byProvider(r.Context(), from, "", func() (login, time.Time, error) {
		return g.opts.OIDC.redeem(r.Context(), query.Get("code"), secret, g.origin(r)+callbackPath)
	})
	if err == nil {
		_, err = g.begin(h, r, s)
	}
	to, _ = url.QueryUnescape(to) // or "", which is the first screen
	return onPage(to), err
}

// errorCode returns an error of RFC 6749, section 4.1.2.1 or 5.2, unless it is something else: it gets into events.
func errorCode(code string) string {
	return textutil.Either(textutil.IsValidName(code), code, "no error code")
}

// redeem trades a code for the person whom it stands for, and the end of their ID token.
func (p *Provider) redeem(ctx context.Context, code, secret, callback string) (l login, until time.Time, err error) {
	about, err := p.discovery(ctx)
	if err != nil {
		return l, until, err
	}
	tokens, err := p.exchange(ctx, about.TokenEndpoint, code, secret, callback)
	if err != nil {
		return l, until, err
	}
	idToken, _ := tokens.Extra("id_token").(string)
	token, claims, err := p.claims(ctx, idToken)
	if err != nil {
		return l, until, err
	}
	if !access.EqualHashes(token.Nonce, digest("nonce "+secret)) {
		return l, until, errors.New("the token was issued for a different sign-in attempt (nonce mismatch). Sign in again")
	}
	// In this flow a provider may keep all but the subject out of the ID token (OpenID Connect Core 1.0, section 5.4).
	if about.UserInfoEndpoint != "" && (claims[cmp.Or(p.cfg.UsernameClaim, "email")] == nil || claims[p.cfg.GroupsClaim] == nil && len(p.cfg.GroupRoles) > 0) {
		more := map[string]any{}
		if err := p.ask(ctx, about.UserInfoEndpoint, "Bearer "+tokens.AccessToken, &more); err != nil {
			return l, until, err
		}
		if more["sub"] != token.Subject {
			return l, until, fmt.Errorf("the userinfo endpoint %s returned a different user than the ID token names", about.UserInfoEndpoint)
		}
		// A claim and the statement that it is verified must come from the same source, or the
		// statement may be about another value.
		nameClaim := cmp.Or(p.cfg.UsernameClaim, "email")
		inToken, _ := claims[nameClaim].(string)
		inUserInfo, _ := more[nameClaim].(string)
		for _, statement := range verificationClaims(nameClaim) {
			if inToken == "" {
				delete(claims, statement)
			} else if inToken != inUserInfo {
				delete(more, statement)
			}
		}
		maps.Copy(more, claims)
		claims = more
	}
	l, err = p.login(claims)
	return l, token.Expiry, err
}

// exchange sends an authorization code and its PKCE verifier to the token endpoint (RFC 6749, section 4.1.3).
func (p *Provider) exchange(ctx context.Context, endpoint, code, verifier, callback string) (*oauth2.Token, error) {
	// Without an explicit style, the library would send the single-use code twice after an error.
	style := oauth2.AuthStyleInHeader
	if p.cfg.ClientSecret == "" {
		style = oauth2.AuthStyleInParams
	}
	config := oauth2.Config{
		ClientID:     p.cfg.ClientID,
		ClientSecret: p.cfg.ClientSecret,
		RedirectURL:  callback,
		Endpoint:     oauth2.Endpoint{TokenURL: endpoint, AuthStyle: style},
	}
	tokens, err := config.Exchange(context.WithValue(ctx, oauth2.HTTPClient, p.client), code, oauth2.VerifierOption(verifier))
	// The library's error quotes the response body, which must not reach the event log.
	if refused, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return nil, fmt.Errorf("%s returned %s (%s)", endpoint, refused.Response.Status, errorCode(refused.ErrorCode))
	}
	return tokens, err
}
