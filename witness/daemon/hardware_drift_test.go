package daemon

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/hw/supervise"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/drift"
)

// The API and the status report the hardware of the witness. The LED shows that the witness is the
// leader, and its original trigger is restored at shutdown.
func TestHardware(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	led := filepath.Join(root, "sys/class/leds/ACT")
	must.NoError(t, os.MkdirAll(led, 0o755))
	readLED := func(attribute string) string { return string(must.ReadFile(t, filepath.Join(led, attribute))) }
	cfg := plaintextConfig(t, "w1", nil)
	cfg.Hardware = supervise.Config{WatchdogTimeout: 15 * time.Second, LED: hw.AutoLED, Root: hw.Root(root)}
	for _, want := range []hw.ShutdownKind{hw.ShutdownOrderly, hw.ShutdownKilled} {
		for name, text := range map[string]string{
			"trigger":    "none [mmc0] timer",
			"brightness": "0",
			"delay_on":   "0",
			"delay_off":  "0",
		} {
			must.WriteFile(t, filepath.Join(led, name), text)
		}
		s, stop := startWitness(t, cfg, discardLog)
		waitFor(t, "the lamp shows a leader", func() bool {
			return readLED("trigger") == "timer" && readLED("delay_on") == "1900"
		})
		hardware := getJSON[adminapi.HardwareBody](t, s, "/v1/hardware")
		matchesRun := hardware.Node == "w1" && hardware.LastShutdown == want
		lacksOnlyWatchdog := !hardware.HasActiveWatchdog && len(hardware.Problems) == 1
		if !matchesRun || !lacksOnlyWatchdog || !slices.Equal(hardware.LEDs, []string{"ACT"}) {
			t.Errorf("%+v", hardware)
		}
		status := getJSON[adminapi.StatusBody](t, s, "/v1/status")
		if !strings.Contains(status.Machine, "no watchdog armed") ||
			!slices.ContainsFunc(status.Conditions, func(a api.Condition) bool {
				return strings.Contains(a.Describe(), "w1: no watchdog is armed")
			}) {
			t.Errorf("%q %+v", status.Machine, status.Conditions)
		}
		stop()
		if got := readLED("trigger"); got != "mmc0" {
			t.Errorf("the LED was left with the trigger %s, want mmc0", got)
		}
		must.WriteFile(t, filepath.Join(cfg.DataDir, "running"), "") // A crash leaves this file behind.
	}
}

// Every witness collects the reports of all witnesses, and a difference names the affected witness.
func TestDrift(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t)
	// The reports list the ports of the whole machine, where other tests may open ports between two
	// reports.
	isSocketDifference := func(d drift.Difference) bool { return d.ID == "drift.sockets" }
	var body adminapi.DriftBody
	c.eventually("three reports", func() error {
		body = getJSON[adminapi.DriftBody](t, c.nodes[1], "/v1/drift")
		return errorUnless(len(body.Reports) == 3, body.Findings)
	})
	if len(slices.DeleteFunc(body.Findings, isSocketDifference)) != 0 {
		t.Errorf("witnesses that are alike: %+v", body.Findings)
	}
	if got := body.Reports[0]; got.Node != "w1" || got.Settings["timing.heartbeat"] != "1s" || got.Time.IsZero() {
		t.Errorf("%+v", got)
	}

	wantOnlyW3Unreachable := func(when string) {
		t.Helper()
		_, found := c.nodes[0].drift.Detect(t.Context())
		found = slices.DeleteFunc(slices.Clone(found), isSocketDifference)
		if len(found) != 1 || found[0].ID != "drift.silent" || !slices.Equal(found[0].Witnesses, []string{"w3"}) {
			t.Errorf("%s: %+v", when, found)
		}
	}
	isMissingReport := func(a api.Condition) bool {
		return strings.Contains(a.Text, "cannot compare the settings of w3 with the other witnesses")
	}
	isW3Down := func(a api.Condition) bool {
		return a.Kind == alert.WitnessDown && strings.Contains(a.Text, "w3 is not running")
	}

	// Only the request for the report fails, so w3 stays alive for the other witnesses.
	c.nodes[2].node.Handle(drift.ReportMethod, func(context.Context, string, []byte) ([]byte, error) {
		return nil, errors.New("the report is unavailable")
	})
	wantOnlyW3Unreachable("without the report of w3")
	// On a busy machine, w1 may consider w3 down for a moment although w3 is running. Only such a
	// status is read again.
	var conditions []api.Condition
	c.eventually("a status in which no witness is down", func() error {
		conditions = getJSON[adminapi.StatusBody](t, c.nodes[0], "/v1/status").Conditions
		isWitnessDown := func(a api.Condition) bool { return a.Kind == alert.WitnessDown }
		return errorUnless(!slices.ContainsFunc(conditions, isWitnessDown), conditions)
	})
	if !slices.ContainsFunc(conditions, isMissingReport) {
		t.Errorf("the status lacks the expected condition: %+v", conditions)
	}

	// Once w3 is known to be down, the finding remains, but the status shows only that failure.
	c.stop[2]()
	waitFor(t, "w1 considers w3 down", func() bool { return !c.nodes[0].node.Witnesses()[2].IsAlive() })
	wantOnlyW3Unreachable("with w3 down")
	// If w3 was the Raft leader, the other witnesses must first elect a new one.
	c.eventually("the status shows that w3 is down instead of the missing report", func() error {
		conditions = getJSON[adminapi.StatusBody](t, c.nodes[0], "/v1/status").Conditions
		isReplaced := slices.ContainsFunc(conditions, isW3Down) && !slices.ContainsFunc(conditions, isMissingReport)
		return errorUnless(isReplaced, conditions)
	})
}
