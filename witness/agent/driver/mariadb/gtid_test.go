package mariadb

import (
	"fmt"
	"strings"
	"testing"
)

func TestFormatExtraGTIDs(t *testing.T) {
	for _, c := range []struct{ name, mine, theirs, want, from string }{
		{"behind", "0-1-9", "0-1-12,0-2-20", "", "0-1-9"},
		{"the larger number is not the newer", "0-1-13", "0-1-10,0-2-20", "0-1-11 to 0-1-13", "0-1-10"},
		{"a second term", "0-2-20,0-1-25", "0-1-12,0-2-30", "0-1-21 to 0-1-25", "0-2-20"},
		{"two terms", "0-1-12,0-2-20", "0-1-11", "0-1-12, 0-2-13 to 0-2-20", "0-1-11"},
		{"two domains", "0-1-5,\n7-1-3", "0-1-5,7-1-2,0-2-6", "7-1-3", "0-1-5,7-1-2"},
		{"older than their backup", "0-1-12,0-2-20", "0-2-30", "", "0-2-20"},
		{"unrelated histories", "0-1-2", "0-2-30", "0-1-1 to 0-1-2", ""},
		{"empty", "", "0-1-3", "", ""},
	} {
		mine, theirs := parsePosition(c.mine), parsePosition(c.theirs)
		if got, from := formatExtraGTIDs(mine, theirs), formatLastGTIDs(commonPosition(mine, theirs)); got != c.want ||
			from != c.from {
			t.Errorf("%s: %q after %q, want %q after %q", c.name, got, from, c.want, c.from)
		}
	}
}

// TestOptionsAtStart checks how many problems are found in options that would let the server write
// as soon as it starts.
func TestOptionsAtStart(t *testing.T) {
	for options, want := range map[string]int{
		"--read-only --skip-slave-start":                             0,
		"--loose-read_only=true --skip_slave_start=1":                0,
		"--read_only=ON --skip-slave-start --skip-read-only":         1,
		"--read_only=1 --read-only=0 --skip-slave-start=0":           1,
		"--event-scheduler":                                          2,
		"--read-only --skip-slave-start --event_scheduler=DISABLED ": 0,
	} {
		if got := unsafeStartOptions(parseOptions(strings.ReplaceAll(options, " ", "\n"))); len(got) != want {
			t.Errorf("%s: %q, want %d faults", options, got, want)
		}
	}
}

func TestNewReportsAllErrors(t *testing.T) {
	_, err := New(Config{DataDir: "data", SynchronousTimeout: 1, Replication: Replication{Cert: "/c"}})
	if lines := strings.Count(fmt.Sprint(err), "\n") + 1; lines != 5 {
		t.Errorf("%d faults, want 5: %v", lines, err)
	}
}
