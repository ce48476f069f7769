package learner

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

func TestRoundTripHistory(t *testing.T) {
	sample := map[string]time.Duration{"w2": 20 * time.Millisecond, "w3": time.Millisecond}
	l := &Learner{RoundTripTimes: func() map[string]time.Duration { return sample }}
	start := time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)
	l.sampleRoundTrips(start)
	sample = map[string]time.Duration{"w2": 10 * time.Millisecond} // w3 no longer responds.
	for elapsed := roundTripSampleInterval; elapsed < 2*time.Hour; elapsed += roundTripSampleInterval {
		l.sampleRoundTrips(start.Add(elapsed))
	}

	hour, day := l.RoundTripHistory(false), l.RoundTripHistory(true)
	must.Equal(t, len(hour.Series), 1)
	must.Equal(t, len(hour.Series[0].Points), 360)
	must.Equal(t, len(day.Series[0].Points), 24)
	must.Equal(t, day.Series[0].Points[0].RTT, 0.02, "an interval keeps its highest sample")
	must.Equal(t, len(day.Series[1].Points), 1, "a witness that does not respond has no data points")

	l.sampleRoundTrips(start) // The clock was set back.
	must.Equal(t, len(l.RoundTripHistory(false).Series[0].Points), 1)
}
