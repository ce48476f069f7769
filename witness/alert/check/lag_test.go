package check

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"quorate/test/lab/memlog"
	"quorate/test/must"
	"quorate/witness/entry"
)

// play lets Patroni report for half an hour, each member at its own moment of a loop of 10 s. It returns when which kind began.
func play(t *testing.T, l lagLimits, primary, standby func(second int64) int64) string {
	log := memlog.Start(t)
	log.Patroni(t, "")
	var tr trend
	var out []string
	was := ""
	for s := int64(0); s < 1800; s++ {
		switch log.Advance(time.Second); s % 10 {
		case 0:
			log.Must(memlog.Put("members/pg2", fmt.Sprintf(`{"role":"replica","state":"running","xlog_location":%d}`, 1+standby(s)), 2))
		case 9:
			log.Must(memlog.Put("status", fmt.Sprintf(`{"optime":%d}`, 1+primary(s)), 0))
		}
		kind := ""
		for _, found := range tr.look(log.Demo(), entry.Time(log.View().Now), l) {
			kind = found.kind
		}
		if kind != was {
			out, was = append(out, fmt.Sprintf("%s at %d", kind, s)), kind
		}
		if len(tr.marks) > maxMarks {
			t.Fatal("marks pile up")
		}
	}
	return strings.Join(out, ", ")
}

func TestLag(t *testing.T) {
	const mb = 1 << 20
	busy := func(s int64) int64 { return s * mb }
	slow := func(s int64) int64 { return busy(s) - max(0, s-600)*mb/10 }
	for name, c := range map[string]struct {
		limits           lagLimits
		primary, standby func(int64) int64
		want             string
	}{
		"reports cross on a busy primary": {lagLimits{mb, time.Second}, busy, busy, ""},
		"an idle one has no delay":        {lagLimits{mb, time.Second}, func(int64) int64 { return mb }, func(int64) int64 { return mb }, ""},
		"steadily behind":                 {lagLimits{100 * mb, time.Minute}, busy, func(s int64) int64 { return busy(max(0, s-40)) }, ""},
		"it stands still":                 {lagLimits{bytes: mb}, busy, func(s int64) int64 { return busy(min(s, 600)) }, "lag-high at 619"},
		"few bytes, but old":              {lagLimits{mb, time.Minute}, func(s int64) int64 { return s }, func(s int64) int64 { return min(s, 600) }, "lag-high at 683"},
		"it cannot keep up":               {lagLimits{bytes: 80 * mb}, busy, slow, "lag-rising at 869, lag-high at 1429"},
		"it will miss the RPO":            {lagLimits{delay: 80 * time.Second}, busy, slow, "lag-rising at 875, lag-high at 1523"},
	} {
		must.Equal(t, play(t, c.limits, c.primary, c.standby), c.want, name)
	}
}
