package dnsfailover

import (
	"iter"
	"slices"
)

// chunkSize is about the square root of the largest supported number of clusters.
const chunkSize = 128

// sharedList is an immutable list of pointers. A list that is derived from another shares all
// chunks without a change. A new view therefore neither copies nor compares its unchanged clusters,
// and a query still finds an element in constant time. The zero value is an empty list.
type sharedList[T any] struct {
	chunks []*[chunkSize]*T
	length int
}

func newSharedList[T any](elements []*T) sharedList[T] {
	l := sharedList[T]{length: len(elements)}
	for part := range slices.Chunk(elements, chunkSize) {
		chunk := new([chunkSize]*T)
		copy(chunk[:], part)
		l.chunks = append(l.chunks, chunk)
	}
	return l
}

func (l sharedList[T]) elementAt(i int) *T { return l.chunks[i/chunkSize][i%chunkSize] }

// withElement returns a list in which element has replaced the one at position i.
func (l sharedList[T]) withElement(i int, element *T) sharedList[T] {
	if l.elementAt(i) == element {
		return l
	}
	chunk := *l.chunks[i/chunkSize]
	chunk[i%chunkSize] = element
	l.chunks = slices.Clone(l.chunks)
	l.chunks[i/chunkSize] = &chunk
	return l
}

// allElements yields each position with its element.
func (l sharedList[T]) allElements() iter.Seq2[int, *T] { return l.differencesFrom(sharedList[T]{}) }

// differencesFrom yields the elements of l that other does not have at the same position.
func (l sharedList[T]) differencesFrom(other sharedList[T]) iter.Seq2[int, *T] {
	return func(yield func(int, *T) bool) {
		for n, chunk := range l.chunks {
			if n < len(other.chunks) && chunk == other.chunks[n] {
				continue
			}
			for i := n * chunkSize; i < min(l.length, (n+1)*chunkSize); i++ {
				isShared := i < other.length && other.elementAt(i) == l.elementAt(i)
				if !isShared && !yield(i, l.elementAt(i)) {
					return
				}
			}
		}
	}
}
