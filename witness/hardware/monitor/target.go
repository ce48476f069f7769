package monitor

import (
	"encoding/json"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// target is a host whose hardware can be read.
type target struct {
	host, device string
	// checksum identifies the configuration of the device. A reading with another checksum may
	// describe another machine.
	checksum uint32
	bmc      string // bmc is the address of the BMC.
	// hostsOnBMC lists all hosts that are fenced through that address, such as the blades of one
	// enclosure.
	hostsOnBMC []string
}

// applyConfig rebuilds the targets if the configuration has changed. It cancels the readings of
// targets that were removed or changed. The caller must hold m.mu.
func (m *Monitor) applyConfig(cfg *witness.Config) {
	if cfg == m.config {
		return
	}
	if m.config == nil {
		m.readings = map[string]*reading{}
		m.active = map[string]activeRead{}
		m.quietUntil = map[string]time.Time{}
		m.instance = rand.Uint64()
	}
	m.config = cfg
	m.targets = findTargets(cfg)
	m.peers = map[string]*peer{} // Readings of hosts that were not targets yet must be fetched again.
	maps.DeleteFunc(m.readings, func(name string, r *reading) bool { return !m.isCurrent(name, r.Checksum) })
	maps.DeleteFunc(m.quietUntil, func(_ string, until time.Time) bool { return time.Now().After(until) })
	for bmc, read := range m.active {
		if m.isCurrent(read.target.host, read.target.checksum) {
			m.active[bmc] = activeRead{target: m.targets[read.target.host], cancel: read.cancel}
		} else {
			read.cancel(errInterrupted)
		}
	}
}

// isCurrent reports whether the named host is a target with the given checksum. The caller must
// hold m.mu.
func (m *Monitor) isCurrent(name string, checksum uint32) bool {
	t := m.targets[name]
	return t != nil && t.checksum == checksum
}

// findTargets returns the hosts with a Redfish fence device by name, or nil if monitoring is off.
func findTargets(cfg *witness.Config) map[string]*target {
	if cfg.HardwareHealth.EffectiveInterval() == 0 {
		return nil
	}
	targets := map[string]*target{}
	hostsByBMC := map[string][]string{}
	for i := range cfg.Hosts {
		h := &cfg.Hosts[i]
		for _, step := range h.Fence {
			device := cfg.Device(step.Device)
			bmc := bmcAddress(device)
			if !slices.Contains(hostsByBMC[bmc], h.Name) {
				hostsByBMC[bmc] = append(hostsByBMC[bmc], h.Name)
			}
			// The BMC of a hypervisor does not describe a VM, which can migrate.
			if device.Driver == "redfish" && device.Hypervisor == "" && targets[h.Name] == nil {
				raw, _ := json.Marshal(device) // A device holds only strings, so encoding cannot fail.
				targets[h.Name] = &target{
					host:     h.Name,
					device:   device.Name,
					checksum: crc32.ChecksumIEEE(raw),
					bmc:      bmc,
				}
			}
		}
	}
	for _, t := range targets {
		t.hostsOnBMC = hostsByBMC[t.bmc]
	}
	return targets
}

// bmcAddress returns the host and the port in the URL of a device. For a device without a URL, it
// returns a value that no other device has.
func bmcAddress(device *host.Device) string {
	u, err := url.Parse(device.Settings["url"])
	if err != nil || u.Host == "" {
		return "device " + device.Name
	}
	return strings.TrimSuffix(strings.ToLower(u.Host), ":443")
}
