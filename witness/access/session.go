package access

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// MaxSessionAge is the maximum lifetime of a browser session.
const MaxSessionAge = 12 * time.Hour

// maxSignedOutSessions is how many signed-out sessions are stored individually for one token or
// login.
const maxSignedOutSessions = 32

// These are the methods by which a caller of the HTTP API can authenticate.
const (
	AuthCertificate = "certificate"
	AuthToken       = "token"
	AuthProvider    = "provider"
	AuthBreakGlass  = "break-glass"
)

// SignOut revokes browser sessions that were created from one token or login. The log stores only
// revoked sessions. An active session is stored entirely in its cookie, so that users can sign in
// without a quorum.
type SignOut struct {
	// CredentialID identifies the token or the login.
	CredentialID string `json:"of"`
	// SessionStarts identifies the sessions by their start times, in Unix microseconds and in
	// ascending order.
	SessionStarts []int64 `json:"began"`
}

// CommandName implements [entry.Command].
func (SignOut) CommandName() string { return "sign-out" }

// Revokes reports whether the session that started at startedAt (Unix microseconds) is signed out.
// Once the list is full, all sessions older than its first element count as signed out too, so that
// dropping an element never revives a session.
func (o SignOut) Revokes(startedAt int64) bool {
	if slices.Contains(o.SessionStarts, startedAt) {
		return true
	}
	return len(o.SessionStarts) >= maxSignedOutSessions && startedAt < o.SessionStarts[0]
}

// WithSessions returns a copy that also revokes the sessions with the given start times. The copy
// lists only the latest maxSignedOutSessions sessions.
func (o SignOut) WithSessions(startedAt ...int64) SignOut {
	all := slices.Concat(o.SessionStarts, startedAt)
	slices.Sort(all)
	all = slices.Compact(all)
	return SignOut{o.CredentialID, all[max(0, len(all)-maxSignedOutSessions):]}
}

// IsStale reports whether the record can be deleted, because all its sessions expired long ago,
// even by a slow clock. wall is the current time in Unix milliseconds.
func (o SignOut) IsStale(wall int64) bool {
	if len(o.SessionStarts) == 0 {
		return true
	}
	lastStartMS := o.SessionStarts[len(o.SessionStarts)-1] / 1000
	return lastStartMS < wall-2*MaxSessionAge.Milliseconds()
}

// SignedOutSessions returns the revoked sessions of a token or login.
func (s *Directory) SignedOutSessions(credentialID string) SignOut {
	o, _ := s.signedOut.Get(credentialID)
	return SignOut{credentialID, o.SessionStarts}
}

// signOut stores revoked sessions, and deletes the records that are no longer needed. It emits no
// event, because any user with read access could otherwise push all other events out of the
// history.
func (tx Tx) signOut(c SignOut) *entry.Error {
	if c.CredentialID == "" || len(c.CredentialID) > maxTextBytes || len(c.SessionStarts) > maxSignedOutSessions {
		return entry.Errorf(entry.CodeInvalid, "cannot sign out because of an internal error. Your session may "+
			"still be valid. Please report this bug. Cause: invalid credential ID or too many sessions")
	}
	merged := tx.State.SignedOutSessions(c.CredentialID).WithSessions(c.SessionStarts...)
	all := tx.State.signedOut.Set(c.CredentialID, merged)
	tx.State.signedOut = all
	for credentialID, o := range all.All() {
		if o.IsStale(tx.State.Wall) {
			tx.State.signedOut = tx.State.signedOut.Delete(credentialID)
		}
	}
	return nil
}
