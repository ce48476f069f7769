package manual_test

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/manual"
)

// TestNeverConfirmsPowerOff checks that a power-off is refused with the instructions, and that
// Check only warns.
func TestNeverConfirmsPowerOff(t *testing.T) {
	d := fencetest.Open(t, manual.New, manual.Config{
		Instructions: "rack 4, outlets 3 and 5: pull both",
		Contact:      "on-call 4711",
	})
	r := fencetest.ExpectOutcome(t, fencing.Timing{}, fencing.Refused, "", d)
	for _, want := range []string{"rack 4", "4711", "witnessctl fence confirm-off"} {
		if !strings.Contains(r.Reason, want) {
			t.Errorf("the reason lacks %q: %s", want, r.Reason)
		}
	}
	c := fencing.Check(t.Context(), fencetest.NewHost(d), fencing.Timing{})
	ready := c.Devices[0].Readiness
	isReadyWithWarning := ready != nil && ready.Ready() && len(ready.Warnings) == 1
	if c.State != fencing.PowerUnknown || !isReadyWithWarning {
		t.Errorf("%+v", c)
	}
}

func TestSettings(t *testing.T) {
	fencetest.ExpectInvalidSettings(t, manual.Open, map[string]string{"contact": "a\nb", "colour": "red"}, "manual: ",
		"instructions", "contact", "colour")
	fencetest.ExpectInvalidSettings(t, manual.Open, map[string]string{"instructions": strings.Repeat("x", 161)}, "")
	if d, err := manual.Open(map[string]string{"instructions": "pull it"}); err != nil || d.Name() != "manual" {
		t.Error(d, err)
	}
}

func TestPowerOnDoesNotAdviseConfirmOff(t *testing.T) {
	text := fencetest.Open(t, manual.New, manual.Config{Instructions: "rack 4"}).On(t.Context()).Error()
	if !strings.Contains(text, "rack 4") || strings.Contains(text, "confirm-off") {
		t.Error(text)
	}
}
