//go:build linux

package pid1

import (
	"testing"

	"github.com/quorate/quorate/image/update"
)

// TestNextVersion tells what became of a version, whatever ended the run before.
func TestNextVersion(t *testing.T) {
	trial := past{Runs: "1", Trial: &update.Event{Version: "2", Before: "1", By: "anna"}}
	for _, c := range []struct {
		name           string
		before         past
		running        string
		counted, spent bool
		step           string // "" = no news
		on             bool   // trial goes on
	}{
		{name: "first start", running: "1"},
		{name: "the same", before: past{Runs: "1"}, running: "1"},
		{name: "on trial", before: trial, running: "2", counted: true, on: true},
		{name: "kept", before: trial, running: "2", step: "kept"},
		{name: "given up", before: trial, running: "1", spent: true, step: "returned"},
		{name: "cut off while it was written", before: trial, running: "1", step: "lost"},
		{name: "another card", before: past{Runs: "1"}, running: "3", step: "found"},
	} {
		after, news := c.before.next(c.running, c.counted, c.spent)
		got := ""
		if news != nil {
			got = news.Step
		}
		if got != c.step || (after.Trial != nil) != c.on {
			t.Errorf("%s: %q, then %+v", c.name, got, after)
		}
		if !c.on && after.Runs != c.running {
			t.Errorf("%s: it remembers version %s", c.name, after.Runs)
		}
		if again, twice := after.next(c.running, c.counted, false); !c.on && (twice != nil || again != after) {
			t.Errorf("%s: it is told twice", c.name)
		}
	}
}
