package authn

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
)

const (
	// breakGlassSession is how long a session lasts that a break-glass code opens.
	breakGlassSession = 30 * time.Minute
	// breakGlassWait is how long a quorum is waited for before the code opens this
	// witness alone, for reading.
	breakGlassWait = 5 * time.Second
	// isolatedName is who reads here without a quorum. No principal can be called so.
	isolatedName = access.BreakGlassName + ":isolated"
)

// isolated is a session that only this witness knows of.
type isolated struct {
	code  string
	until time.Time
}

// UseBreakGlassCode uses up a code. It needs no identity provider and no other site but
// a quorum; without one the session is good for reading, on this witness alone,
// and for everything as soon as the use of the code is in the log.
func (g *Authenticator) UseBreakGlassCode(ctx context.Context, code, by, reason, address string) (token string, expires time.Time, readOnly bool, err error) {
	from := host(address)
	id, hash, _ := access.ParseSecret(access.BreakGlassPrefix, strings.TrimSpace(code))
	behind := g.opts.IsStale()
	codes := g.opts.Node.State().BreakGlassCodes()
	i := slices.IndexFunc(codes, func(c access.BreakGlassCode) bool { return c.ID == id })
	unknown := i < 0 || !access.EqualHashes(codes[i].Hash, hash)
	if unknown && behind {
		return "", time.Time{}, false, g.cannotTell(from, "break-glass code", "")
	}
	if unknown || g.spent(id) {
		return "", time.Time{}, false, g.unknown("access.break-glass", from, "", "the break-glass code is wrong or was already used. Each code works only once")
	}
	token = access.FormatSecret(access.TokenPrefix, strings.ToLower(rand.Text()[:10]), strings.ToLower(rand.Text()+rand.Text()))
	expires = time.Now().Add(breakGlassSession)
	use := access.UseBreakGlassCode{ID: id, By: by, Reason: reason, Witness: g.opts.Node.Name(), Address: from}
	use.Token = access.Token{CreatedBy: by, Description: reason, ExpiresAt: expires.UnixMilli()}
	use.Token.ID, use.Token.Hash, _ = access.ParseSecret(access.TokenPrefix, token)
	ctx, cancel := context.WithTimeout(ctx, breakGlassWait)
	defer cancel()
	switch res, err := g.opts.Node.Propose(ctx, use); {
	case err == nil:
		g.catchUp(ctx, res.Index)
		return token, expires, false, nil
	case !undecided(err):
		return "", time.Time{}, false, err
	}
	g.opts.Log.Warn("a break-glass code was used without a quorum. "+
		"The session is read-only and works only on this witness", "by", by, "reason", reason, "from", from)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isolated[use.Token.Hash] = isolated{id, expires}
	g.unrecorded = append(g.unrecorded, use)
	return token, expires, true, nil
}

// catchUp waits until this witness has applied an entry, which a follower does later than the leader answers.
func (g *Authenticator) catchUp(ctx context.Context, index uint64) {
	for changed := g.opts.Node.Changed(); g.opts.Node.State().Index < index && ctx.Err() == nil; changed = g.opts.Node.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// undecided says whether a command may or may not get into the log.
func undecided(err error) bool {
	return entry.ErrorCode(err) == entry.CodeNoQuorum || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// spent says whether a code was used here without a quorum.
func (g *Authenticator) spent(id string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.isolated {
		if s.code == id {
			return true
		}
	}
	return false
}

// isolatedSession returns who has the session of a code that the log does not
// know of.
func (g *Authenticator) isolatedSession(hash string) (access.Caller, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	s, ok := g.isolated[hash]
	if !ok || time.Now().After(s.until) {
		return access.Caller{}, false
	}
	return access.Caller{Name: isolatedName, Kind: access.KindUser, AuthMethod: access.AuthBreakGlass, ExpiresAt: s.until.UnixMilli(), Roles: []access.Grant{{Role: access.RoleViewer}}}, true
}

// recordBreakGlass tells the log of codes that were used without a quorum.
func (g *Authenticator) recordBreakGlass(ctx context.Context) {
	g.mu.Lock()
	owed := slices.Clone(g.unrecorded)
	g.mu.Unlock()
	for _, use := range owed {
		actx, cancel := context.WithTimeout(ctx, proposeTime)
		_, err := g.opts.Node.Propose(actx, use)
		cancel()
		if err != nil && undecided(err) {
			return
		}
		if err != nil {
			g.opts.Log.Warn("a break-glass session was ended. Its code was accepted while there was no quorum, "+
				"but the quorum has now rejected the code", "err", err)
		}
		g.mu.Lock()
		g.unrecorded = slices.DeleteFunc(g.unrecorded, func(u access.UseBreakGlassCode) bool { return u.ID == use.ID })
		if err != nil {
			delete(g.isolated, use.Token.Hash)
		}
		g.mu.Unlock()
	}
}
