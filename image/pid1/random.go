//go:build linux

package pid1

import (
	"time"

	"golang.org/x/sys/unix"
)

// gatherRandomness waits until the kernel has randomness. On a machine without a source
// of it the kernel takes the jitter of its clock, but only while somebody waits, random(7).
// The client of DHCP asks again and again instead, and would do so for minutes.
func gatherRandomness() {
	began := time.Now()
	for {
		if _, err := unix.Getrandom(make([]byte, 1), 0); err != unix.EINTR {
			break
		}
	}
	if took := time.Since(began); took > 5*time.Second {
		say("the kernel needed %s to gather entropy. If this is a virtual machine, add a virtio-rng device", took.Round(100*time.Millisecond))
	}
}
