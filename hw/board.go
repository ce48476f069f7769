package hw

import "strings"

// Board says what machine this is.
type Board struct {
	Model   string `json:"model,omitempty" doc:"model name reported by the firmware"`
	Serial  string `json:"serial,omitempty" doc:"serial number, if the witness has permission to read it"`
	Virtual bool   `json:"virtual,omitempty" doc:"true if this is a virtual machine"`
}

// Board reads the device tree of an ARM board or the DMI table of a PC.
func (r Root) Board() Board {
	const tree, dmi = "sys/firmware/devicetree/base", "sys/class/dmi/id"
	b := Board{Model: r.text(tree, "model"), Serial: r.text(tree, "serial-number")}
	if b.Model == "" {
		vendor, product := r.text(dmi, "sys_vendor"), r.text(dmi, "product_name")
		b.Model = product
		if vendor != "" && !strings.HasPrefix(product, vendor) {
			b.Model = strings.TrimSpace(vendor + " " + product)
		}
		b.Serial = r.text(dmi, "product_serial") // for root only
	}
	// The processor of a PC tells in its flags; QEMU's ARM board in its name.
	b.Virtual = b.Model == "linux,dummy-virt" || strings.Contains(r.text("proc/cpuinfo"), " hypervisor")
	return b
}
