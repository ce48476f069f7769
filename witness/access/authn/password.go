package authn

import "github.com/quorate/quorate/witness/access"

// CheckSharedPassword compares a password with one from the configuration of this witness. The
// argument from is the client's address. The errors are those of [Authenticator.Authenticate].
//
// An operator has chosen the password, so it may be guessable. After repeated failures from an
// address, even the right password is rejected for a while, unless that address has used it recently.
func (g *Authenticator) CheckSharedPassword(given, want, from string) error {
	hash := hashBase64(given)
	throttleKey := "password " + hash
	if wait := g.throttle.remainingPenalty(from, throttleKey); wait > 0 {
		return g.rejectThrottled(from, "", wait)
	}
	if !access.EqualHashes(hash, hashBase64(want)) {
		g.throttle.recordFailure(from)
		return g.rejectUnauthenticated("access.wrong-password", from, "", "the user name or the password is wrong")
	}
	g.throttle.recordSuccess(from, throttleKey)
	return nil
}
