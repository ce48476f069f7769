//go:build integration

package image

import "testing"

// TestBond checks that the appliance can bond two network interfaces. When the kernel's bonding
// driver is loaded, it creates an empty bond, which used to get in the way.
func TestBond(t *testing.T) {
	requireFullRun(t, true, "one more start of a virtual machine: -args -full")
	disk, _ := flashDisk(t, newAppliance(t, "v9.1.0"), settingsFile("name: w1\nbond: [eth0, eth1]\n"))
	m := startVM(t, disk, guestIP, "-no-reboot", "-netdev", "hubport,id=spare,hubid=0", "-device",
		"virtio-net-pci,netdev=spare,romfile=,mac=52:54:00:12:34:57")
	m.waitForConsole("has the address " + guestIP)
}
