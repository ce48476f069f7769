package postgres

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

const (
	second = "1\t0/100\tno recovery target specified\n"
	third  = second + "\n2\t1/0\tno recovery target specified\n"
)

func TestFork(t *testing.T) {
	primary := &server{Member: "pg1", Timeline: 3, History: third, Position: 1<<32 + 0x50, Senders: []sender{{Name: "pg2", State: "streaming", Flushed: 1<<32 + 8}}}
	for _, c := range []struct {
		standby server
		want    string
	}{
		{server{Timeline: 3, History: third, Replayed: 2 << 32}, ""}, // it was asked later
		{server{Timeline: 1, Replayed: 0x100, Position: 0x120}, ""},  // with a torn record
		{server{Timeline: 2, History: second, Replayed: 0x200}, ""},
		{server{Member: "pg2", Timeline: 2, History: second, Replayed: 1<<32 + 8}, ""}, // it has only just followed
		{server{Timeline: 1, Replayed: 0x110}, "at 0/100 on timeline 1. It has 16 bytes"},
		{server{Timeline: 2, History: second, Replayed: 1<<32 + 8}, "at 1/0 on timeline 2. It has 8 bytes"},
		{server{Timeline: 2, History: "1\t0/F0\tx\n", Replayed: 0xF8}, "at 0/F0 on timeline 1. It has 8 bytes"},
		{server{Timeline: 3, History: second, Replayed: 0x101}, "at 0/100 on timeline 1. It has 1 bytes"},
		{server{Timeline: 4, History: third + "3\t1/10\tx\n", Replayed: 1<<32 + 0x20}, "at 1/10 on timeline 3. It has 16 bytes"},
		{server{System: "7", Timeline: 3, History: third}, "a different PostgreSQL cluster"},
	} {
		c.standby.Standby = true
		if got := fork(&c.standby, primary); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: %q, want %q", c.standby, got, c.want)
		}
	}
}

func TestContinues(t *testing.T) {
	old := &server{Timeline: 2, History: second}
	for text, want := range map[string]uint64{third: 1 << 32, third + "3\t2/0\tx\n": 1 << 32, second: 0, "1\t0/F0\tx\n2\t1/0\tx\n": 0} {
		if at, ok := continues(&server{History: text}, old); at != want || ok != (want > 0) {
			t.Errorf("%q: %d", text, at)
		}
	}
}

func TestOneOfAQuorumIsNotSynchronous(t *testing.T) {
	v := survey{alive: true, primary: &server{Timeline: 1, Senders: []sender{{Name: "pg2", Sync: "quorum"}, {Name: "pg3", Sync: "quorum"}}}}
	s := &server{Member: "pg2", Standby: true, Timeline: 1}
	v.attempts = []synthetic.Attempt{{Result: synthetic.Confirmed, Sync: true}}
	two := v.standby(s).Sync
	v.primary.Senders[1].Sync = "async"
	if one := v.standby(s).Sync; two || !one {
		t.Errorf("of two: %v, alone: %v", two, one)
	}
}

func TestSyncStateAloneProvesNothing(t *testing.T) {
	for name, spoil := range map[string]func(*survey){
		"":                     func(*survey) {},
		"commits do not wait":  func(v *survey) { v.attempts[0].Sync = false },
		"it lacks a commit":    func(v *survey) { v.attempts[0].Position = 200 },
		"the sight is too old": func(v *survey) { v.at = syncAge },
	} {
		v := survey{primary: &server{Timeline: 1, Senders: []sender{{Name: "pg2", Sync: "sync"}}}}
		v.attempts = []synthetic.Attempt{{Result: synthetic.Confirmed, Sync: true, Timeline: 1, Position: 90}}
		spoil(&v)
		if b := v.standby(&server{Member: "pg2", Standby: true, Timeline: 1, Position: 100}); b.Sync != (name == "") {
			t.Errorf("%q: %+v", name, b)
		}
	}
}

func TestAllFaultsAtOnce(t *testing.T) {
	_, err := Open(synthetic.Env{}, &recovery.EndpointSpec{}, map[string]string{"password": "geheimnis\x00", "tls": "yes", "tables": "orders", "host": "x"})
	if err == nil || strings.Count(err.Error(), "\n") != 4 || strings.Contains(err.Error(), "geheimnis") {
		t.Error(err)
	}
}
