package connlimit

import (
	"context"
	"time"

	"github.com/quorate/quorate/internal/retry"
)

// These constants limit the memory, in bytes, that connections can make a witness hold: requests
// that are incomplete or in progress, and responses that the client has not read. A limit only
// rejects reservations after it has been reached, so one large response always fits.
const (
	// BaseBytesPerConn is the memory that every connection may use without counting against any
	// limit. It is enough for a few ordinary calls, whatever other connections hold.
	BaseBytesPerConn = 48 << 10
	// BytesPerShare is the additional memory that an owner may use for each share of its quota.
	BytesPerShare = 2 << 20

	maxQuotaBytesTotal      = 64 << 20  // This applies to all owners with a quota together.
	maxNoQuotaBytesPerOwner = 64 << 20  // This applies to each owner without a quota.
	maxNoQuotaBytesTotal    = 128 << 20 // This applies to all owners without a quota together.
	maxUnauthenticatedBytes = 512 << 10 // This applies to all unauthenticated connections together.
)

// Lookup returns the connection from remote (ip:port), or nil if it has been released or evicted.
// Reservations on a nil *Conn always fail.
func (l *Limiter) Lookup(remote string) *Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byRemote[remote]
}

// IsIdentified reports whether the connection is in the authenticated pool, where
// [Limiter.Identify] puts it. Servers check it to avoid identifying a connection again for every
// request.
func (c *Conn) IsIdentified() bool {
	if c == nil {
		return false
	}
	c.limiter.mu.Lock()
	defer c.limiter.mu.Unlock()
	return c.pool == &c.limiter.authenticated
}

// AddBytes counts n bytes that are already in memory, without checking any limit. A negative n
// frees bytes. Releasing the connection frees all of its bytes.
func (c *Conn) AddBytes(n int) {
	if c == nil {
		return
	}
	c.limiter.mu.Lock()
	defer c.limiter.mu.Unlock()
	c.addBytesLocked(n)
}

// TryReserveBytes counts n more bytes for the connection and returns true, unless a memory limit
// has been reached or the connection has been released. With n = 0, it only checks the limits.
func (c *Conn) TryReserveBytes(n int) bool {
	if c == nil {
		return false
	}
	c.limiter.mu.Lock()
	defer c.limiter.mu.Unlock()
	if c.pool == nil {
		return false
	}
	classBytes, groupLimit, classLimit := c.memoryLimits()
	exceedsBase := c.heldBytes+n > BaseBytesPerConn
	isLimitReached := c.pool.excessBytes[c.group] >= groupLimit || *classBytes >= classLimit
	if exceedsBase && isLimitReached {
		c.reportRejection("the witness reached its memory limit for requests")
		return false
	}
	c.addBytesLocked(n)
	return true
}

// ReserveBytes is like [Conn.TryReserveBytes], but retries until maxWait has passed or ctx ends.
func (c *Conn) ReserveBytes(ctx context.Context, n int, maxWait time.Duration) bool {
	for pause := time.Millisecond; !c.TryReserveBytes(n); pause = retry.Backoff(pause, 200*time.Millisecond) {
		if maxWait -= pause; maxWait < 0 {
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

// memoryLimits returns the counter of the memory that the connection's class holds, the limit of
// the connection's group, and the limit of the class. The classes are unauthenticated clients,
// owners with a quota, and owners without one. No class can use the memory of another.
//
// An owner is an authenticated client, and its connections form one group. Its quota is a number of
// shares, where 0 means no quota. Unauthenticated connections are grouped by network or address.
// The counters include only the bytes that each connection holds beyond BaseBytesPerConn.
func (c *Conn) memoryLimits() (classBytes *int, groupLimit, classLimit int) {
	switch l := c.limiter; {
	case c.pool != &l.authenticated:
		return &l.excessBytes.unauthenticated, maxUnauthenticatedBytes, maxUnauthenticatedBytes
	case c.shares > 0:
		return &l.excessBytes.withQuota, min(c.shares*BytesPerShare, maxQuotaBytesTotal/4), maxQuotaBytesTotal
	default:
		return &l.excessBytes.withoutQuota, maxNoQuotaBytesPerOwner, maxNoQuotaBytesTotal
	}
}

// addBytesLocked changes the bytes that the connection holds by n, and updates the counters of its
// group and its class. The caller holds the limiter's lock.
func (c *Conn) addBytesLocked(n int) {
	c.accountExcessBytes(-1)
	c.heldBytes += n
	c.accountExcessBytes(1)
}

// accountExcessBytes adds the bytes that the connection holds beyond BaseBytesPerConn to the
// counters of its group and its class if sign is 1, and subtracts them if sign is -1.
func (c *Conn) accountExcessBytes(sign int) {
	if c.pool == nil || c.heldBytes <= BaseBytesPerConn {
		return
	}
	classBytes, groupLimit, _ := c.memoryLimits()
	// Count at most the group's limit, so that one large response blocks only its owner, not the
	// class.
	n := sign * min(c.heldBytes-BaseBytesPerConn, groupLimit)
	*classBytes += n
	c.pool.excessBytes[c.group] += n
	if c.pool.excessBytes[c.group] == 0 {
		delete(c.pool.excessBytes, c.group)
	}
}
