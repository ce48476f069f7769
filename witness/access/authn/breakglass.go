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
	// breakGlassSessionTTL is the lifetime of the session that a break-glass code gives.
	breakGlassSessionTTL = 30 * time.Minute
	// breakGlassQuorumTimeout is how long to wait for a quorum before falling back to a read-only
	// session on this witness.
	breakGlassQuorumTimeout = 5 * time.Second
	// isolatedCallerName is the caller of such a read-only session. No principal can have this
	// name.
	isolatedCallerName = access.BreakGlassName + ":isolated"
)

// isolatedSession is a read-only break-glass session that was started without a quorum. Only this
// witness knows about it.
type isolatedSession struct {
	codeID    string
	expiresAt time.Time
}

// UseBreakGlassCode exchanges a single-use emergency code for a short-lived admin token. It needs
// no identity provider. The arguments by and reason are the user's name and justification.
//
// Full access needs a quorum. Without one, readOnly is true, and the token allows only reading on
// this witness. The token gains full access as soon as the use of the code is in the Raft log.
func (g *Authenticator) UseBreakGlassCode(
	ctx context.Context, code, by, reason, address string,
) (token string, expires time.Time, readOnly bool, err error) {
	from := stripPort(address)
	id, hash, _ := access.ParseSecret(access.BreakGlassPrefix, strings.TrimSpace(code))
	// This must be checked before the state is read. A witness that is behind may not know a new
	// code, and then tells the user to try another witness.
	isStale := g.opts.IsStale()
	codes := g.opts.Node.State().BreakGlassCodes()
	i := slices.IndexFunc(codes, func(c access.BreakGlassCode) bool { return c.ID == id })
	isUnknownCode := i < 0 || !access.EqualHashes(codes[i].Hash, hash)
	if isUnknownCode && isStale {
		return "", time.Time{}, false, g.rejectAsStale(from, "break-glass code", "")
	}
	if isUnknownCode || g.isCodeUsedLocally(id) {
		return "", time.Time{}, false, g.rejectUnauthenticated("access.break-glass", from, "",
			"the break-glass code is wrong or was already used. Each code works only once")
	}
	tokenID := strings.ToLower(rand.Text()[:10])
	secret := strings.ToLower(rand.Text() + rand.Text())
	token = access.FormatSecret(access.TokenPrefix, tokenID, secret)
	expires = time.Now().Add(breakGlassSessionTTL)
	use := access.UseBreakGlassCode{ID: id, By: by, Reason: reason, Witness: g.opts.Node.Name(), Address: from}
	use.Token = access.Token{CreatedBy: by, Description: reason, ExpiresAt: expires.UnixMilli()}
	use.Token.ID, use.Token.Hash, _ = access.ParseSecret(access.TokenPrefix, token)
	ctx, cancel := context.WithTimeout(ctx, breakGlassQuorumTimeout)
	defer cancel()
	switch res, err := g.opts.Node.Propose(ctx, use); {
	case err == nil:
		g.waitForApply(ctx, res.Index)
		return token, expires, false, nil
	case !isOutcomeUnknown(err):
		return "", time.Time{}, false, err
	}
	g.opts.Log.Warn("someone signed in with a break-glass code while the witnesses had no quorum. "+
		"The session is read-only and works only on this witness", "by", by, "reason", reason, "from", from)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isolatedSessions[use.Token.Hash] = isolatedSession{id, expires}
	g.unrecordedCodeUses = append(g.unrecordedCodeUses, use)
	return token, expires, true, nil
}

// waitForApply waits until this witness has applied the log entry at index, or ctx ends. A follower
// applies an entry some time after the leader has acknowledged it.
func (g *Authenticator) waitForApply(ctx context.Context, index uint64) {
	for {
		// Get the channel before reading the state, so that no change is missed.
		changed := g.opts.Node.Changed()
		if g.opts.Node.State().Index >= index || ctx.Err() != nil {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// isOutcomeUnknown reports whether a proposal that failed with err may still be committed.
func isOutcomeUnknown(err error) bool {
	if entry.ErrorCode(err) == entry.CodeNoQuorum {
		return true
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// isCodeUsedLocally reports whether a break-glass code was used on this witness without a quorum.
func (g *Authenticator) isCodeUsedLocally(id string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.isolatedSessions {
		if s.codeID == id {
			return true
		}
	}
	return false
}

// lookupIsolatedSession returns a read-only caller if hash is the token hash of an unexpired
// break-glass session that was started on this witness without a quorum.
func (g *Authenticator) lookupIsolatedSession(hash string) (access.Caller, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	s, ok := g.isolatedSessions[hash]
	if !ok || time.Now().After(s.expiresAt) {
		return access.Caller{}, false
	}
	return access.Caller{
		Name:       isolatedCallerName,
		Kind:       access.KindUser,
		AuthMethod: access.AuthBreakGlass,
		ExpiresAt:  s.expiresAt.UnixMilli(),
		Roles:      []access.Grant{{Role: access.RoleViewer}},
	}, true
}

// recordBreakGlassUses proposes the uses of break-glass codes that were accepted without a quorum.
// It stops at the first proposal whose outcome is unknown, which the next call retries. If the
// quorum rejects a use, the session ends.
func (g *Authenticator) recordBreakGlassUses(ctx context.Context) {
	g.mu.Lock()
	pending := slices.Clone(g.unrecordedCodeUses)
	g.mu.Unlock()
	for _, use := range pending {
		attemptCtx, cancel := context.WithTimeout(ctx, proposeTimeout)
		_, err := g.opts.Node.Propose(attemptCtx, use)
		cancel()
		if err != nil && isOutcomeUnknown(err) {
			return
		}
		if err != nil {
			g.opts.Log.Warn("the witness cluster rejected a break-glass code, so its session was ended. This witness "+
				"had accepted the code provisionally while there was no quorum", "err", err)
		}
		g.mu.Lock()
		g.unrecordedCodeUses = slices.DeleteFunc(g.unrecordedCodeUses, func(u access.UseBreakGlassCode) bool {
			return u.ID == use.ID
		})
		if err != nil {
			delete(g.isolatedSessions, use.Token.Hash)
		}
		g.mu.Unlock()
	}
}
