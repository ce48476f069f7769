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

func TestBodyStartsWithAShortLine(t *testing.T) {
	text := "cache is down. " + strings.Repeat("The device did not respond. ", 12) + "Check the device"
	open := &alert.Alert{Stages: []alert.Stage{{Kind: alert.Failover}}}
	open.Conditions = []alert.Condition{{Kind: alert.Failover, Text: text}}
	m := &message{}
	m.setText([]string{alert.Warning}, "a title", sender{}.bodyLines(open))
	first, _, _ := strings.Cut(m.body, "\n")
	must.Equal(t, first, "cache is down.")
	must.Contain(t, m.body, "Check the device")
}
