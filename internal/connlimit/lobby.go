// Package connlimit shares the connections of one port so that nobody can shut anybody else out.
//
// A limit that refuses the newcomer gives the port to whoever came first and stays. Here a newcomer always gets in, and
// another one who has not said who they are makes room: the oldest of the network that has most. There are three kinds of
// places, and no kind takes from another: for strangers; for strangers at an address from which somebody was known before,
// so that a flood from elsewhere cannot end their handshake; and for the known, shared among their owners.
package connlimit

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"sync"
)

const (
	// ConnsPerShare is how many connections an owner has for each of its shares.
	ConnsPerShare = 64

	defaultStrangers = 256
	defaultKnown     = 4096
	fewStrangers     = 64      // each may cost the buffers of TLS and HTTP/2
	maxFamiliar      = 1 << 16 // addresses that are remembered
)

// Limiter has the places of one port. The zero value is ready; set the limits before its first use.
type Limiter struct {
	MaxUnauthenticated int // places for strangers, and as many for familiar addresses; default 256
	MaxAuthenticated   int // places for those who have said who they are; default 4096
	// OnReject is told of each connection, ip:port, that loses its place or gets no memory; nil = nobody. party is its
	// owner, or its network. It is called under the lock, and must not block.
	OnReject func(remote, party, why string)

	// IsConfiguredAddr says whether an address is familiar from the start, because it is declared; may be nil.
	IsConfiguredAddr func(netip.Addr) bool
	// RequiresAuth says whether clients have to say who they are; may be nil. Then strangers share a few places only, and a
	// familiar address has as many.
	RequiresAuth func() bool

	held                       struct{ strangers, shared, free int } // bytes beyond the allowances
	mu                         sync.Mutex
	strangers, returning, kept places
	byRemote                   map[string]*Conn
	familiar                   map[netip.Addr]bool
	entered, evicted           uint64
}

// Conn is one connection.
type Conn struct {
	lobby  *Limiter
	remote string
	number uint64
	evict  func()
	in     *places // nil when it has left
	party  string  // its network, address or owner
	named  bool
	shares int // of its owner
	held   int // bytes
}

// places of one kind; each party has its guests in the order in which they came.
type places struct {
	taken   int
	parties map[string][]*Conn
	held    map[string]int // bytes beyond the allowances
}

// Admit gives a place to a new connection. evict closes it if it has to make room later; it must not block.
func (l *Limiter) Admit(remote net.Addr, evict func()) *Conn {
	l.mu.Lock()
	if l.byRemote == nil {
		l.byRemote, l.familiar = map[string]*Conn{}, map[netip.Addr]bool{}
	}
	l.entered++
	g := &Conn{lobby: l, remote: remote.String(), number: l.entered, evict: evict}
	l.byRemote[g.remote] = g
	if addr := address(g.remote); l.familiar[addr] || l.IsConfiguredAddr != nil && l.IsConfiguredAddr(addr) {
		g.move(&l.returning, addr.String())
	} else {
		g.move(&l.strangers, network(addr))
	}
	var out *Conn
	if few := l.few(); g.in.taken > cmp.Or(l.MaxUnauthenticated, defaultStrangers) || len(g.in.parties[g.party]) > few || g.in == &l.strangers && g.in.taken > few {
		out = g.in.largest()[0]
	}
	l.unlock(out)
	return g
}

func (l *Limiter) few() int {
	n := cmp.Or(l.MaxUnauthenticated, defaultStrangers)
	if l.RequiresAuth != nil && l.RequiresAuth() {
		return min(n, fewStrangers)
	}
	return n
}

// Identify says whose the connection from remote, ip:port, is. The first name counts. Where nobody has to say who they
// are, owner is "" after a request that makes sense, and the network stands in for it. When all places of the known are
// taken, the owner who has most loses the newest one: the older ones are at work.
func (l *Limiter) Identify(remote, owner string) { l.IdentifyWithShares(remote, owner, 0) }

// IdentifyWithShares is Recognise for an owner with a budget. Beyond it, the owner's address that has most loses its newest.
func (l *Limiter) IdentifyWithShares(remote, owner string, shares int) {
	l.mu.Lock()
	var out *Conn
	if g := l.byRemote[remote]; g != nil && (g.in != &l.kept || !g.named && owner != "") {
		addr := address(remote)
		if len(l.familiar) < maxFamiliar {
			l.familiar[addr] = true
		}
		g.move(nil, "")
		g.shares, g.named = shares, owner != ""
		g.move(&l.kept, cmp.Or(owner, network(addr)))
		if own := l.kept.parties[g.party]; shares > 0 && len(own) > shares*ConnsPerShare {
			out = greediest(own)
		} else if l.kept.taken > cmp.Or(l.MaxAuthenticated, defaultKnown) {
			if most := l.kept.largest(); len(most) > len(l.kept.parties[g.party]) {
				g = most[len(most)-1]
			}
			out = g
		}
	}
	l.unlock(out)
}

// unlock evicts a guest, if there is one; its connection may call Leave.
func (l *Limiter) unlock(out *Conn) {
	if out != nil {
		l.evicted++
		out.turnAway("connection limit reached")
		out.leave()
		defer out.evict()
	}
	l.mu.Unlock()
}

func (g *Conn) turnAway(why string) {
	if tell := g.lobby.OnReject; tell != nil {
		tell(g.remote, g.party, why)
	}
}

// Release gives the place back. It may be called more than once.
func (g *Conn) Release() {
	g.lobby.mu.Lock()
	defer g.lobby.mu.Unlock()
	g.leave()
}

func (g *Conn) leave() {
	g.move(nil, "")
	if g.lobby.byRemote[g.remote] == g {
		delete(g.lobby.byRemote, g.remote)
	}
}

// Stats returns how many places are taken now, and how many connections had to make room since the start.
func (l *Limiter) Stats() (strangers, known int, evicted uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.strangers.taken + l.returning.taken, l.kept.taken, l.evicted
}

func (g *Conn) move(to *places, party string) {
	g.book(-1)
	defer g.book(1)
	if from := g.in; from != nil {
		from.taken--
		from.parties[g.party] = slices.DeleteFunc(from.parties[g.party], func(o *Conn) bool { return o == g })
		if len(from.parties[g.party]) == 0 {
			delete(from.parties, g.party)
		}
	}
	if g.in, g.party = to, party; to == nil {
		return
	}
	if to.parties == nil {
		to.parties, to.held = map[string][]*Conn{}, map[string]int{}
	}
	to.taken++
	to.parties[party] = append(to.parties[party], g)
}

// largest returns the party with the most guests; of equal ones, that which came first.
func (p *places) largest() (most []*Conn) {
	for _, party := range p.parties {
		if len(party) > len(most) || len(party) == len(most) && party[0].number < most[0].number {
			most = party
		}
	}
	return most
}

// greediest returns the newest guest of the address that has most.
func greediest(guests []*Conn) (out *Conn) {
	has, most := map[netip.Addr]int{}, 0
	for _, g := range guests {
		addr := address(g.remote)
		if has[addr]++; has[addr] >= most {
			out, most = g, has[addr]
		}
	}
	return out
}

func address(remote string) netip.Addr {
	ap, _ := netip.ParseAddrPort(remote) // all that have no IP address are one party
	return ap.Addr().Unmap().WithZone("")
}

// network is what one machine can have: an IPv4 address, or 64 bits of IPv6 (RFC 4291, section 2.5.1).
func network(addr netip.Addr) string {
	return netip.PrefixFrom(addr, min(addr.BitLen(), 64)).Masked().String()
}
