package learner

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// roundTripSampleInterval is the time between two samples of the round-trip times.
const roundTripSampleInterval = 10 * time.Second

// roundTripResolution is the length of a history, and the interval between its data points.
type roundTripResolution struct{ length, step time.Duration }

var (
	hourlyRoundTrips = roundTripResolution{time.Hour, roundTripSampleInterval}
	dailyRoundTrips  = roundTripResolution{24 * time.Hour, 5 * time.Minute}
)

// roundTripHistory holds the data points of each other witness, oldest first.
type roundTripHistory map[string][]api.RoundTripPoint

// add returns the history with a new sample, and without the data points that have become too old.
// Data points after now are dropped too, because they are left over from a clock that was set back.
func (h roundTripHistory) add(r roundTripResolution, now time.Time, sample map[string]time.Duration) roundTripHistory {
	if h == nil {
		h = roundTripHistory{}
	}
	start := now.UTC().Truncate(r.step)
	isOutside := func(p api.RoundTripPoint) bool { return p.Time.After(start) || start.Sub(p.Time) >= r.length }
	for name, points := range h {
		if h[name] = slices.DeleteFunc(points, isOutside); len(h[name]) == 0 {
			delete(h, name)
		}
	}
	for name, roundTrip := range sample {
		if last := len(h[name]) - 1; last < 0 || !h[name][last].Time.Equal(start) {
			h[name] = append(h[name], api.RoundTripPoint{Time: start})
		}
		latest := &h[name][len(h[name])-1]
		latest.RTT = max(latest.RTT, roundTrip.Seconds())
	}
	return h
}

// sampleRoundTrips adds the current round-trip times to both histories.
func (l *Learner) sampleRoundTrips(now time.Time) {
	sample := l.RoundTripTimes()
	l.quickMu.Lock()
	defer l.quickMu.Unlock()
	l.lastHour = l.lastHour.add(hourlyRoundTrips, now, sample)
	l.lastDay = l.lastDay.add(dailyRoundTrips, now, sample)
}

// RoundTripHistory returns the round-trip times to the other witnesses during the last hour, or
// during the last 24 hours if wholeDay is set. The caller sets the field Meta.
func (l *Learner) RoundTripHistory(wholeDay bool) api.RoundTripHistoryBody {
	l.quickMu.Lock()
	defer l.quickMu.Unlock()
	history, resolution := l.lastHour, hourlyRoundTrips
	if wholeDay {
		history, resolution = l.lastDay, dailyRoundTrips
	}
	out := api.RoundTripHistoryBody{Step: int64(resolution.step.Seconds()), Series: []api.RoundTripSeries{}}
	for _, name := range slices.Sorted(maps.Keys(history)) {
		out.Series = append(out.Series, api.RoundTripSeries{Witness: name, Points: slices.Clone(history[name])})
	}
	return out
}
