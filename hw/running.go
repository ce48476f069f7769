package hw

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/internal/atomicfile"
)

// ShutdownKind describes how the previous run of the program ended.
type ShutdownKind string

// These are the kinds of shutdown.
const (
	ShutdownOrderly ShutdownKind = "orderly"
	// The program exited without cleaning up, and the machine kept running.
	ShutdownKilled   ShutdownKind = "killed"
	ShutdownWatchdog ShutdownKind = "watchdog" // A watchdog reports that it rebooted the machine.
	// The machine lost power, crashed, or was reset by a watchdog that does not report it.
	ShutdownAbrupt ShutdownKind = "abrupt"
)

// MarkRunning writes the current boot ID to a marker file in dir, and returns a function end that
// removes the file at an orderly shutdown. These are its only two writes. end is never nil.
//
// It also returns how the previous run ended, which it derives from the file that the run left
// behind. The file is necessary because a power loss leaves no other trace, and some watchdogs do
// not report that they have fired.
func (r Root) MarkRunning(dir string) (last ShutdownKind, end func() error, err error) {
	path := filepath.Join(dir, "running")
	bootID := r.readText("proc/sys/kernel/random/boot_id")
	recordedBootID, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		last = ShutdownOrderly
	case err != nil:
		return "", func() error { return nil }, err
	case strings.TrimSpace(string(recordedBootID)) == bootID:
		last = ShutdownKilled
	default:
		last = ShutdownAbrupt
	}
	for _, w := range r.Watchdogs() {
		if w.CausedReboot && last == ShutdownAbrupt {
			last = ShutdownWatchdog
		}
	}
	if last == ShutdownKilled { // The file already contains the current boot ID.
		return last, func() error { return os.Remove(path) }, nil
	}
	if err := atomicfile.Write(path, []byte(bootID+"\n"), 0o600); err != nil {
		return last, func() error { return nil }, err
	}
	return last, func() error { return os.Remove(path) }, nil
}

// RestartsFile is the file, relative to the [Root], in which the init process of an appliance
// stores the number of consecutive reboots that an unhealthy witness has caused.
const RestartsFile = "run/quorate-restarts"

// Restarts returns the number in [RestartsFile], or 0 on a machine that is not an appliance.
func (r Root) Restarts() int {
	n, _ := r.readInt(RestartsFile)
	return int(n)
}
