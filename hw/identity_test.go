//go:build !kernel

package hw

import (
	"reflect"
	"testing"
)

func TestIdentityIgnoresAddressesThatCanChange(t *testing.T) {
	root := Root(t.TempDir())
	addInterface := func(name, address, assignType string, hasDevice bool) {
		writeRootFile(t, root, "sys/class/net/"+name+"/address", address)
		writeRootFile(t, root, "sys/class/net/"+name+"/addr_assign_type", assignType)
		if hasDevice {
			writeRootFile(t, root, "sys/class/net/"+name+"/device/vendor", "0x1af4")
		}
	}
	writeRootFile(t, root, "etc/machine-id", "0123\n")
	writeRootFile(t, root, "sys/class/dmi/id/product_uuid", "4567\n")
	writeRootFile(t, root, "sys/firmware/devicetree/base/serial-number", "89ab\x00")
	addInterface("eth0", "52:54:00:00:00:01", "0", true)
	before := root.Identity()
	if len(before) != 4 {
		t.Fatalf("the identity is %v", before)
	}
	addInterface("veth0", "52:54:00:00:00:02", "0", false)
	addInterface("usb0", "52:54:00:00:00:03", "1", true)
	if after := root.Identity(); !reflect.DeepEqual(before, after) {
		t.Errorf("the identity has changed from %v to %v", before, after)
	}
	addInterface("eth0", "52:54:00:00:00:04", "0", true)
	if reflect.DeepEqual(before, root.Identity()) {
		t.Error("a new permanent address does not change the identity")
	}
}
