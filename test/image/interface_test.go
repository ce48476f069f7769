//go:build integration

package image

import (
	"fmt"
	"strings"
	"testing"
)

// TestFirstInterfaceIsUsed connects two interfaces to different networks, which both have a DHCP
// server. The witness must take its address from the first network. The state that the kernel
// reports for new interfaces depends on timing, so the machine boots several times.
func TestFirstInterfaceIsUsed(t *testing.T) {
	requireFullRun(t, true, "`make image-test` runs this test, because it boots a machine several times")
	const boots = 3
	disk, _ := flashWitness(t, newAppliance(t, "v9.1.0"))
	for boot := range boots {
		t.Run(fmt.Sprint("boot ", boot+1), func(t *testing.T) {
			m := startVM(t, disk, guestIP, "-no-reboot", "-snapshot",
				"-netdev", "user,id=other,restrict=on,net=10.0.9.0/24",
				"-device", "virtio-net-pci,netdev=other,romfile=,mac=52:54:00:12:34:57")
			m.waitForConsole("has the address ")
			if console := strings.Join(m.consoleLines(), "\n"); !strings.Contains(console, "has the address "+guestIP) {
				t.Errorf("the machine did not get the address %s from the network of its first interface", guestIP)
			}
		})
	}
}
