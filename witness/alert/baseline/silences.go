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

// Silences is how late the holder of a cluster has renewed, and still came back, in the last 90 days. Only a leader sees renewals,
// so each witness has those of the time in which it led. The zero value is ready; the layout is that of the file.
type Silences [periods]Period

// Period is ten days.
type Period struct {
	Number  uint16    `json:"number"`  // since 1970
	Seconds uint32    `json:"seconds"` // in which renewals were watched
	Late    [6]uint16 `json:"late"`    // the longest delays beyond the usual pause, in tenths of a second; the shortest first
}

func periodOf(t time.Time) uint16 { return uint16(minuteOf(t) / (periodDays * 24 * 60)) }

// Add notes two renewals of one holder that were a gap apart, where it means to pause for less.
func (s *Silences) Add(t time.Time, gap, pause time.Duration) {
	n := periodOf(t)
	p := &s[n%periods]
	if p.Number != n {
		*p = Period{Number: n}
	}
	// Whole seconds of the clock, so that the parts of many short gaps add up.
	p.Seconds += uint32(t.Unix() - t.Add(-gap).Unix())
	if late := uint16(min(max(0, gap-pause)/tenth, 1<<16-1)); late > p.Late[0] {
		p.Late[0] = late
		slices.Sort(p.Late[:])
	}
}

// Timing is the settings of a lease.
type Timing struct{ TTL, Pause time.Duration }

// Candidate is what a TTL would have done.
type Candidate struct {
	TTL       float64 `json:"ttl" doc:"seconds"`
	Pause     float64 `json:"pause" doc:"seconds between two renewals with it: Patroni's loop_wait"`
	Present   bool    `json:"present,omitempty"`
	Failovers int     `json:"failovers" doc:"how often a holder that came back would have lost its lease"`
	More      bool    `json:"more,omitempty" doc:"there may have been more than are kept"`
}

// Timeouts is what the renewals of a cluster say about its TTL.
type Timeouts struct {
	Cluster    string      `json:"cluster"`
	Observed   float64     `json:"observed" doc:"seconds in which renewals were watched, within the last 90 days"`
	Latest     float64     `json:"latest" doc:"seconds by which a renewal was late at most"`
	Candidates []Candidate `json:"candidates" doc:"the shortest first"`
}

// Suggest tries timings on what the witnesses have seen. It takes a holder to be as late under another timing as it was under its own.
func Suggest(now time.Time, seen []Silences, present Timing, others []Timing) (out Timeouts) {
	all := append(slices.DeleteFunc(slices.Clone(others), func(t Timing) bool { return t.TTL == present.TTL }), present)
	slices.SortFunc(all, func(a, b Timing) int { return int((a.TTL - b.TTL).Milliseconds()) })
	for _, t := range all {
		out.Candidates = append(out.Candidates, Candidate{TTL: t.TTL.Seconds(), Pause: t.Pause.Seconds(), Present: t == present})
	}
	for _, s := range seen {
		for _, p := range s {
			if periodOf(now)-p.Number >= periods { // or it is of the future
				continue
			}
			out.Observed += float64(p.Seconds)
			for j, tenths := range p.Late {
				late := time.Duration(tenths) * tenth
				out.Latest = max(out.Latest, late.Seconds())
				for i, t := range all {
					if c := &out.Candidates[i]; late > 0 && t.Pause+late > t.TTL {
						c.Failovers, c.More = c.Failovers+1, c.More || j == 0
					}
				}
			}
		}
	}
	return out
}

// Report is the baselines of one witness, and the timeouts by all.
type Report struct {
	Series   []Picture  `json:"series" doc:"as the witness that answers measures them; the abnormal first"`
	Omitted  int        `json:"omitted,omitempty" doc:"how many more there are: ask for one by its name"`
	Timeouts []Timeouts `json:"timeouts" doc:"of the clusters that have a lease"`
	Silent   []string   `json:"silent,omitempty" doc:"witnesses that did not answer: the time in which they led is missing from the timeouts"`
}
