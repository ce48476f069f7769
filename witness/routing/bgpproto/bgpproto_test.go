package bgpproto

import (
	"net/netip"
	"slices"
	"testing"
	"time"
)

func TestRoutesAfterSilence(t *testing.T) {
	anycast := netip.MustParseAddr("192.0.2.53")
	service := Route{Address: netip.MustParseAddr("192.0.2.10"), NextHop: netip.MustParseAddr("10.0.0.1"), MED: 7}
	current, standby := AnycastRoute(anycast, RankCurrent), AnycastRoute(anycast, RankNotAnswering)
	for _, test := range []struct {
		withdrawAfter, silence time.Duration
		want                   []Route
	}{
		{0, HeartbeatTimeout - 1, []Route{service, current}},
		{0, time.Hour, []Route{service, standby}},
		{time.Minute, HeartbeatTimeout, []Route{service, standby}},
		{time.Minute, time.Minute, []Route{standby}},
	} {
		state := State{Routes: []Route{service, current}, WithdrawAfter: test.withdrawAfter}
		if got := state.RoutesAfterSilence(test.silence); !slices.Equal(got, test.want) {
			t.Errorf("%+v: got %+v", test, got)
		}
	}
}

func TestRoutersPreferTheLowerAnycastRank(t *testing.T) {
	for rank := RankCurrent; rank < RankNotAnswering; rank++ {
		better, worse := AnycastRoute(netip.Addr{}, rank), AnycastRoute(netip.Addr{}, rank+1)
		if better.MED >= worse.MED || better.LocalPref <= worse.LocalPref {
			t.Errorf("%+v is not preferred to %+v", better, worse)
		}
	}
}
