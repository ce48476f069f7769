package host

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// SignalPower is the kind of Observation with which a witness reports how the reading of a fence
// device compares with the host's own signs of life:
//
//   - Down means that the device reported Off while the host was alive.
//   - FollowsHost means that the host stopped responding when the device switched to Off.
//   - Neither flag means that the device reported On while the host was alive.
const SignalPower = "power"

// SignalPoweredOn is the kind of Observation with which a witness reports that a fence device reads
// On for a host that is recorded as off. Observation.AfterFencedIndex identifies that record.
const SignalPoweredOn = "powered-on"

// DeviceTrust records whether a fence device is known to control the host for which it is
// configured. A miswired or misconfigured device would confirm a power-off while the host keeps
// running. The record is dropped when the device is reconfigured to switch something else, or when
// the host no longer uses it. The record of a hypervisor's device is also dropped when the VM
// leaves that hypervisor.
type DeviceTrust struct {
	Device string `json:"device"`
	// ReportedOn is true if the device has reported On while the host was alive.
	ReportedOn bool `json:"alive,omitempty"`
	// FollowsHost is true if the host stopped responding when the device switched to Off, so the
	// device is certainly the right one. For a storage fence device, see [Tx.RecordStorageFence].
	FollowsHost bool `json:"follows,omitempty"`
	// WrongReason is set if the device reported Off while the host was alive, and describes that
	// observation. An Off reading of such a device confirms nothing.
	WrongReason string `json:"wrong,omitempty"`
	// UnfinishedStop names the places at which a power-off was not seen to finish. The device may
	// report Off for them although the host can still write. See [Tx.ObserveUnfinishedStop].
	UnfinishedStop string `json:"unfinished_stop,omitempty"`
	// Witness is the witness that reported the latest change of ReportedOn, FollowsHost or
	// WrongReason.
	Witness string     `json:"witness,omitempty"`
	Since   entry.Time `json:"since"`
	Index   uint64     `json:"index"` // Index is the index of the log entry that recorded that change.
}

// deviceTrust returns the trust record of a device. If there is none, only Device is set in the
// result.
func (h *HostState) deviceTrust(device string) DeviceTrust {
	for i := range h.Trust {
		if h.Trust[i].Device == device {
			return h.Trust[i]
		}
	}
	return DeviceTrust{Device: device}
}

// setDeviceTrust replaces the trust record of a device. h must be a copy of the stored state.
func (h *HostState) setDeviceTrust(trust DeviceTrust) {
	h.Trust = slices.DeleteFunc(slices.Clone(h.Trust), func(t DeviceTrust) bool { return t.Device == trust.Device })
	h.Trust = append(h.Trust, trust)
	slices.SortFunc(h.Trust, func(x, y DeviceTrust) int { return strings.Compare(x.Device, y.Device) })
}

// WrongDevices returns the trust records of the host's devices that reported Off while the host was
// alive, in the order of Host.Fence. An Off reading of these devices confirms nothing.
func (s *Inventory) WrongDevices(host string) []DeviceTrust {
	spec := s.hostSpec[host]
	h := s.Host(host)
	if spec == nil || len(h.Trust) == 0 {
		return nil
	}
	var out []DeviceTrust
	for _, f := range spec.Fence {
		if t := h.deviceTrust(f.Device); t.WrongReason != "" && !slices.Contains(out, t) {
			out = append(out, t)
		}
	}
	return out
}

// DeviceTrust returns the trust record of one fence device of a host. If there is none, only Device
// is set in the result.
func (s *Inventory) DeviceTrust(host, device string) DeviceTrust {
	return s.Host(host).deviceTrust(device)
}

// LevelHasWrongDevice reports whether a fencing level contains a device that reported Off while the
// host was alive.
func (s *Inventory) LevelHasWrongDevice(host string, level int) bool {
	spec := s.hostSpec[host]
	return spec != nil && slices.ContainsFunc(spec.Fence, func(f FenceStep) bool {
		return f.Level == level && s.Host(host).deviceTrust(f.Device).WrongReason != ""
	})
}

// ObservePower updates the trust record of a device from a SignalPower observation, and emits an
// event if the device turned out to be wrong, repaired or verified. If the device is wrong, the
// host no longer counts as off. item.Host must be a configured host.
func (tx Tx) ObservePower(witness string, item Observation) {
	spec := tx.State.hostSpec[item.Host]
	old := tx.State.Host(item.Host)
	// A check that began before a migration can report on the previous hypervisor of a VM.
	if !spec.usesDevice(item.Device) || tx.State.isOtherHypervisor(old, item.Device) {
		return
	}
	if tx.State.Config.Device(item.Device).FencesStorage() {
		tx.observeStorageClients(witness, item)
		return // Its readings say nothing about the power of the host.
	}
	previous := old.deviceTrust(item.Device)
	updated := previous
	switch {
	case item.FollowsHost:
		updated.ReportedOn = true
		updated.FollowsHost = true
		updated.WrongReason = ""
	case item.Down:
		updated.ReportedOn = false
		updated.FollowsHost = false
		updated.WrongReason = textutil.TruncateDetail(item.Detail)
	default:
		updated.ReportedOn = true
		updated.WrongReason = ""
	}
	stillWrong := previous.WrongReason != "" && updated.WrongReason != ""
	if updated == previous || stillWrong {
		return
	}
	updated.Witness = witness
	updated.Since = tx.State.Now
	updated.Index = tx.Entry.Index
	h := *old
	h.setDeviceTrust(updated)
	// The device that may have confirmed the power-off is wrong. Recording a sign of life makes
	// IsOff false.
	if updated.WrongReason != "" && h.IsOff() {
		h.SignOfLife = message.Text(updated.WrongReason)
		h.SignOfLifeIndex = tx.Entry.Index
	}
	tx.SetHost(&h)
	cluster, _, _ := tx.State.MemberOn(item.Host)
	ev := entry.Event{Cluster: cluster, Host: item.Host, Rule: "fence.device-test"}
	switch {
	case updated.WrongReason != "" && old.Fenced && !old.IsStorageFenced():
		// Any failover that waited for this power-off has already been allowed to proceed.
		ev.Kind = "fenced-host-alive"
		ev.Severity = entry.SeverityAlert
		ev.Message = message.New("fencing.fenced-host-alive",
			"host", item.Host, "device", item.Device, "detail", updated.WrongReason)
	case updated.WrongReason != "":
		ev.Kind = "wrong-device"
		ev.Severity = entry.SeverityAlert
		ev.Message = message.New("fencing.device-wrong",
			"device", item.Device, "host", item.Host, "detail", updated.WrongReason,
			"has_other", len(tx.State.ReadyWitnesses(item.Host)) > 0)
	case previous.WrongReason != "":
		ev.Kind = "fence-device-repaired"
		ev.Message = message.New("fencing.device-repaired", "device", item.Device, "host", item.Host)
	case updated.FollowsHost && !previous.FollowsHost:
		ev.Kind = "fence-device-tested"
		ev.Message = message.New("fencing.device-verified", "device", item.Device, "host", item.Host)
	default:
		return
	}
	tx.Emit(ev)
}

// ConfirmingLevels returns the fencing levels that may have confirmed a power-off, given the
// observations from that power-off. A level qualifies if at least one of its devices succeeded and
// none failed. Without any observations, all levels qualify.
func (s *Inventory) ConfirmingLevels(spec *Host, paths []Observation) []int {
	succeeded := map[string]bool{} // The key is the device name.
	for _, item := range paths {
		if item.Host == spec.Name && item.Kind == SignalFence {
			succeeded[item.Device] = !item.Down
		}
	}
	mayHaveConfirmed := func(level int) bool {
		anyReported := false
		for _, step := range spec.Fence {
			ok, reported := succeeded[step.Device]
			if step.Level != level || !reported {
				continue
			}
			if !ok {
				return false
			}
			anyReported = true
		}
		return anyReported || len(paths) == 0
	}
	return slices.DeleteFunc(spec.FenceLevels(), func(level int) bool { return !mayHaveConfirmed(level) })
}

// LevelFollowedHost reports whether the observations from a power-off show that the host stopped
// responding when a device of the level switched to Off. In that case the host depends on that
// level and has no other power source.
func (spec *Host) LevelFollowedHost(paths []Observation, level int) bool {
	return slices.ContainsFunc(paths, func(o Observation) bool {
		followedHost := o.Host == spec.Name && o.Kind == SignalPower && o.FollowsHost
		return followedHost && slices.Contains(spec.Fence, FenceStep{Level: level, Device: o.Device})
	})
}

// WrongDeviceReason returns the reason why a reported power-off must not be accepted, or
// message.None. paths holds the observations from that power-off.
//
// The power-off is rejected if every level that may have confirmed it contains a device that
// earlier reported Off while the host was alive. The host could then still be running. A level is
// exempt if the host stopped responding during this power-off, because the suspect device is then
// only a redundant power feed that was already off.
func (s *Inventory) WrongDeviceReason(host string, paths []Observation) message.Message {
	spec := s.hostSpec[host]
	if spec == nil || len(s.WrongDevices(host)) == 0 {
		return message.None
	}
	var reason message.Message
	for _, level := range s.ConfirmingLevels(spec, paths) {
		i := slices.IndexFunc(spec.Fence, func(step FenceStep) bool {
			return step.Level == level && s.Host(host).deviceTrust(step.Device).WrongReason != ""
		})
		if i < 0 || spec.LevelFollowedHost(paths, level) {
			return message.None // This level may have confirmed the power-off, and nothing contradicts it.
		}
		device := spec.Fence[i].Device
		reason = message.New("fencing.device-untrusted",
			"device", device, "host", host, "detail", s.Host(host).deviceTrust(device).WrongReason)
	}
	return reason
}

// dropOutdatedTrust drops the trust records of devices that a host no longer uses, or that switch
// something else than in the previous configuration. A renamed device keeps its unfinished
// power-off.
func (tx Tx) dropOutdatedTrust(before Config) {
	for name, h := range tx.State.hosts.All() {
		spec := tx.State.hostSpec[name]
		if spec == nil || len(h.Trust) == 0 {
			continue
		}
		kept := slices.DeleteFunc(slices.Clone(h.Trust), func(t DeviceTrust) bool {
			sameTarget := switchesSameTarget(before.Device(t.Device), tx.State.Config.Device(t.Device))
			return !sameTarget || !spec.usesDevice(t.Device)
		})
		if len(kept) == len(h.Trust) {
			continue
		}
		next := *h
		next.Trust = kept
		tx.SetHost(&next)
		tx.copyUnfinishedStops(before, h)
	}
}

// IsFencingTested reports whether the fencing level that would be used now, which is the first
// level without a wrong device, has been tested. The readings of a tested level are known to
// describe this host and not another machine. Automatic decisions that rely on the device alone,
// such as powering off a primary before its lease has ended, require a tested level.
func (s *Inventory) IsFencingTested(host string) bool {
	spec := s.hostSpec[host]
	if spec == nil {
		return false
	}
	for _, level := range spec.FenceLevels() {
		if !s.LevelHasWrongDevice(host, level) {
			return s.IsLevelTested(spec, level)
		}
	}
	return false
}

// IsLevelTested reports whether every device of a level has been seen to power this host off
// (DeviceTrust.FollowsHost). That is never true for a storage fence device.
func (s *Inventory) IsLevelTested(spec *Host, level int) bool {
	return !spec.IsStorageLevel(s.Config, level) && !slices.ContainsFunc(spec.Fence, func(step FenceStep) bool {
		return step.Level == level && !s.Host(spec.Name).deviceTrust(step.Device).FollowsHost
	})
}

// WrongDeviceSteps returns the steps with which an operator can repair fence devices that reported
// Off while the host was alive.
func WrongDeviceSteps(host string, wrong ...DeviceTrust) []api.Remedy {
	var out []api.Remedy
	for i := range wrong {
		out = append(out, api.Remedy{
			Text: fmt.Sprintf("find out which PDU outlet or BMC belongs to %s. "+
				"Then correct the settings of device %s, and apply the configuration:",
				host, wrong[i].Device),
			Command: "witnessctl apply -f quorate.yaml",
		})
	}
	if len(out) > 0 {
		out = append(out,
			api.Remedy{
				Text: "a device can also report Off while it restarts or has no power. " +
					"If that was the cause, test the device again:",
				Command: "witnessctl fence test " + host,
			})
	}
	return out
}
