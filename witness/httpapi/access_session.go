package httpapi

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/entry"
)

// SessionManager signs browsers in and out. Its methods set cookies in the response header h, which
// [Authenticator.Authenticate] recognizes later. All errors are of type *entry.Error.
type SessionManager interface {
	// SignIn exchanges a token for a session cookie.
	SignIn(h http.Header, r *http.Request, token string) (access.Caller, error)
	// SignInWithBreakGlass exchanges a single-use emergency code for a session cookie.
	SignInWithBreakGlass(h http.Header, r *http.Request, code, by, reason string) (access.Caller, error)
	// SignOut ends the session of the request.
	SignOut(h http.Header, r *http.Request)
	// IssuerHost returns the host name of the identity provider, or "" if there is none.
	IssuerHost() string
	// StartOIDCSignIn and FinishOIDCSignIn are the two steps of a sign-in through the identity
	// provider. Each returns the URL to which the browser is redirected.
	StartOIDCSignIn(h http.Header, r *http.Request) (location string, err error)
	FinishOIDCSignIn(h http.Header, r *http.Request) (location string, err error)
}

// HeaderCSRF is the request header in which a browser sends its token against cross-site request
// forgery (CSRF). GET /v1/session returns the token.
const HeaderCSRF = "Quorate-CSRF"

// getSession tells the web UI who the caller is, which permissions the caller has, and which
// sign-in methods are available. A caller whose access cannot be trusted yet, because the Raft log
// is still being replayed, is reported as not signed in.
func (a *API) getSession(ctx context.Context, _ *struct{}) (adminapi.SessionBody, error) {
	c := callerOf(ctx)
	who := c.identity
	isReplaying := who.AuthDisabled && a.opts.CheckReplayed != nil && a.opts.CheckReplayed(ctx) != nil
	s := a.backend.State()
	// The anonymous principal is only for the programs of clusters that do not require
	// authentication.
	if isReplaying || a.wasAdmittedTooEarly(ctx, s) || who.Name == access.AnonymousName {
		who = access.Caller{}
	}
	clusters := make([]string, len(s.Config.Clusters))
	for i := range clusters {
		clusters[i] = s.Config.Clusters[i].Name
	}
	out := adminapi.SessionBody{
		Meta:                  a.metaOf(s),
		AccessControlDisabled: who.AuthDisabled,
		Name:                  who.Name,
		Kind:                  who.Kind,
		AuthMethod:            who.AuthMethod,
		Until:                 apiconv.Time(who.ExpiresAt),
		CSRF:                  a.csrfToken(c.identity),
		Permissions:           s.EffectivePermissions(who, clusters),
	}
	if a.opts.Sessions != nil && !who.AuthDisabled {
		out.AuthMethods = api.AuthMethods{
			Token:       true,
			BreakGlass:  len(s.BreakGlassCodes()) > 0,
			Certificate: c.request.TLS != nil,
			Provider:    a.opts.Sessions.IssuerHost(),
		}
	}
	return out, nil
}

// signIn exchanges either a token or a break-glass (emergency) code for a session cookie, and
// returns the new session.
func (a *API) signIn(ctx context.Context, in *body[api.SignInRequest]) (_ adminapi.SessionBody, err error) {
	c, req := callerOf(ctx), in.Body
	by := strings.TrimSpace(req.By)
	reason := strings.TrimSpace(req.Reason)
	hasCompleteCode := req.Code != "" && by != "" && reason != ""
	switch {
	case req.Token != "" && req.Code == "":
		c.identity, err = a.opts.Sessions.SignIn(c.responseHeader, c.request, req.Token)
	case req.Token == "" && hasCompleteCode:
		c.identity, err = a.opts.Sessions.SignInWithBreakGlass(c.responseHeader, c.request, req.Code, by, reason)
	default:
		err = errorf(entry.CodeInvalid, "signing in requires either `token` or a break-glass `code`. "+
			"A code also requires the fields `by` (your name) and `reason`. "+
			"With a client certificate, no sign-in is needed")
	}
	if err != nil {
		return adminapi.SessionBody{}, err
	}
	return a.getSession(ctx, nil)
}

// signOut ends the browser's session, and returns the identity that the browser has without it.
func (a *API) signOut(ctx context.Context, _ *struct{}) (adminapi.SessionBody, error) {
	c := callerOf(ctx)
	a.opts.Sessions.SignOut(c.responseHeader, c.request)
	// After an error, the caller is simply unauthenticated.
	c.identity, _ = a.opts.Authenticator.Authenticate(c.request)
	return a.getSession(ctx, nil)
}

// newOIDCRedirectHandler serves one step of the sign-in through the identity provider, and
// redirects the browser. After a failure, the URL carries only the ID of the rule and no message,
// because anyone could craft a URL that makes the web UI show a text.
func (a *API) newOIDCRedirectHandler(
	step func(SessionManager, http.Header, *http.Request) (string, error),
) registerFunc {
	return servePlain(func(w http.ResponseWriter, r *http.Request) {
		if a.opts.Sessions == nil || a.opts.Sessions.IssuerHost() == "" {
			a.writeError(w, r, errorf(entry.CodeNotFound,
				"this witness has no identity provider. To configure SSO, see docs/guides/access-control.md"))
			return
		}
		location, err := step(a.opts.Sessions, w.Header(), r)
		if err != nil {
			location = "/#/?failed=" + a.toAPIError(err, "").Rule
		}
		w.Header().Set("Location", location)
		w.Header().Set("Referrer-Policy", "no-referrer")
		w.WriteHeader(http.StatusSeeOther)
	})
}

// csrfToken returns the CSRF token of a caller. The tokens of sessions and of unauthenticated
// callers are valid on every witness, because a load balancer may distribute the requests. The
// token for a client certificate is valid only on this witness, until its process exits.
func (a *API) csrfToken(who access.Caller) string {
	secret := a.csrfSecret
	switch {
	case who.SessionHash != "":
		return who.SessionHash
	case who.AuthMethod == "": // Any client that can reach a witness gets this token.
		secret = fmt.Sprint(a.backend.State().ClusterID)
	}
	return fmt.Sprintf("%x", sha256.Sum256([]byte(who.Name+" "+secret)))
}

// admitBrowser refuses a request that a foreign page may have made a browser send. Such a request
// could use the browser's cookie, its client certificate, or just its place in the network.
//
// A browser names its origin in every request except a GET (Fetch Standard, section 3.2), and it
// never adds an Authorization header or a CSRF token automatically.
func (a *API) admitBrowser(c *caller, r *http.Request) error {
	hasBrowserHeaders := r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != ""
	isFromBrowser := c.identity.SessionHash != "" || hasBrowserHeaders
	if !isFromBrowser || r.Header.Get("Authorization") != "" {
		return nil
	}
	if c.identity.AuthMethod == access.AuthCertificate {
		// A page can keep its connection for days, so the certificate may have expired since the
		// handshake.
		c.identity.ExpiresAt = r.TLS.VerifiedChains[0][0].NotAfter.UnixMilli()
		if time.Now().UnixMilli() >= c.identity.ExpiresAt {
			c.identity = access.Caller{}
			c.responseHeader.Set("Connection", "close")
			return errorf(entry.CodeUnauthenticated,
				"the client certificate has expired. Install a new certificate in the browser")
		}
	}
	if r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions {
		return nil
	}
	isAnonymous := c.identity.AuthDisabled || c.identity.Name == access.AnonymousName
	if isAnonymous && !c.op.public && !a.isTrustedHostName(r.Host) {
		return a.denyAccess(c, access.Decision{
			Rule: "http.host",
			Reason: "the request was rejected, because this witness does not recognize the host name in the URL. " +
				"Open the web UI with the address of the witness, or set `http.advertise` to the URL that you used",
		})
	}
	if !access.EqualHashes(r.Header.Get(HeaderCSRF), a.csrfToken(c.identity)) {
		return a.denyAccess(c, access.Decision{
			Rule: "http.csrf",
			Reason: "the request was rejected, because it has no valid CSRF token (from GET /v1/session). " +
				"Reload the page",
		})
	}
	return nil
}

// isTrustedHostName reports whether a Host header is an IP address, localhost or the advertised
// name of this witness. An attacker could point any other name at this witness (DNS rebinding). The
// attacker's page would then have the same origin, and could fetch the CSRF token.
func (a *API) isTrustedHostName(host string) bool {
	name := (&url.URL{Host: host}).Hostname()
	if _, err := netip.ParseAddr(name); err == nil || name == "localhost" {
		return true
	}
	advertised, err := url.Parse(a.opts.AdvertiseURL)
	return err == nil && name != "" && strings.EqualFold(name, advertised.Hostname())
}

// hasCredentialLapsed authenticates the request again. It reports whether the caller's session or
// certificate is no longer valid, or now belongs to another principal. It returns false for other
// credentials. This keeps a long-running request, such as a stream, from outliving its credential.
func (a *API) hasCredentialLapsed(c *caller) bool {
	if c.identity.SessionHash == "" && c.identity.AuthMethod != access.AuthCertificate {
		return false
	}
	now, _ := a.opts.Authenticator.Authenticate(c.request)
	return now.SessionHash != c.identity.SessionHash || now.Name != c.identity.Name
}
