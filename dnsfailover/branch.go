package dnsfailover

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"unique"
)

// branch is the names of one cluster in an index. Each is compiled and signed when it is first asked for, and kept
// for as long as the cluster stays as it is: indexes share their branches. What a name turns out to be depends on the
// view alone, not on when it is asked for.
type branch struct {
	cluster *cluster
	table   atomic.Pointer[leaves]
	tape    atomic.Pointer[[]byte] // once it was transferred with signatures
	after   string                 // in a signed zone: the name with records that follows the cluster's last
	before  *leaves                // in a signed zone: those of the branch that it replaces, for their signatures
}

// leaves are the names of a branch in canonical order, beginning with the cluster's own.
type leaves []leaf

type leaf struct {
	name unique.Handle[leafName] // clusters have much the same
	node atomic.Pointer[node]
}

type leafName struct {
	prefix string // what stands before the name of the cluster
	owner  bool   // it has sets
}

func (b *branch) leaves() leaves {
	if t := b.table.Load(); t != nil {
		return *t
	}
	origin, owns := b.cluster.origin(), map[string]bool{}
	sets, _ := b.cluster.sets()
	for i := range sets {
		for name := sets[i].Name; len(name) >= len(origin); name = parent(name) {
			owns[name] = owns[name] || name == sets[i].Name
		}
	}
	t := make(leaves, len(owns))
	for i, name := range slices.SortedFunc(maps.Keys(owns), compareNames) {
		t[i].name = unique.Make(leafName{strings.TrimSuffix(name, origin), owns[name]})
	}
	b.table.CompareAndSwap(nil, &t)
	return *b.table.Load()
}

func leafAt[S spelling](t leaves, prefix S) int {
	for i := range t {
		if t[i].name.Value().prefix == string(prefix) {
			return i
		}
	}
	return -1
}

// nodeIn returns a name that lies in a zone; nil if it does not exist.
func nodeIn[S spelling](z *zoneIndex, name S) *node {
	if len(name) == len(z.apex) {
		return z.top
	}
	prefix, label := split(name, z.apex)
	if len(prefix) == 0 { // the name of a cluster itself may have static records
		if n := z.nodes[string(name)]; n != nil {
			return n
		}
	}
	at, ok := z.spec.place[string(label)]
	switch {
	case !ok && len(prefix) == 0:
		return nil
	case !ok:
		return z.nodes[string(name)]
	}
	b := z.branches[at]
	t := b.leaves()
	i := leafAt(t, prefix)
	if i < 0 {
		return nil
	}
	if n := t[i].node.Load(); n != nil {
		return n
	}
	return b.keep(z, i, b.draft(z, string(name))[i])
}

func (z *zoneIndex) node(name string) *node { return nodeIn(z, name) }

// draft makes the nodes of all leaves, without signatures. With only, all others are left empty.
func (b *branch) draft(z *zoneIndex, only string) []*node {
	nodes, _ := b.cluster.nodes(only) // compile has told of the faults
	t, origin, next := b.leaves(), b.cluster.origin(), b.after
	out := make([]*node, len(t))
	for i := len(t) - 1; i >= 0; i-- {
		name := t[i].name.Value()
		out[i] = nodes[name.prefix+origin]
		if z.signed && len(out[i].sets) > 0 {
			z.link(out[i], next)
		}
		if name.owner {
			next = out[i].name
		}
	}
	return out
}

// keep signs the draft of a leaf, and returns the node that all readers get.
func (b *branch) keep(z *zoneIndex, i int, n *node) *node {
	l := &b.leaves()[i]
	if z.signed {
		var before *node
		if b.before != nil {
			if at := leafAt(*b.before, l.name.Value().prefix); at >= 0 {
				before = (*b.before)[at].node.Load()
			}
		}
		_ = z.sign(n, before) // the keys have signed the apex; a set that fails even so is answered with SERVFAIL
	}
	l.node.CompareAndSwap(nil, n)
	return l.node.Load()
}

// all yields every name of the zone in canonical order.
func (z *zoneIndex) all() iter.Seq[*node] {
	return func(yield func(*node) bool) {
		names := slices.SortedFunc(maps.Keys(z.nodes), compareNames)
		for _, b := range z.branches {
			for origin := b.cluster.origin(); len(names) > 0 && compareNames(names[0], origin) <= 0; names = names[1:] {
				if !yield(z.node(names[0])) {
					return
				}
			}
			for _, n := range b.whole(z) {
				if z.nodes[n.name] == nil && !yield(n) {
					return
				}
			}
		}
		for _, name := range names {
			if !yield(z.node(name)) {
				return
			}
		}
	}
}

// branchOf returns the branch for a cluster that is at place i in another index of the zone, or nil. z may be nil.
func (z *zoneIndex) branchOf(c *cluster, i int) *branch {
	if z == nil {
		return nil
	}
	if i < len(z.branches) && z.spec.clusters[i] == c {
		return z.branches[i]
	}
	if at, ok := z.spec.place[c.label()]; ok {
		return z.branches[at]
	}
	return nil
}

// replaced returns the branches that differ from those of an earlier index: the old one and the new one, or nil.
func (z *zoneIndex) replaced(old *zoneIndex) (pairs [][2]*branch) {
	for i, c := range z.spec.clusters {
		if before := old.branchOf(c, i); before != z.branches[i] {
			pairs = append(pairs, [2]*branch{before, z.branches[i]})
		}
	}
	for i, c := range old.spec.clusters {
		if z.branchOf(c, i) == nil {
			pairs = append(pairs, [2]*branch{old.branches[i], nil})
		}
	}
	return pairs
}

// locate returns the zone with the longest apex at or above a name, nil if none.
func locate[S spelling](ix *index, name S) *zoneIndex {
	for _, s := range ix.sizes {
		switch at := len(name) - s.size; {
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

func (ix *index) zoneOf(name string) *zoneIndex { return locate(ix, name) }

// node returns a name of any zone; nil if it does not exist.
func (ix *index) node(name string) *node {
	if z := ix.zoneOf(name); z != nil {
		return z.node(name)
	}
	return nil
}
