package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
)

// The output formats.
const (
	formatTable = "table"
	formatJSON  = "json"
	formatYAML  = "yaml"
)

// print writes v as the user wants it: by human, or as the API has it.
func (a *app) print(v any, human func(w io.Writer)) error {
	if a.format == formatTable {
		p := newPage(a.out)
		human(p)
		if p.Len() == 0 {
			return nil
		}
		_, err := io.WriteString(a.out, strings.Join(p.lines(), "\n")+"\n")
		return err
	}
	return a.structured(v)
}

// decode reads an answer. For people no string of it keeps a line of its own; programs get
// what was stored, and so does whoever asks for a document.
func (a *app) decode(raw []byte, out any) error {
	switch out.(type) {
	case *[]byte, *adminapi.ConfigBody, *api.CertResponse:
	default:
		if a.format == formatTable {
			raw = escape.JSONStrings(raw)
		}
	}
	return decode(raw, out)
}

// shown is for what is written at once, without a page.
func shown(w io.Writer) io.Writer { return escape.NewWriter(w, escape.Lines) }

// structured writes v as JSON or YAML, with the names of the API in both.
func (a *app) structured(v any) error {
	raw, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	if a.format == formatYAML {
		if raw, err = toYAML(raw); err != nil {
			return err
		}
		_, err = a.out.Write(raw)
		return err
	}
	_, err = fmt.Fprintf(a.out, "%s\n", escape.Quoted(string(raw)))
	return err
}

// toYAML rewrites JSON in the block style of YAML, in the same order.
func toYAML(raw []byte) ([]byte, error) {
	var node yaml.Node
	if err := yaml.Unmarshal([]byte(escape.Quoted(string(raw))), &node); err != nil {
		return nil, err
	}
	plain(&node)
	var b bytes.Buffer
	enc := yaml.NewEncoder(&b)
	enc.SetIndent(2)
	if err := enc.Encode(&node); err != nil {
		return nil, err
	}
	return []byte(escape.Quoted(b.String())), nil
}

// plain takes the styles of JSON off a node: flow, and quotes where nothing is escaped.
func plain(n *yaml.Node) {
	if escape.Line(n.Value) == n.Value {
		n.Style = 0
	}
	for _, c := range n.Content {
		plain(c)
	}
}

// table is a table in the style of patronictl.
type table struct {
	head []string
	rows [][]string
}

func (t *table) add(cells ...string) { t.rows = append(t.rows, each(cells, escape.TableCell)) }

func (t *table) write(w io.Writer) {
	width, least := make([]int, len(t.head)), make([]int, len(t.head))
	for _, row := range append([][]string{t.head}, t.rows...) {
		for i, cell := range row {
			width[i] = max(width[i], utf8.RuneCountInString(cell))
			for _, word := range strings.Fields(cell) {
				least[i] = max(least[i], min(utf8.RuneCountInString(word), leastCell))
			}
		}
	}
	if p, ok := w.(*page); ok && p.cols > 0 {
		if width = fit(width, least, p.cols); width == nil {
			t.list(w)
			return
		}
	}
	line := func(row []string) {
		cells, height := make([][]string, len(row)), 1
		for i, cell := range row {
			cells[i] = wrap(cell, max(width[i], 1))
			height = max(height, len(cells[i]))
		}
		for n := range height {
			for i := range cells {
				cell := ""
				if n < len(cells[i]) {
					cell = cells[i][n]
				}
				fmt.Fprintf(w, "| %s%s ", cell, strings.Repeat(" ", width[i]-utf8.RuneCountInString(cell)))
			}
			fmt.Fprintln(w, "|")
		}
	}
	rule := func() {
		for _, n := range width {
			fmt.Fprint(w, "+"+strings.Repeat("-", n+2))
		}
		fmt.Fprintln(w, "+")
	}
	rule()
	line(t.head)
	rule()
	for _, row := range t.rows {
		line(row)
	}
	if len(t.rows) > 0 {
		rule()
	}
}

// leastCell is how narrow a column may become when a table is folded.
const leastCell = 12

// list writes each row of a table that is too wide for the terminal below the last one.
func (t *table) list(w io.Writer) {
	head := 0
	for _, cell := range t.head {
		head = max(head, utf8.RuneCountInString(cell))
	}
	for i, row := range t.rows {
		if i > 0 {
			fmt.Fprintln(w)
		}
		for j, cell := range row {
			fmt.Fprintf(w, "%s%s  %s\n", t.head[j], strings.Repeat(" ", head-utf8.RuneCountInString(t.head[j])), cell)
		}
	}
}

// dash stands for an empty cell.
func dash(s string) string { return cmp.Or(s, "-") }

func yesNo(ok bool) string {
	if ok {
		return "yes"
	}
	return "no"
}

// size words a number of bytes.
func size(n int64) string {
	switch {
	case n >= 1<<30:
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	case n >= 1<<20:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	case n >= 1<<10:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	}
	return fmt.Sprintf("%d B", n)
}

// since words a number of seconds.
func since(s float64) string {
	if s > 10*365*24*3600 {
		return "never"
	}
	d := time.Duration(s * float64(time.Second))
	if d < time.Minute {
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}

// when words the wall time of an entry, in the local zone.
func when(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05 MST") }

// each is what f makes of every item of a list.
func each[T, R any](items []T, f func(T) R) []R {
	out := make([]R, len(items))
	for i, item := range items {
		out[i] = f(item)
	}
	return out
}

// readOnlyNote warns of an answer that may be out of date.
func readOnlyNote(w io.Writer, m *api.Meta) {
	if m.ReadOnly {
		fmt.Fprintf(w, "READ-ONLY: %s has had no contact with a quorum for %s. This output may be outdated.\n", m.Node, since(m.Age))
	}
}

// detailMark starts the further lines of a message. A message can contain text from a database host,
// and the mark keeps such text from looking like a command to run.
const detailMark = "  - "

// writeMessage prints the first sentence of a message after a label, and the details below it.
func writeMessage(w io.Writer, label, text string) {
	// A quoted error stays on one line, so that its sentences do not look like separate problems.
	text, cause, hasCause := strings.Cut(escape.Line(text), " Last error: ")
	lines := usererror.Split(text, utf8.RuneCountInString(label))
	if hasCause {
		lines = append(lines, "Last error: "+cause)
	}
	fmt.Fprintln(w, label+strings.Join(lines, "\n"+detailMark))
}

// givenReason marks a user's comment as such, for the end of a line. It returns "" if there is no comment.
func givenReason(reason string) string {
	if strings.TrimSpace(reason) == "" {
		return ""
	}
	return " (reason given: " + reason + ")"
}

func sorted(names []string) []string { slices.Sort(names); return names }

// count words a number of things.
func count(n int, what string) string { return textutil.FormatCount(n, what) }
