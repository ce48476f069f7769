package check

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
)

// The history first gets coarser, and then drops its oldest slots. A peak of one second and a gap
// stay at their times.
func TestLagHistory(t *testing.T) {
	log, h := memlog.NewBootstrapped(t), &lagHistory{}
	log.SetUpPatroni(t, "")
	log.MustApply(memlog.PutDemoKey("members/pg2", `{"role":"replica","state":"running","xlog_location":1}`, 2))
	c := &Checker{histories: map[string]*lagHistory{"demo": h}}
	start := time.Unix(3_200_000, 0)
	second := 0
	until := func(end int) string {
		for ; second < end; second++ {
			if second/64 != 2 {
				h.recordLag(start.Add(time.Duration(second)*time.Second), log.DemoCluster(),
					1+map[int]int64{51: 100, 4000: 1 << 30}[second])
			}
		}
		got := c.LagHistory("demo")
		out := fmt.Sprint(len(got.Series), " series, ", len(got.Series[0].Points), " points of ", got.Step, " s")
		for _, p := range got.Series[0].Points {
			if p[1] > 0 {
				out += fmt.Sprint(", ", p[1], " at ", p[0]/1000-start.Unix())
			}
		}
		return out
	}
	must.Equal(t, until(100), "1 series, 50 points of 2 s, 100 at 50")
	must.Equal(t, until(3840), "1 series, 118 points of 32 s, 100 at 32")
	must.Equal(t, until(7000), "1 series, 120 points of 32 s, 1073741824 at 4000")
	// Setting the clock back or forward restarts the history.
	for _, set := range []time.Duration{-24 * time.Hour, 48 * time.Hour} {
		start = start.Add(set)
		must.Equal(t, until(second+2), "1 series, 1 points of 2 s")
	}
}
