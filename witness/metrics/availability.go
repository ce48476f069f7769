package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/service/availability"
)

// NewAvailabilityCollector returns a collector for the figures of the current month's service level
// report.
func NewAvailabilityCollector(state func() *witness.State) prometheus.Collector {
	return newTableCollector("quorate_service_", map[string]metric{
		"month_seconds": newGauge("Time that the service has spent in each state in the current month (UTC). "+
			"The states are available, down and unobserved (not measured).", "service", "state"),
		"month_incidents": newGauge("Number of outages of the service in the current month (UTC).", "service"),
		"availability_recorded_timestamp_seconds": newGauge("Time up to which service availability has been " +
			"recorded, as a Unix timestamp. Absent until a service is configured."),
	}, func(put sink) {
		s := state()
		until := s.Availability.Until
		month := availability.MonthOf(until - 1)
		start, _, err := availability.ParseMonth(month)
		if until == 0 || err != nil {
			return
		}
		put("availability_recorded_timestamp_seconds", float64(until)/1000)
		for _, r := range s.Availability.Services(month) {
			if s.Config.Service(r.Service) == nil {
				continue
			}
			put("month_seconds", float64(r.Available)/1000, r.Service, "available")
			put("month_seconds", float64(r.Downtime)/1000, r.Service, "down")
			put("month_seconds", float64(r.Unobserved(until-start))/1000, r.Service, "unobserved")
			put("month_incidents", float64(r.IncidentCount), r.Service)
		}
	})
}
