package report

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/service/availability"
)

const disclaimer = "This report is evidence for an assessment. It does not state or imply compliance with any law " +
	"or standard. Each listed clause also has requirements that Quorate cannot check."

// Method explains how one kind of figure was measured.
type Method struct {
	Figure     string `json:"figure"`
	Method     string `json:"method"`
	Resolution string `json:"resolution"`
}

var methods = []Method{
	{
		Figure: "Availability and downtime",
		Method: "Each witness continuously sends test writes to each cluster that has an endpoint. " +
			"A test write counts as failed if it returns an error or takes more than 1 second. " +
			"A cluster counts as down while the writes fail on most of the witnesses that test it. " +
			"A service is down while any of its clusters is down, including during planned switchovers and drills. " +
			"Applications and third parties are not measured.",
		Resolution: "The time between two test writes (the test interval). A shorter outage can go unnoticed.",
	},
	{
		Figure: "Unobserved time",
		Method: "Time counts as observed only while a majority of the witnesses are testing the service. The time " +
			"before the service and its endpoints were configured is unobserved. Uptime also counts as unobserved " +
			"while the witnesses have no quorum. To decide whether an availability target was met, all unobserved " +
			"time is counted as downtime.",
		Resolution: "If an endpoint is reconfigured or most witnesses stop, up to 35 seconds of test results are " +
			"lost. That time counts as unobserved.",
	},
	{
		Figure: "Incidents and RTO",
		Method: "An incident starts at the last successful test write before an outage. " +
			"It ends at the first successful test write after the outage. Outages that are at most 2 seconds apart " +
			"form one incident. To decide whether the RTO was met, all unobserved time is counted as downtime.",
		Resolution: "Each incident lists its own resolution (margin of error). " +
			"The incident's start time and end time can each be off by that much.",
	},
	{
		Figure: "Data loss and RPO",
		Method: "After each change of primary, a witness looks for its committed test writes on the new primary. " +
			"The missing writes count as lost. After a failover without synchronous replication, the data loss is " +
			"known only as a range from a minimum to a maximum.",
		Resolution: "The time between two test writes. For example, with one test write per second, each lost test " +
			"write represents up to one second of lost data.",
	},
	{
		Figure:     "Drills",
		Method:     "The witnesses record the result of each drill, including drills that were missed or skipped.",
		Resolution: "The report of each drill states how precise its measurements are.",
	},
	{
		Figure: "Risks",
		Method: "The Raft leader repeats the risk analysis, and records when each risk appears and disappears.",
		Resolution: "A risk is recorded after it has existed for one minute. " +
			"It is recorded as resolved after it has been absent for one minute.",
	},
}

// Control relates a requirement of a law or standard to the evidence in the report.
type Control struct {
	Framework   string `json:"framework"`
	Clause      string `json:"clause"`
	Requirement string `json:"requirement"` // Requirement is a summary, and not the legal text.
	// Evidence states what the report contains on the subject, which may be nothing.
	Evidence string `json:"evidence"`
}

// mapControls returns the availability controls with the evidence of this month.
func (m *Month) mapControls() []Control {
	uptime := "Availability targets of the services: " +
		m.countResults(func(s *ServiceLevel) availability.Result { return s.AvailabilityResult }) + "."
	recovery := fmt.Sprintf("RTOs of the services: %s. RPOs of the services: %s.",
		m.countResults(func(s *ServiceLevel) availability.Result { return s.RTOResult }),
		m.countResults(func(s *ServiceLevel) availability.Result { return s.RPOResult }))
	drills := "Drills (excluding dry runs): " +
		m.countDrills(func(kind string) bool { return kind != drill.KindDryRun })
	restores := "Restore drills: " + m.countDrills(func(kind string) bool { return kind == drill.KindRestore })
	incidentCount, withObjectives := 0, 0
	for i := range m.Services {
		incidentCount += m.Services[i].IncidentCount
		if m.Services[i].RTO > 0 && m.Services[i].RPO != nil {
			withObjectives++
		}
	}
	incidents := fmt.Sprintf("Incidents: %d (an outage counts once for each service that it affected).",
		incidentCount)
	objectives := fmt.Sprintf("Services with both an RTO and an RPO: %d of %d.", withObjectives, len(m.Services))

	const gdpr, hipaa, pci, dora, iso = "GDPR", "HIPAA Security Rule", "PCI DSS 4.0.1", "DORA", "ISO 22301:2019"
	return []Control{
		{gdpr, "Article 32(1)(b)", "Ongoing availability and resilience of processing systems", uptime},
		{gdpr, "Article 32(1)(c)", "Timely restoration of availability after an incident", recovery},
		{gdpr, "Article 32(1)(d)", "Regular testing of the effectiveness of measures", drills},
		{hipaa, "164.308(a)(7)(ii)(A)", "Data backup plan", restores},
		{hipaa, "164.308(a)(7)(ii)(B)", "Disaster recovery plan", recovery},
		{hipaa, "164.308(a)(7)(ii)(D)", "Testing and revision procedures", drills},
		{hipaa, "164.308(a)(7)(ii)(E)", "Applications and data criticality analysis", objectives},
		{pci, "Requirement 12.10.1", "Recovery and continuity procedures in the incident response plan", recovery},
		{pci, "Requirement 12.10.2", "Test of the incident response plan at least every 12 months", drills},
		{dora, "Article 8(2)", "Continuous identification of sources of ICT risk", m.Risks.summarize()},
		{dora, "Article 11(6)", "Test of continuity and recovery plans at least yearly", drills},
		{dora, "Article 12(2)", "Periodic tests of backup and restoration procedures", restores},
		{dora, "Article 12(6)", "Recovery time and recovery point objectives for each function", objectives},
		{dora, "Article 17(2)", "Records of ICT-related incidents", incidents},
		{iso, "Clause 8.2.2", "Business impact analysis", objectives},
		{iso, "Clause 8.2.3", "Risk assessment", m.Risks.summarize()},
		{iso, "Clause 8.5", "Exercise programme", drills},
		{iso, "Clause 9.1", "Monitoring, measurement, analysis and evaluation", uptime + " " + recovery},
	}
}

// resultOrder lists the results from the worst to the best.
var resultOrder = []availability.Result{
	availability.Missed, availability.Unknown, availability.NotTested, availability.NoObjective, availability.Met,
}

// countResults formats the number of services with each result, such as "1 missed, 3 met".
func (m *Month) countResults(resultOf func(*ServiceLevel) availability.Result) string {
	counts := map[availability.Result]int{}
	for i := range m.Services {
		counts[resultOf(&m.Services[i])]++
	}
	var parts []string
	for _, result := range resultOrder {
		if counts[result] > 0 {
			parts = append(parts, fmt.Sprint(counts[result], " ", formatResult(result)))
		}
	}
	return strings.Join(parts, ", ")
}

// countDrills formats the number of drills of some kinds with each outcome.
func (m *Month) countDrills(includes func(kind string) bool) string {
	outcomes := map[string]int{}
	for _, d := range m.Drills {
		if includes(d.Kind) {
			outcomes[d.Result]++
		}
	}
	if len(outcomes) == 0 {
		return "none in this period."
	}
	return FormatOutcomeCounts(outcomes) + "."
}
