package access

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// MaxSessionAge is how long the session of a browser lasts at most.
const MaxSessionAge = 12 * time.Hour

// maxSignedOut is how many ended sessions of one token or login are told apart.
const maxSignedOut = 32

// The ways in which somebody is known at the HTTP API.
const (
	AuthCertificate = "certificate"
	AuthToken       = "token"
	AuthProvider    = "provider"
	AuthBreakGlass  = "break-glass"
)

// SignOut ends sessions that were made from one token or login. The log knows of no others: a session is all in its cookie,
// so that one can begin without a quorum.
type SignOut struct {
	CredentialID  string  `json:"of"`    // the token or login
	SessionStarts []int64 `json:"began"` // Unix microseconds, by which its sessions are told apart; in rising order
}

func (SignOut) CommandName() string { return "sign-out" }

// Revokes says whether a session is over. Once the list is full, all are that are older than it: none ever comes back.
func (o SignOut) Revokes(began int64) bool {
	return slices.Contains(o.SessionStarts, began) || len(o.SessionStarts) >= maxSignedOut && began < o.SessionStarts[0]
}

// WithSessions returns a copy that ends more sessions.
func (o SignOut) WithSessions(began ...int64) SignOut {
	all := slices.Concat(o.SessionStarts, began)
	slices.Sort(all)
	all = slices.Compact(all)
	return SignOut{o.CredentialID, all[max(0, len(all)-maxSignedOut):]}
}

// IsStale says whether all its sessions are long over anyway, also by a clock that is slow. wall is in Unix milliseconds.
func (o SignOut) IsStale(wall int64) bool {
	return len(o.SessionStarts) == 0 || o.SessionStarts[len(o.SessionStarts)-1]/1000 < wall-2*MaxSessionAge.Milliseconds()
}

// SignedOutSessions returns the ended sessions of a token or login.
func (s *Directory) SignedOutSessions(of string) SignOut {
	o, _ := s.signedOut.Get(of)
	return SignOut{of, o.SessionStarts}
}

// signOut makes no event: anybody who may read could push out all others.
func (tx Tx) signOut(c SignOut) *entry.Error {
	if c.CredentialID == "" || len(c.CredentialID) > maxAccessText || len(c.SessionStarts) > maxSignedOut {
		return entry.Errorf(entry.CodeInvalid, "the list of sessions to sign out is invalid")
	}
	all := tx.State.signedOut.Set(c.CredentialID, tx.State.SignedOutSessions(c.CredentialID).WithSessions(c.SessionStarts...))
	tx.State.signedOut = all
	for of, o := range all.All() {
		if o.IsStale(tx.State.Wall) {
			tx.State.signedOut = tx.State.signedOut.Delete(of)
		}
	}
	return nil
}
