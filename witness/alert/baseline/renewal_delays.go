package baseline

import (
	"slices"
	"time"
)

const (
	// periodCount is the number of periods that are kept.
	periodCount = 9
	periodDays  = 10
	// delayUnit is the unit of [Period.LongestDelays].
	delayUnit = 100 * time.Millisecond
)

// RenewalDelays records how late the primary of one cluster renewed its lease in the last 90 days,
// in the cases in which it did renew. Only the Raft leader sees renewals, so each witness has the
// data for the time in which it was the leader.
//
// The zero value is ready to use. The layout is the file format.
type RenewalDelays [periodCount]RenewalPeriod

// RenewalPeriod holds the renewal delays of ten days.
type RenewalPeriod struct {
	Number uint16 `json:"number"` // Number counts the periods since 1970.
	// ObservedSeconds is the time for which renewals were observed.
	ObservedSeconds uint32 `json:"seconds"`
	// LongestDelays holds the longest delays beyond the renewal interval, in tenths of a second and
	// in ascending order.
	LongestDelays [6]uint16 `json:"late"`
}

// periodNumber returns the number of the ten-day period that contains t, counted from 1970.
func periodNumber(t time.Time) uint16 { return uint16(unixMinute(t) / (periodDays * 24 * 60)) }

// Add records a lease renewal at time t. gap is the time since the previous renewal of the same
// primary, and renewInterval is the gap that the primary intends.
func (s *RenewalDelays) Add(t time.Time, gap, renewInterval time.Duration) {
	number := periodNumber(t)
	period := &s[number%periodCount]
	if period.Number != number {
		*period = RenewalPeriod{Number: number}
	}
	// Count the clock seconds that the gap spans, so that the fractions of many short gaps add up.
	period.ObservedSeconds += uint32(t.Unix() - t.Add(-gap).Unix())
	if delay := uint16(min(max(0, gap-renewInterval)/delayUnit, 1<<16-1)); delay > period.LongestDelays[0] {
		period.LongestDelays[0] = delay
		slices.Sort(period.LongestDelays[:])
	}
}

// LeaseTiming is the TTL of a lease and the intended interval between its renewals.
type LeaseTiming struct{ TTL, RenewInterval time.Duration }

// TTLCandidate describes how a lease TTL would have performed with the observed renewal delays.
type TTLCandidate struct {
	TTL           float64 `json:"ttl" doc:"lease TTL in seconds"`
	RenewInterval float64 `json:"pause" doc:"lease renewal interval to use with the TTL in 'ttl', in seconds (loop_wait in Patroni)"`
	IsCurrent     bool    `json:"present,omitempty"`
	Failovers     int     `json:"failovers" doc:"number of unnecessary failovers that this TTL would have caused. Such a failover happens when a working primary renews its lease too late"`
	IsLowerBound  bool    `json:"more,omitempty" doc:"true if the count in 'failovers' may be too low, because only a limited history is kept"`
}

// TTLAnalysis evaluates possible lease TTLs for one cluster against its observed renewal delays.
type TTLAnalysis struct {
	Cluster      string         `json:"cluster"`
	Observed     float64        `json:"observed" doc:"total time for which lease renewals were monitored during the last 90 days, in seconds"`
	LongestDelay float64        `json:"latest" doc:"longest delay of a lease renewal observed in the last 90 days, in seconds"`
	Candidates   []TTLCandidate `json:"candidates" doc:"evaluated TTL values, shortest first"`
}

// AnalyzeTTLs counts, for the current lease timing and each of the others, how often the renewal
// delays of the last 90 days would have let the lease expire. perWitness holds the delays that each
// witness observed. The analysis assumes that a primary would have been equally late under any
// timing.
func AnalyzeTTLs(
	now time.Time, perWitness []RenewalDelays, current LeaseTiming, others []LeaseTiming,
) (out TTLAnalysis) {
	timings := append(slices.DeleteFunc(slices.Clone(others), func(t LeaseTiming) bool { return t.TTL == current.TTL }),
		current)
	slices.SortFunc(timings, func(a, b LeaseTiming) int { return int((a.TTL - b.TTL).Milliseconds()) })
	for _, t := range timings {
		out.Candidates = append(out.Candidates, TTLCandidate{
			TTL:           t.TTL.Seconds(),
			RenewInterval: t.RenewInterval.Seconds(),
			IsCurrent:     t == current,
		})
	}
	for _, delays := range perWitness {
		for _, period := range delays {
			// The numbers are unsigned, so this skips periods in the future as well as expired
			// ones.
			if periodNumber(now)-period.Number >= periodCount {
				continue
			}
			out.Observed += float64(period.ObservedSeconds)
			for j, tenths := range period.LongestDelays {
				delay := time.Duration(tenths) * delayUnit
				out.LongestDelay = max(out.LongestDelay, delay.Seconds())
				for i, t := range timings {
					if candidate := &out.Candidates[i]; delay > 0 && t.RenewInterval+delay > t.TTL {
						candidate.Failovers++
						// If even the shortest stored delay counts, delays that were not stored may
						// count too.
						candidate.IsLowerBound = candidate.IsLowerBound || j == 0
					}
				}
			}
		}
	}
	return out
}

// Report holds the baselines of one witness, and the TTL analyses that combine the data of all
// witnesses.
type Report struct {
	Series      []SeriesSummary `json:"series" doc:"usual values (baselines) of each measurement on this witness. Measurements that are currently abnormal come first"`
	Omitted     int             `json:"omitted,omitempty" doc:"number of measurements that were left out because the list is too long; request a measurement by name to see it"`
	TTLAnalyses []TTLAnalysis   `json:"timeouts" doc:"candidate lease TTLs for each cluster that uses a lease, with the number of unnecessary failovers that each TTL would have caused"`
	// UnreachableWitnesses lists witnesses that did not respond; the TTL analysis lacks the periods
	// in which they were the Raft leader.
	UnreachableWitnesses []string `json:"unreachable_witnesses,omitempty"`
}
