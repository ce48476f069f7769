package escape

import (
	"strconv"
	"strings"
)

var (
	htmlEscaper     = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", `"`, "&quot;")
	markdownEscaper = strings.NewReplacer(`\`, `\\`, "|", "&#124;", "[", `\[`, "`", "\\`", "*", `\*`, "_", `\_`, "~",
		`\~`)
	syslogParamEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `]`, `\]`)
	cefHeaderEscaper   = strings.NewReplacer(`\`, `\\`, `|`, `\|`)
	cefValueEscaper    = strings.NewReplacer(`\`, `\\`, `=`, `\=`, "\n", `\n`, "\r", `\r`, "\t", " ")
)

// TableCell escapes text for a table whose columns are separated by vertical bars.
func TableCell(text string) string { return strings.ReplaceAll(Line(text), "|", "¦") }

// HTML escapes text for the content of an element or a double-quoted attribute, in HTML or XML.
func HTML(text string) string { return htmlEscaper.Replace(Lines(text)) }

// Markdown escapes text for a cell of a Markdown table, which may later be rendered as HTML.
func Markdown(text string) string { return markdownEscaper.Replace(HTML(Line(text))) }

// CSV returns the fields as one RFC 4180 record, without the line ending. A field that a
// spreadsheet would evaluate as a formula is prefixed with an apostrophe.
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

// SyslogHeader escapes text for a header field of RFC 5424, which allows only printable US-ASCII
// without spaces. It truncates the result to limit bytes, and returns "-" for an empty text.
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

// SyslogParam escapes text for a parameter value in structured data (RFC 5424, section 6.3.3).
func SyslogParam(text string) string { return syslogParamEscaper.Replace(Line(text)) }

// CEFHeader escapes text for a header field of the Common Event Format, in which vertical bars
// separate the fields.
func CEFHeader(text string) string { return cefHeaderEscaper.Replace(Line(text)) }

// CEFValue escapes text for a value in the extension of a Common Event Format record.
func CEFValue(text string) string { return Lines(cefValueEscaper.Replace(text)) }

// MetricLabel escapes text for the value of a metric label. Different texts give different results,
// because two series with the same name and labels would fail the whole scrape.
func MetricLabel(text string) string {
	quoted := strconv.Quote(text)
	return quoted[1 : len(quoted)-1]
}
