//go:build linux

package pid1

import (
	"testing"

	"github.com/quorate/quorate/image/update"
)

// TestNextVersion checks that the outcome of an upgrade is reported exactly once, however the
// previous boot has ended.
func TestNextVersion(t *testing.T) {
	trial := versionHistory{Runs: "1", Trial: &update.Event{Version: "2", Before: "1", By: "anna"}}
	for _, c := range []struct {
		name           string
		before         versionHistory
		running        string
		counted, spent bool
		step           string // The step is "" if no event is expected.
		on             bool   // The trial continues.
	}{
		{name: "first start", running: "1"},
		{name: "the same", before: versionHistory{Runs: "1"}, running: "1"},
		{name: "on trial", before: trial, running: "2", counted: true, on: true},
		{name: "kept", before: trial, running: "2", step: "kept"},
		{name: "given up", before: trial, running: "1", spent: true, step: "returned"},
		{name: "cut off while it was written", before: trial, running: "1", step: "lost"},
		{name: "another card", before: versionHistory{Runs: "1"}, running: "3", step: "found"},
	} {
		after, event := c.before.afterBoot(c.running, c.counted, c.spent)
		got := ""
		if event != nil {
			got = event.Step
		}
		if got != c.step || (after.Trial != nil) != c.on {
			t.Errorf("%s: %q, then %+v", c.name, got, after)
		}
		if !c.on && after.Runs != c.running {
			t.Errorf("%s: it remembers version %s", c.name, after.Runs)
		}
		if again, twice := after.afterBoot(c.running, c.counted, false); !c.on && (twice != nil || again != after) {
			t.Errorf("%s: a second boot reported the result again, want one report", c.name)
		}
	}
}
