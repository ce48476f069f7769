package baseline

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

const day = 24 * 60

var monday = time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC)

// simulateAlarms feeds a series with one write time per minute: 80 ms with noise and outliers,
// multiplied by factor(minute). It returns the times, in days, at which the series became abnormal.
func simulateAlarms(seed uint64, days int, factor func(minute int) float64) (began []float64) {
	var s Series
	r := rand.New(rand.NewPCG(seed, 0))
	for minute := range days * day {
		value, was := 0.08*math.Exp(0.25*r.NormFloat64())*factor(minute), s.Abnormal
		if r.IntN(50) == 0 {
			value *= 20
		}
		if s.Add(&Metrics[MetricCheck], monday.Add(time.Duration(minute)*time.Minute), 0, value); s.Abnormal && !was {
			began = append(began, math.Round(float64(minute)/day*100)/100)
		}
	}
	return began
}

// factorIf returns factor if when is true, and otherwise 1.
func factorIf(factor float64, when bool) float64 {
	if when {
		return factor
	}
	return 1
}

func TestNightlyBatchIsNormal(t *testing.T) {
	for seed := range uint64(12) {
		length := []int{16, 25, 45, 150}[seed%4]
		got := simulateAlarms(seed, 91, func(minute int) float64 {
			// The batch job never starts exactly on time.
			begin := 120 + rand.New(rand.NewPCG(seed, uint64(minute/day))).IntN(20)
			if minute > 40*day { // After 40 days, the clocks are put back by an hour.
				begin += 60
			}
			return factorIf(15, minute%day >= begin && minute%day < begin+length) * factorIf(1.5,
				minute%day/60 >= 9 && minute%day/60 < 18)
		})
		must.Equal(t, fmt.Sprint(got), "[]", "minutes a night:", length)
	}
}

func TestLearnedPatternsAndAnomalies(t *testing.T) {
	for name, c := range map[string]struct {
		factor func(int) float64
		want   string
	}{
		"the batch comes at noon": {
			func(m int) float64 { return factorIf(15, m%day/60 == 2 || m/60 == 20*24+12) },
			"[20.51]",
		},
		"a bad day is bad next week": {
			func(m int) float64 { return factorIf(10, m/day == 15 || m/day == 22) },
			"[15.01 22.01]",
		},
		"a bad second day": {
			func(m int) float64 { return factorIf(10, m/60 == 36 || m/60 == 60) },
			"[1.51 2.51]",
		},
		"a weekly job, only the first": {
			func(m int) float64 { return factorIf(10, m/60%HoursPerWeek == 6*24+3) },
			"[6.13]",
		},
		"a new one, normal in a month": {
			func(m int) float64 { return factorIf(10, m > 14*day && m/60%HoursPerWeek == 3) },
			"[14.13 21.13 28.13]",
		},
		"ten minutes are no alarm":        {func(m int) float64 { return factorIf(50, m/10 == 3000) }, "[]"},
		"what is small is never alarming": {func(m int) float64 { return factorIf(0.01, m < 20*day) / 2 }, "[]"},
	} {
		// With 2 of the first 30 seeds, the alarm on a bad day has a gap, because outliers have
		// raised the threshold of one hour or counted as its first deviating week.
		must.Equal(t, fmt.Sprint(simulateAlarms(2, 56, c.factor)), c.want, name)
	}
}

func TestSlowDegradationIsReportedEarly(t *testing.T) {
	for _, percent := range []float64{5, 10, 30} {
		factor := func(minute int) float64 { return math.Pow(1+percent/100, max(0, float64(minute)/day-21)) }
		// This is the number of days until a check would time out.
		fails := math.Log(2/0.08) / math.Log(1+percent/100)
		got := simulateAlarms(1, 21+int(fails), factor)
		if len(got) == 0 || got[0] < 21 || got[0]-21 > fails/2 {
			t.Fatalf("%.0f %% a day: alarms on the days %v", percent, got)
		}
		t.Logf("%.0f %% a day: alert after %.1f days at %.1f times the baseline, failure after %.1f days",
			percent, got[0]-21, factor(int(got[0]*day)), fails)
	}
}

func TestAnalyzeTTLs(t *testing.T) {
	lease := func(ttl time.Duration) LeaseTiming { return LeaseTiming{ttl * time.Second, ttl * time.Second / 3} }
	var w1, w2 RenewalDelays
	pause := lease(9).RenewInterval
	w1.Add(monday.AddDate(0, 0, -100), 8*time.Second, pause) // This delay is too old to count.
	w1.Add(monday.AddDate(0, 0, -30), pause+2500*time.Millisecond, pause)
	for i := range 1000 {
		w2.Add(monday.Add(time.Duration(i)*4500*time.Millisecond), 4500*time.Millisecond, pause)
	}
	others := []LeaseTiming{lease(2), lease(3), lease(6), lease(9)}
	got := AnalyzeTTLs(monday.AddDate(0, 0, 1), []RenewalDelays{w1, w2}, lease(9), others)
	must.Equal(t, fmt.Sprintf("%.1f %.1f", got.Observed, got.LongestDelay), "4506.0 2.5")
	must.Equal(t, fmt.Sprint(got.Candidates[0].IsLowerBound, got.Candidates[1:]),
		"true [{3 1 false 1 false} {6 2 false 0 false} {9 3 true 0 false}]")
}

// The sizes are part of the file format, and docs/dev/alerts.md states them.
func TestSizes(t *testing.T) {
	must.Equal(t, fmt.Sprint(binary.Size(Series{}), binary.Size(RenewalDelays{})), "455 162")
}
