package probe

import "time"

const (
	// learnSamples is the number of answered probes after which a link counts as known.
	learnSamples = 20
	// maxSampleSpacing is the longest pause between two samples of a known link. Probes that are
	// further apart would miss its gaps.
	maxSampleSpacing = 10 * time.Second
	// gapMemory is how long a gap lengthens the timeout, at least. It is forgotten after twice
	// that.
	gapMemory = 15 * time.Minute
	// maxGap is the longest silence that is blamed on the link. A longer one was an outage.
	maxGap = 10 * time.Second

	unknownMargin = 1500 * time.Millisecond
	maxMargin     = 4500 * time.Millisecond
)

// link estimates how long the network between this witness and one host can be silent while the
// host is alive. It reads no clock. The zero value is a link that has not been measured.
type link struct {
	samples int           // samples counts the answered probes since the last outage or long pause.
	last    time.Time     // last is the time of the latest sample.
	spacing time.Duration // spacing is the time between the latest two samples.

	// roundTrip and variation are smoothed as in RFC 6298.
	roundTrip time.Duration
	variation time.Duration

	gap         time.Duration // gap is the longest silence since periodStart.
	previousGap time.Duration // previousGap is the longest silence in the period before.
	periodStart time.Time
}

// recordSample adds an answered probe. gap is how long the host had been silent before it answered:
// zero if it answered the first packet, and one retry interval or more after a lost packet.
func (l *link) recordSample(now time.Time, roundTrip, gap time.Duration) {
	l.spacing = now.Sub(l.last)
	l.last = now
	if l.spacing > maxSampleSpacing || gap > maxGap {
		l.samples = 0
	}
	if l.samples == 0 {
		l.roundTrip = roundTrip
		l.variation = roundTrip / 2
	} else {
		l.variation += ((l.roundTrip - roundTrip).Abs() - l.variation) / 4
		l.roundTrip += (roundTrip - l.roundTrip) / 8
	}
	l.samples++

	if now.Sub(l.periodStart) >= gapMemory {
		l.previousGap = l.gap
		l.gap = 0
		l.periodStart = now
	}
	if gap <= maxGap {
		l.gap = max(l.gap, gap)
	}
}

// isKnown reports whether the link has been measured long enough, and recently.
func (l *link) isKnown(now time.Time) bool {
	return l.samples >= learnSamples && now.Sub(l.last) <= maxSampleSpacing
}

// silenceTimeout returns how long the host must be silent before it is reported as unreachable.
// minimum applies to a perfect link. The margin allows for two slow round trips and for two of the
// longest recent gaps in a row.
func (l *link) silenceTimeout(now time.Time, minimum time.Duration) time.Duration {
	margin := 2*(l.roundTrip+4*l.variation) + 2*max(l.gap, l.previousGap)
	if !l.isKnown(now) {
		margin = max(margin, unknownMargin)
	}
	return minimum + min(margin, maxMargin)
}
