package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math"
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

// These constants are the values of --output.
const (
	formatTable = "table"
	formatJSON  = "json"
	formatYAML  = "yaml"
)

// print writes the result of a command to standard output. For the table format, it calls human,
// and escapes and wraps the text. For JSON and YAML, it encodes v.
func (a *app) print(v any, human func(w io.Writer)) error {
	if a.format == formatTable {
		p := newOutputBuffer(a.out)
		human(p)
		if p.Len() == 0 {
			return nil
		}
		_, err := io.WriteString(a.out, strings.Join(p.renderLines(), "\n")+"\n")
		return err
	}
	return a.printStructured(v)
}

// decodeForOutput decodes a response into out. For the table format, it first escapes the control
// characters in all strings, so that text from a database host cannot forge a line of output.
//
// The JSON and YAML formats get the stored strings. So do raw bodies, the configuration and
// certificates, which are documents that need their line breaks.
func (a *app) decodeForOutput(raw []byte, out any) error {
	switch out.(type) {
	case *[]byte, *adminapi.ConfigBody, *api.CertResponse:
	default:
		if a.format == formatTable {
			raw = escape.JSONStrings(raw)
		}
	}
	return decodeResponse(raw, out)
}

// newEscapingWriter returns a writer that escapes control characters and wraps long summary lines.
// It is for text that is written directly, without an outputBuffer. Each line must be written in
// one call.
func newEscapingWriter(w io.Writer) io.Writer { return escape.NewWriter(w, escapeAndWrap) }

func escapeAndWrap(text string) string { return usererror.WrapSummaries(escape.Lines(text)) }

// printStructured writes v as JSON or YAML. Both formats use the JSON field names of the API.
func (a *app) printStructured(v any) error {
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

// toYAML converts JSON to block-style YAML, and keeps the order of the fields.
func toYAML(raw []byte) ([]byte, error) {
	var node yaml.Node
	if err := yaml.Unmarshal([]byte(escape.Quoted(string(raw))), &node); err != nil {
		return nil, err
	}
	clearYAMLStyles(&node)
	var b bytes.Buffer
	enc := yaml.NewEncoder(&b)
	enc.SetIndent(2)
	if err := enc.Encode(&node); err != nil {
		return nil, err
	}
	return []byte(escape.Quoted(b.String())), nil
}

// clearYAMLStyles recursively removes the flow style and the quotes that nodes have inherited from
// JSON. A value that needs escaping keeps its quotes.
func clearYAMLStyles(n *yaml.Node) {
	if escape.Line(n.Value) == n.Value {
		n.Style = 0
	}
	for _, c := range n.Content {
		clearYAMLStyles(c)
	}
}

// orDash returns s, or "-" if s is empty.
func orDash(s string) string { return cmp.Or(s, "-") }

func yesNo(ok bool) string {
	if ok {
		return "yes"
	}
	return "no"
}

// formatBytes formats a number of bytes with a binary unit.
func formatBytes(n int64) string {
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

// formatSeconds formats a number of seconds as a rounded duration. More than ten years means
// "never".
func formatSeconds(s float64) string {
	if s > 10*365*24*3600 {
		return "never"
	}
	d := time.Duration(s * float64(time.Second))
	if d < time.Minute {
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}

// formatTime formats a time in the local time zone.
func formatTime(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05 MST") }

// mapSlice returns the results of applying f to every item.
func mapSlice[T, R any](items []T, f func(T) R) []R {
	out := make([]R, len(items))
	for i, item := range items {
		out[i] = f(item)
	}
	return out
}

// writeReadOnlyNote prints a warning if a response comes from a witness without a quorum, because
// its data may be outdated.
func writeReadOnlyNote(w io.Writer, m *api.Meta) {
	if m.ReadOnly {
		// A witness that has never had contact reports an age that can overflow a Duration.
		age := time.Duration(min(m.Age, math.MaxInt32) * float64(time.Second))
		writeLinesf(w, "READ-ONLY: %s has had no contact with a quorum of witnesses "+
			"for %s. This output may be outdated.\n",
			m.Node, textutil.FormatAge(age))
	}
}

// detailMark starts the continuation lines of a message.
const detailMark = usererror.DetailMark

// writeLinesf is like fmt.Fprintf, but prints a long line as a summary with the details below it.
func writeLinesf(w io.Writer, format string, args ...any) {
	fmt.Fprint(w, usererror.Fold(fmt.Sprintf(format, args...)))
}

// writeLine is like fmt.Fprintln, but prints a long line as a summary with the details below it.
func writeLine(w io.Writer, args ...any) { fmt.Fprint(w, usererror.Fold(fmt.Sprintln(args...))) }

// writeMessage prints the first sentence of a message after a label, and the details below it.
func writeMessage(w io.Writer, label, text string) {
	// A quoted error stays on one line, so that its sentences do not look like separate problems.
	text, cause, hasCause := strings.Cut(escape.Line(text), " Last error: ")
	lines := groupDetails(usererror.Split(text, utf8.RuneCountInString(label)))
	if hasCause {
		lines = append(lines, "Last error: "+cause)
	}
	fmt.Fprintln(w, label+strings.Join(lines, "\n"+detailMark))
}

// groupDetails joins the detail lines that belong in one list item: both halves of a sentence that
// was broken at a colon, and all lines that explain why one member is not eligible. The first line
// is the summary and stays unchanged.
func groupDetails(lines []string) (grouped []string) {
	inMember := false
	for i, line := range lines {
		startsMember := i > 0 && strings.Contains(line, " is not eligible:")
		endsList := strings.HasPrefix(line, "This list omits ")
		continuesSentence := i > 1 && strings.HasSuffix(lines[i-1], ":")
		if continues := inMember || continuesSentence; continues && !startsMember && !endsList {
			grouped[len(grouped)-1] += " " + line
			continue
		}
		grouped = append(grouped, line)
		inMember = startsMember
	}
	return grouped
}

// formatReasonSuffix formats the reason that a user gave, for the end of a line. It returns "" if
// the reason is blank.
func formatReasonSuffix(reason string) string {
	if strings.TrimSpace(reason) == "" {
		return ""
	}
	return " (reason given: " + reason + ")"
}

// sortInPlace sorts names and returns the same slice.
func sortInPlace(names []string) []string { slices.Sort(names); return names }

// formatCount formats a number with a noun in singular or plural, such as "2 hosts".
func formatCount(n int, what string) string { return textutil.FormatCount(n, what) }
