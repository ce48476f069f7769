package message

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"math"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

func TestRenderAfterRoundTrip(t *testing.T) {
	start := time.Date(2026, 3, 1, 12, 0, 0, 0, time.FixedZone("", 3600))
	for want, m := range map[string]Message{
		"":                   None,
		"a\uFFFD<b>":         Text("a\xff<b>"),
		"{{.text}}":          New("audit.note", "text", "{{.text}}"),
		"a, b and 1 more. C": Join([]Message{JoinFirst([]string{"a", "b", "c"}, 2), Text("c")}),
		"about 1m30s":        New("witness.age", "age_seconds", 90*time.Second, "estimated", true),
		"add version 18446744073709551615 of the encryption key for secrets": New("command.data-key",
			"key", uint64(math.MaxUint64)),
		"alert 7 (site-down/north) resolved after an unknown time": New("alert.closed",
			"alert", 7, "root", "site-down/north", "change", "resolved", "open_seconds", -26*time.Hour),
		"is scheduled for 2026-03-01 11:00 UTC": New("drill.scheduled", "start_at", start),
		`from.newer-version {"host":"db1"}`:     New("from.newer-version", "host", "db1"),
		`host.returned {}`:                      New("host.returned"),
	} {
		var restored Message
		must.NoError(t, json.Unmarshal(must.Get(json.MarshalIndent(m, "", " "))(t), &restored))
		must.Equal(t, restored, m)
		must.Equal(t, restored.String(), want)
	}
}

func TestTruncate(t *testing.T) {
	failed := New("step.failed", "step", "drain", "cause", Text(strings.Repeat("ä", 5000)))
	for _, m := range []Message{failed, Join(slices.Repeat([]Message{failed}, 50))} {
		text := m.Truncate(500).String()
		if !strings.HasPrefix(text, "step drain failed. Cause: ää") || len(text) > 600 || len(text) < 250 {
			t.Errorf("the truncated message has %d bytes: %s", len(text), text)
		}
	}
}

var templateField = regexp.MustCompile(`[{ (]\.([a-z][a-z0-9_]*)`)

// TestCallsMatchTheCatalog compares every call of New with the catalog, because the compiler cannot
// check codes and field names.
func TestCallsMatchTheCatalog(t *testing.T) {
	fields, unused := map[string]string{}, map[string]bool{}
	for code, source := range catalogEntries {
		must.Get(catalog()[code]())(t)
		must.Equal(t, unused[code], false, "for whether", code, "is defined twice")
		var names []string
		for _, match := range templateField.FindAllStringSubmatch(source, -1) {
			names = append(names, match[1])
		}
		slices.Sort(names)
		fields[code] = fmt.Sprint(slices.Compact(names))
		unused[code] = !strings.HasPrefix(code, "list.")
	}
	for _, call := range callsOfNew(t) {
		code := unquoteExpr(call.Args[0])
		var names []string
		for pair := range slices.Chunk(call.Args[1:], 2) {
			must.Equal(t, len(pair), 2, "as the length of a pair in", code)
			names = append(names, unquoteExpr(pair[0]))
		}
		slices.Sort(names)
		if got := fmt.Sprint(names); got != fields[code] {
			t.Errorf("%q is called with %s, but its template uses %s", code, got, fields[code])
		}
		unused[code] = false
	}
	for code, isUnused := range unused {
		if isUnused {
			t.Errorf("%q is never used", code)
		}
	}
}

func unquoteExpr(e ast.Expr) string { return strings.Trim(types.ExprString(e), `"`) }

// callsOfNew returns all calls of message.New below the witness directory, except those in tests.
func callsOfNew(t *testing.T) (calls []*ast.CallExpr) {
	must.NoError(t, filepath.WalkDir("..", func(path string, _ fs.DirEntry, err error) error {
		isSource := strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go")
		if !isSource || !bytes.Contains(must.ReadFile(t, path), []byte("message.New(")) {
			return err
		}
		for node := range ast.Preorder(must.Get(parser.ParseFile(token.NewFileSet(), path, nil, 0))(t)) {
			if call, ok := node.(*ast.CallExpr); ok && unquoteExpr(call.Fun) == "message.New" {
				calls = append(calls, call)
			}
		}
		return nil
	}))
	return calls
}
