package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/hw"
)

var machineMetrics = map[string]metric{
	"protected":                gauge("1 if a watchdog restarts the machine when it hangs."),
	"troubles":                 gauge("Things about the machine that a person should know."),
	"celsius":                  gauge("Temperature.", "sensor"),
	"power_low":                gauge("1 while the supply voltage is too low, on boards that measure it."),
	"disk_written_bytes_total": counter("Written to the disk of the data directory since the machine was started, by everybody.", "disk"),
	"disk_worn_ratio":          gauge("Used part of the life of the disk, as it tells itself.", "disk"),
	"disk_years":               gauge("How long the card lasts at least at the present rate of writing.", "disk"),
	"disk_read_only":           gauge("1 if the data directory takes no writes.", "disk"),
	"clock_synced":             gauge("1 if the kernel counts the clock as kept right."),
	"clock_steps_total":        counter("Jumps of the wall clock since the witness runs."),
}

// Machine shows the hardware. What it does not have is absent.
func Machine(report func() hw.Report) prometheus.Collector {
	return newTable("quorate_hardware_", machineMetrics, func(put sink) { putMachine(put, report()) })
}

func putMachine(put sink, r hw.Report) {
	put("protected", flag(r.Protected))
	put("troubles", float64(len(r.Troubles)))
	seen := map[string]bool{}
	for _, h := range r.Heat {
		if !seen[h.Sensor] { // boards have several of one name
			seen[h.Sensor] = true
			put("celsius", h.Celsius, h.Sensor)
		}
	}
	if r.Power.Measured {
		put("power_low", flag(r.Power.Low))
	}
	if d := r.Disk; d != nil {
		put("disk_written_bytes_total", float64(d.Written), d.Name)
		put("disk_read_only", flag(d.ReadOnly), d.Name)
		if d.Worn > 0 {
			put("disk_worn_ratio", float64(d.Worn)/100, d.Name)
		}
		if d.YearsMin > 0 {
			put("disk_years", d.YearsMin, d.Name)
		}
	}
	put("clock_synced", flag(r.Clock.Synced))
	put("clock_steps_total", float64(r.Clock.Steps))
}
