package report

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/service/availability"
)

// addMonthReport adds the sections of a monthly service level report.
func (p *page) addMonthReport(m *Month) {
	p.addBlock(block{Verdict: m.buildVerdict()})
	p.addParagraph("The report covers the period from %s to %s.",
		m.From.Format(time.DateTime), m.Until.Format(time.DateTime))
	if m.Partial {
		p.addParagraph("This report is partial, because it does not cover the end of the month. All results refer to " +
			"the period above, and can still change.")
	}
	p.addAvailability(m)
	p.addRecoveryObjectives(m)
	p.addIncidents(m)
	p.addPrimaryChanges(m)

	p.addHeading("Drills")
	var rows [][]string
	for _, d := range m.Drills {
		rows = append(rows, []string{
			fmt.Sprint(d.ID), d.Time.Format(time.DateTime), d.Drill, d.Kind, strings.Join(d.Clusters, ", "),
			d.Result, d.Details,
		})
	}
	p.addTable("ID|Time|Name|Kind|Clusters|Result|Details", rows, "There are no drill results for this period.")

	p.addRisks(&m.Risks)

	p.addHeading("Evidence for controls")
	p.addParagraph("%s", m.Disclaimer)
	rows = nil
	for _, c := range m.Controls {
		rows = append(rows, []string{c.Framework, c.Clause, c.Requirement, c.Evidence})
	}
	p.addTable("Law or standard|Clause|Subject|Evidence in this report", rows, "")

	p.addHeading("Measurement methods")
	rows = nil
	for _, method := range m.Methods {
		rows = append(rows, []string{method.Figure, method.Method, method.Resolution})
	}
	p.addTable("Figure|Method|Resolution", rows, "")
}

// buildVerdict summarizes the results of all services. Only a complete month can pass.
func (m *Month) buildVerdict() *verdict {
	counts := map[availability.Result]int{}
	for i := range m.Services {
		s := &m.Services[i]
		results := []availability.Result{s.AvailabilityResult, s.RTOResult, s.RPOResult}
		for _, result := range []availability.Result{availability.Missed, availability.Unknown, availability.Met} {
			if slices.Contains(results, result) {
				counts[result]++
				break
			}
		}
	}
	missed, unknown, met := counts[availability.Missed], counts[availability.Unknown], counts[availability.Met]
	v := &verdict{
		Passed: !m.Partial && met == len(m.Services),
		Result: fmt.Sprintf("%d of %s missed an objective", missed, textutil.FormatCount(len(m.Services), "service")),
		Detail: fmt.Sprintf("Services that met all assessed objectives: %d. Services with an unknown result (too "+
			"little data): %d. Services with no objective to assess: %d.",
			met, unknown, len(m.Services)-missed-unknown-met),
	}
	if unknown > 0 {
		v.Result += ", and the result of " + textutil.FormatCount(unknown, "service") + " is unknown"
	}
	if m.Partial {
		v.Result = "Partial month: " + v.Result
	}
	return v
}

func (p *page) addAvailability(m *Month) {
	p.addHeading("Availability")
	var rows, limitations [][]string
	for i := range m.Services {
		s := &m.Services[i]
		percent := formatNumber(s.AtLeast) + "%"
		if s.AtMost != s.AtLeast {
			percent += " to " + formatNumber(s.AtMost) + "%"
		}
		if s.Available+s.Downtime == 0 {
			percent = "not observed"
		}
		target := "none"
		if s.Target > 0 {
			target = formatNumber(s.Target) + "%"
		}
		rows = append(rows, []string{
			s.Service, percent, target, formatResult(s.AvailabilityResult), formatSeconds(s.Downtime),
			formatSeconds(s.Unobserved), formatOptionalSeconds(s.Interval),
		})
		if len(s.Limitations) > 0 {
			limitations = append(limitations, []string{s.Service, strings.Join(s.Limitations, " ")})
		}
	}
	p.addTable("Service|Availability|Target|Result|Downtime|Unobserved|Test interval", rows, "")
	p.addNote("Where availability is shown as a range, the lower figure counts all unobserved time as downtime. " +
		"The higher figure counts only the observed downtime.")
	p.addTable("Service|Limitations", limitations, "")
}

func (p *page) addRecoveryObjectives(m *Month) {
	p.addHeading("RTO and RPO")
	var rows [][]string
	for i := range m.Services {
		s := &m.Services[i]
		rpo := "none"
		if s.RPO != nil {
			rpo = formatSeconds(*s.RPO)
		}
		rows = append(rows, []string{
			s.Service, s.Owner, s.Tier, formatOptionalSeconds(s.RTO), formatOptionalSeconds(s.LongestIncident),
			formatResult(s.RTOResult), rpo, formatResult(s.RPOResult),
		})
	}
	p.addTable("Service|Owner|Tier|RTO|Longest incident|RTO result|RPO|RPO result", rows, "")
}

func (p *page) addIncidents(m *Month) {
	p.addHeading("Incidents")
	var rows [][]string
	for i := range m.Services {
		for _, incident := range m.Services[i].Incidents {
			duration := formatSeconds(incident.Duration)
			if incident.IsLowerBound {
				duration = "at least " + duration
			}
			rows = append(rows, []string{
				m.Services[i].Service, incident.Start.Format(time.DateTime), duration,
				formatSeconds(incident.Resolution), strings.Join(incident.Clusters, ", "),
				formatResult(incident.RTOResult),
			})
		}
	}
	p.addTable("Service|Start|Duration|Duration's margin of error|Clusters that were down|RTO result", rows,
		"No incident was observed.")
}

func (p *page) addPrimaryChanges(m *Month) {
	p.addHeading("Changes of primary and data loss")
	var rows [][]string
	for i := range m.Services {
		for _, change := range m.Services[i].Changes {
			rows = append(rows, []string{
				m.Services[i].Service, change.Time.Format(time.DateTime), change.describeKind(), change.describeLoss(),
				formatResult(change.RPOResult),
			})
		}
	}
	p.addTable("Service|Time|Change|Data loss|RPO result", rows, "No change of primary was recorded.")
}

func (c *PrimaryChange) describeKind() string {
	return fmt.Sprintf("%s of %s from %s to %s", c.Kind, c.Cluster, c.From, c.To)
}

// describeLoss formats the period of lost writes, with its bounds if it is not exact.
func (c *PrimaryChange) describeLoss() string {
	if c.LossAtLeast == nil || c.LostTransactions == nil {
		return "not measured"
	}
	text := formatSeconds(*c.LossAtLeast)
	if c.LossAtMost == nil {
		text = "at least " + text
	} else if *c.LossAtMost != *c.LossAtLeast {
		text += " to " + formatSeconds(*c.LossAtMost)
	}
	return text + ", " + textutil.FormatCount(int(*c.LostTransactions), "test transaction") + " lost"
}

func formatResult(result availability.Result) string {
	return strings.ReplaceAll(string(result), "-", " ")
}

func formatNumber(value float64) string { return strconv.FormatFloat(value, 'f', -1, 64) }

func formatSeconds(seconds float64) string {
	return formatDuration(time.Duration(seconds * float64(time.Second)))
}

// formatOptionalSeconds formats a duration for which 0 means that there is none.
func formatOptionalSeconds(seconds float64) string {
	if seconds == 0 {
		return "none"
	}
	return formatSeconds(seconds)
}
