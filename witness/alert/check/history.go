package check

import (
	"math"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
)

// A lag history starts with steps of finestStep. Whenever its slots are full, it doubles the step,
// up to coarsestStep, at which it covers the last hour.
const (
	historySlots = 120
	finestStep   = 2  // seconds
	coarsestStep = 32 // seconds
)

// lagHistory holds the highest lag of each standby of one cluster in each time step.
type lagHistory struct {
	step int64 // step is the length of one slot in seconds.
	// firstStep is the number of the step in slot 0, counted from 1970 so that the steps of all
	// witnesses are aligned.
	firstStep int64
	standbys  []lagSlots
}

// lagSlots holds the peak lag of one standby in each slot. A value is the upper 16 bits of a
// float32, which is accurate to 1%, plus one. Zero means that there is no data.
type lagSlots struct {
	member string
	peaks  [historySlots]uint16
}

// recordLag records how far each running standby is behind requiredPosition, the replication
// position at which a member counts as caught up. It skips members that report no position (0), and
// drops the history of members that are no longer configured. The API serves these records as the
// cluster's lag history.
func (h *lagHistory) recordLag(now time.Time, c *cluster.Cluster, requiredPosition int64) {
	slot := h.advanceTo(now.Unix())
	h.standbys = slices.DeleteFunc(h.standbys, func(s lagSlots) bool { return c.Spec.Member(s.member) == nil })
	for i := range c.Members {
		m := &c.Members[i]
		isStandby := m.Name != c.Primary && m.Host != ""
		if !isStandby || !m.Healthy() || m.Position == 0 {
			continue
		}
		j := slices.IndexFunc(h.standbys, func(s lagSlots) bool { return s.member == m.Name })
		if j < 0 {
			j = len(h.standbys)
			h.standbys = append(h.standbys, lagSlots{member: m.Name})
		}
		peak := &h.standbys[j].peaks[slot]
		lag := max(0, requiredPosition-m.Position)
		*peak = max(*peak, 1+uint16(math.Float32bits(float32(lag))>>16))
	}
}

// canAdvanceTo reports whether the history can be continued at a Unix time. It cannot if it is
// empty, or if the time is before its start or far after its end, as happens when the clock is set.
func (h *lagHistory) canAdvanceTo(second int64) bool {
	if h.step == 0 {
		return false
	}
	slot := second/h.step - h.firstStep
	return slot >= 0 && slot < 2*historySlots*coarsestStep/h.step
}

// advanceTo returns the slot for a Unix time. If that time is beyond the last slot, it first
// doubles the step and merges adjacent slots. At the coarsest step, it drops the oldest slots
// instead.
func (h *lagHistory) advanceTo(second int64) int {
	if !h.canAdvanceTo(second) {
		*h = lagHistory{step: finestStep, firstStep: second / finestStep}
	}
	for second/h.step-h.firstStep >= historySlots {
		step, first := min(2*h.step, coarsestStep), h.firstStep/2
		if step == h.step {
			first = second/step - historySlots + 1
		}
		for i := range h.standbys {
			old, peaks := h.standbys[i].peaks, &h.standbys[i].peaks
			clear(peaks[:])
			for j, peak := range old {
				if to := (h.firstStep+int64(j))*h.step/step - first; to >= 0 {
					peaks[to] = max(peaks[to], peak)
				}
			}
		}
		h.step = step
		h.firstStep = first
	}
	return int(second/h.step - h.firstStep)
}

// LagHistory returns the replication lag that this witness has observed in a cluster since it
// started, for at most about the last hour.
func (c *Checker) LagHistory(cluster string) alert.LagHistory {
	c.mu.Lock()
	defer c.mu.Unlock()
	out, h := alert.LagHistory{Step: finestStep, Series: []alert.LagSeries{}}, c.histories[cluster]
	if h == nil {
		return out
	}
	out.Step = h.step
	for i := range h.standbys {
		series := alert.LagSeries{Member: h.standbys[i].member, Points: [][2]int64{}}
		for j, peak := range h.standbys[i].peaks {
			if peak > 0 {
				startMillis := (h.firstStep + int64(j)) * h.step * 1000
				lag := int64(min(math.Float32frombits(uint32(peak-1)<<16), 1<<62))
				series.Points = append(series.Points, [2]int64{startMillis, lag})
			}
		}
		out.Series = append(out.Series, series)
	}
	return out
}
