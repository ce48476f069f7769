package kv

import (
	"flag"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

var seed = flag.Uint64("seed", 0, "seed of the random tests; 0 picks one and prints it")

// newRand returns a generator that is seeded from the -seed flag or at random, and logs the seed.
func newRand(t *testing.T) *rand.Rand {
	n := *seed
	if n == 0 {
		n = rand.Uint64()
	}
	t.Logf("to repeat: -seed %d", n)
	return rand.New(rand.NewPCG(n, 0))
}

// Every version of the map must stay sorted and balanced, and unaffected by later writes.
func TestMapAgainstGoMap(t *testing.T) {
	r := newRand(t)
	type version struct {
		m    Map[int, int]
		want map[int]int
	}
	v := version{want: map[int]int{}}
	var kept []version
	for step := range 4000 {
		k := r.IntN(300)
		want := maps.Clone(v.want)
		if r.IntN(3) == 0 {
			v.m = v.m.Delete(k)
			delete(want, k)
		} else {
			v.m = v.m.Set(k, step)
			want[k] = step
		}
		v.want = want
		checkBalance(t, v.m.root)
		if step%100 == 0 {
			kept = append(kept, v)
		}
	}
	for _, v := range kept {
		keys := slices.Sorted(maps.Keys(v.want))
		if got := maps.Collect(v.m.All()); !maps.Equal(got, v.want) || v.m.Len() != len(keys) {
			t.Fatalf("map of %d entries has changed under a later write", len(keys))
		}
		lo, hi := r.IntN(300), r.IntN(300)
		inside := keysOf(v.m.Range(lo, hi))
		above := keysOf(v.m.From(lo))
		all := keysOf(v.m.All())
		i, _ := slices.BinarySearch(keys, lo)
		j, _ := slices.BinarySearch(keys, hi)
		if !slices.Equal(all, keys) || !slices.Equal(above, keys[i:]) || !slices.Equal(inside, keys[i:max(i, j)]) {
			t.Fatalf("iteration from %d to %d: %v, %v", lo, hi, inside, above)
		}
		if v.m.Rank(lo) != i {
			t.Fatalf("rank of %d is %d, want %d", lo, v.m.Rank(lo), i)
		}
	}
}

func keysOf(entries iter.Seq2[int, int]) (keys []int) {
	for k := range entries {
		keys = append(keys, k)
	}
	return keys
}

func TestMapStaysShallowOnSortedInput(t *testing.T) {
	var m Map[int, int]
	for i := range 1 << 12 {
		m = m.Set(i, i)
	}
	if d := treeDepth(m.root); d > 24 {
		t.Fatalf("depth %d for 4096 sorted keys", d)
	}
}

func treeDepth(n *node[int, int]) int {
	if n == nil {
		return 0
	}
	return 1 + max(treeDepth(n.left), treeDepth(n.right))
}

// checkBalance fails the test if a node under n has a wrong size or unbalanced subtrees.
func checkBalance(t *testing.T, n *node[int, int]) {
	if n == nil {
		return
	}
	l, r := n.left.len(), n.right.len()
	isUnbalanced := l+r > 1 && (l > balanceDelta*r || r > balanceDelta*l)
	if n.size != l+r+1 || isUnbalanced {
		t.Fatalf("node %d: size %d, subtrees %d and %d", n.key, n.size, l, r)
	}
	checkBalance(t, n.left)
	checkBalance(t, n.right)
}

// Dropping old revisions works at and around chunk boundaries, and leaves the older log unchanged.
func TestEventLogAcrossChunks(t *testing.T) {
	for _, cut := range []int64{1, 2, 31, 32, 33, 63, 64, 95, 96, 99, 100} {
		var l eventLog
		for rev := int64(2); rev <= 100; rev++ {
			l = l.appendRevision(rev, []Event{{KV: &KeyValue{ModRevision: rev}}})
		}
		before := l
		l = l.dropBefore(cut, []Event{{KV: &KeyValue{ModRevision: cut}}})
		l = l.appendRevision(101, []Event{{KV: &KeyValue{ModRevision: 101}}})
		want := max(cut, 1)
		for rev, evs := range l.revisionsFrom(0) {
			if rev != want || evs[0].KV.ModRevision != rev {
				t.Fatalf("cut at %d: revision %d, want %d", cut, rev, want)
			}
			want++
		}
		if want != 102 {
			t.Fatalf("cut at %d: the log ends at %d", cut, want-1)
		}
		if n := len(maps.Collect(before.revisionsFrom(50))); n != 51 {
			t.Fatalf("cut at %d changed the older log: %d revisions from 50 on", cut, n)
		}
	}
}

// The diff finds exactly the changed keys, and compares only a few entries for each change.
func TestDiffSkipsSharedSubtrees(t *testing.T) {
	const keys = 5000
	var m Map[int, int]
	random := rand.New(rand.NewPCG(1, 1))
	for round := range 300 {
		old, changes := m, 1+round%4
		if round == 0 {
			changes = 2 * keys
		}
		for range changes {
			m = m.Set(random.IntN(keys), 1+random.IntN(3)).Delete(random.IntN(keys))
		}
		var want, got []int
		for k := range keys {
			before, _ := old.Get(k)
			if now, _ := m.Get(k); now != before {
				want = append(want, k)
			}
		}
		comparisons := 0
		diffVersions(old.root, m.root, func(a, b int) bool {
			comparisons++
			return a == b
		}, func(k int) bool { got = append(got, k); return true })
		if !slices.Equal(got, want) || comparisons > 60*changes {
			t.Fatalf("%v, want %v; %d entries compared for %d changes", got, want, comparisons, changes)
		}
	}
}
