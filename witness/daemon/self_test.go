package daemon

import (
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
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/drift"
)

// TestHardware: the machine is told of by the API, the status and the other
// witnesses; the lamp shows who leads, and is given back.
func TestHardware(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	led := filepath.Join(root, "sys/class/leds/ACT")
	must.NoError(t, os.MkdirAll(led, 0o755))
	lamp := func(attribute string) string { return string(must.ReadFile(t, filepath.Join(led, attribute))) }
	cfg := inClear(t, "w1", nil)
	cfg.Hardware = supervise.Config{WatchdogTimeout: 15 * time.Second, LED: hw.AutoLED, Root: hw.Root(root)}
	for _, want := range []hw.ShutdownKind{hw.ShutdownOrderly, hw.ShutdownKilled} {
		for name, text := range map[string]string{"trigger": "none [mmc0] timer", "brightness": "0", "delay_on": "0", "delay_off": "0"} {
			must.WriteFile(t, filepath.Join(led, name), text)
		}
		s, stop := serve(t, cfg, quietly)
		waitFor(t, "the lamp shows a leader", func() bool { return lamp("trigger") == "timer" && lamp("delay_on") == "1900" })
		told := get[adminapi.HardwareBody](t, s, "/v1/hardware")
		if told.Node != "w1" || told.LastShutdown != want || told.HasActiveWatchdog || len(told.Problems) != 1 || !slices.Equal(told.LEDs, []string{"ACT"}) {
			t.Errorf("%+v", told)
		}
		status := get[adminapi.StatusBody](t, s, "/v1/status")
		if !strings.Contains(status.Machine, "no watchdog armed") ||
			!slices.ContainsFunc(status.Conditions, func(a api.Condition) bool { return strings.Contains(a.Describe(), "w1: no watchdog is armed") }) {
			t.Errorf("%q %+v", status.Machine, status.Conditions)
		}
		stop()
		if got := lamp("trigger"); got != "mmc0" {
			t.Errorf("the lamp is left with %s", got)
		}
		must.WriteFile(t, filepath.Join(cfg.DataDir, "running"), "") // as after a crash
	}
}

// TestDrift: every witness reports about itself to every other one, and what
// differs is told by name.
func TestDrift(t *testing.T) {
	t.Parallel()
	c := startTrio(t)
	// The ports are those of the whole machine, where other tests open some between two reports.
	elsewhere := func(d drift.Difference) bool { return d.ID == "drift.sockets" }
	var body adminapi.DriftBody
	c.eventually("three reports", func() error {
		body = get[adminapi.DriftBody](t, c.nodes[1], "/v1/drift")
		return unless(len(body.Reports) == 3, body.Findings)
	})
	if len(slices.DeleteFunc(body.Findings, elsewhere)) != 0 {
		t.Errorf("witnesses that are alike: %+v", body.Findings)
	}
	if got := body.Reports[0]; got.Node != "w1" || got.Settings["timing.heartbeat"] != "1s" || got.Time.IsZero() {
		t.Errorf("%+v", got)
	}

	c.stop[2]()
	_, found := c.nodes[0].drift.Detect(t.Context())
	if found = slices.DeleteFunc(slices.Clone(found), elsewhere); len(found) != 1 || found[0].ID != "drift.silent" || !slices.Equal(found[0].Witnesses, []string{"w3"}) {
		t.Errorf("with w3 away: %+v", found)
	}
	status := get[adminapi.StatusBody](t, c.nodes[0], "/v1/status")
	if !slices.ContainsFunc(status.Conditions, func(a api.Condition) bool {
		return strings.Contains(a.Text, "cannot compare w3 with the other witnesses")
	}) {
		t.Errorf("the status does not tell: %+v", status.Conditions)
	}
}
