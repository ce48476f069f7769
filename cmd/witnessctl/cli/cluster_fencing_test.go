package cli

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/host"
)

// The successful fencing test runs against real Patroni in TestPatroniInEightCommands.

func TestFencingTestNeedsConfirmation(t *testing.T) {
	fx := newFixture(t)
	before := fx.mem.State().Index
	if out := fx.runCommand("cluster test-fencing demo --dry-run"); !regexp.MustCompile(`(?s)db2.*db3.*db1`).
		MatchString(out) {
		t.Errorf("the primary's host db1 must come last:\n%s", out)
	}
	if out := fx.runCommand("cluster test-fencing demo"); !strings.Contains(out, "To confirm, add --yes\n[exit 1]") {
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

func TestFencingTestPrintsALastingRefusalOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		test := &fencingTest{app: &app{err: &out, format: formatTable}, timeout: time.Hour}
		err := test.awaitWithGrace(t.Context(), "pg2", time.Minute, func() (obstacle, error) { return "it lags", nil })
		must.Equal(t, err != nil, true)
		must.Equal(t, out.String(), "Waiting for pg2.\nWaiting for pg2. Status: it lags.\n")
	})
}

// A switchover is often refused for a moment after a replica's host has booted.
func TestFencingTestDoesNotPrintABriefRefusal(t *testing.T) {
	fx := newFixture(t)
	for _, n := range []string{"2", "3"} {
		fx.applyCommand(host.Observe{Witness: "w1", Items: []host.Observation{
			{Host: "db" + n, Kind: host.SignalPower, Device: "bmc" + n, FollowsHost: true},
		}})
		fx.applyCommand(memlog.PutDemoKey("members/pg"+n,
			`{"role":"replica","state":"running","tags":{"nofailover":true}}`, fx.memberLease("pg"+n)))
	}
	out := fx.runCommand("cluster test-fencing demo --yes --timeout 100ms")
	must.Contain(t, out, "Waiting for the cluster to be ready to move the primary.\n", "Last state: ",
		"nofailover")
}
