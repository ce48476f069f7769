package hw

import "time"

// Clock describes the wall clock of the machine. No decision of the witnesses depends on the wall
// clock, but certificates, signatures and records do.
type Clock struct {
	RTC      string  `json:"rtc,omitempty" doc:"name of the battery-backed hardware clock. Absent if the machine has none. A machine without this clock has the wrong time after boot until it synchronizes its clock"`
	Synced   bool    `json:"synced" doc:"true if the kernel reports that the clock is synchronized"`
	Offset   float64 `json:"offset" doc:"clock offset in seconds that the kernel is still correcting"`
	Steps    int     `json:"steps,omitempty" doc:"number of clock jumps since the witness started"`
	LastStep float64 `json:"jumped,omitempty" doc:"size of the last clock jump, in seconds"`
}

// RTC returns the name of the machine's battery-backed real-time clock, or "" if it has none.
func (r Root) RTC() string {
	for _, dir := range r.listPaths("sys/class/rtc/rtc*") {
		if name := r.readText(dir, "name"); name != "" {
			return name
		}
	}
	return ""
}

// stepThreshold is the clock change above which a step (a jump) is counted. NTP corrects smaller
// offsets by slewing; see ntpd(8).
const stepThreshold = 128 * time.Millisecond

// ClockStepDetector detects steps (jumps) of the wall clock by comparing it with a monotonic clock.
type ClockStepDetector struct {
	// Count is the number of steps detected.
	Count int
	// Last is the size of the last step, which is negative for a step backward.
	Last time.Duration

	wall      time.Time
	monotonic time.Duration
}

// Observe compares both clocks with their values at the previous call, and counts a step if they
// have diverged. Call it periodically with the wall clock time, and with the monotonic time since
// any fixed moment. NTP slews a clock by at most 500 ppm (1/2000), so that much drift is not
// counted.
func (s *ClockStepDetector) Observe(wall time.Time, monotonic time.Duration) {
	wall = wall.Round(0) // Round(0) strips the monotonic clock reading.
	if !s.wall.IsZero() {
		elapsed := monotonic - s.monotonic
		if jump := wall.Sub(s.wall) - elapsed; jump.Abs() > stepThreshold+elapsed/2000 {
			s.Count++
			s.Last = jump
		}
	}
	s.wall = wall
	s.monotonic = monotonic
}
