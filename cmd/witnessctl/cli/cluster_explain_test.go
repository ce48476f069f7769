package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/timeline"
	"github.com/quorate/quorate/witness/message"
)

func TestHistoryPrintsARepeatedErrorOnce(t *testing.T) {
	transition := &timeline.TransitionDetail{Transition: &api.Transition{}}
	rules := []api.Finding{{Rule: "fence.device", Text: "db1 has a fence device"}}
	for i := range 3 {
		cause := fmt.Sprintf("Error %d. Check the BMC.", i/2)
		attempt := message.New("phase.fencing-unconfirmed", "attempt", i+1, "host", "db1", "reason", cause)
		transition.Phases = append(transition.Phases, api.Phase{Text: attempt.String(), Findings: rules})
		transition.Events = append(transition.Events, &api.Event{Text: "the power-off is unconfirmed. Cause: " + cause})
	}
	var out strings.Builder
	writeTransitionDetail(&out, "demo", transition)
	for _, text := range []string{"Error 0", "Error 1", "Check the BMC", "db1 has a fence device"} {
		must.Equal(t, strings.Count(out.String(), text), 1, text)
	}
}

func TestLastErrorStaysOnOneLine(t *testing.T) {
	var out strings.Builder
	writeMessage(&out, "", "demo is down. Last error: The BMC failed. Check the BMC.")
	must.Equal(t, out.String(), "demo is down.\n  - Last error: The BMC failed. Check the BMC.\n", "the message")
}

func TestWriteMessageKeepsEachMemberInOneItem(t *testing.T) {
	var out strings.Builder
	writeMessage(&out, "", "demo is down. db2 is not eligible: it is behind. Its position is 1. "+
		"db3 is not eligible: it is fenced")
	want := "demo is down.\n  - db2 is not eligible: it is behind. Its position is 1.\n" +
		"  - db3 is not eligible: it is fenced\n"
	if out.String() != want {
		t.Errorf("the output is %q, want %q", out.String(), want)
	}
}

func TestWriteMessageKeepsEachSentenceInOneItem(t *testing.T) {
	sentence := "A safety limit blocks the next power-off: fencing db2 would leave only 1 of 3 hosts of demo powered on"
	var out strings.Builder
	writeMessage(&out, "", "demo is down. "+sentence)
	must.Equal(t, out.String(), "demo is down.\n  - "+sentence+"\n", "the message")
}

func TestHistoryPrintsRepeatedNextStepsOnce(t *testing.T) {
	transition := &timeline.TransitionDetail{Transition: &api.Transition{}}
	for _, steps := range []string{"check the BMC", "check the BMC", "start a replica"} {
		text := "demo is blocked. Next steps: " + steps
		transition.Phases = append(transition.Phases, api.Phase{Text: text})
		transition.Events = append(transition.Events, &api.Event{Text: text})
	}
	var out strings.Builder
	writeTransitionDetail(&out, "demo", transition)
	for text, want := range map[string]int{"check the BMC": 1, "start a replica": 1, "demo is blocked": 6} {
		must.Equal(t, strings.Count(out.String(), text), want, text)
	}
}

func TestRuleTableIsWrappedWithoutATerminal(t *testing.T) {
	out := newOutputBuffer(&strings.Builder{})
	writeFindings(out, []api.Finding{{Rule: "fence.device", Text: strings.Repeat("word ", 60)}}, "")
	must.Equal(t, strings.Count(out.String(), "word"), 60)
	for _, line := range out.renderLines() {
		must.Equal(t, len(line) <= 120, true, line)
	}
}
