package probe

import (
	"testing"
	"time"
)

func TestLinkTimeout(t *testing.T) {
	const (
		ms      = time.Millisecond
		minimum = 1500 * ms
	)
	// step is a number of answered probes, each after a pause.
	type step struct {
		count                 int
		pause, roundTrip, gap time.Duration
	}
	clean := step{100, 500 * ms, 30 * ms, 0}
	cleanFor := func(d time.Duration) step { return step{int(d / clean.pause), clean.pause, clean.roundTrip, 0} }
	gap := func(d time.Duration) step { return step{1, 500*ms + d, 30 * ms, d} }
	for name, c := range map[string]struct {
		steps []step
		want  time.Duration
	}{
		"never measured":             {nil, 3 * time.Second},
		"too few samples":            {[]step{{learnSamples - 1, 500 * ms, 30 * ms, 0}}, 3 * time.Second},
		"seldom probed":              {[]step{{100, 21 * time.Second, 30 * ms, 0}}, 3 * time.Second},
		"clean":                      {[]step{clean}, 1560 * ms},
		"long round trips":           {[]step{{100, 500 * ms, 150 * ms, 0}}, 1800 * ms},
		"one slow round trip":        {[]step{clean, {1, 500 * ms, 190 * ms, 0}}, 1920 * ms},
		"a lost packet":              {[]step{clean, gap(200 * ms), clean}, 1960 * ms},
		"a gap":                      {[]step{clean, gap(time.Second), clean}, 3560 * ms},
		"a gap is remembered":        {[]step{clean, gap(time.Second), cleanFor(gapMemory)}, 3560 * ms},
		"a gap is forgotten":         {[]step{clean, gap(time.Second), cleanFor(2 * gapMemory)}, 1560 * ms},
		"the margin is bounded":      {[]step{clean, gap(8 * time.Second)}, 6 * time.Second},
		"an outage resets the link":  {[]step{clean, gap(time.Minute)}, 3 * time.Second},
		"an outage is not a gap":     {[]step{clean, gap(time.Minute), clean}, 1560 * ms},
		"a gap outlasts an outage":   {[]step{clean, gap(time.Second), gap(time.Minute), clean}, 3560 * ms},
		"a gap of an unknown link":   {[]step{gap(time.Second)}, 3680 * ms},
		"a pause makes it uncertain": {[]step{clean, {1, time.Minute, 30 * ms, 0}}, 3 * time.Second},
	} {
		var l link
		now := time.Unix(1e9, 0)
		for _, s := range c.steps {
			for range s.count {
				now = now.Add(s.pause)
				l.recordSample(now, s.roundTrip, s.gap)
			}
		}
		if got := l.silenceTimeout(now, minimum).Round(10 * ms); got != c.want {
			t.Errorf("%s: the timeout is %s, want %s", name, got, c.want)
		}
	}
}
