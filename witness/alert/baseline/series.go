// Package baseline models the usual values of latencies and replication lag, and records how late
// primaries have renewed their leases. The package has no clock: package learner takes the
// measurements and stores the models on disk. None of this data is in the Raft log.
//
// Start reading at [Series] and [RenewalDelays]. The user guide is docs/guides/monitoring.md.
package baseline

import (
	"fmt"
	"math"
	"math/bits"
	"slices"
	"time"
)

// Metric describes the quantity that a [Series] measures.
type Metric struct {
	Name        string
	Unit        string // Unit is "seconds" or "bytes".
	Description string // Description precedes the name of a series in a sentence.
	MaxSeries   int    // MaxSeries is the maximum number of series for this metric.
	// minValue is the value of code 1, the smallest that can be represented.
	minValue float64
	// minThreshold is the value below which nothing is abnormal, however low the baseline is.
	minThreshold float64
	// marginCodes is the number of codes by which a value must exceed the usual high to be
	// abnormal.
	marginCodes int
}

// These are the indexes of the metrics in [Metrics]. They are stored on disk, so they must not
// change.
const (
	MetricRoundTrip = iota
	MetricConnect
	MetricCheck
	MetricLag
	MetricRenewal
)

// Metrics lists all metrics. A value is abnormal at twice its usual high. The interval between
// lease renewals has a smaller margin, because it is steady and not far from its limit.
var Metrics = [...]Metric{
	MetricRoundTrip: {"round-trip", "seconds", "the round-trip time to witness", 20, 1e-5, 0.02, codesPerDoubling},
	MetricConnect:   {"connect", "seconds", "the connection time to host", 2000, 1e-5, 0.02, codesPerDoubling},
	MetricCheck:     {"check", "seconds", "the duration of the check", 1000, 1e-5, 0.1, codesPerDoubling},
	MetricLag:       {"lag", "bytes", "the replication lag of cluster", 10_000, 1, 256 << 10, codesPerDoubling},
	MetricRenewal: {
		"renewal", "seconds", "the lease renewal interval of cluster", 10_000, 1e-5, 1, codesPerDoubling / 2,
	},
}

// codesPerDoubling sets the resolution of stored values. A value is stored as a one-byte code,
// which is its logarithm in steps of 9%. Code 0 means that there is no value.
const codesPerDoubling = 8

// encodeValue returns the logarithmic code of a value, between 1 and 255.
func (m *Metric) encodeValue(value float64) uint8 {
	return uint8(min(255, 1+math.Round(codesPerDoubling*math.Log2(max(value/m.minValue, 1)))))
}

// Decode returns the value that a one-byte code represents, in the metric's unit. It returns 0 for
// code 0, which means that there is no value.
func (m *Metric) Decode(code uint8) float64 {
	if code == 0 {
		return 0
	}
	return m.minValue * math.Exp2(float64(code-1)/codesPerDoubling)
}

const (
	// HoursPerWeek is the number of hours in a week. Hour 0 starts on Monday at 00:00 UTC.
	HoursPerWeek = 7 * 24

	// minSamplesPerHour is the number of samples that an hour needs to update the baseline.
	minSamplesPerHour = 30
	// minKnownHours is the number of hours that must have a baseline before they are used for an
	// hour that has none.
	minKnownHours = 24
	// maxWeeklyDrift is the number of codes by which a baseline gradually moves in one week, at
	// most.
	maxWeeklyDrift = 2

	// A series becomes abnormal when abnormalStartCount of the last recentSamples samples exceed
	// the threshold. It stays abnormal until at most abnormalEndCount do.
	recentSamples      = 20
	abnormalStartCount = 15
	abnormalEndCount   = 5
	// staleAfterMinutes is the time without a sample after which a series has no current value.
	staleAfterMinutes = 10
)

// Series is the baseline of one measured object: its usual values for each hour of the week, as
// logarithmic codes. The zero value has no data. The fields are exported so that they can be
// stored, and their layout is the file format.
type Series struct {
	// Median and High hold the median and the 90th percentile of each hour. High measures the
	// spread, because the deviation from the median would miss a batch job of twenty minutes.
	Median, High [HoursPerWeek]uint8
	// DeviatingWeeks has two bits for each hour, which count the consecutive weeks in which that
	// hour differed from its baseline.
	DeviatingWeeks [HoursPerWeek / 4]uint8

	Minutes    [60]uint8 // Minutes holds the samples of the current hour.
	LastMinute int64     // LastMinute is the time of the newest sample, in minutes since 1970.
	// OverLimitBits has one bit for each recent sample, set if the sample exceeded the threshold.
	OverLimitBits uint32
	Abnormal      bool
	SetupID       uint32 // SetupID identifies how the value is measured, such as the settings of a check.
}

// unixMinute returns the number of minutes from 1970 to t, or 0 if t is earlier.
func unixMinute(t time.Time) int64 { return max(0, t.Unix()/60) }

// hourOfWeek converts minutes since 1970 to the hour of the week, counted from Monday. The offset
// of three days is needed because 1970 began on a Thursday.
func hourOfWeek(minute int64) int { return int((minute/60 + 3*24) % HoursPerWeek) }

// Add records the sample of one minute, in the metric's unit, and updates s.Abnormal. The first
// sample of a new hour merges the previous hour into the baseline. If setup differs from s.SetupID,
// all earlier data is discarded, because it is no longer comparable.
func (s *Series) Add(m *Metric, t time.Time, setup uint32, value float64) {
	minute, code := unixMinute(t), m.encodeValue(value)
	if setup != s.SetupID {
		*s = Series{SetupID: setup}
	}
	if minute/60 != s.LastMinute/60 {
		s.learnHour(m, hourOfWeek(s.LastMinute))
	}
	if minute-s.LastMinute > staleAfterMinutes {
		s.OverLimitBits = 0
	}
	s.Minutes[minute%60] = code
	s.LastMinute = minute
	s.OverLimitBits = (s.OverLimitBits << 1) & (1<<recentSamples - 1)
	if threshold := s.thresholdCode(m, hourOfWeek(minute)); threshold > 0 && code > threshold {
		s.OverLimitBits |= 1
	}
	overLimit := bits.OnesCount32(s.OverLimitBits)
	s.Abnormal = overLimit >= abnormalStartCount || s.Abnormal && overLimit > abnormalEndCount
}

// deviatingWeekCount returns the number of consecutive weeks, from 0 to 3, in which an hour
// differed from its baseline.
func (s *Series) deviatingWeekCount(hour int) int {
	return int(s.DeviatingWeeks[hour/4] >> (hour % 4 * 2) & 3)
}

// setDeviatingWeekCount stores n, from 0 to 3, in the two bits of an hour in s.DeviatingWeeks.
func (s *Series) setDeviatingWeekCount(hour, n int) {
	s.DeviatingWeeks[hour/4] = s.DeviatingWeeks[hour/4]&^(3<<(hour%4*2)) | uint8(n)<<(hour%4*2)
}

// thresholdCode returns the highest code that is normal in an hour of the week, or 0 if there is
// too little data. The two adjacent hours count too, because jobs can start late and daylight
// saving time shifts them. An hour without a baseline uses the highest baseline of all hours that
// are not deviating.
func (s *Series) thresholdCode(m *Metric, hour int) uint8 {
	high := max(s.High[(hour+HoursPerWeek-1)%HoursPerWeek], s.High[hour], s.High[(hour+1)%HoursPerWeek])
	if s.High[hour] == 0 {
		if s.countKnownHours() < minKnownHours {
			return 0
		}
		high = 0
		for h, code := range s.High {
			if s.deviatingWeekCount(h) == 0 {
				high = max(high, code)
			}
		}
	}
	return max(uint8(min(255, int(high)+m.marginCodes)), m.encodeValue(m.minThreshold))
}

// countKnownHours returns the number of hours of the week that have a baseline.
func (s *Series) countKnownHours() (n int) {
	for _, code := range s.High {
		if code != 0 {
			n++
		}
	}
	return n
}

// learnHour merges the samples of a finished hour into the baseline for that hour of the week, and
// clears the samples. An hour that is close to its baseline moves it gradually.
//
// An hour that is far above its baseline replaces it only in the third consecutive week. One that
// is far below replaces it in the fourth, so that a job that has moved to another hour is learned
// there before it is forgotten here.
func (s *Series) learnHour(m *Metric, hour int) {
	samples := s.Minutes
	clear(s.Minutes[:])
	codes := slices.DeleteFunc(samples[:], func(code uint8) bool { return code == 0 })
	if len(codes) < minSamplesPerHour {
		return
	}
	slices.Sort(codes)
	median, high := codes[len(codes)/2], codes[len(codes)*9/10]
	change := int(high) - int(s.High[hour])
	deviatingWeeks := s.deviatingWeekCount(hour)
	isRecentRise := change > m.marginCodes && deviatingWeeks < 2
	isRecentDrop := change < -m.marginCodes && deviatingWeeks < 3
	newDeviatingWeeks := 0
	switch threshold := s.thresholdCode(m, hour); {
	case s.High[hour] == 0:
		// An unusually high first value may come from a weekly job, so it is kept. It is marked as
		// deviating, so that it does not raise the threshold of hours without a baseline.
		if threshold > 0 && high > threshold {
			newDeviatingWeeks = 1
		}
	case isRecentRise || isRecentDrop:
		s.setDeviatingWeekCount(hour, deviatingWeeks+1)
		return
	case max(change, -change) <= m.marginCodes:
		median = driftToward(s.Median[hour], median)
		high = driftToward(s.High[hour], high)
	}
	s.Median[hour] = median
	s.High[hour] = high
	s.setDeviatingWeekCount(hour, newDeviatingWeeks)
}

// driftToward moves the code old toward the code observed, by at most maxWeeklyDrift.
func driftToward(old, observed uint8) uint8 {
	drift := max(-maxWeeklyDrift, min(maxWeeklyDrift, int(observed)-int(old)))
	return uint8(int(old) + drift)
}

// IsAbnormalAt reports whether the series is abnormal, and its newest sample is still recent at the
// given time.
func (s *Series) IsAbnormalAt(now time.Time) bool {
	return s.Abnormal && unixMinute(now)-s.LastMinute <= staleAfterMinutes
}

// SeriesSummary describes a series for display. Its values are in Unit and accurate to 5%. A value
// of 0 means unknown.
type SeriesSummary struct {
	Metric    string    `json:"measure" enum:"round-trip,connect,check,lag,renewal"`
	Name      string    `json:"name" doc:"name of the witness, host, check or cluster that is measured"`
	Cluster   string    `json:"cluster,omitempty"`
	Unit      string    `json:"unit" enum:"seconds,bytes"`
	Latest    float64   `json:"latest" doc:"most recent measured value; 0 if there is no recent measurement"`
	Median    float64   `json:"median" doc:"usual value (median) for the current weekday and hour; the median of all hours if that hour has no data"`
	Threshold float64   `json:"limit" doc:"highest value that counts as normal for the current weekday and hour; 0 if there is not enough data"`
	Abnormal  bool      `json:"abnormal,omitempty"`
	Week      []float64 `json:"week,omitempty" doc:"median of the measured values for each hour of the week, starting on Monday at 00:00 UTC"`
}

// Summarize describes the series as of the given time. The caller must set Name and Cluster.
func (s *Series) Summarize(m *Metric, now time.Time) SeriesSummary {
	hour, medians := hourOfWeek(unixMinute(now)), s.Median
	summary := SeriesSummary{Metric: m.Name, Unit: m.Unit}
	summary.Median = m.Decode(s.Median[hour])
	summary.Threshold = m.Decode(s.thresholdCode(m, hour))
	summary.Abnormal = s.IsAbnormalAt(now)
	if unixMinute(now)-s.LastMinute <= staleAfterMinutes {
		summary.Latest = m.Decode(s.Minutes[s.LastMinute%60])
	}
	for _, code := range medians {
		summary.Week = append(summary.Week, m.Decode(code))
	}
	// If this hour has no baseline, use the median of all hours that have one.
	known := slices.DeleteFunc(medians[:], func(code uint8) bool { return code == 0 })
	if summary.Median == 0 && len(known) > 0 {
		slices.Sort(known)
		summary.Median = m.Decode(known[len(known)/2])
	}
	return summary
}

// FormatValue formats a value in "bytes" or "seconds" with a suitable prefix, such as "7.9 ms".
func FormatValue(unit string, value float64) string {
	units, base := []string{"µs", "ms", "s"}, 1e-6
	if unit == "bytes" {
		units, base = []string{"B", "kB", "MB", "GB"}, 1
	}
	for value /= base; value >= 995 && len(units) > 1; units = units[1:] {
		value /= 1000
	}
	if value < 9.95 && units[0] != "B" {
		return fmt.Sprintf("%.1f %s", value, units[0])
	}
	return fmt.Sprintf("%.0f %s", value, units[0])
}
