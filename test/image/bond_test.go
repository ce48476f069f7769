//go:build integration

package image

import "testing"

// TestBond joins two cards. The kernel's driver makes a bond of its own when it is
// loaded, which has no cards and stood in the way.
func TestBond(t *testing.T) {
	needFull(t, true, "one more start of a virtual machine: -args -full")
	disk, _ := flash(t, appliance(t, "v9.1.0"), settingsFile("name: w1\nbond: [eth0, eth1]\n"))
	m := start(t, disk, slirp, "-no-reboot", "-netdev", "hubport,id=spare,hubid=0", "-device", "virtio-net-pci,netdev=spare,romfile=,mac=52:54:00:12:34:57")
	m.says("has the address " + slirp)
}
