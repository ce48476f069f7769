package cli

import (
	"regexp"
	"strings"
	"testing"
)

// The successful fencing test runs against real Patroni in TestPatroniInEightCommands.

func TestFencingTestNeedsConfirmation(t *testing.T) {
	tr := newTrio(t)
	before := tr.mem.State().Index
	if out := tr.command("cluster test-fencing demo --dry-run"); !regexp.MustCompile(`(?s)db2.*db3.*db1`).MatchString(out) {
		t.Errorf("the primary's host db1 must come last:\n%s", out)
	}
	if out := tr.command("cluster test-fencing demo"); !strings.Contains(out, "so add --yes\n[exit 1]") {
		t.Error(out)
	}
	if out := tr.command("cluster test-fencing demo --yes --override fence.primary"); !strings.Contains(out, "[exit 1]") {
		t.Error(out)
	}
	if tr.mem.State().Index != before {
		t.Error("something was changed")
	}
}

// The BMCs of the fixture report "off", but no witness sees a host go down with its BMC.
func TestFencingTestStopsAtAnUnconfirmedDevice(t *testing.T) {
	tr := newTrio(t)
	out := tr.command("cluster test-fencing demo --yes -o json")
	if !strings.Contains(out, `"result": "failed"`) || !strings.HasSuffix(out, "[exit 5]\n") {
		t.Error(out)
	}
	if len(tr.mem.State().Host("db2").PowerOffTimes) != 1 || len(tr.mem.State().Host("db3").PowerOffTimes) != 0 {
		t.Errorf("only db2 may have been powered off:\n%s", out)
	}
}

func TestFencingTestWaitsForTheRateLimit(t *testing.T) {
	tr := newTrio(t)
	for range 3 {
		tr.command("fence reboot db2 --yes --reason test")
	}
	const test = "cluster test-fencing demo --yes --timeout 1s"
	out := tr.command(test)
	if !strings.Contains(out, "Waiting for the limit on power-offs") || strings.Contains(out, "Power-cycling") {
		t.Error(out)
	}
	tr.event("two hours pass")
	if out := tr.command(test); !strings.Contains(out, "Power-cycling db2") {
		t.Error(out)
	}
}
