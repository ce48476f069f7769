package dnsfailover

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"unique"
)

// clusterIndex holds the DNS names of one cluster in a zone index. Each name is compiled into a
// node, and signed, when it is first queried. Successive indexes share a clusterIndex for as long
// as the cluster is unchanged. The content of a node depends only on the view, not on the time of
// the query.
type clusterIndex struct {
	cluster *cluster
	// table is built on first use by loadTable.
	table atomic.Pointer[nameTable]
	// cachedSigs holds the raw signatures once the cluster has been transferred with signatures.
	cachedSigs atomic.Pointer[[]byte]
	// nextOwner is, in a signed zone, the name with records that follows the cluster's last name.
	// The cluster's last NSEC record points to it.
	nextOwner string
	// previous is, in a signed zone, the table of the clusterIndex that this one replaces. The
	// signatures of unchanged records are reused from it.
	previous *nameTable
}

// nameTable lists the names of one cluster in canonical order, starting with the cluster's own
// name.
type nameTable []nameEntry

// nameEntry is one name of a cluster, with its node once that has been compiled.
type nameEntry struct {
	name unique.Handle[relativeName] // name is interned, because most clusters have the same relative names.
	node atomic.Pointer[node]
}

// relativeName is a name relative to the domain name of its cluster.
type relativeName struct {
	prefix     string // prefix is the text before the cluster's name, such as "primary.".
	hasRecords bool   // hasRecords is false for an empty non-terminal.
}

// loadTable returns the cluster's name table, and builds it on first use. The table includes the
// empty non-terminals between each owner name and the cluster's name. Concurrent callers all get
// the same table.
func (b *clusterIndex) loadTable() nameTable {
	if table := b.table.Load(); table != nil {
		return *table
	}
	origin, hasRecords := b.cluster.domainName(), map[string]bool{}
	sets, _ := b.cluster.buildSets()
	for i := range sets {
		for name := sets[i].Name; len(name) >= len(origin); name = parentName(name) {
			hasRecords[name] = hasRecords[name] || name == sets[i].Name
		}
	}
	table := make(nameTable, len(hasRecords))
	for i, name := range slices.SortedFunc(maps.Keys(hasRecords), compareNames) {
		table[i].name = unique.Make(relativeName{strings.TrimSuffix(name, origin), hasRecords[name]})
	}
	b.table.CompareAndSwap(nil, &table)
	return *b.table.Load()
}

// findPrefix returns the position of the entry with the given prefix, or -1 if there is none.
func findPrefix[S nameText](table nameTable, prefix S) int {
	for i := range table {
		if table[i].name.Value().prefix == string(prefix) {
			return i
		}
	}
	return -1
}

// findNode returns the node of a name that lies in zone z, or nil if the name does not exist.
// z.nodes holds the names outside clusters. A name of a cluster is compiled and cached on first
// use. The function is generic so that the fast path, which answers common UDP queries without
// allocating, can pass bytes instead of a string.
func findNode[S nameText](z *zoneIndex, name S) *node {
	if len(name) == len(z.apex) {
		return z.apexNode
	}
	// label is the label directly below the apex, which may name a cluster. prefix is everything
	// before it.
	prefix, label := splitAtApex(name, z.apex)
	if len(prefix) == 0 { // The name of a cluster itself may have static records.
		if n := z.nodes[string(name)]; n != nil {
			return n
		}
	}
	at, ok := z.spec.position[string(label)]
	switch {
	case !ok && len(prefix) == 0:
		return nil
	case !ok:
		return z.nodes[string(name)]
	}
	b := z.clusterIndexes.elementAt(at)
	table := b.loadTable()
	i := findPrefix(table, prefix)
	if i < 0 {
		return nil
	}
	if n := table[i].node.Load(); n != nil {
		return n
	}
	return b.signAndCache(z, i, b.buildUnsigned(z, string(name))[i])
}

// nodeByName returns the node of a name that lies in the zone, or nil if the name does not exist.
func (z *zoneIndex) nodeByName(name string) *node { return findNode(z, name) }

// buildUnsigned returns new nodes for all entries of the name table, in table order. In a signed
// zone the nodes have NSEC records, but no signatures yet. If only is not empty, all other names
// are left without record sets.
func (b *clusterIndex) buildUnsigned(z *zoneIndex, only string) []*node {
	nodes, _ := b.cluster.buildNodes(only) // The errors were reported by compile.
	table := b.loadTable()
	origin := b.cluster.domainName()
	next := b.nextOwner
	out := make([]*node, len(table))
	// The loop runs backward because each NSEC record names the following owner.
	for i := len(table) - 1; i >= 0; i-- {
		name := table[i].name.Value()
		out[i] = nodes[name.prefix+origin]
		if z.signed && len(out[i].sets) > 0 {
			z.addNSEC(out[i], next)
		}
		if name.hasRecords {
			next = out[i].name
		}
	}
	return out
}

// signAndCache signs n if the zone is signed, and caches n as the node of table entry i. It returns
// the cached node, which differs from n if a concurrent reader stored one first.
func (b *clusterIndex) signAndCache(z *zoneIndex, i int, n *node) *node {
	entry := &b.loadTable()[i]
	if z.signed {
		var before *node
		if b.previous != nil {
			if at := findPrefix(*b.previous, entry.name.Value().prefix); at >= 0 {
				before = (*b.previous)[at].node.Load()
			}
		}
		// The keys have already signed the apex, so an error is unlikely. A set that cannot be
		// signed is answered with SERVFAIL.
		_ = z.signNode(n, before)
	}
	entry.node.CompareAndSwap(nil, n)
	return entry.node.Load()
}

// allNodes yields every name of the zone in canonical order. It merges the base names, which lie
// outside clusters, with the names of each cluster. Zone transfers and zone files list their
// records in this order.
func (z *zoneIndex) allNodes() iter.Seq[*node] {
	return func(yield func(*node) bool) {
		names := slices.SortedFunc(maps.Keys(z.nodes), compareNames)
		for _, b := range z.clusterIndexes.allElements() {
			origin := b.cluster.domainName()
			for ; len(names) > 0 && compareNames(names[0], origin) <= 0; names = names[1:] {
				if !yield(z.nodeByName(names[0])) {
					return
				}
			}
			for _, n := range b.buildSigned(z) {
				if z.nodes[n.name] == nil && !yield(n) {
					return
				}
			}
		}
		for _, name := range names {
			if !yield(z.nodeByName(name)) {
				return
			}
		}
	}
}

// findCluster returns z's clusterIndex for the cluster with the same name as c, or nil if there is
// none. The cluster c is at position i in another index of the same zone, so that position is tried
// first. The receiver may be nil.
func (z *zoneIndex) findCluster(c *cluster, i int) *clusterIndex {
	if z == nil {
		return nil
	}
	if i < z.clusterIndexes.length && z.spec.clusters.elementAt(i) == c {
		return z.clusterIndexes.elementAt(i)
	}
	if at, ok := z.spec.position[c.dnsLabel()]; ok {
		return z.clusterIndexes.elementAt(at)
	}
	return nil
}

// changedClusters returns a pair {old, new} for each clusterIndex that z does not share with the
// earlier index. The old element is nil for an added cluster, and the new element is nil for a
// removed one. Code that compares two versions of a zone, such as for an incremental transfer, can
// then skip all other clusters.
func (z *zoneIndex) changedClusters(old *zoneIndex) (pairs [][2]*clusterIndex) {
	for i, current := range z.clusterIndexes.differencesFrom(old.clusterIndexes) {
		if before := old.findCluster(current.cluster, i); before != current {
			pairs = append(pairs, [2]*clusterIndex{before, current})
		}
	}
	for i, before := range old.clusterIndexes.differencesFrom(z.clusterIndexes) {
		if z.findCluster(before.cluster, i) == nil {
			pairs = append(pairs, [2]*clusterIndex{before, nil})
		}
	}
	return pairs
}

// findZone returns the zone with the longest apex at or above name, or nil if there is none.
// ix.sizes lists the lengths that the apex names have, longest first, so only the suffixes of those
// lengths are tried. If only one zone has a length, its apex is compared directly, which is faster
// than a map lookup.
func findZone[S nameText](ix *index, name S) *zoneIndex {
	for _, s := range ix.sizes {
		switch at := len(name) - s.size; {
		// No suffix of this length starts at a label boundary.
		case at < 0 || at > 0 && name[at-1] != '.':
		case s.only != nil:
			if s.only.apex == string(name[at:]) {
				return s.only
			}
		default:
			if z := ix.zones[string(name[at:])]; z != nil {
				return z
			}
		}
	}
	return nil
}

// zoneOf returns the most specific zone that contains name, or nil.
func (ix *index) zoneOf(name string) *zoneIndex { return findZone(ix, name) }

// nodeByName returns the node of a name in any zone, or nil if the name does not exist.
func (ix *index) nodeByName(name string) *node {
	if z := ix.zoneOf(name); z != nil {
		return z.nodeByName(name)
	}
	return nil
}
