package cluster

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/test/must"
)

func TestActionIndexesMatchAFullScan(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	s := &Registry{}
	scan := func(matches func(*Action) bool) []*Action {
		return slices.DeleteFunc(textutil.CollectValues(s.Actions()), func(a *Action) bool { return !matches(a) })
	}
	for index := range uint64(3 * keepActions) {
		host := fmt.Sprint("h", random.IntN(1+random.IntN(300)))
		s.storeAction(&Action{ID: fmt.Sprint(index), Index: index, Host: host, Outcome: OutcomePending})
		if pending := s.PendingActions(); random.IntN(10) > 0 {
			ended := *pending[random.IntN(len(pending))]
			ended.Outcome = OutcomeUnknown
			s.storeAction(&ended)
		}
		if s.actions.Len() > keepActions {
			finished := scan(func(a *Action) bool { return !a.isPending() })
			busiest := textutil.LargestOwner(finished, func(a *Action) string { return a.Host })
			candidates := scan(func(a *Action) bool { return !a.isPending() && a.Host == busiest })
			oldest := slices.MinFunc(candidates, func(a, b *Action) int { return cmp.Compare(a.Index, b.Index) })
			s.pruneActions()
			must.Equal(t, s.Action(oldest.ID), nil, index)
			must.Equal(t, s.actions.Len(), keepActions)
		}
		if index%100 == 0 {
			loaded := &Registry{}
			must.NoError(t, loaded.Load(nil, nil, textutil.CollectValues(s.Actions()), nil, nil, nil))
			s = loaded
		}
		onHost := scan(func(a *Action) bool { return a.Host == host })
		pendingOnHost := scan(func(a *Action) bool { return a.Host == host && a.isPending() })
		must.Equal(t, slices.Equal(s.actionsOn(host), onHost), true, index)
		must.Equal(t, slices.Equal(s.PendingActionsOn(host), pendingOnHost), true, index)
		must.Equal(t, slices.Equal(s.PendingActions(), scan((*Action).isPending)), true, index)
	}
}
