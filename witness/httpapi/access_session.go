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

// SessionManager signs browsers in and out, by cookies that it puts into h and that [Access.Authenticate] knows. Errors are *entry.Error.
type SessionManager interface {
	SignIn(h http.Header, r *http.Request, token string) (access.Caller, error)
	SignInWithBreakGlass(h http.Header, r *http.Request, code, by, reason string) (access.Caller, error)
	SignOut(h http.Header, r *http.Request)
	// IssuerHost names the identity provider; "" = there is none.
	IssuerHost() string
	// StartOIDCSignIn and FinishOIDCSignIn are the two halves of a sign-in by it, if there is one; each returns where the browser goes next.
	StartOIDCSignIn(h http.Header, r *http.Request) (location string, err error)
	FinishOIDCSignIn(h http.Header, r *http.Request) (location string, err error)
}

// HeaderCSRF carries the token against forgery: see [API.admitBrowser].
const HeaderCSRF = "Quorate-CSRF"

func (a *API) session(ctx context.Context, _ *struct{}) (adminapi.SessionBody, error) {
	c := callerOf(ctx)
	who := c.who
	unsure := who.AuthDisabled && a.opts.CheckReplayed != nil && a.opts.CheckReplayed(ctx) != nil
	s := a.b.State()
	if unsure || a.tooEarly(ctx, s) || who.Name == access.AnonymousName { // that is for the programs of open clusters
		who = access.Caller{}
	}
	clusters := make([]string, len(s.Config.Clusters))
	for i := range clusters {
		clusters[i] = s.Config.Clusters[i].Name
	}
	out := adminapi.SessionBody{Meta: a.meta(s), AccessControlDisabled: who.AuthDisabled, Name: who.Name, Kind: who.Kind, AuthMethod: who.AuthMethod, Until: apiconv.Time(who.ExpiresAt), CSRF: a.csrf(c.who), Permissions: s.EffectivePermissions(who, clusters)}
	if a.opts.Sessions != nil && !who.AuthDisabled {
		out.AuthMethods = api.AuthMethods{Token: true, BreakGlass: len(s.BreakGlassCodes()) > 0, Certificate: c.request.TLS != nil, Provider: a.opts.Sessions.IssuerHost()}
	}
	return out, nil
}

func (a *API) signIn(ctx context.Context, in *body[api.SignInRequest]) (_ adminapi.SessionBody, err error) {
	c, o := callerOf(ctx), in.Body
	switch by, reason := strings.TrimSpace(o.By), strings.TrimSpace(o.Reason); {
	case o.Token != "" && o.Code == "":
		c.who, err = a.opts.Sessions.SignIn(c.header, c.request, o.Token)
	case o.Token == "" && o.Code != "" && by != "" && reason != "":
		c.who, err = a.opts.Sessions.SignInWithBreakGlass(c.header, c.request, o.Code, by, reason)
	default:
		err = errorf(entry.CodeInvalid, "signing in requires either `token` or a break-glass `code`. "+
			"A code also requires the fields `by` (your name) and `reason`. "+
			"With a client certificate, no sign-in is needed")
	}
	if err != nil {
		return adminapi.SessionBody{}, err
	}
	return a.session(ctx, nil)
}

// signOut answers with who the browser is without its cookie.
func (a *API) signOut(ctx context.Context, _ *struct{}) (adminapi.SessionBody, error) {
	c := callerOf(ctx)
	a.opts.Sessions.SignOut(c.header, c.request)
	c.who, _ = a.opts.Authenticator.Authenticate(c.request) // or a stranger
	return a.session(ctx, nil)
}

// navigate serves a half of the sign-in by the identity provider. The page is told only the rule of a failure: a sentence
// from its address could be anybody's.
func (a *API) navigate(half func(SessionManager, http.Header, *http.Request) (string, error)) handler {
	return plain(func(w http.ResponseWriter, r *http.Request) {
		if a.opts.Sessions == nil || a.opts.Sessions.IssuerHost() == "" {
			a.refuse(w, r, errorf(entry.CodeNotFound, "this witness has no identity provider. To configure SSO, see docs/guides/access-control.md"))
			return
		}
		location, err := half(a.opts.Sessions, w.Header(), r)
		if err != nil {
			location = "/#/?failed=" + a.fail(err, "").Rule
		}
		w.Header().Set("Location", location)
		w.Header().Set("Referrer-Policy", "no-referrer")
		w.WriteHeader(http.StatusSeeOther)
	})
}

// csrf returns somebody's token against forgery. That of a certificate holds at this witness until it ends; the others hold at
// each, for a balancer may stand before them.
func (a *API) csrf(who access.Caller) string {
	secret := a.secret
	switch {
	case who.SessionHash != "":
		return who.SessionHash
	case who.AuthMethod == "": // whoever reaches a witness is given this one
		secret = fmt.Sprint(a.b.State().ClusterID)
	}
	return fmt.Sprintf("%x", sha256.Sum256([]byte(who.Name+" "+secret)))
}

// admitBrowser refuses what another page may have made a browser send: with its cookie, its certificate, or just from its
// place in the network. A browser names its origin in all but a GET (Fetch Standard, section 3.2), and never adds a token by itself.
func (a *API) admitBrowser(c *caller, r *http.Request) error {
	if c.who.SessionHash == "" && r.Header.Get("Origin") == "" && r.Header.Get("Sec-Fetch-Site") == "" || r.Header.Get("Authorization") != "" {
		return nil
	}
	if c.who.AuthMethod == access.AuthCertificate { // a page keeps its connection for days
		if c.who.ExpiresAt = r.TLS.VerifiedChains[0][0].NotAfter.UnixMilli(); time.Now().UnixMilli() >= c.who.ExpiresAt {
			c.who = access.Caller{}
			c.header.Set("Connection", "close")
			return errorf(entry.CodeUnknown, "the client certificate has expired. Install a new certificate in the browser")
		}
	}
	switch {
	case r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions:
	case (c.who.AuthDisabled || c.who.Name == access.AnonymousName) && !c.op.open && !a.ownName(r.Host):
		return a.forbid(c, access.Decision{Rule: "http.host", Reason: "the request was rejected, because the browser is not signed in and used an unknown host name. " +
			"Open the web UI with the address of the witness, or set `http.advertise` to a URL with that host name"})
	case !access.EqualHashes(r.Header.Get(HeaderCSRF), a.csrf(c.who)):
		return a.forbid(c, access.Decision{Rule: "http.csrf", Reason: "the request was rejected, because it has no valid CSRF token (from GET /v1/session). Reload the page"})
	}
	return nil
}

// ownName says whether a Host is one that no stranger can point at this witness. With another one a page of theirs
// would be of the same origin, and could fetch the token against forgery (DNS rebinding).
func (a *API) ownName(host string) bool {
	name := (&url.URL{Host: host}).Hostname()
	_, noAddress := netip.ParseAddr(name)
	own, err := url.Parse(a.opts.AdvertiseURL)
	return noAddress == nil || name == "localhost" || err == nil && name != "" && strings.EqualFold(name, own.Hostname())
}

// lapsed says whether the caller came with a session or a certificate that is no longer valid, or is somebody else's by now.
func (a *API) lapsed(c *caller) bool {
	if c.who.SessionHash == "" && c.who.AuthMethod != access.AuthCertificate {
		return false
	}
	now, _ := a.opts.Authenticator.Authenticate(c.request)
	return now.SessionHash != c.who.SessionHash || now.Name != c.who.Name
}
