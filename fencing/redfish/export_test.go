package redfish

import "github.com/quorate/quorate/fencing/simulated"

// Via lets a device reach a BMC that has no socket.
func (d *Device) Via(bmc *simulated.BMC) *Device {
	d.wire.base.DialContext = bmc.Dial
	return d
}

func (d *Outlets) Via(bmc *simulated.BMC) *Outlets {
	d.link.Via(bmc)
	return d
}
