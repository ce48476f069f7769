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

// hypervisorClockNames are the names that the drivers ptp_kvm, hv_utils and ptp_vmw give to the
// hypervisor's PTP clock. Network interfaces have PTP clocks too, but those are not set.
var hypervisorClockNames = []string{"KVM virtual PTP", "hyperv", "ptp_vmw"}

// findHypervisorClock returns the device path of the hypervisor's clock, or "" if there is none.
// class is the sysfs directory of the PTP clocks.
func findHypervisorClock(class string) string {
	files, _ := filepath.Glob(class + "/*/clock_name") // The pattern is valid.
	for _, file := range files {
		name, err := os.ReadFile(file)
		if err == nil && slices.Contains(hypervisorClockNames, strings.TrimSpace(string(name))) {
			return "/dev/" + filepath.Base(filepath.Dir(file))
		}
	}
	return ""
}

// hypervisorClockOffset returns the offset to add to the system clock so that it matches the
// hypervisor's clock. It returns an error if that clock is before floor, the earliest possible
// time. Clock synchronization falls back on this offset if the default time servers have never
// responded.
func hypervisorClockOffset(floor time.Time) (time.Duration, error) {
	f, err := os.Open(findHypervisorClock("/sys/class/ptp"))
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
		return 0, errors.New("the clock of the hypervisor is wrong. It shows a time in the past. Correct the " +
			"hypervisor's clock")
	}
	return time.Until(host), nil
}
