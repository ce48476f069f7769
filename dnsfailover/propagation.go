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

// These constants limit the tracking of how changed answers propagate to resolvers.
const (
	trackingPeriod      = 10 * time.Minute // A change is tracked for this long.
	maxTrackedChanges   = 50
	maxTrackedResolvers = 1000 // This limit applies to each change.
)

// Propagation describes one change of an answer, and lists the resolvers that have fetched the new
// answer from this server.
type Propagation struct {
	Name        string
	Index       uint64 // Index is the Raft log index of the view that made the change.
	At          time.Time
	PreviousTTL uint32 // PreviousTTL is how long resolvers may cache the old answer, in seconds.
	Resolvers   []ResolverFetch
	// OmittedResolvers counts the queries from further resolvers after the list was full.
	OmittedResolvers int
}

// ResolverFetch is a resolver's first query after a change.
type ResolverFetch struct {
	Resolver netip.Addr
	// Delay is the time from the change to the query.
	Delay time.Duration
}

// changeTracker collects the fetches of one change. Only names whose answer has changed recently
// have a tracker, so queries for all other names cost only one pointer load.
type changeTracker struct {
	Propagation
	mu   sync.Mutex
	seen map[netip.Addr]time.Duration
}

// recordFetch records the first query of client since the change. It never waits for the lock,
// because it runs on the query path, and a resolver that is missed will query again. The receiver
// may be nil.
func (w *changeTracker) recordFetch(client netip.Addr) {
	if w == nil || !w.mu.TryLock() {
		return
	}
	defer w.mu.Unlock()
	client = normalizeAddr(client)
	if _, known := w.seen[client]; known {
		return
	}
	after := time.Since(w.At)
	switch {
	case after > trackingPeriod:
	case len(w.seen) >= maxTrackedResolvers:
		w.OmittedResolvers++
	default:
		w.seen[client] = after
	}
}

// changeTrackers holds the trackers of the most recent changes.
type changeTrackers struct {
	mu   sync.Mutex
	list []*changeTracker // list is ordered from oldest to newest.
}

// Propagation returns the most recent changes to the answers of cluster and pool names, newest
// first.
func (s *Server) Propagation() []Propagation {
	s.trackers.mu.Lock()
	list := slices.Clone(s.trackers.list)
	s.trackers.mu.Unlock()
	out := make([]Propagation, 0, len(list))
	for _, tracker := range slices.Backward(list) {
		tracker.mu.Lock()
		propagation := tracker.Propagation
		for client, after := range tracker.seen {
			propagation.Resolvers = append(propagation.Resolvers, ResolverFetch{client, after})
		}
		tracker.mu.Unlock()
		slices.SortFunc(propagation.Resolvers, func(a, b ResolverFetch) int { return int(a.Delay - b.Delay) })
		out = append(out, propagation)
	}
	return out
}

// trackChanges starts a tracker for each managed (cluster or pool) name whose addresses or alias
// differ between the old and the next index. It attaches the newest unexpired tracker of each name
// to the name's node in next, and detaches trackers that have expired or exceed maxTrackedChanges.
func (s *Server) trackChanges(old, next *index) {
	now := time.Now()
	var fresh []*changeTracker
	for before, n := range next.changedNodes(old, func() bool { return s.trackingLimiter.Allow("") }) {
		if ttl, same := sameAnswers(before, n); !same {
			fresh = append(fresh, &changeTracker{
				Propagation: Propagation{Name: n.name, Index: next.view.Index, At: now, PreviousTTL: ttl},
				seen:        map[netip.Addr]time.Duration{},
			})
		}
		if len(fresh) == maxTrackedChanges {
			break
		}
	}
	s.trackers.mu.Lock()
	defer s.trackers.mu.Unlock()
	list := append(s.trackers.list, fresh...)
	dropped := max(0, len(list)-maxTrackedChanges)
	for i, tracker := range list {
		switch n := next.nodeByName(tracker.Name); {
		case n == nil:
		case i < dropped || now.Sub(tracker.At) >= trackingPeriod:
			n.tracker.CompareAndSwap(tracker, nil)
		case !slices.ContainsFunc(list[i+1:], func(later *changeTracker) bool { return later.Name == tracker.Name }):
			n.tracker.Store(tracker)
		}
	}
	s.trackers.list = list[dropped:]
}

// changedNodes yields the old and the new node of each managed name that exists in both indexes and
// may have changed. An index is one version of the DNS data, and a node holds the records of one
// name. A node is managed if its field strictest is set.
//
// The names of pools are in the zone's base (all names outside clusters), which is skipped if both
// indexes share it. The names of a cluster are compiled into nodes only on demand, and comparing
// them forces that work. A changed cluster is therefore skipped unless allowCompile returns true.
func (ix *index) changedNodes(old *index, allowCompile func() bool) iter.Seq2[*node, *node] {
	return func(yield func(before, n *node) bool) {
		for apex, z := range ix.zones {
			yieldManaged := func(before, nodes map[string]*node) bool {
				for name, n := range nodes {
					// Skip static names, new names, and names that a more specific zone hides.
					if n.strictest == nil || before[name] == nil || ix.zoneOf(name) != z {
						continue
					}
					if !yield(before[name], n) {
						return false
					}
				}
				return true
			}
			oldZone := old.zones[apex]
			if oldZone == nil {
				continue
			}
			if !z.sharesBase(oldZone) && !yieldManaged(oldZone.nodes, z.nodes) {
				return
			}
			for _, pair := range z.changedClusters(oldZone) {
				previous, current := pair[0], pair[1]
				if previous == nil || current == nil {
					continue
				}
				if reflect.DeepEqual(previous.cluster, current.cluster) || !allowCompile() {
					continue
				}
				before, _ := previous.cluster.buildNodes("")
				nodes, _ := current.cluster.buildNodes("")
				if !yieldManaged(before, nodes) {
					return
				}
			}
		}
	}
}

// aliasTargetTracker follows the CNAME chain from n, and returns the first tracker on it, or nil if
// there is none. A resolver that queries the alias also fetches the changed target.
func (ix *index) aliasTargetTracker(n *node) *changeTracker {
	for range maxChain {
		s := n.findSet(dns.TypeCNAME)
		if s == nil || len(s.rrs) == 0 {
			return nil
		}
		n = ix.nodeByName(fqdn(s.rrs[0].(*dns.CNAME).Target))
		if n == nil || n.tracker.Load() != nil {
			break
		}
	}
	if n == nil {
		return nil
	}
	return n.tracker.Load()
}

// sameAnswers reports whether the old node a and the new node b have the same A, AAAA and CNAME
// records. It also returns the TTL of the old records.
func sameAnswers(a, b *node) (ttl uint32, same bool) {
	same = true
	for _, typ := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeCNAME} {
		x, y := a.findSet(typ), b.findSet(typ)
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

// recordSlowFetch records a query in the tracker of the queried name, or else of its alias target,
// if either has changed recently. It is for the slow path, which handles the queries that are not
// answered from prebuilt replies. The fast path records its queries itself. The receiver may be
// nil.
func (ix *index) recordSlowFetch(query []byte, client netip.Addr) {
	var q fastQuery
	if ix == nil || len(query) < headerSize+5 || !q.parseName(query) {
		return
	}
	if z := findZone(ix, q.name[:q.nameLen]); z != nil {
		if n := findNode(z, q.name[:q.nameLen]); n != nil {
			// Following the alias also compiles its target, so it is done in either case.
			tracker, aliasTracker := n.tracker.Load(), ix.aliasTargetTracker(n)
			cmp.Or(tracker, aliasTracker).recordFetch(client)
		}
	}
}
