package redfish

import "github.com/quorate/quorate/fencing/simulated"

// Via lets a device reach a BMC that has no socket.
func (d *Device) Via(bmc *simulated.BMC) *Device {
	d.wire.base.DialContext = bmc.Dial
	return d
}

func (d *OutletDevice) Via(bmc *simulated.BMC) *OutletDevice {
	d.link.Via(bmc)
	return d
}
