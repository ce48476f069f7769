//go:build linux

package pid1

import (
	"time"

	"golang.org/x/sys/unix"
)

// gatherRandomness blocks until the kernel's random number generator is initialized. On a machine
// without an entropy source, the kernel uses clock jitter, but only while a process is blocked
// waiting (random(7)). The DHCP client polls instead of blocking, and would do so for minutes.
func gatherRandomness() {
	began := time.Now()
	for {
		if _, err := unix.Getrandom(make([]byte, 1), 0); err != unix.EINTR {
			break
		}
	}
	if took := time.Since(began); took > 5*time.Second {
		logf("the kernel needed %s to gather entropy. If this is a virtual machine, add a virtio-rng device",
			took.Round(100*time.Millisecond))
	}
}
