package host_test

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/host"
)

// A restored copy must not inherit the fencing test of its original, and may be another host's VM.
func TestProxmoxVMIsIdentifiedByVMIDAndUUID(t *testing.T) {
	targets := func(url, vmid, uuid string) []string {
		device := host.Device{Driver: "proxmox", Settings: map[string]string{"url": url, "vmid": vmid, "uuid": uuid}}
		return device.PowerTargets()
	}
	original := targets("https://pve1", "101", "5c1f")
	must.Equal(t, slices.Equal(targets("https://pve2", "0101", "5C1F"), original), true, "the same VM")
	must.Equal(t, slices.Equal(targets("https://pve1", "201", "5c1f"), original), false, "a restored copy")
	must.Equal(t, slices.Equal(targets("https://pve1", "101", "b83d"), original), false, "a reused VMID")
}
