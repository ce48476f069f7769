package report

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/topology"
)

const style = `@page{size:A4;margin:18mm}
body{font:10pt/1.4 system-ui,sans-serif;color:#1b1f24;background:#fff;max-width:174mm;margin:2em auto;padding:0 1em;overflow-wrap:anywhere;print-color-adjust:exact}
h1{font-size:18pt;margin:0}h2{font-size:12pt;margin:1.4em 0 .4em;break-after:avoid}p{margin:.4em 0}
table{border-collapse:collapse;width:100%;font-size:9pt;margin:.4em 0}tr,svg,pre{break-inside:avoid}
th,td{text-align:left;vertical-align:top;padding:.25em .8em .25em 0;border-top:1px solid #d0d7de}thead th{border:0;color:#57606a;overflow-wrap:normal}
tbody th{width:25%}.s{white-space:nowrap}
.verdict{font-size:11pt;border-left:6px solid #b42318;background:#fdf0ef;padding:.5em .8em;margin:.8em 0}.passed{border-color:#1a7f37;background:#edf8f0}
pre{font-size:7pt;white-space:pre-wrap;background:#f6f8fa;padding:.5em;margin:.3em 0}small{color:#57606a}
svg{display:block;width:100%;font-size:10px}@media print{body{margin:0;padding:0}}`

// mapStyle keeps the map on one sheet.
const mapStyle = "\nsvg[role=group]{height:auto;max-height:230mm;font-size:11px}"

// page writes HTML. All that it takes is text, but for the formats of raw.
type page struct{ bytes.Buffer }

// raw writes markup. Its arguments are numbers, or texts that are shown as they are, with control characters made visible.
func (p *page) raw(format string, args ...any) {
	for i, arg := range args {
		if text, ok := arg.(string); ok {
			args[i] = escape.HTML(escape.Line(text))
		}
	}
	fmt.Fprintf(p, format, args...)
}

func (p *page) heading(text string) { p.raw("<h2>%s</h2>\n", text) }

// facts writes pairs of a name and a value.
func (p *page) facts(pairs ...string) {
	p.raw("<table><tbody>\n")
	for pair := range slices.Chunk(pairs, 2) {
		p.raw("<tr><th>%s</th><td>%s</td></tr>\n", pair[0], pair[1])
	}
	p.raw("</tbody></table>\n")
}

// table writes rows below a head whose cells are separated by |, or else a sentence.
func (p *page) table(head string, rows [][]string, none string) {
	if len(rows) == 0 {
		if none != "" {
			p.raw("<p>%s</p>\n", none)
		}
		return
	}
	p.raw("<table><thead><tr>")
	for cell := range strings.SplitSeq(head, "|") {
		p.raw("<th>%s</th>", cell)
	}
	p.raw("</tr></thead><tbody>\n")
	for _, row := range rows {
		p.raw("<tr>")
		for _, cell := range row {
			p.raw(textutil.Either(len(cell) <= 20, `<td class="s">%s</td>`, "<td>%s</td>"), cell)
		}
		p.raw("</tr>\n")
	}
	p.raw("</tbody></table>\n")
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

// HTML returns the page: one file, which loads nothing and runs nothing.
func (s *Signed) HTML() ([]byte, error) {
	var r Report
	if json.Unmarshal(s.Report, &r) != nil || (r.Execution == nil) != (r.Result == nil) || r.Execution != nil && slices.Contains(r.Execution.Steps, nil) ||
		slices.Contains(r.Earlier, nil) || slices.Contains(r.Results, nil) {
		return nil, errors.New("that is no report of a witness")
	}
	p := new(page)
	p.raw(htmlBegin+`<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width">`+"\n"+
		`<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">`+"\n<title>%s</title>\n", r.Title())
	p.WriteString("<style>\n" + style + textutil.Either(r.Format >= 2, mapStyle, "") + "\n</style></head><body>\n")
	p.raw("<h1>%s</h1>\n<small>Quorate, witness cluster %s, as of %s. All times are UTC.</small>\n", r.Title(), r.Witnesses, when(r.Head.Wall))
	if r.Execution != nil {
		p.execution(&r)
	} else {
		p.year(&r)
	}
	if r.Format >= 2 && r.Map != nil {
		p.topology(r.Map)
	}
	p.proof(&r, s.Signatures)
	p.WriteString(dataBegin + string(s.JSON()) + "</script>\n</body></html>\n")
	return p.Bytes(), nil
}

func (p *page) year(r *Report) {
	verdicts := drill.TrendOf(r.Results).Verdicts
	good := len(r.NotTested) == 0 && verdicts[drill.NotMeasured]+verdicts[drill.Failed]+verdicts[drill.Missed]+verdicts[drill.Refused] == 0
	p.raw("<p class=\"verdict %s\"><b>%s.</b> Not tested this year: %s.</p>\n", textutil.Either(good, "passed", ""), Counts(verdicts), textutil.Count(len(r.NotTested), "subject"))
	p.heading("Not tested this year")
	var rows [][]string
	for _, text := range r.NotTested {
		what, kinds, _ := strings.Cut(text, ": ")
		rows = append(rows, []string{what, kinds})
	}
	p.table("What|No drill of this kind has passed", rows, "Each kind of drill has passed for each cluster.")
	p.raw("<small>The clusters are those that are declared when the report is made, also for a past year.</small>\n")
	p.heading("Trend")
	rows = nil
	for _, d := range r.Drills {
		t := d.Trend
		rows = append(rows, []string{d.Drill, d.Kind, Counts(t.Verdicts), t.Line, textutil.Either(t.Count == 0, "", figure(&t))})
	}
	p.table("Drill|Kind|Results|The last 24|Figure", rows, "No drill is declared.")
	p.raw("<small>A bar is a drill that passed, from 0 to the worst; x was held and did not pass, . was not held. An aborted drill counts as held, not as passed.</small>\n")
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
			r.Subject, textutil.Either(r.Again > 0, fmt.Sprintf("and %d before it in that month", r.Again), ""), r.Why,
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
	p.raw("<p>As declared when the report was made: %s</p>\n", m.Text)
	p.WriteString(m.Drawing.SVG())
	var rows [][]string
	for _, point := range m.SinglePoints {
		rows = append(rows, []string{point.Kind + " " + point.Name, point.Stops, point.Text})
	}
	p.table("Single point|Stops|Why, and what to do", rows, "")
	if more := m.Total - len(rows); more > 0 {
		p.raw("<p>And %d more.</p>\n", more)
	}
}

// followUp has what people have added afterwards.
func (p *page) followUp(r *Report) {
	p.heading("Follow-up and acceptance")
	var rows [][]string
	for _, n := range r.Notes {
		if slices.Contains([]string{drill.NoteObservation, drill.NoteAction, drill.NoteDone, drill.NoteAccepted}, n.Kind) {
			rows = append(rows, []string{n.Kind + textutil.Either(r.Year == 0, "", fmt.Sprint(" of ", n.Of)), n.Text, n.Owner, n.Due, n.Who.String() + ", " + when(n.Wall)[:16]})
		}
	}
	p.table("Kind|Text|Owner|Due|Written by", rows, "No action is recorded.")
	if r.Year == 0 && !slices.ContainsFunc(r.Notes, func(n drill.Note) bool { return n.Kind == drill.NoteAccepted }) {
		p.raw("<p>Nobody has accepted this result yet.</p>\n")
	}
}

func (p *page) proof(r *Report, signatures []Signature) {
	p.heading("Proof")
	var facts []string
	if e := r.Execution; e != nil {
		facts = []string{"Hash of aims and steps", e.Hash, "Range of the audit chain", fmt.Sprintf("events %d to %d", e.FirstEvent, e.LastEvent)}
	}
	p.facts(append(facts, "Head of the audit chain", fmt.Sprintf("event %d, %s", r.Head.Seq, r.Head.Hash))...)
	var rows [][]string
	for _, g := range signatures {
		rows = append(rows, []string{g.Witness, fmt.Sprintf("%s, level %d", g.Version, r.Level), g.Key, g.Public})
	}
	p.table("Signed by|Quorate|Key|Ed25519", rows, "Nobody has signed it.")
	p.raw("<p>Each of them has made this report from its own state. <code>witnessctl audit verify FILE --keys keys.json</code> checks the signatures and this page, without any witness. " +
		"OpenSSL 3 checks the JSON in this file, not the page; put the file's name into <code>F</code>, and compare the keys with those that you have kept:</p>\n")
	for _, g := range signatures {
		p.raw("<pre>%s</pre>\n", g.OpenSSL())
	}
}
