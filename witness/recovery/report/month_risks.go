package report

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/service/risklog"
)

// MonthRisks lists the risks that were open at some time in the period of a report.
type MonthRisks struct {
	// Complete is false if the risk analysis started after the beginning of the period, if its
	// record has dropped risks since then, or if a restore has left a gap in the period.
	Complete  bool        `json:"complete"`
	Opened    int         `json:"opened"`
	Closed    int         `json:"closed"`
	OpenAtEnd int         `json:"open_at_end"`
	Risks     []MonthRisk `json:"risks"`
}

// MonthRisk is one period during which a risk existed.
type MonthRisk struct {
	ID       string    `json:"id"`
	Text     string    `json:"text"`
	Services []string  `json:"services,omitempty"`
	Opened   time.Time `json:"opened"`
	// Closed is zero if the risk was still open at the end of the report's period.
	Closed time.Time `json:"closed,omitzero"`
}

// risksBetween returns the risks of a period as they were at its end.
func risksBetween(state *risklog.State, start, until int64) MonthRisks {
	out := MonthRisks{Complete: state.IsCompleteBetween(start, until), Risks: []MonthRisk{}}
	for _, record := range state.Between(start, until) {
		risk := MonthRisk{ID: record.ID, Text: record.Text, Services: record.Services, Opened: toTime(record.OpenedAt)}
		if record.OpenedAt >= start {
			out.Opened++
		}
		if record.IsOpen() || record.ClosedAt >= until {
			out.OpenAtEnd++
		} else {
			out.Closed++
			risk.Closed = toTime(record.ClosedAt)
		}
		out.Risks = append(out.Risks, risk)
	}
	return out
}

// summarize states the numbers of risks, and whether they are complete.
func (r *MonthRisks) summarize() string {
	text := fmt.Sprintf("Risks opened: %d. Closed: %d. Open at the end of the period: %d.",
		r.Opened, r.Closed, r.OpenAtEnd)
	if !r.Complete {
		text += " There may have been more risks, because the risk history does not cover the whole period."
	}
	return text
}

func (p *page) addRisks(r *MonthRisks) {
	p.addHeading("Risks")
	p.addParagraph("%s", r.summarize())
	var rows [][]string
	for _, risk := range r.Risks {
		closed := "still open"
		if !risk.Closed.IsZero() {
			closed = risk.Closed.Format(time.DateTime)
		}
		rows = append(rows,
			[]string{risk.Text, strings.Join(risk.Services, ", "), risk.Opened.Format(time.DateTime), closed})
	}
	p.addTable("Risk|Services|Opened|Closed", rows, "")
}

// toCSVRows returns a row with the summary, and a row for each risk.
func (r *MonthRisks) toCSVRows() []csvRow {
	rows := []csvRow{{section: "risk-summary", details: r.summarize()}}
	for _, risk := range r.Risks {
		row := csvRow{
			section: "risk", service: strings.Join(risk.Services, " "), subject: risk.ID, start: risk.Opened,
			end: risk.Closed, result: "closed", details: risk.Text,
		}
		if risk.Closed.IsZero() {
			row.result = "open"
		}
		rows = append(rows, row)
	}
	return rows
}
