package baseline

import (
	"slices"
	"time"
)

const (
	periods    = 9
	periodDays = 10
	tenth      = 100 * time.Millisecond
)

// RenewalDelays is how late the holder of a cluster has renewed, and still came back, in the last 90 days. Only a leader sees renewals,
// so each witness has those of the time in which it led. The zero value is ready; the layout is that of the file.
type RenewalDelays [periods]Period

// Period is ten days.
type Period struct {
	Number          uint16    `json:"number"`  // since 1970
	ObservedSeconds uint32    `json:"seconds"` // in which renewals were watched
	LongestDelays   [6]uint16 `json:"late"`    // the longest delays beyond the usual pause, in tenths of a second; the shortest first
}

func periodOf(t time.Time) uint16 { return uint16(minuteOf(t) / (periodDays * 24 * 60)) }

// Add notes two renewals of one holder that were a gap apart, where it means to pause for less.
func (s *RenewalDelays) Add(t time.Time, gap, pause time.Duration) {
	n := periodOf(t)
	p := &s[n%periods]
	if p.Number != n {
		*p = Period{Number: n}
	}
	// Whole seconds of the clock, so that the parts of many short gaps add up.
	p.ObservedSeconds += uint32(t.Unix() - t.Add(-gap).Unix())
	if late := uint16(min(max(0, gap-pause)/tenth, 1<<16-1)); late > p.LongestDelays[0] {
		p.LongestDelays[0] = late
		slices.Sort(p.LongestDelays[:])
	}
}

// LeaseTiming is the settings of a lease.
type LeaseTiming struct{ TTL, RenewInterval time.Duration }

// TTLCandidate is what a TTL would have done.
type TTLCandidate struct {
	TTL           float64 `json:"ttl" doc:"lease TTL in seconds"`
	RenewInterval float64 `json:"pause" doc:"seconds between lease renewals with this TTL (Patroni's loop_wait)"`
	IsCurrent     bool    `json:"present,omitempty"`
	Failovers     int     `json:"failovers" doc:"number of times that a primary would have lost its lease with this TTL although it later recovered"`
	IsLowerBound  bool    `json:"more,omitempty" doc:"true if the real number may be higher, because only a limited history is kept"`
}

// TTLAnalysis is what the renewals of a cluster say about its TTL.
type TTLAnalysis struct {
	Cluster      string         `json:"cluster"`
	Observed     float64        `json:"observed" doc:"seconds for which lease renewals were observed in the last 90 days"`
	LongestDelay float64        `json:"latest" doc:"longest delay of a lease renewal, in seconds"`
	Candidates   []TTLCandidate `json:"candidates" doc:"evaluated TTL values, shortest first"`
}

// AnalyzeTTLs tries timings on what the witnesses have seen. It takes a holder to be as late under another timing as it was under its own.
func AnalyzeTTLs(now time.Time, seen []RenewalDelays, present LeaseTiming, others []LeaseTiming) (out TTLAnalysis) {
	all := append(slices.DeleteFunc(slices.Clone(others), func(t LeaseTiming) bool { return t.TTL == present.TTL }), present)
	slices.SortFunc(all, func(a, b LeaseTiming) int { return int((a.TTL - b.TTL).Milliseconds()) })
	for _, t := range all {
		out.Candidates = append(out.Candidates, TTLCandidate{TTL: t.TTL.Seconds(), RenewInterval: t.RenewInterval.Seconds(), IsCurrent: t == present})
	}
	for _, s := range seen {
		for _, p := range s {
			if periodOf(now)-p.Number >= periods { // or it is of the future
				continue
			}
			out.Observed += float64(p.ObservedSeconds)
			for j, tenths := range p.LongestDelays {
				late := time.Duration(tenths) * tenth
				out.LongestDelay = max(out.LongestDelay, late.Seconds())
				for i, t := range all {
					if c := &out.Candidates[i]; late > 0 && t.RenewInterval+late > t.TTL {
						c.Failovers, c.IsLowerBound = c.Failovers+1, c.IsLowerBound || j == 0
					}
				}
			}
		}
	}
	return out
}

// Report is the baselines of one witness, and the timeouts by all.
type Report struct {
	Series               []SeriesSummary `json:"series" doc:"baselines as measured by the responding witness, abnormal series first"`
	Omitted              int             `json:"omitted,omitempty" doc:"number of series that were omitted; request a series by name to see it"`
	TTLAnalyses          []TTLAnalysis   `json:"timeouts" doc:"TTL analysis for each cluster that uses a lease"`
	UnreachableWitnesses []string        `json:"unreachable_witnesses,omitempty" doc:"witnesses that did not respond; the TTL analysis lacks the periods in which they were the Raft leader"`
}
