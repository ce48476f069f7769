package fence

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// storageCheckTime is the additional time for the check of a host with a storage fence device, which
// queries every Ceph daemon. The device has its own limit, which is 30 s by default.
const storageCheckTime = 90 * time.Second

// withAllowedDevices returns a copy of the host with only the devices that an action may use.
//
// Invariant: a power-on never reaches a storage fence device, where it would let a former primary
// write again. Unblocking a host never switches its power.
func withAllowedDevices(cfg *witness.Config, spec *host.Host, action *cluster.Action) *host.Host {
	out := *spec
	out.Fence = slices.DeleteFunc(slices.Clone(spec.Fence), func(step host.FenceStep) bool {
		isStorage := cfg.Device(step.Device).FencesStorage()
		if action.Kind == cluster.ActionUnblock {
			return !isStorage
		}
		return isStorage && !action.AllowStorage
	})
	return &out
}

// describeSkippedStorage returns the sentences that explain why a fencing action has not used the
// storage fence device of its host, with a leading space. It returns "" if no device was skipped.
func describeSkippedStorage(cfg *witness.Config, action *cluster.Action) string {
	switch {
	case action.AllowStorage || cfg.Host(action.Host).StorageDevice(cfg) == nil:
		return ""
	case action.Request != 0:
		return " The host also has a Ceph fence device, which this attempt did not use. To block the host's access " +
			"to Ceph, repeat the command with `--allow-storage`. That works only after every primary on the host " +
			"has lost its lease."
	}
	return " Quorate will block the host's access to Ceph once every primary on the host has lost its lease."
}

// unblockStorage removes a host from the blocklist. opened must have only the storage fence device.
func (f *Fencer) unblockStorage(ctx context.Context, opened fencing.Host) fencing.Result {
	res := fencing.On(ctx, opened, f.Timing)
	switch {
	case res.Outcome == fencing.Confirmed:
		res.Reason = opened.Name + " is not on the Ceph blocklist anymore."
	case len(res.Evidence.Devices) > 0:
		res.Reason = opened.Name + " may still be on the Ceph blocklist. Device error: " + res.Evidence.Devices[0].Error
	}
	return res
}

// addStorageReading keeps the reading of a storage fence device from counting as a power state, and
// adds an observation if the reading contradicts s, which is the state from before the check.
func (c *HostCheck) addStorageReading(s *witness.State, states []fencing.DeviceState) {
	recorded := s.Host(c.Host)
	for i := range c.Devices {
		d := &c.Devices[i]
		if !s.Config.Device(d.Device).FencesStorage() {
			continue
		}
		d.isOtherMachine = true
		if !c.hasOff() && (c.State == fencing.PowerOff || len(c.Devices) == 1) {
			c.State = fencing.PowerUnknown
		}
		isIncomplete := states[i].Reading.LacksEntry && recorded.Blocklist == host.BlocklistConfirmed
		isAdded := (d.State == fencing.PowerOff || d.State == fencing.PowerTransition) && !recorded.IsBlocklisted()
		isRemoved := d.State == fencing.PowerOn && recorded.IsBlocklisted() && !recorded.HasLostStorageFence()
		if isAdded || isRemoved || isIncomplete {
			c.blocklistChanges = []host.Observation{{
				Host: c.Host, Kind: host.SignalStorage, Device: d.Device, Down: isAdded,
				AfterFencedIndex: recorded.BlocklistIndex,
			}}
		}
		if d.State != fencing.PowerOn {
			// For a blocklisted host, the driver does not separate timeouts from permanent errors.
			d.Definitive = states[i].Permanent
			continue
		}
		hasSeenClients := d.Ready && len(states[i].Readiness.Unverified) == 0
		if hasSeenClients && !s.DeviceTrust(c.Host, d.Device).ReportedOn {
			c.blocklistChanges = append(c.blocklistChanges,
				host.Observation{Host: c.Host, Kind: host.SignalPower, Device: d.Device})
		}
	}
}

// DescribeBlocklist returns the state of a storage fence device in words that imply no power state.
func (d *DeviceCheck) DescribeBlocklist() string {
	switch d.State {
	case fencing.PowerOn:
		return "not blocklisted"
	case fencing.PowerOff:
		return "blocklisted"
	case fencing.PowerTransition:
		return "partly blocklisted"
	default:
		return string(fencing.PowerUnknown)
	}
}
