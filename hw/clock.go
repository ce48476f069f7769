package hw

import "time"

// Clock is the wall clock of the machine. No decision of the witnesses depends on
// it, but certificates, signatures and records do.
type Clock struct {
	RTC      string  `json:"rtc,omitempty" doc:"name of the battery-backed hardware clock. If absent, the time is wrong after boot until it is synchronized"`
	Synced   bool    `json:"synced" doc:"true if the kernel reports that the clock is synchronized"`
	Offset   float64 `json:"offset" doc:"clock offset in seconds that the kernel is still correcting"`
	Steps    int     `json:"steps,omitempty" doc:"number of clock jumps since the witness started"`
	LastStep float64 `json:"jumped,omitempty" doc:"size of the last clock jump, in seconds"`
}

// RTC returns the name of the machine's battery clock, or "".
func (r Root) RTC() string {
	for _, dir := range r.list("sys/class/rtc/rtc*") {
		if name := r.text(dir, "name"); name != "" {
			return name
		}
	}
	return ""
}

// stepLimit is what counts as a jump: NTP corrects less by slewing, ntpd(8).
const stepLimit = 128 * time.Millisecond

// ClockStepDetector finds jumps of the wall clock by holding it against one that cannot jump.
type ClockStepDetector struct {
	Count int
	Last  time.Duration

	wall   time.Time
	steady time.Duration
}

// Observe is called now and then with the wall clock, and with the time since any
// moment by a clock that cannot jump. NTP slews a clock by 500 ppm at most, which
// between two calls is no jump.
func (s *ClockStepDetector) Observe(wall time.Time, steady time.Duration) {
	wall = wall.Round(0) // without its monotonic part
	if !s.wall.IsZero() {
		past := steady - s.steady
		if jump := wall.Sub(s.wall) - past; jump.Abs() > stepLimit+past/2000 {
			s.Count++
			s.Last = jump
		}
	}
	s.wall, s.steady = wall, steady
}
