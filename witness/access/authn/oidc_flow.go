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

// A browser signs in with the authorization code flow (OpenID Connect Core 1.0, section 3.1) and
// PKCE (RFC 7636). The witness stores nothing about a sign-in that is in progress. A random secret
// is kept in a cookie, and the state, the nonce and the code challenge are hashes of that secret.

const (
	callbackPath = "/v1/session/callback"
	flowCookie   = "quorate-sign-in"
	// flowTimeout is the time that a user has to sign in at the provider.
	flowTimeout = 10 * time.Minute
	// maxFragmentBytes limits the web UI fragment that is opened after the sign-in.
	maxFragmentBytes = 500
)

// IssuerHost returns the host of the identity provider, or "" without one. The API reports the host
// as a sign-in method, and refuses SSO requests if it is empty.
func (g *Authenticator) IssuerHost() string {
	if g.opts.OIDC == nil {
		return ""
	}
	_, rest, _ := strings.Cut(g.opts.OIDC.cfg.Issuer, "://")
	name, _, _ := strings.Cut(rest, "/")
	return name
}

// hashBase64 returns the SHA-256 hash of text in unpadded base64url, the format of a PKCE code
// challenge.
func hashBase64(text string) string {
	sum := sha256.Sum256([]byte(text))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// webUILocation returns the redirect location for a web UI fragment such as #/clusters/shop. It
// returns "/" for any other input, so that a redirect can never leave the web UI.
func webUILocation(fragment string) string {
	isUnsafe := func(c rune) bool { return c <= ' ' || c > '~' }
	isFragment := strings.HasPrefix(fragment, "#/") && len(fragment) <= maxFragmentBytes
	if !isFragment || strings.ContainsFunc(fragment, isUnsafe) {
		return "/"
	}
	return "/" + fragment
}

// StartOIDCSignIn returns the identity provider's URL to which the browser must be redirected, and
// adds the cookie for this sign-in to h. The query parameter "to" is the web UI fragment to open
// after the sign-in. An identity provider must be configured.
func (g *Authenticator) StartOIDCSignIn(h http.Header, r *http.Request) (location string, err error) {
	provider := g.opts.OIDC
	metadata, err := provider.loadMetadata(r.Context())
	authURL, _ := url.Parse(metadata.AuthorizationEndpoint)
	if err == nil && (authURL == nil || authURL.Host == "") {
		err = errors.New("the provider's OIDC discovery document has no authorization_endpoint")
	}
	if err != nil {
		return "", g.rejectUnauthenticated("access.provider-down", stripPort(r.RemoteAddr), "",
			"cannot start the sign-in at the identity provider. Reason: %s", err)
	}
	secret := rand.Text() + rand.Text()
	fragment := webUILocation(r.URL.Query().Get("to"))[1:]
	cookie := g.newExpiredCookie(r, flowCookie)
	cookie.Value = secret + "." + url.QueryEscape(fragment)
	cookie.MaxAge = int(flowTimeout.Seconds())
	cookie.SameSite = http.SameSiteLaxMode // The redirect to the callback comes from another site.
	h.Add("Set-Cookie", cookie.String())

	// Some providers refuse a scope that they do not know.
	isUnsupported := func(scope string) bool { return !slices.Contains(metadata.Scopes, scope) }
	scopes := slices.DeleteFunc([]string{"email", "profile", provider.cfg.GroupsClaim}, isUnsupported)
	query := authURL.Query()
	maps.Copy(query, url.Values{
		"response_type":         {"code"},
		"client_id":             {provider.cfg.ClientID},
		"redirect_uri":          {g.browserOrigin(r) + callbackPath},
		"scope":                 {strings.Join(append(scopes, "openid"), " ")},
		"state":                 {hashBase64("state " + secret)},
		"nonce":                 {hashBase64("nonce " + secret)},
		"code_challenge":        {hashBase64(secret)},
		"code_challenge_method": {"S256"},
	})
	authURL.RawQuery = query.Encode()
	return authURL.String(), nil
}

// FinishOIDCSignIn handles the provider's redirect to the callback. It checks that this browser
// started the sign-in, redeems the authorization code, and adds the session cookie to h. It returns
// the web UI location to open. The errors are those of [Authenticator.Authenticate].
func (g *Authenticator) FinishOIDCSignIn(h http.Header, r *http.Request) (location string, err error) {
	from := stripPort(r.RemoteAddr)
	query := r.URL.Query()
	expiredCookie := g.newExpiredCookie(r, flowCookie)
	var secret, fragment string
	if cookie, err := r.Cookie(expiredCookie.Name); err == nil {
		secret, fragment, _ = strings.Cut(cookie.Value, ".")
	}
	if secret == "" || !access.EqualHashes(query.Get("state"), hashBase64("state "+secret)) {
		return "", g.rejectUnauthenticated("access.provider-state", from, "",
			"this sign-in was started in another browser or more than %s ago. Sign in again",
			textutil.FormatAge(flowTimeout))
	}
	h.Add("Set-Cookie", expiredCookie.String())
	if query.Has("error") {
		return "", g.rejectUnauthenticated("access.provider", from, "",
			"the identity provider rejected the sign-in: %s", sanitizeErrorCode(query.Get("error")))
	}
	_, newSession, err := g.authenticateWithProvider(r.Context(), from, "", func() (oidcAccount, time.Time, error) {
		return g.opts.OIDC.redeemCode(r.Context(), query.Get("code"), secret, g.browserOrigin(r)+callbackPath)
	})
	if err == nil {
		_, err = g.startSession(h, r, newSession)
	}
	fragment, _ = url.QueryUnescape(fragment) // An error yields "", which opens the start page.
	return webUILocation(fragment), err
}

// sanitizeErrorCode returns code if it looks like an error code of RFC 6749, section 4.1.2.1 or
// 5.2, and a placeholder otherwise. The result appears in events, so it must not be arbitrary text.
func sanitizeErrorCode(code string) string {
	if !textutil.IsValidName(code) {
		return "no error code"
	}
	return code
}

// redeemCode exchanges an authorization code for an ID token. It returns the account that the token
// describes, and the token's expiry time. secret is the value from the sign-in cookie, which serves
// as the PKCE verifier and determines the expected nonce.
func (p *Provider) redeemCode(
	ctx context.Context, code, secret, callback string,
) (account oidcAccount, expiresAt time.Time, err error) {
	metadata, err := p.loadMetadata(ctx)
	if err != nil {
		return account, expiresAt, err
	}
	tokens, err := p.exchangeCode(ctx, metadata.TokenEndpoint, code, secret, callback)
	if err != nil {
		return account, expiresAt, err
	}
	idToken, _ := tokens.Extra("id_token").(string)
	token, claims, err := p.parseVerifiedClaims(ctx, idToken)
	if err != nil {
		return account, expiresAt, err
	}
	if !access.EqualHashes(token.Nonce, hashBase64("nonce "+secret)) {
		return account, expiresAt, errors.New("the token was issued for a different sign-in attempt (nonce " +
			"mismatch). Sign in again")
	}
	// In this flow, a provider may omit all claims about the user except the subject from the ID
	// token (OpenID Connect Core 1.0, section 5.4).
	nameClaim := cmp.Or(p.cfg.UsernameClaim, "email")
	lacksName := claims[nameClaim] == nil
	lacksGroups := claims[p.cfg.GroupsClaim] == nil && len(p.cfg.GroupRoles) > 0
	if metadata.UserInfoEndpoint != "" && (lacksName || lacksGroups) {
		userInfo := map[string]any{}
		if err := p.getJSON(ctx, metadata.UserInfoEndpoint, "Bearer "+tokens.AccessToken, &userInfo); err != nil {
			return account, expiresAt, err
		}
		if userInfo["sub"] != token.Subject {
			return account, expiresAt, fmt.Errorf(
				"the userinfo endpoint %s returned a user that does not match the user in the ID "+
					"token", metadata.UserInfoEndpoint,
			)
		}
		claims = mergeUserInfo(claims, userInfo, nameClaim)
	}
	account, err = p.accountFromClaims(claims)
	return account, token.Expiry, err
}

// mergeUserInfo combines the claims of an ID token with those from the userinfo endpoint. The ID
// token takes precedence. Both maps are modified.
//
// The name claim and the statement that it is verified must come from the same source, unless both
// sources have the same name. Otherwise the statement could be about another name.
func mergeUserInfo(tokenClaims, userInfo map[string]any, nameClaim string) map[string]any {
	nameInToken, _ := tokenClaims[nameClaim].(string)
	nameInUserInfo, _ := userInfo[nameClaim].(string)
	for _, statement := range verificationClaims(nameClaim) {
		if nameInToken == "" {
			delete(tokenClaims, statement)
		} else if nameInToken != nameInUserInfo {
			delete(userInfo, statement)
		}
	}
	maps.Copy(userInfo, tokenClaims)
	return userInfo
}

// exchangeCode sends an authorization code and its PKCE verifier to the token endpoint (RFC 6749,
// section 4.1.3).
func (p *Provider) exchangeCode(ctx context.Context, endpoint, code, verifier, callback string) (*oauth2.Token, error) {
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
	tokens, err := config.Exchange(context.WithValue(ctx, oauth2.HTTPClient, p.client), code,
		oauth2.VerifierOption(verifier))
	// The library's error quotes the response body, which must not reach the event log.
	if refused, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return nil, fmt.Errorf("%s returned %s (%s)",
			endpoint, refused.Response.Status, sanitizeErrorCode(refused.ErrorCode))
	}
	return tokens, err
}
