// Package connlimit limits the connections, the memory and the request rate at one port, so that no
// client can lock out the others.
//
// A limit that refuses new connections gives the port to the clients that came first and stay
// connected. This package therefore always admits a new connection, and evicts another
// unauthenticated one instead: the oldest connection of the network that has the most.
//
// Connections are kept in three pools, and no pool takes slots from another:
//
//   - Unauthenticated connections.
//   - Unauthenticated connections from familiar addresses, from which a client has authenticated
//     before. A flood from elsewhere cannot end their handshakes.
//   - Authenticated connections. Their slots are shared among their owners, the clients that have
//     authenticated.
//
// An owner can have a quota, which is measured in shares. Each share allows [ConnsPerShare]
// connections and [BytesPerShare] bytes.
//
// The ports of one process share the CPU time for TLS handshakes through a [HandshakeScheduler].
package connlimit

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"sync"
)

const (
	// ConnsPerShare is the number of connections that an owner may have for each share of its
	// quota.
	ConnsPerShare = 64

	defaultMaxUnauthenticated  = 256
	defaultMaxAuthenticated    = 4096
	maxUnauthenticatedWithAuth = 64      // Each connection may cost the buffers of TLS and HTTP/2.
	maxFamiliarAddrs           = 1 << 16 // This limits the memory for remembered addresses.
)

// Limiter limits the connections of one port. The zero value is ready for use. Set the exported
// fields before the first use.
type Limiter struct {
	// MaxUnauthenticated is the size of the pool of unauthenticated connections, and also of the
	// pool for familiar addresses. The default is 256.
	MaxUnauthenticated int

	// MaxAuthenticated is the size of the pool of authenticated connections. The default is 4096.
	MaxAuthenticated int

	// OnReject is called for each connection that is evicted, is denied memory, or gets no turn for
	// its TLS handshake. remote is its ip:port, and group is its owner or its network. OnReject is
	// called with the lock held, and must not block. It may be nil.
	OnReject func(remote, group, reason string)

	// IsConfiguredAddr reports whether an address appears in the configuration, which makes it
	// familiar from the start. It may be nil.
	IsConfiguredAddr func(netip.Addr) bool

	// RequiresAuth reports whether clients must authenticate. If so, all connections from
	// unfamiliar addresses share at most 64 slots, and each familiar address has as many. It may be
	// nil.
	RequiresAuth func() bool

	// Handshakes is the scheduler that [Limiter.ServerHandshake] uses. If it is nil, TLS
	// handshakes never wait.
	Handshakes *HandshakeScheduler

	// excessBytes is the memory that connections hold beyond BaseBytesPerConn, by class of client.
	excessBytes struct{ unauthenticated, withQuota, withoutQuota int }

	mu                sync.Mutex
	unauthenticated   connPool
	familiarPool      connPool // These connections are unauthenticated, but come from familiar addresses.
	authenticated     connPool
	byRemote          map[string]*Conn      // The key is ip:port.
	familiarAddrs     map[netip.Addr]string // The value is the last owner that authenticated from the address.
	admitted, evicted uint64
}

// Conn is the slot of one connection in a Limiter.
type Conn struct {
	limiter *Limiter
	remote  string
	// A connection that was admitted later has a higher sequence.
	sequence  uint64
	evict     func()
	pool      *connPool // pool is nil after the connection has been released or evicted.
	group     string    // group is its network, its familiar address or its owner, depending on the pool.
	hasOwner  bool
	shares    int // shares is the quota of the owner, or 0 if the owner has none.
	heldBytes int
	// released is closed when the connection is released or evicted. It is nil until needed.
	released chan struct{}
}

// connPool holds the connections of one class. It groups them by client, and each group is in order
// of arrival.
type connPool struct {
	count       int
	groups      map[string][]*Conn
	excessBytes map[string]int // This is the memory beyond BaseBytesPerConn, by group.
}

// Admit gives a slot to a new, unauthenticated connection. If that exceeds a limit, Admit evicts
// the oldest connection of the largest group in the same pool. The limiter calls evict to close the
// new connection if it is evicted in turn. evict must not block.
func (l *Limiter) Admit(remote net.Addr, evict func()) *Conn {
	l.mu.Lock()
	if l.byRemote == nil {
		l.byRemote = map[string]*Conn{}
	}
	l.admitted++
	c := &Conn{limiter: l, remote: remote.String(), sequence: l.admitted, evict: evict}
	l.byRemote[c.remote] = c
	addr := parseRemoteIP(c.remote)
	if _, isFamiliar := l.familiarAddrs[addr]; isFamiliar || l.isConfigured(addr) {
		c.moveToPool(&l.familiarPool, addr.String())
	} else {
		c.moveToPool(&l.unauthenticated, networkOf(addr))
	}
	limit := l.unauthenticatedLimit()
	isPoolOverfull := c.pool.count > cmp.Or(l.MaxUnauthenticated, defaultMaxUnauthenticated)
	isGroupOverLimit := len(c.pool.groups[c.group]) > limit
	isUnfamiliarOverLimit := c.pool == &l.unauthenticated && c.pool.count > limit
	var victim *Conn
	if isPoolOverfull || isGroupOverLimit || isUnfamiliarOverLimit {
		victim = c.pool.largestGroup()[0]
	}
	l.unlockAndEvict(victim)
	return c
}

func (l *Limiter) isConfigured(addr netip.Addr) bool {
	return l.IsConfiguredAddr != nil && l.IsConfiguredAddr(addr)
}

// unauthenticatedLimit returns how many unauthenticated connections all unfamiliar addresses may
// have together. The same limit applies to each familiar address.
func (l *Limiter) unauthenticatedLimit() int {
	n := cmp.Or(l.MaxUnauthenticated, defaultMaxUnauthenticated)
	if l.RequiresAuth != nil && l.RequiresAuth() {
		return min(n, maxUnauthenticatedWithAuth)
	}
	return n
}

// Identify records the owner of the connection from remote (ip:port), and moves the connection to
// the authenticated pool. Only the first non-empty owner of a connection counts. On a port without
// authentication, the caller passes an empty owner after a valid request, and the client's network
// takes the place of the owner.
//
// If the authenticated pool is full, the owner with the most connections loses its newest one,
// because the older ones are in use.
func (l *Limiter) Identify(remote, owner string) { l.IdentifyWithShares(remote, owner, 0) }

// IdentifyWithShares is like [Limiter.Identify] for an owner whose quota has the given number of
// shares, where 0 means no quota. If the owner exceeds its quota, the owner's address with the most
// connections loses its newest one.
func (l *Limiter) IdentifyWithShares(remote, owner string, shares int) {
	l.mu.Lock()
	var victim *Conn
	if c := l.byRemote[remote]; c != nil && c.acceptsOwner(owner) {
		addr := parseRemoteIP(remote)
		l.addFamiliarLocked(addr, owner)
		// Leave the old pool first, because the memory accounting depends on the shares.
		c.moveToPool(nil, "")
		c.shares = shares
		c.hasOwner = owner != ""
		group := owner
		if group == "" {
			group = networkOf(addr)
		}
		c.moveToPool(&l.authenticated, group)
		victim = l.pickAuthenticatedVictim(c)
	}
	l.unlockAndEvict(victim)
}

// AddFamiliar makes the IP address of remote (ip:port) familiar, as if owner had authenticated from
// it. A server calls it after it has authenticated that owner on an outgoing connection.
func (l *Limiter) AddFamiliar(remote, owner string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addFamiliarLocked(parseRemoteIP(remote), owner)
}

func (l *Limiter) addFamiliarLocked(addr netip.Addr, owner string) {
	if l.familiarAddrs == nil {
		l.familiarAddrs = map[netip.Addr]string{}
	}
	if len(l.familiarAddrs) < maxFamiliarAddrs {
		l.familiarAddrs[addr] = owner
	}
}

// acceptsOwner reports whether identifying the connection as owner changes anything. That is the
// case if it is not in the authenticated pool yet, or if it now gets its first non-empty owner.
func (c *Conn) acceptsOwner(owner string) bool {
	getsFirstOwner := !c.hasOwner && owner != ""
	return c.pool != &c.limiter.authenticated || getsFirstOwner
}

// pickAuthenticatedVictim returns the connection to evict after c has entered the authenticated
// pool, or nil if neither the quota of its owner nor the size of the pool is exceeded.
func (l *Limiter) pickAuthenticatedVictim(c *Conn) *Conn {
	ownConns := l.authenticated.groups[c.group]
	if c.shares > 0 && len(ownConns) > c.shares*ConnsPerShare {
		return newestOfBusiestAddr(ownConns)
	}
	if l.authenticated.count <= cmp.Or(l.MaxAuthenticated, defaultMaxAuthenticated) {
		return nil
	}
	if largest := l.authenticated.largestGroup(); len(largest) > len(ownConns) {
		return largest[len(largest)-1]
	}
	return c
}

// unlockAndEvict unlocks l.mu, and evicts victim unless it is nil. The evict callback runs after
// the unlock, because closing the connection may call [Conn.Release].
func (l *Limiter) unlockAndEvict(victim *Conn) {
	if victim != nil {
		l.evicted++
		victim.reportRejection("connection limit reached")
		victim.releaseLocked()
		defer victim.evict()
	}
	l.mu.Unlock()
}

// reportRejection calls the limiter's OnReject callback, if there is one.
func (c *Conn) reportRejection(reason string) {
	if onReject := c.limiter.OnReject; onReject != nil {
		onReject(c.remote, c.group, reason)
	}
}

// Release frees the slot and the memory quota of the connection. It may be called more than once.
func (c *Conn) Release() {
	c.limiter.mu.Lock()
	defer c.limiter.mu.Unlock()
	c.releaseLocked()
}

// releaseLocked removes the connection from its pool and from the index by address, unless a newer
// connection has taken over that address. The caller holds the limiter's lock.
func (c *Conn) releaseLocked() {
	c.moveToPool(nil, "")
	if c.released != nil {
		close(c.released)
		c.released = nil
	}
	if c.limiter.byRemote[c.remote] == c {
		delete(c.limiter.byRemote, c.remote)
	}
}

// Stats returns the current numbers of unauthenticated and authenticated connections, and the total
// number of evictions.
func (l *Limiter) Stats() (unauthenticated, authenticated int, evicted uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.unauthenticated.count + l.familiarPool.count, l.authenticated.count, l.evicted
}

// moveToPool moves the connection to the end of a group in the pool to. If to is nil, it only
// removes the connection from its current pool.
//
// The memory that the connection holds beyond BaseBytesPerConn counts against the limits of its
// group and its class of client. It is therefore subtracted from the old counters before the move,
// and added to the new ones afterward.
func (c *Conn) moveToPool(to *connPool, group string) {
	c.accountExcessBytes(-1)
	defer c.accountExcessBytes(1)
	if from := c.pool; from != nil {
		from.count--
		from.groups[c.group] = slices.DeleteFunc(from.groups[c.group], func(o *Conn) bool { return o == c })
		if len(from.groups[c.group]) == 0 {
			delete(from.groups, c.group)
		}
	}
	c.pool = to
	c.group = group
	if to == nil {
		return
	}
	if to.groups == nil {
		to.groups, to.excessBytes = map[string][]*Conn{}, map[string]int{}
	}
	to.count++
	to.groups[group] = append(to.groups[group], c)
}

// largestGroup returns the group with the most connections. In a tie, it returns the group whose
// first connection is the oldest.
func (p *connPool) largestGroup() (largest []*Conn) {
	for _, group := range p.groups {
		if len(group) > len(largest) || len(group) == len(largest) && group[0].sequence < largest[0].sequence {
			largest = group
		}
	}
	return largest
}

// newestOfBusiestAddr returns the last connection in conns from the IP address that has the most
// connections in conns.
func newestOfBusiestAddr(conns []*Conn) (newest *Conn) {
	counts := map[netip.Addr]int{}
	highest := 0
	for _, c := range conns {
		addr := parseRemoteIP(c.remote)
		counts[addr]++
		if counts[addr] >= highest {
			newest = c
			highest = counts[addr]
		}
	}
	return newest
}

// parseRemoteIP returns the IP address of an ip:port string, without IPv4 mapping or zone.
func parseRemoteIP(remote string) netip.Addr {
	// All remotes without an IP address get the zero value, and form one group.
	ap, _ := netip.ParseAddrPort(remote)
	return ap.Addr().Unmap().WithZone("")
}

// networkOf returns the prefix that a single machine can control: one IPv4 address, or an IPv6 /64
// (RFC 4291, section 2.5.1).
func networkOf(addr netip.Addr) string {
	return netip.PrefixFrom(addr, min(addr.BitLen(), 64)).Masked().String()
}
