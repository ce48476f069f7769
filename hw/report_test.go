//go:build !kernel

package hw

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

func TestEstimateLifetime(t *testing.T) {
	for _, c := range []struct {
		disk    Disk
		written int64
		in      time.Duration
		perDay  int64
		years   float64
	}{
		// The estimate of 365 years is capped.
		{Disk{Kind: "sd-card", Bytes: 32e9}, 1e6, time.Hour, 24e6, 100},
		{Disk{Kind: "sd-card", Bytes: 8e9}, 1e9, day, 1e9, 800.0 / 365},
		{Disk{Kind: "emmc", Bytes: 8e9, WearPercent: 50}, 1e9, day, 1e9, 400.0 / 365},
		{Disk{Kind: "sd-card", Bytes: 32e9}, 0, time.Hour, 0, 100},
		{Disk{Kind: "nvme", Bytes: 32e9}, 1e9, day, 1e9, 0},
	} {
		d := c.disk
		d.EstimateLifetime(c.written, c.in)
		if d.WrittenPerDay != c.perDay || d.MinLifetimeYears < c.years*0.999 || d.MinLifetimeYears > c.years*1.001 {
			t.Errorf("%+v with %d in %s: %d a day, %f years",
				c.disk, c.written, c.in, d.WrittenPerDay, d.MinLifetimeYears)
		}
	}
}

func TestClockStepDetector(t *testing.T) {
	s := ClockStepDetector{}
	start := time.Date(2026, 12, 17, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		wall, steady time.Duration
		count        int
	}{
		{0, 0, 0},
		{time.Minute, time.Minute, 0},
		{2*time.Minute + 30*time.Millisecond, 2 * time.Minute, 0}, // The clock is slewed.
		// A board without a battery gets its first NTP response.
		{time.Hour, 3 * time.Minute, 1},
		{time.Hour + time.Minute, 4 * time.Minute, 1},
		{time.Minute, 5 * time.Minute, 2},
	} {
		s.Observe(start.Add(c.wall), c.steady)
		if s.Count != c.count {
			t.Errorf("at %s: %d jumps, the last by %s", c.steady, s.Count, s.Last)
		}
	}
	if s.Last != -time.Hour-time.Minute {
		t.Errorf("the last jump is %s", s.Last)
	}
}

func TestProblems(t *testing.T) {
	m := NewMonitor(loadBoard(t, "pi4"), t.TempDir())
	m.WatchdogRequired = true
	r := m.Poll(time.Now())
	if r.Disk != nil {
		t.Fatalf("the board has no disk under a directory of this machine: %+v", r.Disk)
	}
	if !r.HasActiveWatchdog || len(r.Problems) != 2 {
		t.Errorf("%+v", r.Problems)
	}
	if want := "Raspberry Pi 4 Model B Rev 1.4, watchdog 15 s, 82 °C"; r.Summary() != want {
		t.Errorf("%q", r.Summary())
	}

	r.Disk = &Disk{Name: "mmcblk0", Kind: "sd-card", ReadOnly: true, WrittenPerDay: 5e9, MinLifetimeYears: 1.5}
	r.Watchdogs, r.HasActiveWatchdog, r.Restarts = nil, false, 3
	var got []string
	for _, tr := range r.findProblems(true) {
		if tr.NextStep == "" {
			t.Errorf("%+v", tr)
		}
		got = append(got, tr.Text)
	}
	for _, want := range []string{
		"is read-only", "no watchdog is armed", "unhealthy (reboots in a row: 3)", "voltage is too low",
		"too hot: sensor cpu-thermal reads 82", "only 1.5 years at 5000 MB",
	} {
		if !strings.Contains(strings.Join(got, "\n"), want) {
			t.Errorf("%q is missing in %q", want, got)
		}
	}
	if !strings.Contains(got[len(got)-1], "1.5 years") {
		t.Errorf("the least grave is not the last: %q", got)
	}
	if !strings.Contains(r.Summary(), "no watchdog armed") {
		t.Errorf("%q", r.Summary())
	}
	r.Disk = &Disk{Name: "vda", Free: 150 << 20}
	problems := r.findProblems(false)
	first := problems[0]
	reportsFullDisk := first.Severe && strings.Contains(first.Text, "only 150 MB are free")
	hasSeparateCommand := strings.HasPrefix(first.Command, "du ") && !strings.Contains(first.NextStep, "$")
	if !reportsFullDisk || !hasSeparateCommand {
		t.Errorf("a disk that is nearly full: %+v", problems)
	}
	if quiet := NewMonitor(Root(t.TempDir()), t.TempDir()).Poll(time.Now()); len(quiet.Problems) != 0 {
		t.Errorf("a machine without anything has troubles: %+v", quiet.Problems)
	}
}

// TestMonitorPollsRealMachine checks that polling works on whichever real machine runs the test.
func TestMonitorPollsRealMachine(t *testing.T) {
	dir := must.Get(os.Getwd())(t)
	m := NewMonitor("/", dir)
	m.Poll(time.Now())
	r := m.Poll(time.Now().Add(writeRateWarmup))
	t.Logf("%s: %+v", r.Summary(), r)
	if r.Disk != nil && (r.Disk.Bytes <= 0 || r.Disk.ReadOnly) {
		t.Errorf("disk %+v", r.Disk)
	}
}

func TestMarkRunning(t *testing.T) {
	r, dir := Root(t.TempDir()), t.TempDir()
	for _, step := range []struct {
		boot, watchdog string
		want           ShutdownKind
		orderly        bool // The run then ends with an orderly shutdown.
	}{
		{"one", "0", ShutdownOrderly, false},
		{"one", "0", ShutdownKilled, false},
		{"two", "0", ShutdownAbrupt, false},
		{"three", "32", ShutdownWatchdog, true},
		// After a manual restart, the watchdog still reports the last reboot.
		{"three", "32", ShutdownOrderly, true},
		{"four", "0", ShutdownOrderly, true},
	} {
		writeRootFile(t, r, "proc/sys/kernel/random/boot_id", step.boot+"\n")
		writeRootFile(t, r, "sys/class/watchdog/watchdog0/bootstatus", step.watchdog+"\n")
		got, end, err := r.MarkRunning(dir)
		if err != nil || got != step.want {
			t.Fatalf("%+v: %q, %v", step, got, err)
		}
		if step.orderly {
			must.NoError(t, end())
		}
	}
}
