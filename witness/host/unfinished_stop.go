package host

// SignalUnfinishedStop is the kind of Observation with which a witness reports a new value of
// DeviceTrust.UnfinishedStop, in Observation.Detail.
const SignalUnfinishedStop = "unfinished-stop"

// ObserveUnfinishedStop records where a power-off by a device was not seen to finish. item.Host must
// be a configured host.
//
// libvirt gives up on a VM whose storage is blocked, and then reports it as shut off. The record is
// replicated because the retry may run on any witness, and would otherwise confirm that VM.
func (tx Tx) ObserveUnfinishedStop(item Observation) {
	spec := tx.State.hostSpec[item.Host]
	if spec.usesDevice(item.Device) {
		tx.setUnfinishedStop(item.Host, item.Device, item.Detail)
	} else if vm := spec.VMDevice(tx.State.Config); vm != nil && item.Detail != "" {
		// The device may have been renamed during the power-off.
		tx.setUnfinishedStop(item.Host, vm.Name, item.Detail)
	}
}

// copyUnfinishedStops passes each unfinished power-off to the host's devices that control the same
// VM under another name. before is the previous configuration.
func (tx Tx) copyUnfinishedStops(before Config, old *HostState) {
	for _, stop := range old.unfinishedStops() {
		for _, step := range tx.State.hostSpec[old.Name].Fence {
			isSameVM := switchesSameTarget(before.Device(stop.Device), tx.State.Config.Device(step.Device))
			if isSameVM && tx.State.DeviceTrust(old.Name, step.Device).UnfinishedStop == "" {
				tx.setUnfinishedStop(old.Name, step.Device, stop.UnfinishedStop)
			}
		}
	}
}

// ForgetUnfinishedStops drops the unfinished power-offs of a host that an operator or another
// fencing level has confirmed off.
func (tx Tx) ForgetUnfinishedStops(host string) {
	for _, trust := range tx.State.Host(host).Trust {
		tx.setUnfinishedStop(host, trust.Device, "")
	}
}

// unfinishedStops returns trust records that contain nothing but the host's unfinished power-offs.
func (h *HostState) unfinishedStops() (records []DeviceTrust) {
	for _, trust := range h.Trust {
		if trust.UnfinishedStop != "" {
			records = append(records, DeviceTrust{Device: trust.Device, UnfinishedStop: trust.UnfinishedStop})
		}
	}
	return records
}

func (tx Tx) setUnfinishedStop(host, device, places string) {
	h := *tx.State.Host(host)
	if trust := h.deviceTrust(device); trust.UnfinishedStop != places {
		trust.UnfinishedStop = places
		h.setDeviceTrust(trust)
		tx.SetHost(&h)
	}
}
