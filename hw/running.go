package hw

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/internal/atomicfile"
)

// ShutdownKind says how the program, and the machine under it, came to their last end.
type ShutdownKind string

// The endings.
const (
	ShutdownOrderly  ShutdownKind = "orderly"
	ShutdownKilled   ShutdownKind = "killed"   // the program ended without a word; the machine went on
	ShutdownWatchdog ShutdownKind = "watchdog" // a watchdog says that it has restarted the machine
	ShutdownAbrupt   ShutdownKind = "abrupt"   // the machine stopped without notice: power, a crash, or a watchdog that does not tell
)

// MarkRunning notes in a directory that the program runs, until end is called. It
// returns how the last run ended: some watchdogs do not say that they have fired,
// and a power cut cannot. It writes once at the start and once at the end.
func (r Root) MarkRunning(dir string) (last ShutdownKind, end func() error, err error) {
	path := filepath.Join(dir, "running")
	boot := r.text("proc/sys/kernel/random/boot_id")
	before, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		last = ShutdownOrderly
	case err != nil:
		return "", func() error { return nil }, err
	case strings.TrimSpace(string(before)) == boot:
		last = ShutdownKilled
	default:
		last = ShutdownAbrupt
	}
	for _, w := range r.Watchdogs() {
		if w.CausedReboot && last == ShutdownAbrupt {
			last = ShutdownWatchdog
		}
	}
	if last == ShutdownKilled { // the note is there
		return last, func() error { return os.Remove(path) }, nil
	}
	if err := atomicfile.Write(path, []byte(boot+"\n"), 0o600); err != nil {
		return last, func() error { return nil }, err
	}
	return last, func() error { return os.Remove(path) }, nil
}

// RestartsFile is where the first process of an appliance says how often in a row it was
// started again because the witness was not well, below the [Root].
const RestartsFile = "run/quorate-restarts"

// Restarts returns that number; 0 on any other machine.
func (r Root) Restarts() int {
	n, _ := r.number(RestartsFile)
	return int(n)
}
