package pdu

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

var updateDocs = flag.Bool("update-docs", false, "rewrite the table of models in README.md")

// TestDocumentation checks that the table of models in README.md is current. Regenerate the table
// with -update-docs.
func TestDocumentation(t *testing.T) {
	const begin, end = "<!-- models -->\n", "<!-- end of models -->\n"
	data := must.ReadFile(t, "README.md")
	before, rest, found := strings.Cut(string(data), begin)
	_, after, ends := strings.Cut(rest, end)
	if !found || !ends {
		t.Fatal("README.md has no place for the table")
	}
	want := before + begin + modelTable() + end + after
	if *updateDocs {
		must.WriteFile(t, "README.md", want)
		return
	}
	if want != string(data) {
		t.Error("the table of models in README.md is not what the driver has; regenerate it: go test ./fencing/pdu " +
			"-run TestDocumentation -update-docs")
	}
}

// modelTable renders the built-in models as a Markdown table, with one row per model name.
func modelTable() string {
	var b strings.Builder
	b.WriteString("| `model` | Product line | Outlet numbers | Reports a reboot in progress |\n|---|---|---|---|\n")
	list := slices.Clone(models)
	slices.SortStableFunc(list, func(a, b *model) int { return strings.Compare(a.name, b.name) })
	last := ""
	for _, m := range list {
		if m.name == last { // Skip further variants of the same model.
			continue
		}
		last = m.name
		numbered := "`" + m.indexFormat() + "`"
		for _, c := range m.index {
			if c.defaultValue != "" {
				numbered += ", " + c.name + " " + c.defaultValue + " by default"
			}
		}
		shows := "no"
		if len(m.states.transitional) > 0 ||
			slices.ContainsFunc(m.auxColumns, func(b auxColumn) bool { return b.description == "pending" }) {
			shows = "yes"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", m.name, m.title, numbered, shows)
	}
	return b.String()
}
