package hw

import (
	"strconv"
	"strings"
)

// Power says whether the supply gives enough, on boards that measure it.
type Power struct {
	Measured  bool `json:"measured" doc:"true if the board measures its supply voltage. Otherwise low and was_low are always false"`
	Low       bool `json:"low,omitempty" doc:"true if the supply voltage is too low now, or was a moment ago"`
	WasLow    bool `json:"was_low,omitempty" doc:"true if the supply voltage was too low at any time since boot"`
	Throttled bool `json:"throttled,omitempty" doc:"true if the CPU is throttled because of heat or insufficient power"`
}

// Bits of get_throttled, as the documentation of vcgencmd lists them.
const (
	lowNow      = 1 << 0
	capped      = 1 << 1
	slowed      = 1 << 2
	softLimit   = 1 << 3
	lowSinceOn  = 1 << 16
	anySlowdown = capped | slowed | softLimit
)

// Power asks the sensor of a Raspberry Pi, and the kernel whether it slows the
// processor down.
func (r Root) Power() Power {
	p := r.supply()
	for _, dir := range r.list("sys/class/thermal/cooling_device*") {
		kind := r.text(dir, "type")
		if step, ok := r.number(dir, "cur_state"); ok && step > 0 && (strings.HasPrefix(kind, "cpufreq") || kind == "Processor") {
			p.Throttled = true
		}
	}
	return p
}

// supply prefers the hwmon driver: the older attribute beside it is deprecated, and
// leaves a warning with a stack trace in the log of the kernel.
func (r Root) supply() Power {
	for _, dir := range r.list("sys/class/hwmon/hwmon*") {
		if r.text(dir, "name") != "rpi_volt" {
			continue
		}
		if alarm, ok := r.number(dir, "in0_lcrit_alarm"); ok {
			return Power{Measured: true, Low: alarm != 0, WasLow: alarm != 0}
		}
	}
	for _, file := range r.list("sys/devices/platform/soc*/soc*:firmware/get_throttled") {
		if bits, err := strconv.ParseUint(r.text(file), 16, 32); err == nil {
			return Power{Measured: true, Low: bits&lowNow != 0, WasLow: bits&(lowNow|lowSinceOn) != 0, Throttled: bits&anySlowdown != 0}
		}
	}
	return Power{}
}
