package report

import (
	"bytes"
	_ "embed" // for page.html
	"encoding/json"
	"fmt"
	"html/template"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/topology"
)

//go:embed page.html
var pageSource string

// pageTemplate escapes all markup. Its function "text" also makes control characters visible.
var pageTemplate = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("report").Funcs(template.FuncMap{"text": escape.Line}).Parse(pageSource))
})

// page is the input of page.html.
type page struct {
	Title  string
	Blocks []block
}

// block is one element of a page. Exactly one field is set.
type block struct {
	Heading   string
	Paragraph string
	Note      string
	Verdict   *verdict
	Facts     [][]string // Each row is a name and a value.
	Table     *table
	Timeline  *chart
	Map       template.HTML // Package topology has already escaped the texts in this SVG.
}

type verdict struct {
	Passed         bool
	Result, Detail string
}

type table struct {
	Head []string
	Rows [][]string
}

func (p *page) add(b block) { p.Blocks = append(p.Blocks, b) }

func (p *page) heading(text string) { p.add(block{Heading: text}) }

func (p *page) paragraph(format string, args ...any) {
	p.add(block{Paragraph: fmt.Sprintf(format, args...)})
}

func (p *page) note(format string, args ...any) { p.add(block{Note: fmt.Sprintf(format, args...)}) }

// facts adds a table from alternating names and values.
func (p *page) facts(pairs ...string) { p.add(block{Facts: slices.Collect(slices.Chunk(pairs, 2))}) }

// table adds a table whose column names are separated by "|". Without rows, it adds the text ifEmpty.
func (p *page) table(head string, rows [][]string, ifEmpty string) {
	if len(rows) == 0 {
		p.add(block{Paragraph: ifEmpty})
		return
	}
	p.add(block{Table: &table{Head: strings.Split(head, "|"), Rows: rows}})
}

func when(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateTime) }

func took(d time.Duration) string {
	if d.Abs() < time.Minute {
		return fmt.Sprintf("%.2f s", d.Seconds())
	}
	return d.Round(time.Second).String()
}

// Title names the report.
func (r *Report) Title() string {
	switch e := r.Execution; {
	case e == nil:
		return fmt.Sprintf("Recovery programme %d", r.Year)
	case e.Drill != "":
		return fmt.Sprintf("Report %d: drill %s", e.ID, e.Drill)
	default:
		return fmt.Sprintf("Report %d: plan %s", e.ID, e.Plan)
	}
}

// render returns the HTML of a report, up to its signatures. It takes the JSON form, so that the page
// can show only what is signed.
func render(report []byte) ([]byte, error) {
	var r Report
	if err := json.Unmarshal(report, &r); err != nil {
		return nil, err
	}
	p := &page{Title: r.Title()}
	p.note("Quorate, witness cluster %s, as of %s. All times are UTC.", r.Witnesses, when(r.Head.Wall))
	if r.Execution != nil {
		p.execution(&r)
	} else {
		p.year(&r)
	}
	p.topology(r.Map)
	p.proof(&r)
	var out bytes.Buffer
	err := pageTemplate().Execute(&out, p)
	return out.Bytes(), err
}

// HTML returns a report that this witness has just issued as one file without scripts or external resources.
func (s *Signed) HTML() ([]byte, error) {
	body, err := render(s.Report)
	return append(body, s.trailer()...), err
}

func (p *page) year(r *Report) {
	verdicts := drill.TrendOf(r.Results).Verdicts
	good := len(r.NotTested) == 0 && verdicts[drill.NotMeasured]+verdicts[drill.Failed]+verdicts[drill.Missed]+verdicts[drill.Refused] == 0
	detail := "Not tested this year: " + textutil.Count(len(r.NotTested), "subject") + "."
	p.add(block{Verdict: &verdict{Passed: good, Result: Counts(verdicts), Detail: detail}})
	p.heading("Not tested this year")
	var rows [][]string
	for _, text := range r.NotTested {
		what, kinds, _ := strings.Cut(text, ": ")
		rows = append(rows, []string{what, kinds})
	}
	p.table("What|No drill of this kind has passed", rows, "Each kind of drill has passed for each cluster.")
	p.note("The clusters are those that are declared when the report is made, also for a past year.")
	p.heading("Trend")
	rows = nil
	for _, d := range r.Drills {
		t := d.Trend
		rows = append(rows, []string{d.Drill, d.Kind, Counts(t.Verdicts), t.Line, textutil.Either(t.Count == 0, "", figure(&t))})
	}
	p.table("Drill|Kind|Results|The last 24|Figure", rows, "No drill is declared.")
	p.note("A bar is a drill that passed, from 0 to the worst; x was held and did not pass, . was not held. An aborted drill counts as held, not as passed.")
	p.followUp(r)
	p.heading("History")
	p.results(r.Results, "No drill has a result in this year.")
}

// Counts words how many drills ended in each way.
func Counts(verdicts map[string]int) string {
	var out []string
	for _, v := range []string{drill.Passed, drill.NotMeasured, drill.Failed, drill.Aborted, drill.Missed, drill.Refused, drill.Skipped} {
		if verdicts[v] > 0 {
			out = append(out, fmt.Sprint(verdicts[v], " ", v))
		}
	}
	return textutil.OrName(strings.Join(out, ", "), "No results")
}

func figure(t *drill.Trend) string {
	return fmt.Sprintf("%s: median %s, worst %s, of %d", t.Figure, took(t.Median), took(t.Worst), t.Count)
}

func lost(r *drill.Result) string {
	return textutil.Either(r.Counted, textutil.Count(int(r.Lost), "transaction")+" lost", "loss not measured")
}

func (p *page) results(all []*drill.Result, none string) {
	var rows [][]string
	for _, r := range all {
		var said []string
		for _, text := range []string{
			textutil.Either(r.Measured, "recovery time "+took(r.RecoveryTime)+", "+lost(r), ""),
			textutil.Either(r.Held() && r.Machine > 0, "machine "+took(r.Machine), ""), textutil.Either(r.People > 0, "people "+took(r.People), ""),
			r.Subject, textutil.Either(r.Again > 0, fmt.Sprintf("and %d before it in that month", r.Again), ""), r.Why.String(),
		} {
			if text != "" {
				said = append(said, text)
			}
		}
		rows = append(rows, []string{fmt.Sprint(r.ID), when(r.Wall)[:16], textutil.OrName(r.Drill, r.Kind), r.Verdict, strings.Join(said, "; ")})
	}
	p.table("No.|When|What|Result|Figures", rows, none)
}

func (p *page) topology(m *topology.Map) {
	p.heading("Map and single points of failure")
	p.paragraph("As declared when the report was made: %s", m.Text)
	p.add(block{Map: template.HTML(m.Drawing.SVG())})
	var rows [][]string
	for _, point := range m.SinglePoints {
		rows = append(rows, []string{point.Kind + " " + point.Name, point.Stops, point.Text})
	}
	p.table("Single point|Stops|Why, and what to do", rows, "")
	if more := m.Total - len(rows); more > 0 {
		p.paragraph("And %d more.", more)
	}
}

// followUp has what people have added afterwards.
func (p *page) followUp(r *Report) {
	p.heading("Follow-up and acceptance")
	var rows [][]string
	for _, n := range r.Notes {
		if slices.Contains([]string{drill.NoteObservation, drill.NoteAction, drill.NoteDone, drill.NoteAccepted}, n.Kind) {
			rows = append(rows, []string{n.Kind + textutil.Either(r.Year == 0, "", fmt.Sprint(" of ", n.Of)), n.Text.String(), n.Owner, n.Due, n.Who.String() + ", " + when(n.Wall)[:16]})
		}
	}
	p.table("Kind|Text|Owner|Due|Written by", rows, "No action is recorded.")
	if r.Year == 0 && !slices.ContainsFunc(r.Notes, func(n drill.Note) bool { return n.Kind == drill.NoteAccepted }) {
		p.paragraph("Nobody has accepted this result yet.")
	}
}

func (p *page) proof(r *Report) {
	p.heading("Proof")
	var facts []string
	if e := r.Execution; e != nil {
		facts = []string{"Hash of aims and steps", e.Hash, "Range of the audit chain", fmt.Sprintf("events %d to %d", e.FirstEvent, e.LastEvent)}
	}
	p.facts(append(facts, "Head of the audit chain", fmt.Sprintf("event %d, %s", r.Head.Seq, r.Head.Hash))...)
	p.paragraph("Each witness below has created this report from its own state. To verify the signatures and this page " +
		"offline, run: witnessctl audit verify FILE --keys keys.json")
	p.paragraph("The OpenSSL 3 commands below verify only the JSON in this file. Set F to the name of the file, " +
		"and compare the keys with the ones that you have kept.")
}
