package kv

import (
	"cmp"
	"iter"
)

// Diff iterates in order over the keys that only one of two maps has, or whose values differ. It
// skips the subtrees that the maps share, so for two versions of one map the cost depends on how
// much changed between them.
func Diff[K cmp.Ordered, V comparable](x, y Map[K, V]) iter.Seq[K] {
	return func(yield func(K) bool) { diffVersions(x.root, y.root, func(a, b V) bool { return a == b }, yield) }
}

// diffVersions is like diffTrees, but is faster where both trees have the same shape, as they do
// after values were replaced.
func diffVersions[K cmp.Ordered, V any](x, y *node[K, V], same func(a, b V) bool, yield func(K) bool) bool {
	switch {
	case x == y:
		return true
	case x == nil || y == nil || x.key != y.key:
		return diffTrees(x, y, same, yield)
	case !diffVersions(x.left, y.left, same, yield):
		return false
	case !same(x.val, y.val) && !yield(x.key):
		return false
	}
	return diffVersions(x.right, y.right, same, yield)
}

type (
	// walkStack holds the unvisited part of an in-order tree walk. The next item is the last.
	walkStack[K cmp.Ordered, V any] []walkItem[K, V]
	// walkItem is either a whole subtree, or a single entry whose left subtree is handled
	// separately.
	walkItem[K cmp.Ordered, V any] struct {
		*node[K, V]
		subtreeSize int // It is 0 if the item is a single entry.
	}
)

// push adds the whole subtree n to the stack, unless n is nil.
func (r *walkStack[K, V]) push(n *node[K, V]) {
	if n != nil {
		*r = append(*r, walkItem[K, V]{n, n.size})
	}
}

// peek returns the top item without removing it, or the zero item if the stack is empty.
func (r walkStack[K, V]) peek() (p walkItem[K, V]) {
	if len(r) > 0 {
		p = r[len(r)-1]
	}
	return p
}

// pop removes the top item and returns its node. The stack must not be empty.
func (r *walkStack[K, V]) pop() *node[K, V] {
	n := r.peek().node
	*r = (*r)[:len(*r)-1]
	return n
}

// expandTop replaces the subtree on top of the stack with its three parts, so that the walk visits
// the left subtree, the root entry and the right subtree in that order.
func (r *walkStack[K, V]) expandTop() {
	n := r.pop()
	r.push(n.right)
	*r = append(*r, walkItem[K, V]{n, 0})
	r.push(n.left)
}

// diffTrees calls yield, in key order, for each key that is in only one tree or for whose values
// same returns false. It stops and returns false as soon as yield does.
//
// It walks both trees side by side, and always expands the larger of the two top subtrees. A shared
// subtree thus reaches the top of both stacks and is skipped as a whole.
func diffTrees[K cmp.Ordered, V any](x, y *node[K, V], same func(a, b V) bool, yield func(K) bool) bool {
	stackX, stackY := make(walkStack[K, V], 0, 16), make(walkStack[K, V], 0, 16)
	stackX.push(x)
	stackY.push(y)
	more := true
	for more && len(stackX)+len(stackY) > 0 {
		switch topX, topY := stackX.peek(), stackY.peek(); {
		case topX == topY:
			// Both trees share this subtree or entry.
			stackX.pop()
			stackY.pop()
		case topX.subtreeSize > topY.subtreeSize:
			stackX.expandTop()
		case topY.subtreeSize > 0:
			stackY.expandTop()
		case topY.node == nil || topX.node != nil && topX.key < topY.key:
			// Both items are now single entries or absent. The smaller key is in only one tree.
			more = yield(stackX.pop().key)
		case topX.node == nil || topY.key < topX.key:
			more = yield(stackY.pop().key)
		default:
			more = same(stackX.pop().val, stackY.pop().val) || yield(topX.key)
		}
	}
	return more
}

// ChangedLeases iterates over the IDs of the leases that may differ between old and s.
func (s *Store) ChangedLeases(old *Store) iter.Seq[int64] { return Diff(old.leases, s.leases) }
