package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/hardware"
)

var hostHardwareMetrics = map[string]metric{
	"host_hardware_health": newGauge("Health of the host's power supplies or storage. "+
		"The 'health' label is ok, degraded or unknown. The value is 1 for the current state. "+
		"Absent if the host is not monitored.", "host", "area", "health"),
	"host_hardware_redundant": newGauge("1 if the host's power supplies or storage are redundant, and 0 if not. "+
		"Absent if the redundancy is unknown.", "host", "area"),
	"host_hardware_read_timestamp_seconds": newGauge(
		"Time of the last attempt to read the host's BMC, as a Unix timestamp.", "host"),
	"contract_end_timestamp_seconds": newGauge(
		"Expiry time of the warranty, license or support contract, as a Unix timestamp. "+
			"A contract expires at the end of its last valid day.",
		"contract", "kind"),
	"contract_cost": newGauge(
		"Cost of renewing a warranty, license or support contract. The 'currency' label gives the currency. "+
			"Absent if the cost is unknown.", "contract", "currency"),
}

// NewHostHardwareCollector returns a collector for the hardware health of the hosts, and for the
// contracts.
func NewHostHardwareCollector(
	state func() *witness.State, healthOf func(*witness.State, string) api.HostHardware,
) prometheus.Collector {
	return newTableCollector("quorate_", hostHardwareMetrics, func(put sink) {
		s := state()
		putContracts(put, s.Config.Contracts)
		if s.Config.HardwareHealth.EffectiveInterval() == 0 {
			return
		}
		for i := range s.Config.Hosts {
			h := healthOf(s, s.Config.Hosts[i].Name)
			if h.Device == "" {
				continue
			}
			putHardwareArea(put, h.Host, "power", &h.Power)
			putHardwareArea(put, h.Host, "storage", &h.Storage)
			putTimestamp(put, "host_hardware_read_timestamp_seconds", h.ReadAt, h.Host)
		}
	})
}

func putHardwareArea(put sink, host, name string, area *api.HardwareArea) {
	put("host_hardware_health", 1, host, name, area.Health)
	if area.Redundancy != api.HardwareUnknown {
		put("host_hardware_redundant", boolToFloat(area.Redundancy == api.HardwareRedundant), host, name)
	}
}

func putContracts(put sink, contracts []hardware.Contract) {
	for i := range contracts {
		c := &contracts[i]
		lastDay, _ := time.Parse(time.DateOnly, c.Ends) // The configuration has been validated.
		putTimestamp(put, "contract_end_timestamp_seconds", lastDay.AddDate(0, 0, 1), c.Name, c.Kind)
		if c.Cost != 0 {
			put("contract_cost", c.Cost, c.Name, c.Currency)
		}
	}
}

// putTimestamp exports a time as a Unix timestamp, unless the time is zero.
func putTimestamp(put sink, name string, at time.Time, labels ...string) {
	if !at.IsZero() {
		put(name, float64(at.Unix()), labels...)
	}
}
