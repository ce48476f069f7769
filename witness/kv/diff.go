package kv

import (
	"cmp"
	"iter"
)

// Diff iterates in order over the keys that only one of two maps has, or whose values differ. What the maps share is
// not looked at, so for two versions of one map the cost follows what changed between them.
func Diff[K cmp.Ordered, V comparable](x, y Map[K, V]) iter.Seq[K] {
	return func(yield func(K) bool) { diff(x.root, y.root, func(a, b V) bool { return a == b }, yield) }
}

// rest is what is left of a walk, the next thing last: whole subtrees, and entries whose left side is done.
type (
	rest[K cmp.Ordered, V any] []part[K, V]
	part[K cmp.Ordered, V any] struct {
		*node[K, V]
		whole int // its size as a subtree; 0 for the entry alone
	}
)

func (r *rest[K, V]) push(n *node[K, V]) {
	if n != nil {
		*r = append(*r, part[K, V]{n, n.size})
	}
}

func (r rest[K, V]) next() (p part[K, V]) {
	if len(r) > 0 {
		p = r[len(r)-1]
	}
	return p
}

func (r *rest[K, V]) pop() *node[K, V] {
	n := r.next().node
	*r = (*r)[:len(*r)-1]
	return n
}

func (r *rest[K, V]) open() {
	n := r.pop()
	r.push(n.right)
	*r = append(*r, part[K, V]{n, 0})
	r.push(n.left)
}

func diff[K cmp.Ordered, V any](x, y *node[K, V], same func(a, b V) bool, yield func(K) bool) {
	if x == y {
		return
	}
	xs, ys := make(rest[K, V], 0, 48), make(rest[K, V], 0, 48)
	xs.push(x)
	ys.push(y)
	for more := true; more && len(xs)+len(ys) > 0; {
		switch a, b := xs.next(), ys.next(); {
		case a == b:
			xs.pop()
			ys.pop()
		case a.whole > b.whole:
			xs.open()
		case b.whole > 0:
			ys.open()
		case b.node == nil || a.node != nil && a.key < b.key:
			more = yield(xs.pop().key)
		case a.node == nil || b.key < a.key:
			more = yield(ys.pop().key)
		default:
			more = same(xs.pop().val, ys.pop().val) || yield(a.key)
		}
	}
}

// ChangedLeases returns the ids of the leases that may differ from those of another store.
func (s *Store) ChangedLeases(old *Store) iter.Seq[int64] { return Diff(old.leases, s.leases) }
