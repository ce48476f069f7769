package report

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/service/availability"
)

// csvRow is one line of a monthly report in CSV. Each line has at most one figure, so that all
// sections fit into one table that a spreadsheet can filter.
type csvRow struct {
	section, service, subject string
	start, end                time.Time
	measure                   string
	value, target             *float64 // An unknown value is nil, and is written as an empty cell.
	resolution                float64
	result, details           string
}

const csvHeader = "month,partial,section,service,subject,start,end,measure,value,target,resolution_seconds,result," +
	"details\r\n"

// renderCSV returns a monthly report in the format of RFC 4180.
func renderCSV(m *Month) []byte {
	rows := []csvRow{{section: "period", start: m.From, end: m.Until, details: m.Disclaimer}}
	for i := range m.Services {
		rows = append(rows, m.Services[i].toCSVRows()...)
	}
	for _, d := range m.Drills {
		details := fmt.Sprintf("%s drill %d of [%s] %s", d.Kind, d.ID, strings.Join(d.Clusters, " "), d.Details)
		rows = append(rows, csvRow{
			section: "drill", subject: d.Drill, start: d.Time, result: d.Result, details: strings.TrimSpace(details),
		})
	}
	rows = append(rows, m.Risks.toCSVRows()...)
	for _, c := range m.Controls {
		rows = append(rows, csvRow{
			section: "control", subject: c.Framework + " " + c.Clause, details: c.Requirement + ". " + c.Evidence,
		})
	}
	for _, method := range m.Methods {
		rows = append(rows, csvRow{
			section: "method", subject: method.Figure, details: method.Method + " Resolution: " + method.Resolution,
		})
	}
	out := []byte(csvHeader)
	for _, r := range rows {
		// escape.CSV keeps a spreadsheet from running a cell as a formula.
		line := escape.CSV(m.Month, fmt.Sprint(m.Partial), r.section, r.service, r.subject,
			formatCSVTime(r.start), formatCSVTime(r.end), r.measure, formatCSVNumber(r.value),
			formatCSVNumber(r.target), formatCSVNumber(unlessZero(r.resolution)), r.result, r.details)
		out = append(out, line+"\r\n"...)
	}
	return out
}

// toCSVRows returns the rows for the figures, incidents and changes of primary of a service.
func (s *ServiceLevel) toCSVRows() []csvRow {
	figure := func(measure string, value, target *float64, result availability.Result) csvRow {
		return csvRow{
			section: "service", measure: measure, value: value, target: target, resolution: s.Interval,
			result: string(result),
		}
	}
	rows := []csvRow{
		{section: "service", subject: "owner", details: s.Owner},
		{section: "service", subject: "tier", details: s.Tier},
		figure("availability_at_least_percent", &s.AtLeast, unlessZero(s.Target), s.AvailabilityResult),
		figure("availability_at_most_percent", &s.AtMost, unlessZero(s.Target), s.AvailabilityResult),
		figure("available_seconds", &s.Available, nil, ""),
		figure("downtime_seconds", &s.Downtime, nil, ""),
		figure("unobserved_seconds", &s.Unobserved, nil, ""),
		figure("longest_incident_seconds", &s.LongestIncident, unlessZero(s.RTO), s.RTOResult),
		{section: "service", subject: "rpo", target: s.RPO, result: string(s.RPOResult)},
		{section: "service", measure: "incident_count", value: new(float64(s.IncidentCount))},
		{section: "service", measure: "primary_change_count", value: new(float64(s.ChangeCount))},
	}
	for _, text := range s.Limitations {
		rows = append(rows, csvRow{section: "limitation", details: text})
	}
	for _, incident := range s.Incidents {
		measure := "duration_seconds"
		if incident.IsLowerBound {
			measure = "duration_at_least_seconds"
		}
		rows = append(rows, csvRow{
			section: "incident", subject: strings.Join(incident.Clusters, " "), start: incident.Start,
			end: incident.End, measure: measure, value: &incident.Duration, target: unlessZero(s.RTO),
			resolution: incident.Resolution, result: string(incident.RTOResult),
		})
	}
	for _, change := range s.Changes {
		rows = append(rows, csvRow{
			section: "primary-change", subject: change.describeKind(), start: change.Time,
			measure: "loss_at_most_seconds", value: change.LossAtMost, target: s.RPO, resolution: s.Interval,
			result: string(change.RPOResult), details: change.describeLoss(),
		})
	}
	for i := range rows {
		rows[i].service = s.Service
	}
	return rows
}

// unlessZero returns nil for a figure whose value 0 means that there is none.
func unlessZero(value float64) *float64 {
	if value == 0 {
		return nil
	}
	return &value
}

func formatCSVNumber(value *float64) string {
	if value == nil {
		return ""
	}
	return formatNumber(*value)
}

func formatCSVTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Format("2006-01-02T15:04:05.000Z")
}

// decodeMonth returns the content of a monthly report.
func (s *Signed) decodeMonth() (*Month, error) {
	var r Report
	if err := json.Unmarshal(s.Report, &r); err != nil {
		return nil, err
	}
	if r.ServiceLevels == nil {
		return nil, errors.New("this report is not available as CSV, because it contains no service levels")
	}
	return r.ServiceLevels, nil
}

// CSV returns a monthly report as a table. The file contains no signatures, but the signed JSON has
// its hash. Like [Signed.HTML], it must be called only for a report that has just been issued.
func (s *Signed) CSV() ([]byte, error) {
	m, err := s.decodeMonth()
	if err != nil {
		return nil, err
	}
	return renderCSV(m), nil
}

// ZIP returns an archive with a monthly report in all three formats. The files have the same data,
// whereas separate requests for a partial month may not.
func (s *Signed) ZIP() ([]byte, error) {
	m, err := s.decodeMonth()
	if err != nil {
		return nil, err
	}
	page, err := s.HTML()
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	for _, file := range []struct {
		extension string
		content   []byte
	}{{"html", page}, {"json", s.JSON()}, {"csv", renderCSV(m)}} {
		name := "service-report-" + m.Month + "." + file.extension
		w, err := archive.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: m.Until})
		if err == nil {
			_, err = w.Write(file.content)
		}
		if err != nil {
			return nil, err
		}
	}
	err = archive.Close()
	return out.Bytes(), err
}
