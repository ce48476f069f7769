package patroni_test

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness/cluster/patroni"
)

const three = "config pg=pg1@h1,pg2@h2,pg3@h3\nlease 1\nlease 2\nlease 3\nmember pg pg1 role=primary lease=1\n" +
	"create /service/pg/leader pg1 lease=1\nmember pg pg2 lease=2\nmember pg pg3 lease=3"

func TestBystander(t *testing.T) {
	sc := scenario.Play(t, three)
	for _, step := range [][2]string{
		{"request switchover pg to=pg2", ""},
		{"decide", ""},
		{"giveup /service/pg/leader pg1", "h3"},
		{"create /service/pg/leader pg2 lease=2", "h3"},
		{"delete /service/pg/failover", "h3"},
		{"member pg pg2 lease=2", ""},
		{"giveup /service/pg/leader pg2", ""}, // a race, which needs everybody
	} {
		sc.Run(step[0])
		s, held := sc.State(), ""
		for _, h := range s.Config.Hosts {
			if patroni.IsSwitchoverBystander(&s.Registry, s.Cluster("pg"), netip.MustParseAddr(h.Addresses[0])) {
				held += h.Name
			}
		}
		if stranger := patroni.IsSwitchoverBystander(&s.Registry, s.Cluster("pg"), netip.MustParseAddr("192.0.2.1")); held != step[1] || stranger {
			t.Errorf("after %q the watch of %q waits, want %q; a stranger's: %v", step[0], held, step[1], stranger)
		}
	}
}

func TestNoBystanderBeforePatroni4(t *testing.T) {
	for version, want := range map[string]bool{"3.0.2": false, "4.0.7": true} {
		sc := scenario.Play(t, three+"\nrequest switchover pg to=pg2\ndecide\ngiveup /service/pg/leader pg1")
		sc.Must(memlog.PutTxn("/service/pg/members/pg2", `{"role":"replica","state":"running","version":"`+version+`"}`, 2))
		if s := sc.State(); patroni.IsSwitchoverBystander(&s.Registry, s.Cluster("pg"), netip.MustParseAddr(s.Config.Host("h3").Addresses[0])) != want {
			t.Errorf("with %s: not %v", version, want)
		}
	}
}

// Patroni wakes when the text of its settings changes.
func TestSwitchoverWakesTheHolder(t *testing.T) {
	for before, after := range map[string]string{"{}": "{} ", "{} ": "{}"} {
		sc := scenario.Play(t, three)
		sc.Must(memlog.PutTxn("/service/pg/config", before, 0))
		sc.Run("request switchover pg to=pg2")
		sc.Run("decide")
		if got := string(sc.State().KV.Get("/service/pg/config").Value); got != after || !sc.State().Cluster("pg").SwitchoverRequested() {
			t.Errorf("%q: the settings are %q", before, got)
		}
	}
}
