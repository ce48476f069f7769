package check

import (
	"math"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
)

// A history begins with fine steps, and doubles them whenever it is full, until it has the last hour.
const (
	slots                 = 120
	firstStep, coarseStep = 2, 32 // seconds
)

// history is the lag of the standbys of one cluster: the highest value of each step.
type history struct {
	step     int64 // seconds
	first    int64 // number of the step in the first slot, since 1970: so the steps of all witnesses begin together
	standbys []lagSlots
}

// lagSlots has the upper half of a float32 in each slot, which is exact to 1 %, plus one: 0 is a gap.
type lagSlots struct {
	member string
	peaks  [slots]uint16
}

// note takes the lag of each standby that runs.
func (h *history) note(now time.Time, c *cluster.Cluster, written int64) {
	at := h.slot(now.Unix())
	h.standbys = slices.DeleteFunc(h.standbys, func(s lagSlots) bool { return c.Spec.Member(s.member) == nil })
	for i := range c.Members {
		m := &c.Members[i]
		if m.Name == c.Primary || m.Host == "" || !m.Healthy() || m.Position == 0 {
			continue
		}
		j := slices.IndexFunc(h.standbys, func(s lagSlots) bool { return s.member == m.Name })
		if j < 0 {
			j, h.standbys = len(h.standbys), append(h.standbys, lagSlots{member: m.Name})
		}
		peak := &h.standbys[j].peaks[at]
		*peak = max(*peak, 1+uint16(math.Float32bits(float32(max(0, written-m.Position)))>>16))
	}
}

// slot makes room for a second, and returns its place.
func (h *history) slot(second int64) int {
	if h.step == 0 || second/h.step < h.first || second/h.step-h.first >= 2*slots*coarseStep/h.step { // or the clock was set
		*h = history{step: firstStep, first: second / firstStep}
	}
	for second/h.step-h.first >= slots {
		step, first := min(2*h.step, coarseStep), h.first/2
		if step == h.step {
			first = second/step - slots + 1
		}
		for i := range h.standbys {
			old, peaks := h.standbys[i].peaks, &h.standbys[i].peaks
			clear(peaks[:])
			for j, peak := range old {
				if to := (h.first+int64(j))*h.step/step - first; to >= 0 {
					peaks[to] = max(peaks[to], peak)
				}
			}
		}
		h.step, h.first = step, first
	}
	return int(second/h.step - h.first)
}

// LagHistory returns what this witness has seen of the lag in a cluster since it was started, of about the last hour.
func (c *Checker) LagHistory(cluster string) alert.LagHistory {
	c.mu.Lock()
	defer c.mu.Unlock()
	out, h := alert.LagHistory{Step: firstStep, Series: []alert.LagSeries{}}, c.histories[cluster]
	if h == nil {
		return out
	}
	out.Step = h.step
	for i := range h.standbys {
		series := alert.LagSeries{Member: h.standbys[i].member, Points: [][2]int64{}}
		for j, peak := range h.standbys[i].peaks {
			if peak > 0 {
				series.Points = append(series.Points, [2]int64{(h.first + int64(j)) * h.step * 1000, int64(min(math.Float32frombits(uint32(peak-1)<<16), 1<<62))})
			}
		}
		out.Series = append(out.Series, series)
	}
	return out
}
