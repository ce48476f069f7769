//go:build linux

package pid1

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// listConsoles returns the terminals that show the kernel log, both screens and serial lines. See
// /proc/consoles in the kernel's Documentation/filesystems/proc.rst.
func listConsoles() []string {
	raw, _ := os.ReadFile("/proc/consoles") // An unreadable file gives no consoles.
	return parseConsoles(string(raw))
}

// parseConsoles returns the device paths of the terminals in the contents of /proc/consoles.
func parseConsoles(list string) []string {
	var out []string
	for line := range strings.Lines(list) {
		if f := strings.Fields(line); len(f) > 0 && strings.HasPrefix(f[0], "tty") {
			out = append(out, filepath.Join("/dev", f[0]))
		}
	}
	return out
}

// writeToTerminals writes text directly to the terminals. It bypasses the kernel log, because the
// text is only for people in front of the machine. A terminal that accepts no output blocks for at
// most terminalWriteTimeout.
func writeToTerminals(terminals []string, text string) error {
	var errs []error
	for _, name := range terminals {
		f, err := os.OpenFile(name, os.O_WRONLY|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
		if err == nil {
			// A file that does not support deadlines does not block either.
			_ = f.SetWriteDeadline(time.Now().Add(terminalWriteTimeout))
			_, err = f.WriteString(text)
			err = errors.Join(err, f.Close())
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// terminalWriteTimeout is enough for 5 KB at 9600 baud.
const terminalWriteTimeout = 6 * time.Second
