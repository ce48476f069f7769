package connlimit

import (
	"context"
	"time"

	"github.com/quorate/quorate/internal/retry"
)

// What connections may make a witness hold, in bytes: requests that are unfinished or at work, answers that are not taken.
// A ceiling stops what comes after it is reached, so one large answer always fits.
const (
	// BaseBytesPerConn comes with each place and is counted nowhere: a few ordinary calls, whatever anybody else holds.
	BaseBytesPerConn = 48 << 10
	// BytesPerShare is what an owner has beyond that, for each of its shares.
	BytesPerShare = 2 << 20

	sharedBytes   = 64 << 20  // all owners with shares together
	freeBytes     = 64 << 20  // an owner without shares
	allFreeBytes  = 128 << 20 // all of these together
	strangerBytes = 512 << 10 // all strangers together
)

// Lookup returns the connection from remote, ip:port; nil if it has left. Nothing can be taken for a nil guest.
func (l *Limiter) Lookup(remote string) *Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byRemote[remote]
}

// IsIdentified says whether the guest was recognised.
func (g *Conn) IsIdentified() bool {
	if g == nil {
		return false
	}
	g.lobby.mu.Lock()
	defer g.lobby.mu.Unlock()
	return g.in == &g.lobby.kept
}

// AddBytes counts n bytes that are there already, or gives them back if n is negative. Who leaves gives back everything.
func (g *Conn) AddBytes(n int) {
	if g == nil {
		return
	}
	g.lobby.mu.Lock()
	defer g.lobby.mu.Unlock()
	g.hold(n)
}

// TryReserveBytes holds n bytes more unless a ceiling is reached. With 0 it only asks.
func (g *Conn) TryReserveBytes(n int) bool {
	if g == nil {
		return false
	}
	g.lobby.mu.Lock()
	defer g.lobby.mu.Unlock()
	if g.in == nil {
		return false
	}
	if all, own, together := g.ceilings(); g.held+n > BaseBytesPerConn && (g.in.held[g.party] >= own || *all >= together) {
		g.turnAway("memory limit for requests reached")
		return false
	}
	g.hold(n)
	return true
}

// ReserveBytes is Take that waits for room, at most for patience.
func (g *Conn) ReserveBytes(ctx context.Context, n int, patience time.Duration) bool {
	for pause := time.Millisecond; !g.TryReserveBytes(n); pause = retry.Backoff(pause, 200*time.Millisecond) {
		if patience -= pause; patience < 0 {
			return false
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(pause):
		}
	}
	return true
}

// ceilings returns what the guest's kind holds, and the ceilings of its party and of its kind. No kind takes from another.
func (g *Conn) ceilings() (all *int, own, together int) {
	switch l := g.lobby; {
	case g.in != &l.kept:
		return &l.held.strangers, strangerBytes, strangerBytes
	case g.shares > 0:
		return &l.held.shared, min(g.shares*BytesPerShare, sharedBytes/4), sharedBytes
	default:
		return &l.held.free, freeBytes, allFreeBytes
	}
}

func (g *Conn) hold(n int) {
	g.book(-1)
	g.held += n
	g.book(1)
}

// book adds what the guest holds beyond its allowance to its party and kind, or takes it away.
func (g *Conn) book(sign int) {
	if g.in == nil || g.held <= BaseBytesPerConn {
		return
	}
	all, own, _ := g.ceilings()
	n := sign * min(g.held-BaseBytesPerConn, own) // one large answer stops its owner, not everybody
	*all += n
	if g.in.held[g.party] += n; g.in.held[g.party] == 0 {
		delete(g.in.held, g.party)
	}
}
