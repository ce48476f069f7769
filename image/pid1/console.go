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

// consoles returns the terminals on which the kernel's log is, screen and serial lines:
// Documentation/filesystems/proc.rst, /proc/consoles.
func consoles() []string {
	raw, _ := os.ReadFile("/proc/consoles") // then there are none
	return terminals(string(raw))
}

func terminals(list string) []string {
	var out []string
	for line := range strings.Lines(list) {
		if f := strings.Fields(line); len(f) > 0 && strings.HasPrefix(f[0], "tty") {
			out = append(out, filepath.Join("/dev", f[0]))
		}
	}
	return out
}

// showOn writes a text to terminals, past the kernel's log: what stands there is for
// those in front of the machine only. A line that nobody reads does not hold it up.
func showOn(terminals []string, text string) error {
	var faults []error
	for _, name := range terminals {
		f, err := os.OpenFile(name, os.O_WRONLY|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
		if err == nil {
			_ = f.SetWriteDeadline(time.Now().Add(showTime)) // what has none does not wait
			_, err = f.WriteString(text)
			err = errors.Join(err, f.Close())
		}
		faults = append(faults, err)
	}
	return errors.Join(faults...)
}

// showTime is enough for 5 KB at 9600 baud.
const showTime = 6 * time.Second
