package cli

import (
	"regexp"
	"strings"
	"testing"
)

// The successful fencing test runs against real Patroni in TestPatroniInEightCommands.

func TestFencingTestNeedsConfirmation(t *testing.T) {
	fx := newFixture(t)
	before := fx.mem.State().Index
	if out := fx.runCommand("cluster test-fencing demo --dry-run"); !regexp.MustCompile(`(?s)db2.*db3.*db1`).
		MatchString(out) {
		t.Errorf("the primary's host db1 must come last:\n%s", out)
	}
	if out := fx.runCommand("cluster test-fencing demo"); !strings.Contains(out, "so add --yes\n[exit 1]") {
		t.Error(out)
	}
	if out := fx.runCommand("cluster test-fencing demo --yes --override fence.primary"); !strings.Contains(out,
		"[exit 1]") {
		t.Error(out)
	}
	if fx.mem.State().Index != before {
		t.Error("something was changed")
	}
}

// The BMCs of the fixture report "off", but no witness sees a host go down with its BMC.
func TestFencingTestStopsAtAnUnconfirmedDevice(t *testing.T) {
	fx := newFixture(t)
	out := fx.runCommand("cluster test-fencing demo --yes -o json")
	if !strings.Contains(out, `"result": "failed"`) || !strings.HasSuffix(out, "[exit 5]\n") {
		t.Error(out)
	}
	if len(fx.mem.State().Host("db2").PowerOffTimes) != 1 || len(fx.mem.State().Host("db3").PowerOffTimes) != 0 {
		t.Errorf("only db2 may have been powered off:\n%s", out)
	}
}

func TestFencingTestWaitsForTheRateLimit(t *testing.T) {
	fx := newFixture(t)
	for range 3 {
		fx.runCommand("fence reboot db2 --yes --reason test")
	}
	const test = "cluster test-fencing demo --yes --timeout 1s"
	out := fx.runCommand(test)
	if !strings.Contains(out, "Waiting for the safety limits to allow") || strings.Contains(out, "Power-cycling") {
		t.Error(out)
	}
	fx.triggerEvent("two hours pass")
	if out := fx.runCommand(test); !strings.Contains(out, "Power-cycling db2") {
		t.Error(out)
	}
}
