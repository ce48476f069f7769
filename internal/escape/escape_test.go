package escape

import (
	"encoding/csv"
	"encoding/json"
	"html"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/escape/escapetest"
)

// FuzzOneField checks that any text, once escaped, is exactly one field in the grammar of each
// format.
func FuzzOneField(f *testing.F) {
	for _, text := range escapetest.Corpus {
		f.Add(text)
	}
	grammars := map[*regexp.Regexp]func(string) string{
		regexp.MustCompile(`^[^\t]*$`):                Line,
		regexp.MustCompile(`^[^|]*$`):                 TableCell,
		regexp.MustCompile(`^([^|<\[\\]|\\[^|<])*$`):  Markdown,
		regexp.MustCompile(`^([^"\]\\]|\\["\]\\])*$`): SyslogParam,
		regexp.MustCompile(`^[!-~]{1,9}$`):            func(s string) string { return SyslogHeader(s, 9) },
		regexp.MustCompile(`^([^|\\]|\\[|\\])*$`):     CEFHeader,
		regexp.MustCompile(`^([^=\\]|\\[=\\nr])*$`):   CEFValue,
		regexp.MustCompile(`^([^"\\]|\\.)*$`):         MetricLabel,
	}
	f.Fuzz(func(t *testing.T, text string) {
		// The text must not contain the markers of package escapetest.
		text = strings.ReplaceAll(text, "Q", "q")
		want := func(out string, ok bool) {
			t.Helper()
			if err := escapetest.Check(out); err != nil || !ok || strings.Contains(out, "\n") {
				t.Errorf("%q becomes %q: %v", text, out, err)
			}
		}
		for grammar, escape := range grammars {
			want(escape(text), grammar.MatchString(escape(text)))
		}
		line := Line(text)
		want(line, Line(line) == line)
		want(HTML(line), !strings.ContainsAny(HTML(line), `<>"`) && html.UnescapeString(HTML(line)) == line)
		back, _ := strconv.Unquote(`"` + MetricLabel(text) + `"`)
		want(MetricLabel(text), back == text)
		row, _ := csv.NewReader(strings.NewReader(CSV(text, "b"))).Read()
		isOneField := len(row) == 2 && strings.HasSuffix(row[0], line)
		want(CSV(text, "b"), isOneField && strings.IndexAny(strings.TrimSpace(row[0]), "=+-@") != 0)
		raw, _ := json.Marshal(text)
		quoted := Quoted(string(raw))
		want(quoted, json.Unmarshal([]byte(quoted), &back) == nil && back == string([]rune(text)))
		want(line, json.Unmarshal(JSONStrings(raw), &back) == nil && Lines(back) == line)
		for _, asJSON := range []bool{false, true} {
			var log strings.Builder
			NewLogger(&log, 0, asJSON).Info(text, "name", text)
			want(strings.CutSuffix(log.String(), "\n"))
		}
	})
}

func TestHarmlessTextIsUnchanged(t *testing.T) {
	const text = "Zoë's db-1 (東京): 10.0.0.1/24"
	results := []string{
		Line(text), TableCell(text), Markdown(text), CSV(text), SyslogParam(text), CEFValue(text), MetricLabel(text),
		Quoted(text),
	}
	for i, got := range results {
		if got != text {
			t.Errorf("%d: %q", i, got)
		}
	}
}
