//go:build linux

package pid1

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// hostClocks are the names that ptp_kvm, hv_utils and ptp_vmw give to the clock of the
// hypervisor. Network cards have such clocks, too, which nobody has set.
var hostClocks = []string{"KVM virtual PTP", "hyperv", "ptp_vmw"}

// hostClock returns the device of the hypervisor's clock, or "".
func hostClock(class string) string {
	files, _ := filepath.Glob(class + "/*/clock_name") // the pattern is right
	for _, file := range files {
		if name, err := os.ReadFile(file); err == nil && slices.Contains(hostClocks, strings.TrimSpace(string(name))) {
			return "/dev/" + filepath.Base(filepath.Dir(file))
		}
	}
	return ""
}

// hostOffset asks the hypervisor how wrong the clock is.
func hostOffset(floor time.Time) (time.Duration, error) {
	f, err := os.Open(hostClock("/sys/class/ptp"))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var now unix.Timespec
	if err := unix.ClockGettime(unix.FdToClockID(int(f.Fd())), &now); err != nil {
		return 0, err
	}
	host := time.Unix(now.Unix())
	if host.Before(floor) {
		return 0, errors.New("the clock of the hypervisor is wrong. It is behind the last known time of this machine")
	}
	return time.Until(host), nil
}
