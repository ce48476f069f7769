package check

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

const (
	// maxMarks limits the number of positions of the primary that are remembered for one cluster.
	maxMarks = 32
	// A lag is rising if its minimum has grown in each of the last trendSteps steps. The minimum is
	// used because the members report at different moments, which makes the raw lag a sawtooth.
	trendStep  = 30 * time.Second
	trendSteps = 5
	// forecastHorizon is how soon a rising lag must reach its limit to cause a warning.
	forecastHorizon = 15 * time.Minute
)

// lagTrend holds the recent replication positions of one cluster. It is valid for one epoch, which
// is the term of one primary.
type lagTrend struct {
	epoch     uint64
	startedAt entry.Time // startedAt is the time of the first observation.
	// marks holds the positions of the primary that some standby has not reached, in ascending
	// order.
	marks    []positionMark
	standbys []standbyLag
}

// positionMark records that the primary had reached a position by a given time.
type positionMark struct {
	position int64
	at       entry.Time
}

// standbyLag holds lower bounds for the lag of one member, in bytes and in time.
type standbyLag struct {
	name  string
	bytes growthTracker
	delay time.Duration
	// undecided is true if the standby is behind and has been observed too briefly to know its
	// delay and the growth of its lag.
	undecided bool

	kind, detail string     // kind and detail describe the last finding. kind is "" if there was no problem.
	foundAt      entry.Time // foundAt is the time of the last finding.
}

// growthTracker holds a value and its minimum in each recent time step, to estimate how fast the
// value grows.
type growthTracker struct {
	current int64
	step    int64                 // step is the number of the current step.
	minima  [trendSteps + 1]int64 // minima holds the minimum of each step, with the current step last.
}

// addSample sets the current value, and updates the minimum of the current step. If a step had no
// sample, the earlier minima are discarded.
func (s *growthTracker) addSample(now entry.Time, value int64) {
	step := int64(now.Sub(0) / trendStep)
	if step != s.step {
		if step != s.step+1 {
			clear(s.minima[:])
		}
		copy(s.minima[:], s.minima[1:])
		s.minima[trendSteps] = value
	}
	s.current = value
	s.step = step
	s.minima[trendSteps] = min(s.minima[trendSteps], value)
}

// timeToReach estimates when the value will exceed limit, from the slowest growth between the
// completed steps. soon is true if the value has grown in every step, and the estimate is within
// forecastHorizon. A limit of zero is never reached. The estimate is used to warn of rising lag
// before it reaches its limit.
func (s *growthTracker) timeToReach(limit float64) (timeLeft time.Duration, soon bool) {
	growth := s.minima[1] - s.minima[0]
	for i := 2; i < trendSteps; i++ {
		growth = min(growth, s.minima[i]-s.minima[i-1])
	}
	if limit <= 0 || growth <= 0 || s.current < s.minima[trendSteps-1] {
		return 0, false
	}
	stepsLeft := max(0, limit-float64(s.current)) / float64(growth)
	return time.Duration(stepsLeft * float64(trendStep)), stepsLeft <= float64(forecastHorizon/trendStep)
}

// recordPrimaryPosition adds a mark if the primary has advanced, and deletes the marks up to
// reached, the position that all standbys have reached. It keeps at most maxMarks marks. A
// standby's lag in time is derived from the age of the oldest mark that it has not reached.
func (t *lagTrend) recordPrimaryPosition(now entry.Time, position, reached int64) {
	if n := len(t.marks); n == 0 || position > t.marks[n-1].position {
		t.marks = append(t.marks, positionMark{position, now})
	}
	t.marks = slices.DeleteFunc(t.marks, func(m positionMark) bool { return m.position <= reached })
	if len(t.marks) <= maxMarks {
		return
	}
	// Dropping a mark can only make a delay appear shorter. Drop the mark whose neighbors are
	// closest in time. Keep the first mark, which gives the delay of a standby that has stopped
	// advancing.
	drop := 1
	for i := 2; i < len(t.marks)-1; i++ {
		if t.marks[i+1].at.Sub(t.marks[i-1].at) < t.marks[drop+1].at.Sub(t.marks[drop-1].at) {
			drop = i
		}
	}
	t.marks = slices.Delete(t.marks, drop, drop+1)
}

// updateStandby records that the named member is at position and is the given number of bytes
// behind, and returns its updated lag. Its delay is the age of the first mark that it has not
// reached, minus reportDelay, which is the maximum age of its reported position.
func (t *lagTrend) updateStandby(
	now entry.Time, name string, position, bytes int64, reportDelay time.Duration,
) *standbyLag {
	i := slices.IndexFunc(t.standbys, func(s standbyLag) bool { return s.name == name })
	if i < 0 {
		i = len(t.standbys)
		t.standbys = append(t.standbys, standbyLag{name: name})
	}
	s := &t.standbys[i]
	s.delay = 0
	s.undecided = bytes > 0 && now.Sub(t.startedAt) < (trendSteps+1)*trendStep
	if j := slices.IndexFunc(t.marks, func(m positionMark) bool { return m.position > position }); j >= 0 {
		s.delay = max(0, now.Sub(t.marks[j].at)-reportDelay)
		s.undecided = s.undecided || t.marks[j].at == t.startedAt
	}
	s.bytes.addSample(now, bytes)
	return s
}
