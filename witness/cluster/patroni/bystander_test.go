package patroni_test

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness/cluster/patroni"
)

const threeMemberScenario = "config pg=pg1@h1,pg2@h2,pg3@h3\nlease 1\nlease 2\nlease 3\n" +
	"member pg pg1 role=primary lease=1\n" +
	"create /service/pg/leader pg1 lease=1\nmember pg pg2 lease=2\nmember pg pg3 lease=3"

// TestBystander checks which hosts have their watch delayed after each step of a switchover.
func TestBystander(t *testing.T) {
	sc := scenario.Play(t, threeMemberScenario)
	for _, step := range [][2]string{
		{"request switchover pg to=pg2", ""},
		{"decide", ""},
		{"giveup /service/pg/leader pg1", "h3"},
		{"create /service/pg/leader pg2 lease=2", "h3"},
		{"delete /service/pg/failover", "h3"},
		{"member pg pg2 lease=2", ""},
		{"giveup /service/pg/leader pg2", ""}, // A leader race needs every member.
	} {
		sc.Run(step[0])
		s, delayed := sc.State(), ""
		for _, h := range s.Config.Hosts {
			if patroni.IsSwitchoverBystander(&s.Registry, s.Cluster("pg"), netip.MustParseAddr(h.Addresses[0])) {
				delayed += h.Name
			}
		}
		unknownClientDelayed := patroni.IsSwitchoverBystander(&s.Registry, s.Cluster("pg"),
			netip.MustParseAddr("192.0.2.1"))
		if delayed != step[1] || unknownClientDelayed {
			t.Errorf("after %q, the watch of %q is delayed, want %q; an unknown client is delayed: %v",
				step[0], delayed, step[1], unknownClientDelayed)
		}
	}
}

func TestNoBystanderBeforePatroni4(t *testing.T) {
	for version, want := range map[string]bool{"3.0.2": false, "4.0.7": true} {
		sc := scenario.Play(t,
			threeMemberScenario+"\nrequest switchover pg to=pg2\ndecide\ngiveup /service/pg/leader pg1")
		sc.MustApply(memlog.PutTxn("/service/pg/members/pg2",
			`{"role":"replica","state":"running","version":"`+version+`"}`,
			2))
		s := sc.State()
		address := netip.MustParseAddr(s.Config.Host("h3").Addresses[0])
		if patroni.IsSwitchoverBystander(&s.Registry, s.Cluster("pg"), address) != want {
			t.Errorf("with %s: not %v", version, want)
		}
	}
}

// A switchover must change the text of the /config key, because that wakes Patroni on the primary.
func TestSwitchoverWakesThePrimary(t *testing.T) {
	for before, after := range map[string]string{"{}": "{} ", "{} ": "{}"} {
		sc := scenario.Play(t, threeMemberScenario)
		sc.MustApply(memlog.PutTxn("/service/pg/config", before, 0))
		sc.Run("request switchover pg to=pg2")
		sc.Run("decide")
		got := string(sc.State().KV.Get("/service/pg/config").Value)
		if got != after || !sc.State().Cluster("pg").SwitchoverRequested() {
			t.Errorf("%q: the settings are %q", before, got)
		}
	}
}
