package hw

import (
	"strconv"
	"strings"
)

// Power describes whether the power supply is sufficient, on boards that measure it.
type Power struct {
	Measured  bool `json:"measured" doc:"true if the board measures its supply voltage. If it does not, the fields 'low' and 'was_low' are always false"`
	Low       bool `json:"low,omitempty" doc:"true if the supply voltage is too low now, or was a moment ago"`
	WasLow    bool `json:"was_low,omitempty" doc:"true if the supply voltage was too low at any time since boot"`
	Throttled bool `json:"throttled,omitempty" doc:"true if the CPU is throttled because of heat or insufficient power"`
}

// These are the bits of get_throttled, as listed in the documentation of vcgencmd.
const (
	underVoltageNow       = 1 << 0
	frequencyCapped       = 1 << 1
	throttledNow          = 1 << 2
	softTemperatureLimit  = 1 << 3
	underVoltageSinceBoot = 1 << 16
	anyThrottling         = frequencyCapped | throttledNow | softTemperatureLimit
)

// Power reads the voltage sensor of a Raspberry Pi, and checks whether the kernel is throttling the
// CPU.
func (r Root) Power() Power {
	p := r.readSupply()
	for _, dir := range r.listPaths("sys/class/thermal/cooling_device*") {
		kind := r.readText(dir, "type")
		isCPU := strings.HasPrefix(kind, "cpufreq") || kind == "Processor"
		if step, ok := r.readInt(dir, "cur_state"); ok && step > 0 && isCPU {
			p.Throttled = true
		}
	}
	return p
}

// readSupply reads the supply voltage state of a Raspberry Pi, and returns the zero value on other
// machines. It prefers the hwmon driver, because the older attribute get_throttled is deprecated,
// and reading it leaves a warning with a stack trace in the kernel log.
func (r Root) readSupply() Power {
	for _, dir := range r.listPaths("sys/class/hwmon/hwmon*") {
		if r.readText(dir, "name") != "rpi_volt" {
			continue
		}
		if alarm, ok := r.readInt(dir, "in0_lcrit_alarm"); ok {
			return Power{Measured: true, Low: alarm != 0, WasLow: alarm != 0}
		}
	}
	for _, file := range r.listPaths("sys/devices/platform/soc*/soc*:firmware/get_throttled") {
		if bits, err := strconv.ParseUint(r.readText(file), 16, 32); err == nil {
			return Power{
				Measured:  true,
				Low:       bits&underVoltageNow != 0,
				WasLow:    bits&(underVoltageNow|underVoltageSinceBoot) != 0,
				Throttled: bits&anyThrottling != 0,
			}
		}
	}
	return Power{}
}
