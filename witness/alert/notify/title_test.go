package notify

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
)

func TestTitlesFitAndTheBodyKeepsTheRest(t *testing.T) {
	const ordinaryName = "payments-ledger-fra2"
	for _, kind := range alert.Kinds {
		for _, name := range []string{ordinaryName, strings.Repeat("zürich-", 18)} {
			m := &message{sender: sender{witnessCluster: "production-eu"}}
			summary := kind.Title + ": " + name
			m.setText([]string{alert.Critical}, summary, []string{"first line"})
			if n := utf8.RuneCountInString(m.title); n > usererror.Width {
				t.Errorf("the title has %d characters: %s", n, m.title)
			}
			must.Contain(t, m.title+"\n"+m.body, "[critical] "+summary+" (production-eu)")
			if name == ordinaryName {
				must.Contain(t, m.title, ": "+name+" (production-eu)")
			}
		}
	}
}
