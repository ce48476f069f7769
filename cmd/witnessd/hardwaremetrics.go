package main

import (
	"github.com/prometheus/client_golang/prometheus"

	"quorate/hw"
)

// machineMetrics shows the machine to Prometheus. What it does not have is absent.
type machineMetrics struct {
	report func() hw.Report
	desc   map[string]*prometheus.Desc
}

func newMachineMetrics(report func() hw.Report) *machineMetrics {
	m := &machineMetrics{report: report, desc: map[string]*prometheus.Desc{}}
	for name, d := range map[string]struct {
		help   string
		labels []string
	}{
		"protected":          {"1 if a watchdog restarts the machine when it hangs.", nil},
		"troubles":           {"Things about the machine that a person should know.", nil},
		"celsius":            {"Temperature.", []string{"sensor"}},
		"power_low":          {"1 while the supply voltage is too low, on boards that measure it.", nil},
		"disk_written_bytes": {"Written to the disk of the data directory since the machine was started, by everybody.", []string{"disk"}},
		"disk_worn_ratio":    {"Used part of the life of the disk, as it tells itself.", []string{"disk"}},
		"disk_years":         {"How long the card lasts at least at the present rate of writing.", []string{"disk"}},
		"disk_read_only":     {"1 if the data directory takes no writes.", []string{"disk"}},
		"clock_synced":       {"1 if the kernel counts the clock as kept right.", nil},
		"clock_steps_total":  {"Jumps of the wall clock since the witness runs.", nil},
	} {
		m.desc[name] = prometheus.NewDesc("quorate_hardware_"+name, d.help, d.labels, nil)
	}
	return m
}

// Describe implements prometheus.Collector.
func (m *machineMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range m.desc {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m *machineMetrics) Collect(ch chan<- prometheus.Metric) {
	r := m.report()
	send := func(name string, kind prometheus.ValueType, v float64, labels ...string) {
		ch <- sample(m.desc[name], kind, v, labels...)
	}
	gauge := func(name string, v float64, labels ...string) { send(name, prometheus.GaugeValue, v, labels...) }
	gauge("protected", flag(r.Protected))
	gauge("troubles", float64(len(r.Troubles)))
	seen := map[string]bool{}
	for _, h := range r.Heat {
		if !seen[h.Sensor] { // boards have several of one name
			seen[h.Sensor] = true
			gauge("celsius", h.Celsius, h.Sensor)
		}
	}
	if r.Power.Measured {
		gauge("power_low", flag(r.Power.Low))
	}
	if d := r.Disk; d != nil {
		send("disk_written_bytes", prometheus.CounterValue, float64(d.Written), d.Name)
		gauge("disk_read_only", flag(d.ReadOnly), d.Name)
		if d.Worn > 0 {
			gauge("disk_worn_ratio", float64(d.Worn)/100, d.Name)
		}
		if d.YearsMin > 0 {
			gauge("disk_years", d.YearsMin, d.Name)
		}
	}
	gauge("clock_synced", flag(r.Clock.Synced))
	send("clock_steps_total", prometheus.CounterValue, float64(r.Clock.Steps))
}
