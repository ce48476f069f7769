package hw

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Watchdog is a timer beside the processor that restarts the machine unless it is
// fed, Documentation/watchdog/watchdog-api.rst.
type Watchdog struct {
	Name         string `json:"name"`
	Identity     string `json:"identity,omitempty"`
	Soft         bool   `json:"soft,omitempty" doc:"true for a software watchdog, which does not work if the kernel hangs"`
	Active       bool   `json:"active" doc:"true if the watchdog is armed"`
	Timeout      int    `json:"timeout,omitempty" doc:"timeout in seconds, as reported by the device"`
	CausedReboot bool   `json:"reset,omitempty" doc:"true if the watchdog reports that it caused the last reboot. Not all watchdogs report this"`
}

// ErrNoWatchdog means that nothing restarts this machine if it hangs.
var ErrNoWatchdog = errors.New("this machine has no watchdog")

// ErrWatchdogInUse means that another program has armed the watchdog, and feeds it.
var ErrWatchdogInUse = errors.New("the watchdog is in use by another program")

// softdog is how the kernel's own timer calls itself.
const softdog = "Software Watchdog"

// cardReset is WDIOF_CARDRESET: the last start was the watchdog's doing.
const cardReset = 0x20

// Watchdogs returns the watchdogs of the machine, those of hardware first. Their
// numbers say nothing: they depend on the order in which drivers were loaded.
func (r Root) Watchdogs() []Watchdog {
	const class = "sys/class/watchdog"
	var out []Watchdog
	for _, dir := range r.list(class + "/watchdog*") {
		w := Watchdog{Name: filepath.Base(dir), Identity: r.text(dir, "identity"), Active: r.text(dir, "state") == "active"}
		w.Soft = strings.HasPrefix(w.Identity, softdog)
		if n, ok := r.number(dir, "timeout"); ok {
			w.Timeout = int(n)
		}
		if n, ok := r.number(dir, "bootstatus"); ok {
			w.CausedReboot = n&cardReset != 0
		}
		out = append(out, w)
	}
	slices.SortStableFunc(out, func(a, b Watchdog) int { return rank(a.Soft) - rank(b.Soft) })
	return out
}

func rank(last bool) int {
	if last {
		return 1
	}
	return 0
}

// ArmedWatchdog is a watchdog that this program has armed. From then on the machine is
// restarted whenever Feed is not called for the length of Timeout.
type ArmedWatchdog struct {
	Watchdog
	dev device
}

// device is the part that only Linux has.
type device interface {
	feed() error
	disarm() error
}

// ArmWatchdog opens the best watchdog of the machine and sets its timeout. The device may
// know other lengths than the one that is wanted: Timeout is what it has read back.
// The error is ErrNoWatchdog if there is none. If another program feeds the best one
// it is ErrWatchdogInUse: a lesser one beside it would add nothing.
func (r Root) ArmWatchdog(want time.Duration) (*ArmedWatchdog, error) {
	var faults []error
	for _, w := range r.Watchdogs() {
		dog, err := r.arm(w, want)
		if err == nil {
			return dog, nil
		}
		if errors.Is(err, ErrWatchdogInUse) {
			return nil, err
		}
		faults = append(faults, err)
	}
	return nil, errors.Join(append([]error{ErrNoWatchdog}, faults...)...)
}

// ArmNamedWatchdog is Arm for one watchdog, by its name in /dev, such as watchdog0.
func (r Root) ArmNamedWatchdog(name string, want time.Duration) (*ArmedWatchdog, error) {
	dog, err := r.arm(Watchdog{Name: name, Identity: cmp.Or(r.text("sys/class/watchdog", name, "identity"), name)}, want)
	if err == nil {
		dog.Soft = strings.HasPrefix(dog.Identity, softdog)
	}
	return dog, err
}

// Feed gives the machine another Timeout.
func (d *ArmedWatchdog) Feed() error { return d.dev.feed() }

// Close disarms the watchdog. A driver that was told never to stop (nowayout)
// restarts the machine nevertheless.
func (d *ArmedWatchdog) Close() error { return d.dev.disarm() }
