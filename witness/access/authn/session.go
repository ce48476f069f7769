package authn

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
)

// Sealer seals with the key that all witnesses share, as seal.KeyManager does.
type Sealer interface {
	// SealText returns a no-quorum error while this witness has no key.
	SealText(place, plain string) (string, error)
	OpenText(place, text string) (string, error)
}

// session is what a cookie holds, sealed. It names what it was made from, and that is looked up for each request.
type session struct {
	StartedAt int64 `json:"began"` // Unix microseconds
	ExpiresAt int64 `json:"until"` // Unix milliseconds

	TokenID string `json:"token,omitempty"` // its id
	Hash    string `json:"hash,omitempty"`
	Login   login  `json:"login,omitzero"`
}

func (s *session) of() string { return "token " + s.TokenID + " login " + s.Login.Subject }

const (
	maxCookie   = 4000            // bytes of a value; browsers drop a longer one in silence (RFC 6265, section 6.1)
	signOutWait = 3 * time.Second // for a quorum
)

// origin returns scheme and host of this witness as a browser sees them, through a proxy that ends TLS too.
func (g *Authenticator) origin(r *http.Request) string {
	if secured := "https://" + r.Host; r.TLS != nil || strings.TrimSuffix(g.opts.AdvertiseURL, "/") == secured {
		return secured
	}
	return "http://" + r.Host
}

// cookie returns one that tells the browser to forget it. Cookies know no ports, so the name says whose it is.
func (g *Authenticator) cookie(r *http.Request, what string) *http.Cookie {
	c := &http.Cookie{Name: what + "-" + g.opts.Cluster, Path: "/", MaxAge: -1, HttpOnly: true, SameSite: http.SameSiteStrictMode}
	if strings.HasPrefix(g.origin(r), "https:") {
		c.Name, c.Secure = "__Host-"+c.Name, true
	}
	return c
}

const sessionCookie = "quorate-session"

// place ties a session to this life of the witnesses: a backup does not know who has signed out since.
func (g *Authenticator) place() string { return fmt.Sprint("session ", g.opts.Node.State().ClusterID) }

// SignIn trades a token, ours or the identity provider's, for a session, whose cookie it puts into h. Errors are those of [Gate.Identify].
func (g *Authenticator) SignIn(h http.Header, r *http.Request, token string) (access.Caller, error) {
	_, s, err := g.bearer(r.Context(), strings.TrimSpace(token), host(r.RemoteAddr))
	if err != nil {
		return access.Caller{}, err
	}
	return g.begin(h, r, s)
}

// SignInWithBreakGlass is [Gate.BreakGlass] and [Gate.SignIn] in one.
func (g *Authenticator) SignInWithBreakGlass(h http.Header, r *http.Request, code, by, reason string) (access.Caller, error) {
	if _, err := g.opts.Sealer.SealText("", ""); err != nil { // the code would be spent for nothing
		return access.Caller{}, err
	}
	token, _, _, err := g.UseBreakGlassCode(r.Context(), code, by, reason, r.RemoteAddr)
	if err != nil {
		return access.Caller{}, err
	}
	return g.SignIn(h, r, token)
}

func (g *Authenticator) begin(h http.Header, r *http.Request, s session) (who access.Caller, err error) {
	now, c := time.Now(), g.cookie(r, sessionCookie)
	if most := now.Add(access.MaxSessionAge).UnixMilli(); s.ExpiresAt == 0 || s.ExpiresAt > most {
		s.ExpiresAt = most
	}
	s.StartedAt = now.UnixMicro()
	plain, _ := json.Marshal(s) // numbers and texts
	if c.Value, err = g.opts.Sealer.SealText(g.place(), string(plain)); err != nil {
		return who, err
	}
	if len(c.Value) > maxCookie {
		return who, fail(entry.CodeRefused, "access.session", "cannot sign in %s. The user's list of groups is too long for a session cookie. "+
			"Ask an admin to create a principal for this login and grant the roles to that principal", s.Login)
	}
	who, ok := g.resume(c.Value, host(r.RemoteAddr))
	if !ok {
		return who, errEnded
	}
	c.MaxAge = int((s.ExpiresAt-now.UnixMilli())/1000) + 1
	h.Add("Set-Cookie", c.String())
	return who, nil
}

var errEnded = fail(entry.CodeUnknown, "access.session", "the session has ended. Sign in again")

// shown returns the value of the session's cookie, or "".
func (g *Authenticator) shown(r *http.Request) string {
	if c, err := r.Cookie(g.cookie(r, sessionCookie).Name); err == nil {
		return c.Value
	}
	return ""
}

// open returns the session in a cookie, unless its time is over or it was signed out. It takes only the newest key: an older
// one may be known to a witness that was removed.
func (g *Authenticator) open(cookie string) (s session, ok bool) {
	if cookie == "" || entry.SealedVersion(cookie) != g.opts.Node.State().DataKeyVersion() {
		return s, false
	}
	plain, err := g.opts.Sealer.OpenText(g.place(), cookie)
	if err != nil || json.Unmarshal([]byte(plain), &s) != nil || time.Now().UnixMilli() >= s.ExpiresAt {
		return s, false
	}
	g.mu.Lock()
	here := g.signedOut[s.of()] // before the state is read: it moves from here to there
	g.mu.Unlock()
	return s, !here.Revokes(s.StartedAt) && !g.opts.Node.State().SignedOutSessions(s.of()).Revokes(s.StartedAt)
}

// resume returns whose session a cookie is, as long as it lasts.
func (g *Authenticator) resume(cookie, from string) (who access.Caller, ok bool) {
	s, ok := g.open(cookie)
	if !ok {
		return who, false
	}
	how := "token"
	if s.TokenID != "" {
		who, ok = g.owner(s.TokenID, s.Hash)
	} else {
		who, ok = g.opts.OIDC.who(s.Login, g.opts.Node.State())
		how = "oidc"
	}
	if !ok {
		return access.Caller{}, false
	}
	if who.Name != isolatedName {
		g.seen(who, how, from)
	}
	who.ExpiresAt, who.SessionHash = s.ExpiresAt, fmt.Sprintf("%x", sha256.Sum256([]byte(cookie)))
	return who, true
}

// SignOut ends the session of a request, if it has one, and clears its cookie in h. That holds here when it returns, and on the
// other witnesses when the log has it: by then too, or as soon as there is a quorum.
func (g *Authenticator) SignOut(h http.Header, r *http.Request) {
	h.Add("Set-Cookie", g.cookie(r, sessionCookie).String())
	s, ok := g.open(g.shown(r))
	if !ok {
		return
	}
	// The log first: a page that saw its session end sooner could sign in again, and lose the new cookie to this answer.
	out := access.SignOut{CredentialID: s.of(), SessionStarts: []int64{s.StartedAt}}
	if !g.opts.IsStale() && g.signOuts.Allow(out.CredentialID) { // who goes in and out in a loop must not fill the log
		g.recordSignOut(r.Context(), out)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.signedOut[out.CredentialID] = out.WithSessions(g.signedOut[out.CredentialID].SessionStarts...)
}

// recordSignOuts tells the log of those that it lacks.
func (g *Authenticator) recordSignOuts(ctx context.Context) {
	s := g.opts.Node.State()
	g.mu.Lock()
	maps.DeleteFunc(g.signedOut, func(of string, o access.SignOut) bool {
		return o.IsStale(time.Now().UnixMilli()) || slices.Equal(s.SignedOutSessions(of).WithSessions(o.SessionStarts...).SessionStarts, s.SignedOutSessions(of).SessionStarts)
	})
	owed := slices.Collect(maps.Values(g.signedOut))
	g.mu.Unlock()
	for _, out := range owed {
		if !g.recordSignOut(ctx, out) {
			return
		}
	}
}

func (g *Authenticator) recordSignOut(ctx context.Context, out access.SignOut) bool {
	ctx, cancel := context.WithTimeout(ctx, signOutWait)
	defer cancel()
	_, err := g.opts.Node.Propose(ctx, out)
	return err == nil
}
