package authn

import (
	"context"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/access"
)

// AuthenticateToken returns who shows a token, of ours or of the identity provider.
func (g *Authenticator) AuthenticateToken(ctx context.Context, text, from string) (access.Caller, error) {
	who, _, err := g.bearer(ctx, text, from)
	return who, err
}

// bearer also returns what a session has to keep of the token.
func (g *Authenticator) bearer(ctx context.Context, text, from string) (access.Caller, session, error) {
	if strings.HasPrefix(text, access.TokenPrefix) {
		id, hash, _ := access.ParseSecret(access.TokenPrefix, text)
		who, err := g.token(id, hash, from)
		return who, session{TokenID: id, Hash: hash, ExpiresAt: who.ExpiresAt}, err
	}
	if g.opts.OIDC == nil {
		return access.Caller{}, session{}, g.unknown("access.wrong-token", from, "", "the token is not a Quorate token, and no identity provider is configured")
	}
	return g.byProvider(ctx, from, "oidc "+digest(text), func() (login, time.Time, error) { return g.opts.OIDC.verify(ctx, text) })
}

// byProvider returns whom the identity provider vouches for. shown stands for a token that may come again, or is "".
func (g *Authenticator) byProvider(
	ctx context.Context, from, shown string, ask func() (login, time.Time, error),
) (access.Caller, session, error) {
	if wait := g.throttle.pause(from, shown); wait > 0 {
		return access.Caller{}, session{}, g.paused(from, "", wait)
	}
	behind := g.opts.IsStale()
	l, until, err := ask()
	if err == nil {
		g.link(ctx, l)
	}
	who, ok := g.opts.OIDC.who(l, g.opts.Node.State())
	if err == nil && !ok {
		err = unknownAccount(l, g.opts.Node.State())
	}
	if err != nil {
		g.throttle.strike(from)
		if behind {
			return access.Caller{}, session{}, g.cannotTell(from, "identity provider token", err.Error())
		}
		return access.Caller{}, session{}, g.unknown("access.provider", from, "", "the identity provider token was rejected: %s", err)
	}
	who.ExpiresAt = until.UnixMilli()
	g.throttle.good(from, shown)
	g.seen(who, "oidc", from)
	return who, session{Login: l, ExpiresAt: who.ExpiresAt}, nil
}

// token looks a token up. What is wrong with one is not told: that would help
// whoever guesses. A right one is taken however many guess beside it: nobody finds
// 256 random bits, and Patroni must not lose its leader key to somebody who tries.
func (g *Authenticator) token(id, hash, from string) (access.Caller, error) {
	behind := g.opts.IsStale()
	who, ok := g.owner(id, hash)
	switch {
	case !ok && behind:
		return access.Caller{}, g.cannotTell(from, "token", "")
	case !ok:
		if _, t := g.opts.Node.State().PrincipalByToken(id); t == nil {
			id = "" // what somebody made up gets no entry of its own
		}
		if wait := g.throttle.pause(from, ""); wait > 0 {
			return access.Caller{}, g.paused(from, id, wait)
		}
		g.throttle.strike(from)
		return access.Caller{}, g.unknown("access.wrong-token", from, id, "the token is invalid or was revoked")
	case who.ExpiresAt != 0 && time.Now().UnixMilli() >= who.ExpiresAt:
		return access.Caller{}, g.unknown("access.expired", from, id, "the token has expired. Ask an admin for a new token")
	case who.Name != isolatedName:
		g.seen(who, "token", from)
	}
	return who, nil
}

// owner returns whose token it is, expired or not.
func (g *Authenticator) owner(id, hash string) (access.Caller, bool) {
	p, t := g.opts.Node.State().PrincipalByToken(id)
	if t == nil {
		return g.isolatedSession(hash)
	}
	who := access.Caller{Name: p.Name, Kind: p.Kind, TokenID: id, ExpiresAt: t.ExpiresAt, AuthMethod: access.AuthToken}
	who.Accounts = t.Accounts
	if p.Name == access.BreakGlassName {
		who.BreakGlassUser, who.AuthMethod = t.CreatedBy, access.AuthBreakGlass
	}
	return who, access.EqualHashes(t.Hash, hash)
}
