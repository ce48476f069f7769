package dnsfailover

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestSharedListMatchesASlice(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var plain []*int
	var list sharedList[int]
	for step := range 500 {
		oldPlain, oldList := slices.Clone(plain), list
		if step%10 == 0 {
			length := 1 + random.IntN(4*chunkSize)
			for len(plain) < length {
				plain = append(plain, new(step))
			}
			plain = plain[:length]
			list = newSharedList(plain)
		}
		for range random.IntN(4) {
			i := random.IntN(len(plain))
			plain[i] = new(step)
			list = list.withElement(i, plain[i])
		}
		want := maps.Collect(slices.All(plain))
		maps.DeleteFunc(want, func(i int, element *int) bool { return i < len(oldPlain) && oldPlain[i] == element })
		must.Equal(t, maps.Equal(maps.Collect(list.differencesFrom(oldList)), want), true, step)
		must.Equal(t, maps.Equal(maps.Collect(oldList.allElements()), maps.Collect(slices.All(oldPlain))), true, step)
	}
}
