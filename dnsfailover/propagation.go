package dnsfailover

import (
	"cmp"
	"iter"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/miekg/dns"
)

// How much is kept of how changes spread.
const (
	watchTime     = 10 * time.Minute // after a change
	maxSpreads    = 50               // changes
	maxSpreadSeen = 1000             // resolvers of one change
)

// Propagation is one change of an answer, and who has fetched the new one from this server.
type Propagation struct {
	Name             string
	Index            uint64 // log index of the view that brought it
	At               time.Time
	PreviousTTL      uint32 // of the answer before: how long resolvers may keep it
	Resolvers        []ResolverFetch
	OmittedResolvers int // resolvers that there was no room for
}

// ResolverFetch is the first question of a resolver after a change.
type ResolverFetch struct {
	Resolver netip.Addr
	Delay    time.Duration
}

// spread collects the fetches of one change. Only the names whose answer has changed lately
// have one, so that all others cost a look at a pointer.
type spread struct {
	Propagation
	mu   sync.Mutex
	seen map[netip.Addr]time.Duration
}

// saw notes that a resolver has asked. A reader never waits here for another one: a resolver
// that is missed asks again. w may be nil.
func (w *spread) saw(client netip.Addr) {
	if w == nil || !w.mu.TryLock() {
		return
	}
	defer w.mu.Unlock()
	client = plain(client)
	if _, known := w.seen[client]; known {
		return
	}
	after := time.Since(w.At)
	switch {
	case after > watchTime:
	case len(w.seen) >= maxSpreadSeen:
		w.OmittedResolvers++
	default:
		w.seen[client] = after
	}
}

// spreads returns the changes that are watched.
type spreads struct {
	mu   sync.Mutex
	list []*spread // oldest first
}

// Propagation returns the latest changes of answers that follow the state, newest first.
func (s *Server) Propagation() []Propagation {
	s.spreads.mu.Lock()
	list := slices.Clone(s.spreads.list)
	s.spreads.mu.Unlock()
	out := make([]Propagation, 0, len(list))
	for _, w := range slices.Backward(list) {
		w.mu.Lock()
		sp := w.Propagation
		for client, after := range w.seen {
			sp.Resolvers = append(sp.Resolvers, ResolverFetch{client, after})
		}
		w.mu.Unlock()
		slices.SortFunc(sp.Resolvers, func(a, b ResolverFetch) int { return int(a.Delay - b.Delay) })
		out = append(out, sp)
	}
	return out
}

// watch finds the names whose answers differ from the index before, and keeps looking at those
// that changed a short while ago.
func (s *Server) watch(old, next *index) {
	now := time.Now()
	var fresh []*spread
	for before, n := range next.changed(old, func() bool { return s.watching.Allow("") }) {
		if ttl, same := sameAnswers(before, n); !same {
			fresh = append(fresh, &spread{Propagation: Propagation{Name: n.name, Index: next.view.Index, At: now, PreviousTTL: ttl}, seen: map[netip.Addr]time.Duration{}})
		}
		if len(fresh) == maxSpreads {
			break
		}
	}
	s.spreads.mu.Lock()
	defer s.spreads.mu.Unlock()
	list := append(s.spreads.list, fresh...)
	dropped := max(0, len(list)-maxSpreads)
	for i, w := range list {
		switch n := next.node(w.Name); {
		case n == nil:
		case i < dropped || now.Sub(w.At) >= watchTime:
			n.watch.CompareAndSwap(w, nil)
		case !slices.ContainsFunc(list[i+1:], func(later *spread) bool { return later.Name == w.Name }):
			n.watch.Store(w)
		}
	}
	s.spreads.list = list[dropped:]
}

// changed yields the managed names that an earlier index has too and that may differ: as they were, and as they are.
// may is asked before the names of a cluster are made for that.
func (ix *index) changed(old *index, may func() bool) iter.Seq2[*node, *node] {
	return func(yield func(before, n *node) bool) {
		for apex, z := range ix.zones {
			each := func(before, nodes map[string]*node) bool {
				for name, n := range nodes {
					if n.strict != nil && before[name] != nil && ix.zoneOf(name) == z && !yield(before[name], n) {
						return false
					}
				}
				return true
			}
			was := old.zones[apex]
			if was == nil {
				continue
			}
			if !z.sameTrunk(was) && !each(was.nodes, z.nodes) {
				return
			}
			for _, pair := range z.replaced(was) {
				if pair[0] == nil || pair[1] == nil || reflect.DeepEqual(pair[0].cluster, pair[1].cluster) || !may() {
					continue
				}
				before, _ := pair[0].cluster.nodes("")
				if nodes, _ := pair[1].cluster.nodes(""); !each(before, nodes) {
					return
				}
			}
		}
	}
}

// watchBehind returns the change that an alias leads to, or nil: who asks for the alias fetches that.
func (ix *index) watchBehind(n *node) *spread {
	for range maxChain {
		s := n.find(dns.TypeCNAME)
		if s == nil || len(s.rrs) == 0 {
			return nil
		}
		n = ix.node(fqdn(s.rrs[0].(*dns.CNAME).Target))
		if n == nil || n.watch.Load() != nil {
			break
		}
	}
	if n == nil {
		return nil
	}
	return n.watch.Load()
}

// sameAnswers compares the address records of a name. ttl is that of the old ones.
func sameAnswers(a, b *node) (ttl uint32, same bool) {
	same = true
	for _, typ := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeCNAME} {
		x, y := a.find(typ), b.find(typ)
		if x != nil && len(x.rrs) > 0 {
			ttl = x.rrs[0].Header().Ttl
		}
		if x == nil || y == nil {
			same = same && x == y
			continue
		}
		same = same && sameRecords(x.rrs, y.rrs)
	}
	return ttl, same
}

// asked notes a question that took the slow path.
func (ix *index) asked(query []byte, client netip.Addr) {
	var q fastQuery
	if ix == nil || len(query) < headerSize+5 || !q.parseName(query) {
		return
	}
	if z := locate(ix, q.name[:q.nameLen]); z != nil {
		if n := nodeIn(z, q.name[:q.nameLen]); n != nil {
			cmp.Or(n.watch.Load(), ix.watchBehind(n)).saw(client)
		}
	}
}
