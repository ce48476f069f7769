package hw

import "strings"

// Board identifies the model of the machine.
type Board struct {
	Model   string `json:"model,omitempty" doc:"model name reported by the firmware"`
	Serial  string `json:"serial,omitempty" doc:"serial number, if the witness has permission to read it"`
	Virtual bool   `json:"virtual,omitempty" doc:"true if this is a virtual machine"`
}

// Board reads the identity of the machine from the device tree of an ARM board or the DMI table of
// a PC. Fields that cannot be read are empty.
func (r Root) Board() Board {
	const tree, dmi = "sys/firmware/devicetree/base", "sys/class/dmi/id"
	b := Board{Model: r.readText(tree, "model"), Serial: r.readText(tree, "serial-number")}
	if b.Model == "" {
		vendor, product := r.readText(dmi, "sys_vendor"), r.readText(dmi, "product_name")
		b.Model = product
		if vendor != "" && !strings.HasPrefix(product, vendor) {
			b.Model = strings.TrimSpace(vendor + " " + product)
		}
		b.Serial = r.readText(dmi, "product_serial") // Only root can read this file.
	}
	// A virtual PC has the CPU flag "hypervisor". QEMU's ARM board is recognized by its model name.
	b.Virtual = b.Model == "linux,dummy-virt" || strings.Contains(r.readText("proc/cpuinfo"), " hypervisor")
	return b
}
