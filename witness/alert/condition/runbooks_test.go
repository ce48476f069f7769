package condition

import (
	"flag"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
)

var update = flag.Bool("update", false, "write docs/troubleshooting/runbooks.md")

const preface = "# Alert runbooks\n\n" +
	"<!-- Generated from witness/alert/kinds.go by `go test ./witness/alert/condition -update`. -->\n\n" +
	"This page gives the impact, the likely causes and the steps for each kind of " +
	"[alert](../guides/alerts.md). Every notification links to its runbook, and " +
	"`witnessctl explain KIND` prints the runbook in a terminal.\n\n" +
	"`witnessctl status` names the affected clusters and hosts, and prints the exact commands for the current " +
	"problem. If you have no alert, see [Troubleshooting by symptom](symptoms.md).\n"

func TestRunbooks(t *testing.T) {
	var page strings.Builder
	page.WriteString(preface)
	for i := range alert.Kinds {
		k := &alert.Kinds[i]
		if slices.Contains([]string{k.Title, k.IfIgnored, k.Impact, k.LikelyCauses, k.Clears, k.Steps}, "") ||
			alert.KindOf(k.ID) != k {
			t.Errorf("%s lacks one of Title, Next, Means, Causes, Ends and Do, or is there twice", k.ID)
		}
		page.WriteString("\n" + k.Runbook())
	}
	const file = "../../../docs/troubleshooting/runbooks.md"
	if *update {
		must.WriteFile(t, file, page.String())
	}
	if string(must.ReadFile(t, file)) != page.String() {
		t.Error("docs/troubleshooting/runbooks.md is out of date. Run go test ./witness/alert/condition -update")
	}
}
