//go:build !kernel

package hw

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// loadBoard creates the directory tree of a machine from a list in testdata, or an empty tree if
// name is "". A line "path = content" is a file, and "path -> target" is a symbolic link. The trees
// are stored as lists because sysfs names often contain colons, which a Go module does not allow in
// file names.
func loadBoard(t *testing.T, name string) Root {
	t.Helper()
	root := Root(t.TempDir())
	if name == "" {
		return root
	}
	for line := range strings.Lines(string(must.ReadFile(t, filepath.Join("testdata", name+".txt")))) {
		path, content, file := strings.Cut(strings.TrimSuffix(line, "\n"), " = ")
		if strings.HasPrefix(line, "#") {
			continue
		}
		if link, target, _ := strings.Cut(path, " -> "); file {
			writeRootFile(t, root, path, content+"\n")
		} else {
			dirErr := os.MkdirAll(filepath.Dir(root.path(link)), 0o755)
			linkErr := os.Symlink(target, root.path(link))
			must.NoError(t, errors.Join(dirErr, linkErr))
		}
	}
	return root
}

// writeRootFile writes a file below the root, and creates its parent directories.
func writeRootFile(t *testing.T, r Root, path, content string) {
	t.Helper()
	must.NoError(t, os.MkdirAll(filepath.Dir(r.path(path)), 0o755))
	must.WriteFile(t, r.path(path), content)
}

func TestBoards(t *testing.T) {
	for name, want := range map[string]struct {
		board  Board
		heat   string
		power  Power
		disk   Disk
		dog    string
		rtc    bool
		button string
	}{
		"pi4": {
			board: Board{Model: "Raspberry Pi 4 Model B Rev 1.4", Serial: "10000000c3a4b2d1"}, heat: "cpu-thermal hot",
			power: Power{Measured: true, Low: true, WasLow: true}, dog: "Broadcom BCM2835 Watchdog timer",
			disk: Disk{Name: "mmcblk0", Model: "SC32G", Kind: "sd-card", Bytes: 62333952 * 512, Written: 523272 * 512},
		},
		"cm5": {
			board:  Board{Model: "Raspberry Pi Compute Module 5 Rev 1.0"},
			heat:   "cpu-thermal",
			rtc:    true,
			button: "event0",
			power:  Power{Measured: true},
			dog:    "Broadcom BCM2835 Watchdog timer",
			disk: Disk{
				Name:        "mmcblk0",
				Model:       "BJTD4R",
				Kind:        "emmc",
				Bytes:       61071360 * 512,
				Written:     16 * 512,
				WearPercent: 100,
				SpareLow:    true,
			},
		},
		"pc": {
			board:  Board{Model: "Dell Inc. Wyse 3040 Thin Client"},
			heat:   "x86_pkg_temp",
			rtc:    true,
			button: "event2",
			dog:    "iTCO_wdt",
			power:  Power{Throttled: true},
			disk: Disk{
				Name:    "nvme0n1",
				Model:   "WDC PC SN520 SDAPNUW-256G",
				Kind:    "nvme",
				Bytes:   500118192 * 512,
				Written: 1000 * 512,
			},
		},
		"vm": {
			board: Board{Model: "QEMU Standard PC (Q35 + ICH9, 2009)", Virtual: true}, rtc: true, dog: "i6300ESB timer",
			disk: Disk{Name: "vda", Kind: "virtual", Bytes: 2097152 * 512, Written: 1000 * 512},
		},
		"": {},
	} {
		t.Run(name, func(t *testing.T) {
			r := loadBoard(t, name)
			if got := r.Board(); got != want.board {
				t.Errorf("board %+v", got)
			}
			var heat []string
			for _, h := range r.Temperatures() {
				heat = append(heat, h.Sensor+map[bool]string{true: " hot"}[h.Hot])
			}
			if got := strings.Join(heat, ","); got != want.heat {
				t.Errorf("heat %q", got)
			}
			if got := r.Power(); got != want.power {
				t.Errorf("power %+v", got)
			}
			if disk := cmp.Or(r.Disk(179, 2), &Disk{}); *disk != want.disk {
				t.Errorf("disk %+v", *disk)
			}
			armed := ""
			if all := r.Watchdogs(); len(all) > 0 {
				armed = all[0].Identity
			}
			if armed != want.dog {
				t.Errorf("watchdog %q", armed)
			}
			if got := r.RTC() != ""; got != want.rtc {
				t.Errorf("battery clock: %t", got)
			}
			if got := strings.Join(r.Buttons(), " "); got != want.button {
				t.Errorf("button %q", got)
			}
		})
	}
}

// TestThrottled checks the older attribute get_throttled, which is the only source on a kernel
// without the hwmon driver.
func TestThrottled(t *testing.T) {
	for bits, want := range map[string]Power{
		"0":     {Measured: true},
		"50000": {Measured: true, WasLow: true},
		"50005": {Measured: true, Low: true, WasLow: true, Throttled: true},
		"8":     {Measured: true, Throttled: true},
		"what?": {},
	} {
		r := Root(t.TempDir())
		writeRootFile(t, r, "sys/devices/platform/soc/soc:firmware/get_throttled", bits+"\n")
		if got := r.Power(); got != want {
			t.Errorf("%s: %+v", bits, got)
		}
	}
}
