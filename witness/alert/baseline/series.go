// Package baseline is a small picture of what is normal for a path or a database, and of how late holders have renewed. It has no
// clock: package learner measures, and keeps it on disk. None of it is in the log.
//
// Start at [Series] and [Silences]. docs/guides/monitoring.md is the page.
package baseline

import (
	"fmt"
	"math"
	"math/bits"
	"slices"
	"time"
)

// Metric says what a series is of.
type Metric struct {
	Name        string
	Unit        string // seconds or bytes
	Description string // stands before the name of a series
	MaxSeries   int    // series
	least       float64
	floor       float64 // below it nothing is abnormal, however calm it was before
	above       int     // codes by which a value has to exceed the usual high
}

// The measures, by their place in [Measures]. The numbers are on disk.
const (
	MetricRoundTrip = iota
	MetricConnect
	MetricCheck
	MetricLag
	MetricRenewal
)

// Metrics has them all. A pause between renewals is steady and not far from its limit, so less than twice is abnormal there.
var Metrics = [...]Metric{
	MetricRoundTrip: {"round-trip", "seconds", "the round-trip time to witness", 20, 1e-5, 0.02, octave},
	MetricConnect:   {"connect", "seconds", "the connection time to host", 2000, 1e-5, 0.02, octave},
	MetricCheck:     {"check", "seconds", "the duration of check", 1000, 1e-5, 0.1, octave},
	MetricLag:       {"lag", "bytes", "the replication lag of", 10_000, 1, 256 << 10, octave},
	MetricRenewal:   {"renewal", "seconds", "the lease renewal interval of", 10_000, 1e-5, 1, octave / 2},
}

// A value is kept as a code of one byte, its logarithm in steps of 9 %; 0 is none.
const octave = 8

func (m *Metric) code(value float64) uint8 {
	return uint8(min(255, 1+math.Round(octave*math.Log2(max(value/m.least, 1)))))
}

// Decode returns what a code stands for; 0 for none.
func (m *Metric) Decode(code uint8) float64 {
	if code == 0 {
		return 0
	}
	return m.least * math.Exp2(float64(code-1)/octave)
}

const (
	// HoursPerWeek are those of a week, from Monday 00:00 UTC.
	HoursPerWeek = 7 * 24

	leastSamples = 30 // that an hour needs to be learned from
	leastHours   = 24 // that stand in for an hour of which nothing is known
	pace         = 2  // codes by which the normal moves in a week, at most

	// It is abnormal when so many of the last samples were beyond the limit, until only so few are.
	window, onset, offset = 20, 15, 5
	stale                 = 10 // minutes without a sample, after which nothing is said
)

// Series is what is normal for one thing, by hour of the week. The zero value knows nothing. Its fields are exported to be
// stored, and their layout is that of the file.
type Series struct {
	// Of each hour: the median, and the value that a tenth of its minutes reach. The second is the spread: the deviation from the
	// median would not see a batch job of twenty minutes.
	Median, High   [HoursPerWeek]uint8
	DeviatingWeeks [HoursPerWeek / 4]uint8 // two bits an hour: in how many weeks in a row it was unlike that

	Minutes       [60]uint8 // of the hour that runs
	LastMinute    int64     // minute of the newest sample, since 1970
	OverLimitBits uint32    // a bit for each of the last samples
	Abnormal      bool
	SetupID       uint32 // of what is measured, such as the settings of a check
}

func minuteOf(t time.Time) int64 { return max(0, t.Unix()/60) }

// hourOf knows that 1970 began on a Thursday.
func hourOf(minute int64) int { return int((minute/60 + 3*24) % HoursPerWeek) }

// Add takes the sample of a minute. Under another setup nothing of what was learned holds.
func (s *Series) Add(m *Metric, t time.Time, setup uint32, value float64) {
	minute, code := minuteOf(t), m.code(value)
	if setup != s.SetupID {
		*s = Series{SetupID: setup}
	}
	if minute/60 != s.LastMinute/60 {
		s.learn(m, hourOf(s.LastMinute))
	}
	if minute-s.LastMinute > stale {
		s.OverLimitBits = 0
	}
	s.Minutes[minute%60], s.LastMinute, s.OverLimitBits = code, minute, s.OverLimitBits<<1&(1<<window-1)
	if limit := s.limit(m, hourOf(minute)); limit > 0 && code > limit {
		s.OverLimitBits |= 1
	}
	n := bits.OnesCount32(s.OverLimitBits)
	s.Abnormal = n >= onset || s.Abnormal && n > offset
}

func (s *Series) odd(hour int) int { return int(s.DeviatingWeeks[hour/4] >> (hour % 4 * 2) & 3) }

func (s *Series) setOdd(hour, n int) {
	s.DeviatingWeeks[hour/4] = s.DeviatingWeeks[hour/4]&^(3<<(hour%4*2)) | uint8(n)<<(hour%4*2)
}

// limit returns the highest code that is normal in an hour, or 0. The hours beside it count too: jobs come late, and clocks are put
// forward. An hour that is not known has the limit of the highest one that is.
func (s *Series) limit(m *Metric, hour int) uint8 {
	high := max(s.High[(hour+HoursPerWeek-1)%HoursPerWeek], s.High[hour], s.High[(hour+1)%HoursPerWeek])
	if s.High[hour] == 0 {
		if high = 0; s.known() < leastHours {
			return 0
		}
		for h, code := range s.High {
			if s.odd(h) == 0 {
				high = max(high, code)
			}
		}
	}
	return max(uint8(min(255, int(high)+m.above)), m.code(m.floor))
}

func (s *Series) known() (n int) {
	for _, code := range s.High {
		if code != 0 {
			n++
		}
	}
	return n
}

// learn ends an hour. One that is unlike its normal changes nothing, unless it is so for the third week in a row; the fourth if it
// is lower, so that a job which has moved to another hour is known there before it is forgotten here.
func (s *Series) learn(m *Metric, hour int) {
	all := s.Minutes
	clear(s.Minutes[:])
	codes := slices.DeleteFunc(all[:], func(code uint8) bool { return code == 0 })
	if len(codes) < leastSamples {
		return
	}
	slices.Sort(codes)
	median, high := codes[len(codes)/2], codes[len(codes)*9/10]
	by, odd := int(high)-int(s.High[hour]), 0
	switch limit := s.limit(m, hour); {
	case s.High[hour] == 0:
		if limit > 0 && high > limit { // it may be a weekly job, so it is kept; but it is no measure for other hours
			odd = 1
		}
	case by > m.above && s.odd(hour) < 2, by < -m.above && s.odd(hour) < 3:
		s.setOdd(hour, s.odd(hour)+1)
		return
	case max(by, -by) <= m.above:
		toward := func(old, seen uint8) uint8 { return uint8(int(old) + max(-pace, min(pace, int(seen)-int(old)))) }
		median, high = toward(s.Median[hour], median), toward(s.High[hour], high)
	}
	s.Median[hour], s.High[hour] = median, high
	s.setOdd(hour, odd)
}

// IsAbnormalAt says whether it is abnormal, and that is known of now.
func (s *Series) IsAbnormalAt(now time.Time) bool {
	return s.Abnormal && minuteOf(now)-s.LastMinute <= stale
}

// SeriesSummary is a series as people see it. Its values are in its unit, to 5 %; 0 = not known.
type SeriesSummary struct {
	Metric    string    `json:"measure" enum:"round-trip,connect,check,lag,renewal"`
	Name      string    `json:"name" doc:"name of the witness, host, check or cluster"`
	Cluster   string    `json:"cluster,omitempty"`
	Unit      string    `json:"unit" enum:"seconds,bytes"`
	Latest    float64   `json:"latest" doc:"latest sample; 0 if there is no recent sample"`
	Median    float64   `json:"median" doc:"median for this hour of the week, or for all hours if this hour has no data"`
	Threshold float64   `json:"limit" doc:"threshold above which a value is abnormal in this hour; 0 if there is not enough data"`
	Abnormal  bool      `json:"abnormal,omitempty"`
	Week      []float64 `json:"week,omitempty" doc:"median for each hour of the week, starting on Monday at 00:00 UTC"`
}

// Summarize describes it at a time. The caller knows its name.
func (s *Series) Summarize(m *Metric, now time.Time) SeriesSummary {
	hour, all := hourOf(minuteOf(now)), s.Median
	p := SeriesSummary{Metric: m.Name, Unit: m.Unit, Median: m.Decode(s.Median[hour]), Threshold: m.Decode(s.limit(m, hour)), Abnormal: s.IsAbnormalAt(now)}
	if minuteOf(now)-s.LastMinute <= stale {
		p.Latest = m.Decode(s.Minutes[s.LastMinute%60])
	}
	for _, code := range all {
		p.Week = append(p.Week, m.Decode(code))
	}
	if known := slices.DeleteFunc(all[:], func(code uint8) bool { return code == 0 }); p.Median == 0 && len(known) > 0 {
		slices.Sort(known)
		p.Median = m.Decode(known[len(known)/2])
	}
	return p
}

// FormatValue writes a value of a unit for people.
func FormatValue(unit string, value float64) string {
	names, base := []string{"µs", "ms", "s"}, 1e-6
	if unit == "bytes" {
		names, base = []string{"B", "kB", "MB", "GB"}, 1
	}
	for value /= base; value >= 995 && len(names) > 1; names = names[1:] {
		value /= 1000
	}
	if value < 9.95 && names[0] != "B" {
		return fmt.Sprintf("%.1f %s", value, names[0])
	}
	return fmt.Sprintf("%.0f %s", value, names[0])
}
