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

// Sealer encrypts and decrypts text with the data key that all witnesses share. seal.KeyManager
// implements it. A text can be decrypted only with the same place argument that encrypted it.
type Sealer interface {
	// SealText returns a no-quorum error while this witness has no key.
	SealText(place, plain string) (string, error)
	OpenText(place, text string) (string, error)
}

// session is the encrypted content of a session cookie. It names the token or the identity provider
// account from which it was created. That credential is looked up again for each request.
type session struct {
	StartedAt int64 `json:"began"` // Unix microseconds
	ExpiresAt int64 `json:"until"` // Unix milliseconds

	// TokenID is empty for the session of an identity provider account.
	TokenID string `json:"token,omitempty"`
	// Hash is the hash of the token.
	Hash  string      `json:"hash,omitempty"`
	Login oidcAccount `json:"login,omitzero"`
}

// credentialID returns the key under which sign-outs of the session's token or account are stored.
func (s *session) credentialID() string { return "token " + s.TokenID + " login " + s.Login.Subject }

const (
	// maxCookieBytes limits the value of a cookie. Browsers silently drop longer cookies (RFC 6265,
	// section 6.1).
	maxCookieBytes = 4000
	// signOutQuorumTimeout is how long a sign-out waits for a quorum.
	signOutQuorumTimeout = 3 * time.Second
)

// browserOrigin returns the scheme and the host of this witness as the browser sees them. The
// scheme is https also behind a proxy that terminates TLS, if the advertised URL names that proxy.
func (g *Authenticator) browserOrigin(r *http.Request) string {
	if secured := "https://" + r.Host; r.TLS != nil || strings.TrimSuffix(g.opts.AdvertiseURL, "/") == secured {
		return secured
	}
	return "http://" + r.Host
}

// newExpiredCookie returns an empty cookie that makes the browser delete the stored cookie. To set
// a cookie instead, the caller fills in Value and MaxAge. The cookie's name includes the name of
// the witness cluster, because browsers do not separate cookies by port.
func (g *Authenticator) newExpiredCookie(r *http.Request, namePrefix string) *http.Cookie {
	c := &http.Cookie{
		Name:     namePrefix + "-" + g.opts.Cluster,
		Path:     "/",
		MaxAge:   -1,
		HttpOnly: true,
		SameSite: http.SameSiteStrictMode,
	}
	if strings.HasPrefix(g.browserOrigin(r), "https:") {
		c.Name = "__Host-" + c.Name
		c.Secure = true
	}
	return c
}

const sessionCookie = "quorate-session"

// sealContext returns the context to which the encryption of a session cookie is bound. It includes
// the ID of the witness cluster, which a restore changes. A restore thus ends all sessions, which
// is necessary because a backup lacks the sign-outs that came after it.
func (g *Authenticator) sealContext() string {
	return fmt.Sprint("session ", g.opts.Node.State().ClusterID)
}

// SignIn exchanges a Quorate token or an ID token of the identity provider for a browser session,
// and adds the session cookie to h. The errors are those of [Authenticator.Authenticate].
func (g *Authenticator) SignIn(h http.Header, r *http.Request, token string) (access.Caller, error) {
	_, s, err := g.authenticateBearer(r.Context(), strings.TrimSpace(token), stripPort(r.RemoteAddr))
	if err != nil {
		return access.Caller{}, err
	}
	return g.startSession(h, r, s)
}

// SignInWithBreakGlass combines [Authenticator.UseBreakGlassCode] and [Authenticator.SignIn].
func (g *Authenticator) SignInWithBreakGlass(
	h http.Header, r *http.Request, code, by, reason string,
) (access.Caller, error) {
	// Check first that a cookie can be encrypted, so that the single-use code is not wasted.
	if _, err := g.opts.Sealer.SealText("", ""); err != nil {
		return access.Caller{}, err
	}
	token, _, _, err := g.UseBreakGlassCode(r.Context(), code, by, reason, r.RemoteAddr)
	if err != nil {
		return access.Caller{}, err
	}
	return g.SignIn(h, r, token)
}

// startSession encrypts a session, adds its cookie to h, and returns the session's caller. The
// session ends when its credential expires, or after access.MaxSessionAge if that is earlier.
func (g *Authenticator) startSession(h http.Header, r *http.Request, s session) (caller access.Caller, err error) {
	now := time.Now()
	cookie := g.newExpiredCookie(r, sessionCookie)
	if latest := now.Add(access.MaxSessionAge).UnixMilli(); s.ExpiresAt == 0 || s.ExpiresAt > latest {
		s.ExpiresAt = latest
	}
	s.StartedAt = now.UnixMicro()
	plain, _ := json.Marshal(s) // Encoding numbers and strings cannot fail.
	if cookie.Value, err = g.opts.Sealer.SealText(g.sealContext(), string(plain)); err != nil {
		return caller, err
	}
	if len(cookie.Value) > maxCookieBytes {
		return caller, newError(entry.CodeRefused, "access.session",
			"%s cannot sign in, because the list of SSO groups is too long for a session cookie. Ask an admin to "+
				"create a Quorate user for this login and grant the roles directly to that user",
			s.Login)
	}
	caller, ok := g.resumeSession(cookie.Value, stripPort(r.RemoteAddr))
	if !ok {
		return caller, errSessionEnded
	}
	cookie.MaxAge = int((s.ExpiresAt-now.UnixMilli())/1000) + 1
	h.Add("Set-Cookie", cookie.String())
	return caller, nil
}

var errSessionEnded = newError(entry.CodeUnauthenticated, "access.session", "the session has ended. Sign in again")

// sessionCookieValue returns the value of the request's session cookie, or "".
func (g *Authenticator) sessionCookieValue(r *http.Request) string {
	if c, err := r.Cookie(g.newExpiredCookie(r, sessionCookie).Name); err == nil {
		return c.Value
	}
	return ""
}

// openSession decrypts the session in a cookie. ok is false if the cookie is invalid, or the
// session has expired or was signed out. Only the newest data key is accepted, because a removed
// witness may know an older key.
func (g *Authenticator) openSession(cookie string) (s session, ok bool) {
	if cookie == "" || entry.SealedVersion(cookie) != g.opts.Node.State().DataKeyVersion() {
		return s, false
	}
	plain, err := g.opts.Sealer.OpenText(g.sealContext(), cookie)
	if err != nil || json.Unmarshal([]byte(plain), &s) != nil || time.Now().UnixMilli() >= s.ExpiresAt {
		return s, false
	}
	g.mu.Lock()
	// Read the local sign-outs before the state. A sign-out moves from the local map to the state,
	// so the other order could miss it.
	localSignOuts := g.signedOut[s.credentialID()]
	g.mu.Unlock()
	if localSignOuts.Revokes(s.StartedAt) {
		return s, false
	}
	return s, !g.opts.Node.State().SignedOutSessions(s.credentialID()).Revokes(s.StartedAt)
}

// resumeSession returns the caller of the session in a cookie, and records the login. ok is false
// if the session has ended, or if its token or account is no longer accepted.
func (g *Authenticator) resumeSession(cookie, from string) (caller access.Caller, ok bool) {
	s, ok := g.openSession(cookie)
	if !ok {
		return caller, false
	}
	method := "token"
	if s.TokenID != "" {
		caller, ok = g.lookupTokenOwner(s.TokenID, s.Hash)
	} else {
		caller, ok = g.opts.OIDC.callerForAccount(s.Login, g.opts.Node.State())
		method = "oidc"
	}
	if !ok {
		return access.Caller{}, false
	}
	// A break-glass session that this witness started without a quorum has no principal, so no
	// login is recorded for it.
	if caller.Name != isolatedCallerName {
		g.recordLogin(caller, method, from)
	}
	caller.ExpiresAt = s.ExpiresAt
	caller.SessionHash = fmt.Sprintf("%x", sha256.Sum256([]byte(cookie)))
	return caller, true
}

// SignOut ends the request's session, if it has one, and adds a header to h that deletes the
// cookie. This witness rejects the session once SignOut returns. The other witnesses reject it when
// the sign-out is in the Raft log, which is normally at the same time, or else as soon as there is
// a quorum.
func (g *Authenticator) SignOut(h http.Header, r *http.Request) {
	h.Add("Set-Cookie", g.newExpiredCookie(r, sessionCookie).String())
	s, ok := g.openSession(g.sessionCookieValue(r))
	if !ok {
		return
	}
	// Write to the log before revoking the session locally. If the web UI saw its session end
	// earlier, it could sign in again, and this response would then delete the new cookie.
	signOut := access.SignOut{CredentialID: s.credentialID(), SessionStarts: []int64{s.StartedAt}}
	// The rate limit keeps a client that signs in and out in a loop from filling the log.
	if !g.opts.IsStale() && g.signOutLimiter.Allow(signOut.CredentialID) {
		g.recordSignOut(r.Context(), signOut)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.signedOut[signOut.CredentialID] = signOut.WithSessions(g.signedOut[signOut.CredentialID].SessionStarts...)
}

// recordSignOuts proposes the local sign-outs that the Raft log still lacks, and stops at the first
// failure. It first forgets those that are already in the log or whose sessions have expired.
func (g *Authenticator) recordSignOuts(ctx context.Context) {
	s := g.opts.Node.State()
	g.mu.Lock()
	maps.DeleteFunc(g.signedOut, func(credentialID string, local access.SignOut) bool {
		if local.IsStale(time.Now().UnixMilli()) {
			return true
		}
		recorded := s.SignedOutSessions(credentialID)
		merged := recorded.WithSessions(local.SessionStarts...)
		return slices.Equal(merged.SessionStarts, recorded.SessionStarts)
	})
	pending := slices.Collect(maps.Values(g.signedOut))
	g.mu.Unlock()
	for _, out := range pending {
		if !g.recordSignOut(ctx, out) {
			return
		}
	}
}

// recordSignOut proposes one sign-out, and reports whether it was committed in time.
func (g *Authenticator) recordSignOut(ctx context.Context, out access.SignOut) bool {
	ctx, cancel := context.WithTimeout(ctx, signOutQuorumTimeout)
	defer cancel()
	_, err := g.opts.Node.Propose(ctx, out)
	return err == nil
}
