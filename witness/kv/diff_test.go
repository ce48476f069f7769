package kv

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestDiffLooksAtWhatChanged(t *testing.T) {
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
		looks := 0
		diff(old.root, m.root, func(a, b int) bool { looks++; return a == b }, func(k int) bool { got = append(got, k); return true })
		if !slices.Equal(got, want) || looks > 60*changes {
			t.Fatalf("%v, want %v; %d entries compared for %d changes", got, want, looks, changes)
		}
	}
}
