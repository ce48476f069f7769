package api

import "time"

// RoundTripHistoryBody is the recent round-trip time from one witness to each of the others. The
// history is kept in memory, so it starts when the witness starts.
type RoundTripHistoryBody struct {
	Meta
	Step   int64             `json:"step" doc:"the interval between two data points, in seconds"`
	Series []RoundTripSeries `json:"series" doc:"one series for each other witness, ordered by name"`
}

// RoundTripSeries is the recent round-trip time to one witness.
type RoundTripSeries struct {
	Witness string           `json:"witness" doc:"the witness to which the round-trip time was measured"`
	Points  []RoundTripPoint `json:"points" doc:"the measurements, oldest first. An interval in which the witness did not respond has no data point"`
}

// RoundTripPoint is the highest round-trip time that was sampled in one interval.
type RoundTripPoint struct {
	Time time.Time `json:"time" doc:"the start of the interval"`
	RTT  float64   `json:"rtt" doc:"the round-trip time in seconds"`
}

// AvailabilityBody is the measured availability of the business services in one month. It has the
// same figures as the signed service level report, but only for services that the caller may view.
type AvailabilityBody struct {
	Meta
	Month    string                `json:"month,omitempty" doc:"the month in UTC, such as 2027-03; absent if no availability has been recorded yet"`
	Months   []string              `json:"months" doc:"all months that have a record, oldest first"`
	From     time.Time             `json:"from,omitzero" doc:"the start of the month"`
	Until    time.Time             `json:"until,omitzero" doc:"the end of the month, or the time of the latest record if the month has not ended"`
	Services []ServiceAvailability `json:"services" doc:"the services that have a record for the month, ordered by name"`
}

// ServiceAvailability compares the measurements of one service in one month with its objectives.
type ServiceAvailability struct {
	Service    string  `json:"service" doc:"the name of the service"`
	Available  float64 `json:"available_seconds" doc:"the time in which the service was observed to be available"`
	Downtime   float64 `json:"downtime_seconds" doc:"the time in which the service was observed to be down"`
	Unobserved float64 `json:"unobserved_seconds" doc:"the time in which Quorate does not know whether the service was available"`
	Target     float64 `json:"target_percent,omitempty" doc:"the availability target; absent if the service has none"`

	AvailabilityResult string `json:"availability_result" enum:"met,missed,unknown,not-tested,no-objective" doc:"whether the availability target was met. The result is 'unknown' if gaps in the monitoring data could change the answer"`
	RTOResult          string `json:"rto_result" enum:"met,missed,unknown,not-tested,no-objective" doc:"whether every outage ended within the RTO"`
	RPOResult          string `json:"rpo_result" enum:"met,missed,unknown,not-tested,no-objective" doc:"whether the data loss stayed within the RPO at every change of primary"`

	Outages      []Outage `json:"outages" doc:"the stored outages, oldest first"`
	OutagesTotal int      `json:"outages_total" doc:"the number of outages, including those that are no longer stored"`
}

// Outage is one period in which a service was down.
type Outage struct {
	Start    time.Time `json:"start" doc:"when the outage was first observed"`
	End      time.Time `json:"end" doc:"when the outage was last observed; this time keeps advancing while the outage continues"`
	Downtime float64   `json:"downtime_seconds" doc:"the part of the outage that counts as downtime in the reported month"`
}
