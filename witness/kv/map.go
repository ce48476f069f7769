package kv

import (
	"cmp"
	"iter"
)

// Map is a persistent ordered map. The zero value is the empty map. Set and Delete return a new map
// and leave the old one unchanged. The two maps share all nodes except the O(log n) nodes on the
// path to the key. A Map may be copied and read freely.
//
// It is a weight-balanced tree (Adams 1992, with the parameters <3, 2> proved by Hirai and Yamamoto
// 2011). No rebalancing decision depends on chance or on a hash of the keys, so no choice of keys
// can make it slow.
type Map[K cmp.Ordered, V any] struct {
	root *node[K, V]
}

// node is an immutable tree node. Its size is the number of entries in its subtree. A nil node is
// the empty tree.
type node[K cmp.Ordered, V any] struct {
	key         K
	val         V
	size        int
	left, right *node[K, V]
}

const (
	// balanceDelta is the largest allowed ratio between the sizes of two sibling subtrees.
	balanceDelta = 3
	// balanceRatio chooses between a single and a double rotation.
	balanceRatio = 2
)

// Len returns the number of entries, in constant time.
func (m Map[K, V]) Len() int { return m.root.len() }

// Get returns the value of k and whether k exists.
func (m Map[K, V]) Get(k K) (V, bool) {
	n := m.root
	for n != nil {
		switch {
		case k < n.key:
			n = n.left
		case n.key < k:
			n = n.right
		default:
			return n.val, true
		}
	}
	var zero V
	return zero, false
}

// First returns the entry with the smallest key, or false if the map is empty.
func (m Map[K, V]) First() (k K, v V, ok bool) {
	for n := m.root; n != nil; n = n.left {
		k, v, ok = n.key, n.val, true
	}
	return k, v, ok
}

// Set returns a map in which k has the value v.
func (m Map[K, V]) Set(k K, v V) Map[K, V] {
	return Map[K, V]{setEntry(m.root, k, v)}
}

// Delete returns a map without k. If k does not exist, it returns m itself.
func (m Map[K, V]) Delete(k K) Map[K, V] {
	if _, ok := m.Get(k); !ok {
		return m
	}
	return Map[K, V]{removeEntry(m.root, k)}
}

// Rank returns how many keys are smaller than k. The difference of two ranks gives the number of
// keys in a range without visiting them.
func (m Map[K, V]) Rank(k K) int {
	r, n := 0, m.root
	for n != nil {
		if n.key < k {
			r += n.left.len() + 1
			n = n.right
		} else {
			n = n.left
		}
	}
	return r
}

// All iterates over all entries in the order of their keys.
func (m Map[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { m.root.walkRange(nil, nil, yield) }
}

// From iterates in order over the entries whose key is lo or greater.
func (m Map[K, V]) From(lo K) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { m.root.walkRange(&lo, nil, yield) }
}

// Range iterates in order over the entries with lo <= key < hi.
func (m Map[K, V]) Range(lo, hi K) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { m.root.walkRange(&lo, &hi, yield) }
}

// len returns the number of entries in the subtree n, which may be nil.
func (n *node[K, V]) len() int {
	if n == nil {
		return 0
	}
	return n.size
}

// walkRange calls yield in key order for the entries of the subtree with *lo <= key < *hi. A nil
// bound means no limit. It returns false if yield has stopped the iteration.
func (n *node[K, V]) walkRange(lo, hi *K, yield func(K, V) bool) bool {
	if n == nil {
		return true
	}
	above := lo == nil || *lo <= n.key
	below := hi == nil || n.key < *hi
	if above && !n.left.walkRange(lo, hi, yield) {
		return false
	}
	if above && below && !yield(n.key, n.val) {
		return false
	}
	return !below || n.right.walkRange(lo, hi, yield)
}

// newNode returns a node with the given entry and subtrees, without rebalancing.
func newNode[K cmp.Ordered, V any](k K, v V, l, r *node[K, V]) *node[K, V] {
	return &node[K, V]{key: k, val: v, size: l.len() + r.len() + 1, left: l, right: r}
}

// newBalancedNode returns a balanced tree that contains the given entry and both subtrees. The
// subtrees may be out of balance by one insertion or deletion, which a single or a double rotation
// corrects.
func newBalancedNode[K cmp.Ordered, V any](k K, v V, left, right *node[K, V]) *node[K, V] {
	leftSize, rightSize := left.len(), right.len()
	switch {
	case leftSize+rightSize <= 1:
		return newNode(k, v, left, right)
	case rightSize > balanceDelta*leftSize:
		if right.left.len() < balanceRatio*right.right.len() {
			return newNode(right.key, right.val, newNode(k, v, left, right.left), right.right)
		}
		middle := right.left
		return newNode(middle.key, middle.val, newNode(k, v, left, middle.left),
			newNode(right.key, right.val, middle.right, right.right))
	case leftSize > balanceDelta*rightSize:
		if left.right.len() < balanceRatio*left.left.len() {
			return newNode(left.key, left.val, left.left, newNode(k, v, left.right, right))
		}
		middle := left.right
		return newNode(middle.key, middle.val, newNode(left.key, left.val, left.left, middle.left),
			newNode(k, v, middle.right, right))
	}
	return newNode(k, v, left, right)
}

// setEntry returns a tree like n in which k has the value v. It copies and rebalances the nodes on
// the path to k, and shares all other nodes with n.
func setEntry[K cmp.Ordered, V any](n *node[K, V], k K, v V) *node[K, V] {
	switch {
	case n == nil:
		return newNode(k, v, n, n)
	case k < n.key:
		return newBalancedNode(n.key, n.val, setEntry(n.left, k, v), n.right)
	case n.key < k:
		return newBalancedNode(n.key, n.val, n.left, setEntry(n.right, k, v))
	}
	return newNode(k, v, n.left, n.right)
}

// removeEntry returns a tree like n without k, which must exist in n. If the node of k has two
// children, the adjacent entry from its larger subtree takes its place.
func removeEntry[K cmp.Ordered, V any](n *node[K, V], k K) *node[K, V] {
	switch {
	case k < n.key:
		return newBalancedNode(n.key, n.val, removeEntry(n.left, k), n.right)
	case n.key < k:
		return newBalancedNode(n.key, n.val, n.left, removeEntry(n.right, k))
	case n.left == nil:
		return n.right
	case n.right == nil:
		return n.left
	case n.left.size > n.right.size:
		predecessor := n.left
		for predecessor.right != nil {
			predecessor = predecessor.right
		}
		return newBalancedNode(predecessor.key, predecessor.val, removeEntry(n.left, predecessor.key), n.right)
	}
	successor := n.right
	for successor.left != nil {
		successor = successor.left
	}
	return newBalancedNode(successor.key, successor.val, n.left, removeEntry(n.right, successor.key))
}
