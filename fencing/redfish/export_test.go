package redfish

import "github.com/quorate/quorate/fencing/simulated"

// Via makes the device connect to an in-memory BMC, which has no socket.
func (d *Device) Via(bmc *simulated.BMC) *Device {
	d.transport.base.DialContext = bmc.Dial
	return d
}

func (d *OutletDevice) Via(bmc *simulated.BMC) *OutletDevice {
	d.conn.Via(bmc)
	return d
}
