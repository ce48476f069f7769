package escape

import (
	"strconv"
	"strings"
)

var (
	markup    = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", `"`, "&quot;")
	markdown  = strings.NewReplacer(`\`, `\\`, "|", "&#124;", "[", `\[`, "`", "\\`", "*", `\*`, "_", `\_`, "~", `\~`)
	param     = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `]`, `\]`)
	cefHeader = strings.NewReplacer(`\`, `\\`, `|`, `\|`)
	cefValue  = strings.NewReplacer(`\`, `\\`, `=`, `\=`, "\n", `\n`, "\r", `\r`, "\t", " ")
)

// TableCell is for a table with bars between its columns.
func TableCell(text string) string { return strings.ReplaceAll(Line(text), "|", "¦") }

// HTML is for the content of an element, or an attribute in double quotes; of XML too.
func HTML(text string) string { return markup.Replace(Lines(text)) }

// Markdown is for a cell of a table, which somebody will turn into HTML.
func Markdown(text string) string { return markdown.Replace(HTML(Line(text))) }

// CSV returns a record of RFC 4180, without its end. What a spreadsheet would take for a
// formula gets an apostrophe before it.
func CSV(fields ...string) string {
	out := make([]string, len(fields))
	for i, f := range fields {
		if f = Line(f); strings.IndexAny(strings.TrimSpace(f), "=+-@") == 0 {
			f = "'" + f
		}
		if strings.ContainsAny(f, `,;"`) {
			f = `"` + strings.ReplaceAll(f, `"`, `""`) + `"`
		}
		out[i] = f
	}
	return strings.Join(out, ",")
}

// SyslogHeader is for a field of the header of RFC 5424: printable US-ASCII without blanks.
func SyslogHeader(text string, limit int) string {
	out := strings.Map(func(r rune) rune {
		if r <= ' ' || r > '~' {
			return '_'
		}
		return r
	}, text)
	if out == "" {
		return "-"
	}
	return out[:min(len(out), limit)]
}

// SyslogParam is for a value of structured data, RFC 5424, 6.3.3.
func SyslogParam(text string) string { return param.Replace(Line(text)) }

// CEFHeader is for a field between the bars of the Common Event Format.
func CEFHeader(text string) string { return cefHeader.Replace(Line(text)) }

// CEFValue is for a value of its extension.
func CEFValue(text string) string { return Lines(cefValue.Replace(text)) }

// MetricLabel is for the value of a label of a metric. Different texts stay different: two
// series of one name would fail the whole scrape.
func MetricLabel(text string) string {
	quoted := strconv.Quote(text)
	return quoted[1 : len(quoted)-1]
}
