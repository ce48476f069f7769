package monitor

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
)

// Host returns the hardware health of a configured host. The caller must not modify its parts.
func (m *Monitor) Host(s *witness.State, name string) api.HostHardware {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.applyConfig(m.Node.State().Config)
	out := api.HostHardware{Host: name}
	if t := m.targets[name]; t != nil {
		out.Device = t.device
	}
	if r := m.readings[name]; r != nil {
		out.Model = r.Model
		out.Witness = r.Witness
		out.ReadAt = r.endedAt.UTC().Truncate(time.Second)
	}
	power, storage := m.currentAreas(s, name)
	out.Power = power.HardwareArea
	out.Storage = storage.HardwareArea
	return out
}

// currentAreas returns what is known now about the power supplies and the storage of a host. The
// caller must hold m.mu.
func (m *Monitor) currentAreas(s *witness.State, name string) (power, storage area) {
	r, reason := m.usableReading(s, name)
	if r == nil {
		return unknownArea(reason), unknownArea(reason)
	}
	power = r.Power
	// Some BMCs report nothing but an empty bay after a supply was removed.
	hasSeveralFeeds := s.HostSpec(name) != nil && len(s.HostSpec(name).PowerFeeds) > 1
	if hasSeveralFeeds && power.Health == api.HardwareOK && power.Redundancy == api.HardwareNotRedundant {
		power.Health = api.HardwareDegraded
		power.Reason += ", although the host's `power_feeds` setting lists several power feeds"
	}
	return power, r.Storage
}

// usableReading returns the reading that describes a host now, or else the reason why there is
// none. The caller must hold m.mu.
func (m *Monitor) usableReading(s *witness.State, name string) (_ *reading, reason string) {
	interval := m.config.HardwareHealth.EffectiveInterval()
	t, r := m.targets[name], m.readings[name]
	isFresh := r != nil && time.Since(r.endedAt) <= 2*interval+readTimeout
	switch {
	case interval == 0:
		return nil, "hardware monitoring is off. Set `hardware_health.interval` to turn it on"
	case t == nil:
		return nil, "the BMC cannot be read, because the host has no fence device with the driver `redfish`"
	case s.Host(name).IsOff():
		return nil, "the hardware is not monitored while the host is fenced"
	case s.DeviceTrust(name, t.device).WrongReason != "":
		return nil, "fence device " + t.device + " seems to belong to another machine. Check the device's address"
	case !slices.ContainsFunc(s.Host(name).FencePaths, func(p host.FencePath) bool { return isReadyPath(p, t) }):
		return nil, "fence device " + t.device + " has not passed its check. Run `witnessctl fence test " + name + "`"
	case r == nil:
		return nil, "the BMC has not been read yet"
	case r.Error != "":
		return nil, r.Error
	case !isFresh:
		return nil, fmt.Sprintf("the last BMC reading is too old (%s)", textutil.FormatDays(time.Since(r.endedAt)))
	}
	return r, ""
}
