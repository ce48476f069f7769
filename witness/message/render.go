package message

import (
	"embed"
	"encoding/json"
	"fmt"
	"io/fs"
	"math"
	"strings"
	"sync"
	"text/template"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/internal/textutil"
)

// Each line of a catalog file is a code, a colon and a text/template. An indented line continues
// the previous one.
//
//go:embed catalog/*.txt
var catalogFiles embed.FS

// catalog maps each code to its template. A template is parsed when it is first used.
var catalog = sync.OnceValue(func() map[string]func() (*template.Template, error) {
	templates := map[string]func() (*template.Template, error){}
	for code, source := range catalogEntries {
		templates[code] = sync.OnceValues(func() (*template.Template, error) {
			return template.New(code).Option("missingkey=error").Funcs(templateFuncs).Parse(source)
		})
	}
	return templates
})

// catalogEntries iterates over the code and the template source of each entry in the embedded
// catalog files.
func catalogEntries(yield func(code, source string) bool) {
	names, _ := fs.Glob(catalogFiles, "catalog/*.txt") // Reading embedded files cannot fail.
	for _, name := range names {
		raw, _ := catalogFiles.ReadFile(name)
		for line := range strings.Lines(strings.ReplaceAll(string(raw), "\n  ", " ")) {
			code, source, ok := strings.Cut(strings.TrimSpace(line), ": ")
			if ok && !yield(code, source) {
				return
			}
		}
	}
}

// templateFuncs lists the functions that catalog templates can call.
var templateFuncs = template.FuncMap{
	"because":    textutil.ReasonSuffix,
	"comment":    CommentSentence,
	"person":     textutil.OrUnnamedUser,
	"span":       textutil.FormatAge,
	"days":       textutil.FormatDays,
	"join":       strings.Join,
	"list":       joinWithAnd,
	"sentences":  joinSentences,
	"trimPrefix": strings.TrimPrefix,
	"trimSuffix": strings.TrimSuffix,
	"domain":     func(name string) string { return strings.TrimSuffix(name, ".") },
	"action":     ActionName,
	"signal":     describeSignal,
	"readings":   trimFencingVerdict,
	"count":      func(n int64, noun string) string { return textutil.FormatCount(int(n), noun) },
	"clock":      func(t time.Time) string { return t.Format("15:04:05 UTC") },
	"date":       func(t time.Time) string { return t.Format("2006-01-02 15:04") },
}

// trimFencingVerdict removes the opening verdict, such as "db1 is confirmed off", from the result of
// a power-off. A message that rejects the result would otherwise contradict itself.
func trimFencingVerdict(result string) string {
	if start := strings.Index(result, "Fencing level "); start >= 0 {
		return result[start:]
	}
	return result
}

// joinWithAnd lists names for a sentence, as in "a, b and c".
func joinWithAnd(names []string) string {
	if last := len(names) - 1; last > 0 {
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return strings.Join(names, "")
}

// joinSentences separates the items with periods. It capitalizes all items but the first, so they
// must not start with a name.
func joinSentences(items []string) string {
	var text strings.Builder
	for i, item := range items {
		if i > 0 && item != "" {
			first, size := utf8.DecodeRuneInString(item)
			item = ". " + strings.ToUpper(string(first)) + item[size:]
		}
		text.WriteString(item)
	}
	return text.String()
}

// String renders the message in English. If this version cannot render the message, for example in
// the audit log of a newer version, String returns the code and the fields.
func (m Message) String() string {
	if m.code == "" {
		return m.data
	}
	return renderTemplate(m.code, m.Fields())
}

// renderTemplate executes the catalog's template for a code. If the template is missing or fails,
// it returns the code followed by the fields as JSON.
func renderTemplate(code string, fields map[string]any) string {
	values := make(map[string]any, len(fields))
	for name, value := range fields {
		values[name] = templateValue(name, value)
	}
	if parse, ok := catalog()[code]; ok {
		var text strings.Builder
		if t, err := parse(); err == nil && t.Execute(&text, values) == nil {
			return text.String()
		}
	}
	return fmt.Sprintf("%s %s", code, encodeValue(fields))
}

// templateValue converts a JSON value to the Go type that templates work with. A field whose name
// ends in "_at" becomes a time, and one that ends in "_seconds" a duration. A nested message is
// rendered to a string.
func templateValue(name string, value any) any {
	switch v := value.(type) {
	case string:
		if !strings.HasSuffix(name, "_at") {
			return v
		}
		if t, err := time.Parse(time.RFC3339, v); err == nil {
			return t
		}
	case json.Number:
		if strings.HasSuffix(name, "_seconds") {
			seconds, _ := v.Float64()
			return time.Duration(math.Round(seconds * 1e9))
		}
		if n, err := v.Int64(); err == nil {
			return n
		}
	case []any:
		items := make([]string, len(v))
		for i, item := range v {
			items[i] = fmt.Sprint(templateValue("", item))
		}
		return items
	case map[string]any:
		if code, fields, ok := splitNestedMessage(v); ok {
			return renderTemplate(code, fields)
		}
	}
	return value
}

// splitNestedMessage returns the code and the fields of a JSON object, and reports whether the
// object is a message.
func splitNestedMessage(object map[string]any) (code string, fields map[string]any, ok bool) {
	code, _ = object["code"].(string)
	fields, ok = object["fields"].(map[string]any)
	return code, fields, ok
}
