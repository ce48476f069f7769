package condition

import (
	"flag"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
)

var update = flag.Bool("update", false, "write docs/runbooks.md")

const preface = `# Runbooks
What each condition means, and what to do about it. ` + "`witnessctl explain KIND` and `GET /v1/runbooks/KIND`" + ` have the same texts, and every message
links to them. The condition itself has the names and the commands for the case at hand. This page is written from ` + "`witness/alert/kinds.go`" + `.
`

func TestRunbooks(t *testing.T) {
	var page strings.Builder
	page.WriteString(preface)
	for i := range alert.Kinds {
		k := &alert.Kinds[i]
		if k.Title == "" || k.Next == "" || k.Means == "" || k.Ends == "" || k.Do == "" || alert.KindOf(k.ID) != k {
			t.Errorf("%s lacks one of Title, Next, Means, Ends and Do, or is there twice", k.ID)
		}
		page.WriteString("\n" + k.Runbook())
	}
	const file = "../../../docs/runbooks.md"
	if *update {
		must.Write(t, file, page.String())
	}
	if string(must.Read(t, file)) != page.String() {
		t.Error("docs/runbooks.md is not what the table says: go test ./witness/alert/condition -update")
	}
}
