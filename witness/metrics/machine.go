package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/hw"
)

const secondsPerYear = 365 * 24 * 60 * 60

var machineMetrics = map[string]metric{
	"watchdog_armed":           gauge("1 if a watchdog is armed to reset the machine when it hangs."),
	"problems":                 gauge("Number of hardware problems detected on the machine of this witness."),
	"temperature_celsius":      gauge("Temperature reported by the sensor.", "sensor"),
	"undervoltage":             gauge("1 while the supply voltage is too low. Present only on boards that measure it."),
	"disk_written_bytes_total": counter("Bytes that all processes have written to the disk of the data directory since the machine started.", "disk"),
	"disk_wear_ratio":          gauge("Fraction of its rated life that the disk reports as used.", "disk"),
	"disk_lifetime_seconds":    gauge("Estimated minimum remaining life of the flash storage at the current write rate.", "disk"),
	"disk_read_only":           gauge("1 if the data directory is read-only.", "disk"),
	"clock_synced":             gauge("1 if the kernel reports the system clock as synchronized."),
	"clock_steps_total":        counter("Number of jumps of the system clock since the witness started."),
}

// NewHardwareCollector shows the hardware. What it does not have is absent.
func NewHardwareCollector(report func() hw.Report) prometheus.Collector {
	return newTable("quorate_hardware_", machineMetrics, func(put sink) { putMachine(put, report()) })
}

func putMachine(put sink, r hw.Report) {
	put("watchdog_armed", flag(r.HasActiveWatchdog))
	put("problems", float64(len(r.Problems)))
	seen := map[string]bool{}
	for _, h := range r.Temperatures {
		if !seen[h.Sensor] { // boards have several of one name
			seen[h.Sensor] = true
			put("temperature_celsius", h.Celsius, h.Sensor)
		}
	}
	if r.Power.Measured {
		put("undervoltage", flag(r.Power.Low))
	}
	if d := r.Disk; d != nil {
		put("disk_written_bytes_total", float64(d.Written), d.Name)
		put("disk_read_only", flag(d.ReadOnly), d.Name)
		if d.WearPercent > 0 {
			put("disk_wear_ratio", float64(d.WearPercent)/100, d.Name)
		}
		if d.MinLifetimeYears > 0 {
			put("disk_lifetime_seconds", d.MinLifetimeYears*secondsPerYear, d.Name)
		}
	}
	put("clock_synced", flag(r.Clock.Synced))
	put("clock_steps_total", float64(r.Clock.Steps))
}
