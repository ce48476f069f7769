package postgres

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

const (
	timeline2History = "1\t0/100\tno recovery target specified\n"
	timeline3History = timeline2History + "\n2\t1/0\tno recovery target specified\n"
)

// TestFork checks which standbys count as diverged from a primary on timeline 3.
func TestFork(t *testing.T) {
	primary := &server{
		Member:   "pg1",
		Timeline: 3,
		History:  timeline3History,
		Position: 1<<32 + 0x50,
		Senders: []sender{
			{Name: "pg2", State: "streaming", Sent: 1<<32 + 8, Flushed: 1<<32 + 8},
			{Name: "pg3", State: "streaming", Sent: 1 << 32, Flushed: 1<<32 + 8},
		},
	}
	for _, c := range []struct {
		standby server
		want    string
	}{
		// It was queried after the primary.
		{server{Timeline: 3, History: timeline3History, Replayed: 2 << 32}, ""},
		{server{Timeline: 1, Replayed: 0x100, Position: 0x120}, ""}, // It has an incomplete last record.
		{server{Timeline: 2, History: timeline2History, Replayed: 0x200}, ""},
		// It has only just followed the primary.
		{server{Member: "pg2", Timeline: 2, History: timeline2History, Replayed: 1<<32 + 8}, ""},
		// It has WAL that the primary has not sent.
		{server{Member: "pg3", Timeline: 2, History: timeline2History, Replayed: 1<<32 + 8}, "it diverged"},
		{
			server{Timeline: 1, Replayed: 0x110},
			"position 0/100 on timeline 1. Its own WAL continued for 16 bytes, up to 0/110 on timeline 1",
		},
		{
			server{Timeline: 2, History: timeline2History, Replayed: 1<<32 + 8},
			"position 1/0 on timeline 2. Its own WAL continued for 8 bytes, up to 1/8 on timeline 2",
		},
		{
			server{Timeline: 2, History: "1\t0/F0\tx\n", Replayed: 0xF8},
			"position 0/F0 on timeline 1. Its own WAL continued for 8 bytes, up to 0/F8 on timeline 2",
		},
		{
			server{Timeline: 3, History: timeline2History, Replayed: 0x101},
			"position 0/100 on timeline 1. Its own WAL continued for 1 byte, up to 0/101 on timeline 3",
		},
		{
			server{Timeline: 4, History: timeline3History + "3\t1/10\tx\n", Replayed: 1<<32 + 0x20},
			"position 1/10 on timeline 3. Its own WAL continued for 16 bytes, up to 1/20 on timeline 4",
		},
		{server{System: "7", Timeline: 3, History: timeline3History}, "a different PostgreSQL cluster"},
	} {
		c.standby.Standby = true
		got := ""
		if err := checkNotDiverged(&c.standby, primary); err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: %q, want %q", c.standby, got, c.want)
		}
	}
}

// TestTimelineAncestry checks which histories descend from timeline 2, and at which position.
func TestTimelineAncestry(t *testing.T) {
	old := &server{Timeline: 2, History: timeline2History}
	for text, want := range map[string]uint64{
		timeline3History:                 1 << 32,
		timeline3History + "3\t2/0\tx\n": 1 << 32,
		timeline2History:                 0,
		"1\t0/F0\tx\n2\t1/0\tx\n":        0,
	} {
		if at, ok := findPromotionPoint(&server{History: text}, old); at != want || ok != (want > 0) {
			t.Errorf("%q: %d", text, at)
		}
	}
}

func TestOneOfAQuorumIsNotSynchronous(t *testing.T) {
	v := survey{
		primaryAlive: true,
		primary: &server{
			Timeline: 1,
			Senders:  []sender{{Name: "pg2", Sync: "quorum"}, {Name: "pg3", Sync: "quorum"}},
		},
	}
	s := &server{Member: "pg2", Standby: true, Timeline: 1}
	v.attempts = []synthetic.Attempt{{Result: synthetic.Confirmed, Sync: true}}
	two := v.standbyLag(s).Sync
	v.primary.Senders[1].Sync = "async"
	if one := v.standbyLag(s).Sync; two || !one {
		t.Errorf("of two: %v, alone: %v", two, one)
	}
}

// TestSyncStateAloneProvesNothing checks that a standby of an unreachable primary counts as
// synchronous only if commits waited, the standby has the last one, and the primary's status is
// recent.
func TestSyncStateAloneProvesNothing(t *testing.T) {
	for name, spoil := range map[string]func(*survey){
		"":                     func(*survey) {},
		"commits do not wait":  func(v *survey) { v.attempts[0].Sync = false },
		"it lacks a commit":    func(v *survey) { v.attempts[0].Position = 200 },
		"the sight is too old": func(v *survey) { v.at = maxSyncStateAge },
	} {
		v := survey{primary: &server{Timeline: 1, Senders: []sender{{Name: "pg2", Sync: "sync"}}}}
		v.attempts = []synthetic.Attempt{{Result: synthetic.Confirmed, Sync: true, Timeline: 1, Position: 90}}
		spoil(&v)
		if b := v.standbyLag(&server{
			Member:   "pg2",
			Standby:  true,
			Timeline: 1,
			Position: 100,
		}); b.Sync != (name == "") {
			t.Errorf("%q: %+v", name, b)
		}
	}
}

func TestOpenReturnsAllErrors(t *testing.T) {
	_, err := Open(synthetic.Env{}, &recovery.EndpointSpec{}, map[string]string{
		"password": "geheimnis\x00",
		"tls":      "yes",
		"tables":   "orders",
		"host":     "x",
	})
	if err == nil || strings.Count(err.Error(), "\n") != 4 || strings.Contains(err.Error(), "geheimnis") {
		t.Error(err)
	}
}
