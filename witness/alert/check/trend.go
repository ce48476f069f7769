package check

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

const (
	maxMarks = 32
	// A lag rises if its least value has grown in each of the last steps. The least, since the members report at different
	// moments, which makes a saw of it.
	step    = 30 * time.Second
	steps   = 5
	horizon = 15 * time.Minute // a limit that would be passed later is no reason to warn
)

// trend is what is remembered of the positions of a cluster, within one epoch.
type trend struct {
	epoch    uint64
	first    entry.Time // look
	marks    []mark     // of the holder, rising: those that some standby has not reached
	standbys []standby
}

// mark says that the holder was at a position by some time.
type mark struct {
	position int64
	at       entry.Time
}

// standby is how far one member is behind, at least.
type standby struct {
	name   string
	bytes  slope
	delay  time.Duration
	unsure bool // it was behind at the first look already, so its delay and its pace may be any

	kind, why string     // what was last found wrong
	found     entry.Time // and when
}

// slope is a value with its least ones of the last steps.
type slope struct {
	now   int64
	step  int64            // the number of the one that runs
	least [steps + 1]int64 // the one that runs comes last
}

func (s *slope) add(now entry.Time, value int64) {
	n := int64(now.Sub(0) / step)
	if n != s.step {
		if n != s.step+1 {
			clear(s.least[:])
		}
		copy(s.least[:], s.least[1:])
		s.least[steps] = value
	}
	s.now, s.step, s.least[steps] = value, n, min(s.least[steps], value)
}

// reaches says in what time it would pass a limit at the pace of its slowest step, if that is within the horizon.
func (s *slope) reaches(limit float64) (in time.Duration, soon bool) {
	pace := s.least[1] - s.least[0]
	for i := 2; i < steps; i++ {
		pace = min(pace, s.least[i]-s.least[i-1])
	}
	if limit <= 0 || pace <= 0 || s.now < s.least[steps-1] {
		return 0, false
	}
	n := max(0, limit-float64(s.now)) / float64(pace)
	return time.Duration(n * float64(step)), n <= float64(horizon/step)
}

// hold notes the position of the holder, and forgets those up to reached.
func (t *trend) hold(now entry.Time, position, reached int64) {
	if n := len(t.marks); n == 0 || position > t.marks[n-1].position {
		t.marks = append(t.marks, mark{position, now})
	}
	t.marks = slices.DeleteFunc(t.marks, func(m mark) bool { return m.position <= reached })
	if len(t.marks) <= maxMarks {
		return
	}
	// Without a mark a delay only seems shorter. That one goes whose neighbours are closest; the first stays, for who stands still.
	gone := 1
	for i := 2; i < len(t.marks)-1; i++ {
		if t.marks[i+1].at.Sub(t.marks[i-1].at) < t.marks[gone+1].at.Sub(t.marks[gone-1].at) {
			gone = i
		}
	}
	t.marks = slices.Delete(t.marks, gone, gone+1)
}

// follow notes that a member lacks bytes, by a report of its position that is no older than late.
func (t *trend) follow(now entry.Time, name string, position, bytes int64, late time.Duration) *standby {
	i := slices.IndexFunc(t.standbys, func(s standby) bool { return s.name == name })
	if i < 0 {
		i, t.standbys = len(t.standbys), append(t.standbys, standby{name: name})
	}
	s := &t.standbys[i]
	s.delay, s.unsure = 0, bytes > 0 && now.Sub(t.first) < (steps+1)*step
	if j := slices.IndexFunc(t.marks, func(m mark) bool { return m.position > position }); j >= 0 {
		s.delay = max(0, now.Sub(t.marks[j].at)-late)
		s.unsure = s.unsure || t.marks[j].at == t.first
	}
	s.bytes.add(now, bytes)
	return s
}
