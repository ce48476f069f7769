package hw

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Watchdog describes a timer that reboots the machine unless it is fed (reset) regularly; see
// Documentation/watchdog/watchdog-api.rst.
type Watchdog struct {
	Name         string `json:"name"`
	Identity     string `json:"identity,omitempty"`
	Soft         bool   `json:"soft,omitempty" doc:"true for a software watchdog, which does not work if the kernel hangs"`
	Active       bool   `json:"active" doc:"true if the watchdog is armed"`
	Timeout      int    `json:"timeout,omitempty" doc:"timeout in seconds, as reported by the device"`
	CausedReboot bool   `json:"reset,omitempty" doc:"true if the watchdog reports that it caused the last reboot. Not all watchdogs report this"`
}

// ErrNoWatchdog means that no watchdog could be armed, so nothing reboots this machine if it hangs.
var ErrNoWatchdog = errors.New("this machine has no watchdog")

// ErrWatchdogInUse means that another program has armed the watchdog, and feeds it.
var ErrWatchdogInUse = errors.New("the watchdog is in use by another program")

// softdogIdentity is the identity of the kernel's software watchdog.
const softdogIdentity = "Software Watchdog"

// bootStatusCardReset is WDIOF_CARDRESET, which means that the watchdog caused the last reboot.
const bootStatusCardReset = 0x20

// Watchdogs returns the watchdogs of the machine, with hardware watchdogs first. Their device
// numbers are meaningless, because they depend on the order in which the drivers were loaded.
func (r Root) Watchdogs() []Watchdog {
	const class = "sys/class/watchdog"
	var out []Watchdog
	for _, dir := range r.listPaths(class + "/watchdog*") {
		w := Watchdog{
			Name:     filepath.Base(dir),
			Identity: r.readText(dir, "identity"),
			Active:   r.readText(dir, "state") == "active",
		}
		w.Soft = strings.HasPrefix(w.Identity, softdogIdentity)
		if n, ok := r.readInt(dir, "timeout"); ok {
			w.Timeout = int(n)
		}
		if n, ok := r.readInt(dir, "bootstatus"); ok {
			w.CausedReboot = n&bootStatusCardReset != 0
		}
		out = append(out, w)
	}
	slices.SortStableFunc(out, func(a, b Watchdog) int { return boolToInt(a.Soft) - boolToInt(b.Soft) })
	return out
}

// boolToInt returns 1 for true and 0 for false, for use as a sort key.
func boolToInt(value bool) int {
	if value {
		return 1
	}
	return 0
}

// ArmedWatchdog is a watchdog that this program has armed. It reboots the machine if Feed is not
// called for Timeout seconds.
type ArmedWatchdog struct {
	Watchdog
	dev watchdogDevice
}

// watchdogDevice is an open watchdog device. Only Linux has an implementation.
type watchdogDevice interface {
	feed() error
	disarm() error
}

// ArmWatchdog arms the first usable watchdog, preferring hardware to software, and sets its
// timeout. The device may not support the timeout want, so the field Timeout holds the value that
// was read back.
//
// The error wraps [ErrNoWatchdog] if no watchdog can be armed. It wraps [ErrWatchdogInUse] if
// another program feeds the preferred watchdog, because arming a weaker one as well would add no
// protection.
func (r Root) ArmWatchdog(want time.Duration) (*ArmedWatchdog, error) {
	var errs []error
	for _, w := range r.Watchdogs() {
		armed, err := r.openWatchdog(w, want)
		if err == nil {
			return armed, nil
		}
		if errors.Is(err, ErrWatchdogInUse) {
			return nil, err
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(append([]error{ErrNoWatchdog}, errs...)...)
}

// ArmNamedWatchdog is like [Root.ArmWatchdog], but arms only the watchdog with the given name in
// /dev, such as watchdog0. Self-fencing uses it to arm exactly the watchdog that is set in
// agent.yaml.
func (r Root) ArmNamedWatchdog(name string, want time.Duration) (*ArmedWatchdog, error) {
	armed, err := r.openWatchdog(
		Watchdog{Name: name, Identity: cmp.Or(r.readText("sys/class/watchdog", name, "identity"), name)}, want,
	)
	if err == nil {
		armed.Soft = strings.HasPrefix(armed.Identity, softdogIdentity)
	}
	return armed, err
}

// Feed restarts the countdown of the watchdog.
func (d *ArmedWatchdog) Feed() error { return d.dev.feed() }

// Close disarms the watchdog. A driver that is configured never to stop (nowayout) reboots the
// machine anyway.
func (d *ArmedWatchdog) Close() error { return d.dev.disarm() }
