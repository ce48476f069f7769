package access

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// SessionLife is how long the session of a browser lasts at most.
const SessionLife = 12 * time.Hour

// maxSignedOut is how many ended sessions of one token or login are told apart.
const maxSignedOut = 32

// The ways in which somebody is known at the HTTP API.
const (
	ByCertificate = "certificate"
	ByToken       = "token"
	ByProvider    = "provider"
	ByBreakGlass  = "break-glass"
)

// SignOut ends sessions that were made from one token or login. The log knows of no others: a session is all in its cookie,
// so that one can begin without a quorum.
type SignOut struct {
	Of    string  `json:"of"`    // the token or login
	Began []int64 `json:"began"` // Unix microseconds, by which its sessions are told apart; in rising order
}

func (SignOut) CommandName() string { return "sign-out" }

// Ends says whether a session is over. Once the list is full, all are that are older than it: none ever comes back.
func (o SignOut) Ends(began int64) bool {
	return slices.Contains(o.Began, began) || len(o.Began) >= maxSignedOut && began < o.Began[0]
}

// With returns a copy that ends more sessions.
func (o SignOut) With(began ...int64) SignOut {
	all := slices.Concat(o.Began, began)
	slices.Sort(all)
	all = slices.Compact(all)
	return SignOut{o.Of, all[max(0, len(all)-maxSignedOut):]}
}

// Stale says whether all its sessions are long over anyway, also by a clock that is slow. wall is in Unix milliseconds.
func (o SignOut) Stale(wall int64) bool {
	return len(o.Began) == 0 || o.Began[len(o.Began)-1]/1000 < wall-2*SessionLife.Milliseconds()
}

// SignedOut returns the ended sessions of a token or login.
func (s *Directory) SignedOut(of string) SignOut {
	o, _ := s.signedOut.Get(of)
	return SignOut{of, o.Began}
}

// signOut makes no event: anybody who may read could push out all others.
func (tx Tx) signOut(c SignOut) *entry.Error {
	if c.Of == "" || len(c.Of) > maxAccessText || len(c.Began) > maxSignedOut {
		return entry.Errorf(entry.CodeInvalid, "the list of sessions to sign out is invalid")
	}
	all := tx.State.signedOut.Set(c.Of, tx.State.SignedOut(c.Of).With(c.Began...))
	tx.State.signedOut = all
	for of, o := range all.All() {
		if o.Stale(tx.State.Wall) {
			tx.State.signedOut = tx.State.signedOut.Delete(of)
		}
	}
	return nil
}
