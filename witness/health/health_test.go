package health

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var updateHealth = flag.Bool("update-health", false, "rewrite the table in docs/reference/health.md")

// The page docs/reference/health.md must list every cause of every health status, as the code
// defines it.
func TestHealthPageHasEveryCause(t *testing.T) {
	const page = "../../docs/reference/health.md"
	raw, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	var table strings.Builder
	table.WriteString("| Status | Cause | Meaning | What to do |\n|---|---|---|---|\n")
	for _, c := range Causes {
		nextStep := c.NextStep
		if nextStep == "" {
			nextStep = "-"
		}
		fmt.Fprintf(&table, "| `%s` | `%s` | %s | %s |\n", c.Status, c.ID, c.Description, nextStep)
	}
	before, rest, ok := strings.Cut(string(raw), "| Status | Cause |")
	_, after, end := strings.Cut(rest, "|\n\n")
	if !ok || !end {
		t.Fatal("the page has no table")
	}
	want := before + table.String() + "\n" + after
	if want == string(raw) {
		return
	}
	if !*updateHealth {
		t.Fatal("docs/reference/health.md differs from Causes: go test ./witness/health -run TestHealthPage " +
			"-update-health")
	}
	if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
		t.Fatal(err)
	}
}
