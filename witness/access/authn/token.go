package authn

import (
	"context"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/access"
)

// AuthenticateToken returns the caller that a Quorate token, or an ID token of the identity
// provider, belongs to. The argument from is the client's address. The errors are those of
// [Authenticator.Authenticate].
func (g *Authenticator) AuthenticateToken(ctx context.Context, text, from string) (access.Caller, error) {
	caller, _, err := g.authenticateBearer(ctx, text, from)
	return caller, err
}

// authenticateBearer verifies a Quorate token or an ID token. It returns the caller, and the data
// that a browser session needs to store about the token.
func (g *Authenticator) authenticateBearer(ctx context.Context, text, from string) (access.Caller, session, error) {
	if strings.HasPrefix(text, access.TokenPrefix) {
		id, hash, _ := access.ParseSecret(access.TokenPrefix, text)
		caller, err := g.authenticateQuorateToken(id, hash, from)
		return caller, session{TokenID: id, Hash: hash, ExpiresAt: caller.ExpiresAt}, err
	}
	if g.opts.OIDC == nil {
		return access.Caller{}, session{}, g.rejectUnauthenticated("access.wrong-token", from, "",
			"the token is not a Quorate token, and no identity provider is configured")
	}
	return g.authenticateWithProvider(ctx, from, "oidc "+hashBase64(text), func() (oidcAccount, time.Time, error) {
		return g.opts.OIDC.verifyIDToken(ctx, text)
	})
}

// authenticateWithProvider calls verify to get an account from the identity provider, and returns
// the account's caller and session data. It does not call verify while the client's address is
// throttled, and it counts each failure against that address.
//
// throttleKey identifies a token that may be presented again, so that the token is exempt from
// throttling once it was accepted. It is "" for a single-use credential.
func (g *Authenticator) authenticateWithProvider(
	ctx context.Context, from, throttleKey string, verify func() (oidcAccount, time.Time, error),
) (access.Caller, session, error) {
	if wait := g.throttle.remainingPenalty(from, throttleKey); wait > 0 {
		return access.Caller{}, session{}, g.rejectThrottled(from, "", wait)
	}
	isStale := g.opts.IsStale()
	account, expiresAt, err := verify()
	if err == nil {
		g.linkAccount(ctx, account)
	}
	caller, ok := g.opts.OIDC.callerForAccount(account, g.opts.Node.State())
	if err == nil && !ok {
		err = newUnknownAccountError(account, g.opts.Node.State())
	}
	if err != nil {
		g.throttle.recordFailure(from)
		if isStale {
			return access.Caller{}, session{}, g.rejectAsStale(from, "identity provider token", err.Error())
		}
		return access.Caller{}, session{}, g.rejectUnauthenticated("access.provider", from, "",
			"the identity provider token was rejected. Reason: %s", err)
	}
	caller.ExpiresAt = expiresAt.UnixMilli()
	g.throttle.recordSuccess(from, throttleKey)
	g.recordLogin(caller, "oidc", from)
	return caller, session{Login: account, ExpiresAt: caller.ExpiresAt}, nil
}

// authenticateQuorateToken returns the caller for a token's ID and hash. The error does not
// distinguish an unknown ID from a wrong secret, because that would help an attacker.
//
// A valid token is accepted even from a throttled address. Its 256 random bits cannot be guessed,
// and Patroni must not lose its leader key because another client at its address is guessing.
func (g *Authenticator) authenticateQuorateToken(id, hash, from string) (access.Caller, error) {
	isStale := g.opts.IsStale()
	caller, ok := g.lookupTokenOwner(id, hash)
	switch {
	case !ok && isStale:
		return access.Caller{}, g.rejectAsStale(from, "token", "")
	case !ok:
		if _, t := g.opts.Node.State().PrincipalByToken(id); t == nil {
			id = "" // An invented ID must not get a denial record of its own.
		}
		if wait := g.throttle.remainingPenalty(from, ""); wait > 0 {
			return access.Caller{}, g.rejectThrottled(from, id, wait)
		}
		g.throttle.recordFailure(from)
		return access.Caller{}, g.rejectUnauthenticated("access.wrong-token", from, id,
			"the token is invalid or was revoked")
	case caller.ExpiresAt != 0 && time.Now().UnixMilli() >= caller.ExpiresAt:
		return access.Caller{}, g.rejectUnauthenticated("access.expired", from, id,
			"the token has expired. Ask an admin for a new token")
	case caller.Name != isolatedCallerName:
		// A break-glass session that this witness started without a quorum is excluded here,
		// because it has no principal whose login could be recorded.
		g.recordLogin(caller, "token", from)
	}
	return caller, nil
}

// lookupTokenOwner returns the caller that a token belongs to, and whether the hash matches. It
// does not check the expiry of a stored token. If the ID is not in the state, the token may belong
// to a break-glass session that this witness started without a quorum.
func (g *Authenticator) lookupTokenOwner(id, hash string) (access.Caller, bool) {
	p, t := g.opts.Node.State().PrincipalByToken(id)
	if t == nil {
		return g.lookupIsolatedSession(hash)
	}
	caller := access.Caller{
		Name:       p.Name,
		Kind:       p.Kind,
		TokenID:    id,
		ExpiresAt:  t.ExpiresAt,
		AuthMethod: access.AuthToken,
	}
	caller.Accounts = t.Accounts
	if p.Name == access.BreakGlassName {
		caller.BreakGlassUser = t.CreatedBy
		caller.AuthMethod = access.AuthBreakGlass
	}
	return caller, access.EqualHashes(t.Hash, hash)
}
