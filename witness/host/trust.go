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

// SignalPower is the kind of observation by which a witness reports what a fence
// device says of a host beside the host's own signs of life. Down is "it said off
// while the host was alive", Follows is "its off came with the host's silence", and
// neither is "it said on while the host was alive".
const SignalPower = "power"

// DeviceTrust is what the witnesses together have seen of a fence device beside the
// host that it shall switch. It is forgotten when the device or the host is declared
// in another way.
type DeviceTrust struct {
	Device      string     `json:"device"`
	ReportedOn  bool       `json:"alive,omitempty"`   // it has read on while the host was alive
	FollowsHost bool       `json:"follows,omitempty"` // its reading has followed the host: it is surely the right one
	WrongReason string     `json:"wrong,omitempty"`   // why its off proves nothing: it said so while the host was alive
	Witness     string     `json:"witness,omitempty"` // that saw the latest of these
	Since       entry.Time `json:"since"`
	Index       uint64     `json:"index"` // of the entry that recorded it
}

// trust returns what was seen of a device of a host; the zero value if nothing was.
func (h *HostState) trust(device string) DeviceTrust {
	for i := range h.Trust {
		if h.Trust[i].Device == device {
			return h.Trust[i]
		}
	}
	return DeviceTrust{Device: device}
}

// WrongDevices returns the devices of a host whose off proves nothing, as they said it
// while the host was alive, in the order of their levels.
func (s *Inventory) WrongDevices(host string) []DeviceTrust {
	spec, h := s.hostSpec[host], s.Host(host)
	if spec == nil || len(h.Trust) == 0 {
		return nil
	}
	var out []DeviceTrust
	for _, f := range spec.Fence {
		if t := h.trust(f.Device); t.WrongReason != "" && !slices.Contains(out, t) {
			out = append(out, t)
		}
	}
	return out
}

// DeviceTrust returns what was seen of one fence device beside its host.
func (s *Inventory) DeviceTrust(host, device string) DeviceTrust { return s.Host(host).trust(device) }

// LevelHasWrongDevice says whether a level of a host has a device whose off proves nothing.
func (s *Inventory) LevelHasWrongDevice(host string, level int) bool {
	spec := s.hostSpec[host]
	return spec != nil && slices.ContainsFunc(spec.Fence, func(f FenceStep) bool {
		return f.Level == level && s.Host(host).trust(f.Device).WrongReason != ""
	})
}

// ObservePower takes into the state what a device said beside the host's own signs.
func (tx Tx) ObservePower(from string, item Observation) {
	spec := tx.State.hostSpec[item.Host]
	if !slices.ContainsFunc(spec.Fence, func(f FenceStep) bool { return f.Device == item.Device }) {
		return
	}
	old := tx.State.Host(item.Host)
	was := old.trust(item.Device)
	now := was
	switch {
	case item.FollowsHost:
		now.ReportedOn, now.FollowsHost, now.WrongReason = true, true, ""
	case item.Down:
		now.ReportedOn, now.FollowsHost, now.WrongReason = false, false, textutil.TruncateDetail(item.Detail)
	default:
		now.ReportedOn, now.WrongReason = true, ""
	}
	if now == was || was.WrongReason != "" && now.WrongReason != "" {
		return
	}
	now.Witness, now.Since, now.Index = from, tx.State.Now, tx.Entry.Index
	h := *old
	h.Trust = slices.DeleteFunc(slices.Clone(old.Trust), func(t DeviceTrust) bool { return t.Device == item.Device })
	h.Trust = append(h.Trust, now)
	if now.WrongReason != "" && h.IsOff() {
		h.SignOfLife = message.Text(now.WrongReason)
		h.SignOfLifeIndex = tx.Entry.Index
	}
	slices.SortFunc(h.Trust, func(x, y DeviceTrust) int { return strings.Compare(x.Device, y.Device) })
	tx.SetHost(&h)
	cluster, _, _ := tx.State.MemberOn(item.Host)
	ev := entry.Event{Cluster: cluster, Host: item.Host, Rule: "fence.device-test"}
	switch {
	case now.WrongReason != "" && old.Fenced: // what waited for the proof is released already
		ev.Kind, ev.Severity = "fenced-host-alive", entry.SeverityAlert
		ev.Message = message.New("fencing.fenced-host-alive",
			"host", item.Host, "device", item.Device, "detail", now.WrongReason)
	case now.WrongReason != "":
		ev.Kind, ev.Severity = "fence-device-wrong", entry.SeverityAlert
		ev.Message = message.New("fencing.device-wrong",
			"device", item.Device, "host", item.Host, "detail", now.WrongReason,
			"has_other", len(tx.State.ReadyWitnesses(item.Host)) > 0)
	case was.WrongReason != "":
		ev.Kind = "fence-device-repaired"
		ev.Message = message.New("fencing.device-repaired", "device", item.Device, "host", item.Host)
	case now.FollowsHost && !was.FollowsHost:
		ev.Kind = "fence-device-tested"
		ev.Message = message.New("fencing.device-verified", "device", item.Device, "host", item.Host)
	default:
		return
	}
	tx.Emit(ev)
}

// ConfirmingLevels returns the levels of a host that may have proven it off, by what their devices did.
func (s *Inventory) ConfirmingLevels(spec *Host, paths []Observation) []int {
	said := map[string]bool{} // whether a device did its part
	for _, item := range paths {
		if item.Host == spec.Name && item.Kind == SignalFence {
			said[item.Device] = !item.Down
		}
	}
	return slices.DeleteFunc(spec.FenceLevels(), func(level int) bool {
		could := len(paths) == 0
		for _, step := range spec.Fence {
			if step.Level != level {
				continue
			}
			if did, told := said[step.Device]; told && !did {
				return true
			} else if told {
				could = true
			}
		}
		return !could
	})
}

// LevelFollowedHost says whether a device of a level was seen to follow the host in this very
// power-off: the host hangs on it then, and has nothing else.
func (spec *Host) LevelFollowedHost(paths []Observation, level int) bool {
	return slices.ContainsFunc(paths, func(o Observation) bool {
		return o.Host == spec.Name && o.Kind == SignalPower && o.FollowsHost && slices.Contains(spec.Fence, FenceStep{Level: level, Device: o.Device})
	})
}

// WrongDeviceReason returns why the devices that said off prove nothing, or "". If one of a level
// has followed the host now, another one that said off before is a feed that was off.
func (s *Inventory) WrongDeviceReason(host string, paths []Observation) message.Message {
	spec := s.hostSpec[host]
	if spec == nil || len(s.WrongDevices(host)) == 0 {
		return message.None
	}
	var why message.Message
	for _, level := range s.ConfirmingLevels(spec, paths) {
		i := slices.IndexFunc(spec.Fence, func(step FenceStep) bool {
			return step.Level == level && s.Host(host).trust(step.Device).WrongReason != ""
		})
		if i < 0 || spec.LevelFollowedHost(paths, level) {
			return message.None // this level may be the one, and nothing speaks against it
		}
		device := spec.Fence[i].Device
		why = message.New("fencing.device-untrusted",
			"device", device, "host", host, "detail", s.Host(host).trust(device).WrongReason)
	}
	return why
}

// dropTrust forgets what was seen of devices that are declared in another way now.
func (tx Tx) dropTrust(before Config) {
	for name, h := range tx.State.hosts.All() {
		spec := tx.State.hostSpec[name]
		if spec == nil || len(h.Trust) == 0 {
			continue
		}
		kept := slices.DeleteFunc(slices.Clone(h.Trust), func(t DeviceTrust) bool {
			return !sameAim(before.Device(t.Device), tx.State.Config.Device(t.Device)) ||
				!slices.ContainsFunc(spec.Fence, func(f FenceStep) bool { return f.Device == t.Device })
		})
		if len(kept) == len(h.Trust) {
			continue
		}
		next := *h
		next.Trust = kept
		tx.SetHost(&next)
	}
}

// IsFencingTested says whether the level by which a host would be powered off now is proven: each
// of its devices was seen to follow the host, so what they say, they say of no other machine.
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

// IsLevelTested says whether each device of a level was seen to follow the host.
func (s *Inventory) IsLevelTested(spec *Host, level int) bool {
	return !slices.ContainsFunc(spec.Fence, func(step FenceStep) bool {
		return step.Level == level && !s.Host(spec.Name).trust(step.Device).FollowsHost
	})
}

// WrongDeviceSteps is the way out of fence devices that said off of a host that was alive.
func WrongDeviceSteps(host string, wrong ...DeviceTrust) []api.Remedy {
	var out []api.Remedy
	for i := range wrong {
		out = append(out, api.Remedy{
			Text: fmt.Sprintf("find out which PDU outlet or BMC belongs to %s, correct the settings of device %s, and apply the configuration:",
				host, wrong[i].Device),
			Command: "witnessctl apply -f quorate.yaml",
		})
	}
	if len(out) > 0 {
		out = append(out,
			api.Remedy{Text: "a device can also report Off while it restarts or has no power. If that was the cause, test the device again:", Command: "witnessctl fence test " + host})
	}
	return out
}
