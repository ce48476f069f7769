package patroni_test

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness/cluster/patroni"
)

func TestOnlyStandbysLeaveTheWitnessAtThePrimarysSite(t *testing.T) {
	sc := scenario.Play(t, threeMemberScenario)
	sites := map[string]string{"h1": "north", "h2": "south", "h3": "north"}
	listMoved := func(witnessSite string) (moved string) {
		s := sc.State()
		for i, h := range s.Config.Hosts {
			s.Config.Hosts[i].Site = sites[h.Name]
		}
		for _, h := range s.Config.Hosts {
			if patroni.WatchesFromOtherSite(&s.Registry, s.Cluster("pg"), netip.MustParseAddr(h.Addresses[0]),
				witnessSite) {
				moved += h.Name
			}
		}
		return moved
	}
	for site, want := range map[string]string{"north": "h2", "south": "", "west": "", "": ""} {
		if got := listMoved(site); got != want {
			t.Errorf("the witness at %q moves %q, want %q", site, got, want)
		}
	}
	sc.Run("request switchover pg to=pg2")
	sc.Run("decide")
	if got := listMoved("north"); got != "" {
		t.Errorf("%s is moved during a switchover", got)
	}
}
