package connlimit

import "container/list"

// fairQueue is a tree of queues that takes turns among the branches at each level. A branch with
// many items therefore delays another branch by at most one item for each of its items. Items with
// the same path leave in order of arrival. The zero value is an empty queue. A fairQueue is not safe
// for concurrent use.
type fairQueue[T any] struct {
	// turns holds the children, starting with the one that is served next. A branch is removed as
	// soon as it is empty.
	turns    list.List
	branches map[string]*fairQueue[T]

	parent *fairQueue[T]
	place  *list.Element // place is the element of this node in parent.turns.
	name   string        // name is the key of a branch in parent.branches.
	item   T             // item is set only in a leaf, which has no children.
}

// push adds an item below the branch with the given path, which must not be empty. It returns a
// function that removes the item, and reports whether the item was still in the queue.
func (q *fairQueue[T]) push(path []string, item T) (remove func() bool) {
	node := q
	for _, name := range path {
		if node.branches == nil {
			node.branches = map[string]*fairQueue[T]{}
		}
		if node.branches[name] == nil {
			node.branches[name] = node.addChild(&fairQueue[T]{name: name})
		}
		node = node.branches[name]
	}
	leaf := node.addChild(&fairQueue[T]{item: item})
	return func() bool {
		isQueued := leaf.parent != nil
		leaf.detach()
		return isQueued
	}
}

// pop removes and returns the item whose turn it is. ok is false if the queue is empty.
func (q *fairQueue[T]) pop() (item T, ok bool) {
	node := q
	for node.turns.Len() > 0 {
		next := node.turns.Front()
		node.turns.MoveToBack(next)
		node = next.Value.(*fairQueue[T])
	}
	if node == q {
		return item, false
	}
	node.detach()
	return node.item, true
}

func (q *fairQueue[T]) addChild(child *fairQueue[T]) *fairQueue[T] {
	child.parent = q
	child.place = q.turns.PushBack(child)
	return child
}

// detach removes a leaf from the tree, together with the branches that become empty.
func (q *fairQueue[T]) detach() {
	for node := q; node.parent != nil && node.turns.Len() == 0; {
		parent := node.parent
		parent.turns.Remove(node.place)
		if parent.branches[node.name] == node {
			delete(parent.branches, node.name)
		}
		node.parent = nil
		node = parent
	}
}
