package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/hw"
)

const secondsPerYear = 365 * 24 * 60 * 60

var hardwareMetrics = map[string]metric{
	"watchdog_armed":      newGauge("1 if a watchdog is armed to reset the machine when it hangs."),
	"problems":            newGauge("Number of hardware problems detected on the machine of this witness."),
	"temperature_celsius": newGauge("Temperature reported by the sensor.", "sensor"),
	"undervoltage": newGauge("1 while the supply voltage is too low. " +
		"Present only on boards that measure it."),
	"disk_written_bytes_total": newCounter(
		"Bytes written to the disk that holds the data directory, by all processes since the machine started.", "disk",
	),
	"disk_wear_ratio": newGauge("Fraction of the disk's rated life that has been used, "+
		"as reported by the disk.", "disk"),
	"disk_lifetime_seconds": newGauge(
		"Estimated minimum remaining life of the flash storage at the current write rate.", "disk",
	),
	"disk_read_only":    newGauge("1 if the data directory is read-only.", "disk"),
	"clock_synced":      newGauge("1 if the kernel reports the system clock as synchronized."),
	"clock_steps_total": newCounter("Number of jumps of the system clock since the witness started."),
}

// NewHardwareCollector returns a collector for the hardware of the witness's machine. Metrics that
// the hardware does not provide are absent.
func NewHardwareCollector(report func() hw.Report) prometheus.Collector {
	return newTableCollector("quorate_hardware_", hardwareMetrics, func(put sink) { putHardware(put, report()) })
}

func putHardware(put sink, r hw.Report) {
	put("watchdog_armed", boolToFloat(r.HasActiveWatchdog))
	put("problems", float64(len(r.Problems)))
	seen := map[string]bool{}
	for _, h := range r.Temperatures {
		if !seen[h.Sensor] { // Some boards have several sensors with the same name.
			seen[h.Sensor] = true
			put("temperature_celsius", h.Celsius, h.Sensor)
		}
	}
	if r.Power.Measured {
		put("undervoltage", boolToFloat(r.Power.Low))
	}
	if d := r.Disk; d != nil {
		put("disk_written_bytes_total", float64(d.Written), d.Name)
		put("disk_read_only", boolToFloat(d.ReadOnly), d.Name)
		if d.WearPercent > 0 {
			put("disk_wear_ratio", float64(d.WearPercent)/100, d.Name)
		}
		if d.MinLifetimeYears > 0 {
			put("disk_lifetime_seconds", d.MinLifetimeYears*secondsPerYear, d.Name)
		}
	}
	put("clock_synced", boolToFloat(r.Clock.Synced))
	put("clock_steps_total", float64(r.Clock.Steps))
}
