package host

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Risk is a single point of failure in the fencing of a host.
type Risk struct {
	Kind  string // Kind is "device", "feed" or "site".
	Name  string
	Other string // Other is the witness or the other host that Text mentions, or "".
	Text  string // Text describes the consequence and the remedy.
}

// Risks returns the single points of failure in the fencing of each host, keyed by host name. It
// uses only the configuration: the power feeds and sites of the devices, devices that hosts share,
// and devices that power witnesses. poweredWitnesses maps a device name to the witnesses that the
// device powers.
//
// Risks are warnings, and never prevent a configuration from being applied.
func Risks(deviceList []Device, hosts []Host, poweredWitnesses map[string][]string) map[string][]Risk {
	out := map[string][]Risk{}
	devices := make(map[string]*Device, len(deviceList))
	for i := range deviceList {
		devices[deviceList[i].Name] = &deviceList[i]
	}
	shared := hostsByDevice(hosts)
	for i := range hosts {
		h := &hosts[i]
		found := h.findFencingRisks(devices, poweredWitnesses)
		for _, step := range h.Fence {
			other := shared[step.Device].otherThan(h.Name)
			device := devices[step.Device]
			if other != "" && device != nil && device.switchesOnlyHost() {
				found = append(found,
					Risk{
						"device",
						step.Device,
						other,
						fmt.Sprintf("hosts %[3]s and %[2]s share fence device %[1]s. When the device powers off one "+
							"host, the witnesses could wrongly consider the other host fenced. Give each host "+
							"its own device. For a shared PDU, configure one device for each host's "+
							"outlets", step.Device, other, h.Name),
					})
			}
		}
		if len(found) > 0 {
			out[h.Name] = found
		}
	}
	return out
}

// IsPassive reports whether the device can neither switch the power nor confirm a power-off. Hosts
// may share a passive device.
func (d *Device) IsPassive() bool { return d.Driver == "manual" || d.Driver == "watchdog" }

// hostPair holds the names of the first two hosts that use a fence device. Unused elements are "".
type hostPair [2]string

// otherThan returns a host of the pair that differs from the given host, or "" if there is none.
func (p hostPair) otherThan(host string) string {
	if p[0] != host {
		return p[0]
	}
	return p[1]
}

// hostsByDevice returns the first two hosts that use each fence device, keyed by device name. Two
// are enough to detect a shared device.
func hostsByDevice(hosts []Host) map[string]hostPair {
	out := map[string]hostPair{}
	for i := range hosts {
		h := &hosts[i]
		for _, f := range h.Fence {
			switch p := out[f.Device]; {
			case p[0] == "":
				out[f.Device] = hostPair{h.Name}
			case p[0] != h.Name && p[1] == "":
				out[f.Device] = hostPair{p[0], h.Name}
			}
		}
	}
	return out
}

// findFencingRisks returns the risks of one host: a device that also powers a witness, devices that
// all depend on one power feed or one site, and fewer than two devices that can switch the power.
// It returns nil if the host refers to an unknown device.
func (h *Host) findFencingRisks(devices map[string]*Device, poweredWitnesses map[string][]string) (out []Risk) {
	var feeds, sites, switching []string
	allSitesKnown := true
	for _, step := range h.Fence {
		device := devices[step.Device]
		if device == nil {
			return nil
		}
		for _, witness := range poweredWitnesses[device.Name] {
			out = append(out,
				Risk{
					"device",
					device.Name,
					witness,
					fmt.Sprintf("fencing %[2]s with device %[1]s would also power off witness %[3]s. "+
						"Connect the witness to another power source", device.Name, h.Name, witness),
				})
		}
		if device.IsPassive() { // A watchdog or an operator is not a fencing level.
			continue
		}
		if !slices.Contains(switching, device.Name) {
			switching = append(switching, device.Name)
		}
		site := device.SiteFor(h)
		allSitesKnown = allSitesKnown && site != ""
		if device.PowerFeed != "" && !slices.Contains(feeds, device.PowerFeed) {
			feeds = append(feeds, device.PowerFeed)
		}
		if site != "" && !slices.Contains(sites, site) {
			sites = append(sites, site)
		}
	}
	onKnownFeeds := h.devicesWithKnownFeeds(devices)
	if len(onKnownFeeds) > 1 && len(feeds) == 1 {
		out = append(out,
			Risk{
				"feed",
				feeds[0],
				"",
				fmt.Sprintf("the fence devices of host %[3]s all use the same power feed (%[2]s). If that feed "+
					"fails, the host cannot be fenced. Move one of the devices (%[1]s) to another feed",
					strings.Join(onKnownFeeds, ", "), feeds[0], h.Name),
			})
	}
	if allSitesKnown && len(sites) == 1 {
		out = append(out, Risk{"site", sites[0], "", fmt.Sprintf(
			"all fence devices of host %s are at site %s. If that site fails, the host cannot be fenced. Automatic "+
				"failover then relies on synchronous replication or a watchdog", h.Name, sites[0])})
	}
	switch {
	case len(switching) == 1 && devices[switching[0]].IsVMDriver():
		out = append(out, Risk{"device", switching[0], "", fmt.Sprintf(
			"host %s has only one fence device (%s), which may stop working if the hypervisor fails. Automatic "+
				"failover then relies on another safeguard, such as synchronous replication",
			h.Name, switching[0])})
	case len(switching) == 1 && devices[switching[0]].FencesStorage():
		out = append(out, Risk{"device", switching[0], "", fmt.Sprintf(
			"host %s has no fence device that can power it off. Device %s only blocks the host's access to Ceph, so "+
				"a hung host can still serve stale reads. If the host has a BMC, add it as fencing level 1",
			h.Name, switching[0])})
	case len(switching) == 1:
		out = append(out, Risk{"device", switching[0], "", fmt.Sprintf(
			"host %[2]s has only one fence device (%[1]s). If the host and the device fail together, automatic "+
				"failover relies on synchronous replication or a watchdog. Add a PDU as a second fencing level. "+
				"A PDU helps if the BMC fails, but not if the whole site fails",
			switching[0], h.Name)})
	case len(switching) == 0 && len(h.Fence) > 0:
		out = append(out, Risk{"device", h.Fence[0].Device, "", fmt.Sprintf(
			"no witness can power %s off, because it has only watchdog or manual fence devices. "+
				"Add a BMC or a PDU", h.Name)})
	}
	return out
}

// devicesWithKnownFeeds returns the names of the host's non-passive fence devices, or nil if any of
// them has no configured power feed.
func (h *Host) devicesWithKnownFeeds(devices map[string]*Device) []string {
	var out []string
	for _, f := range h.Fence {
		if devices[f.Device].IsPassive() {
			continue
		}
		if devices[f.Device].PowerFeed == "" {
			return nil
		}
		out = append(out, f.Device)
	}
	return out
}

// InsecureDeviceWarnings returns a warning for each device setting that lets an attacker on the
// network switch the device or forge its responses.
func InsecureDeviceWarnings(devices []Device) []ValidationError {
	var out []ValidationError
	for i, d := range devices {
		p := fmt.Sprintf("devices[%d].settings", i)
		if d.Settings["community"] != "" {
			out = append(out,
				ValidationError{
					Path: p + ".community",
					Msg: fmt.Sprintf("device %s uses an SNMP community, which is sent unencrypted. "+
						"An attacker on the network can switch the device and forge its responses. Use SNMPv3", d.Name),
				})
		}
		if insecure, err := strconv.ParseBool(d.Settings["insecure"]); err == nil && insecure {
			out = append(out,
				ValidationError{
					Path: p + ".insecure",
					Msg: fmt.Sprintf("the TLS certificate of device %s is not verified. "+
						"An attacker on the network can read the device's password and forge its responses. "+
						"Pin the device's certificate",
						d.Name),
				})
		}
	}
	return out
}

// maxTimeBeforeNextLevel is the time that package fencing gives a slow device if a later fencing
// level can also power the host off.
const maxTimeBeforeNextLevel = 50 * time.Second

// AttemptTimeoutWarnings returns a warning for each fence agent that cannot use its whole
// attempt_timeout, because time is reserved for a later fencing level of a host.
func AttemptTimeoutWarnings(devices []Device, hosts []Host) []ValidationError {
	indexOf := make(map[string]int, len(devices))
	for i := range devices {
		indexOf[devices[i].Name] = i
	}
	var out []ValidationError
	for _, h := range hosts {
		lastLevel := 0 // lastLevel is the last fencing level that can switch the power.
		for _, step := range h.Fence {
			if i, ok := indexOf[step.Device]; ok && !devices[i].IsPassive() {
				lastLevel = max(lastLevel, step.Level)
			}
		}
		for _, step := range h.Fence {
			i, ok := indexOf[step.Device]
			if !ok || step.Level >= lastLevel {
				continue
			}
			timeout, err := time.ParseDuration(devices[i].Settings["attempt_timeout"])
			if err != nil || timeout <= maxTimeBeforeNextLevel {
				continue
			}
			out = append(out, ValidationError{
				Path: fmt.Sprintf("devices[%d].settings.attempt_timeout", i),
				Msg: fmt.Sprintf("the `attempt_timeout` of device %[1]s is longer than %[2]v. Quorate ignores the "+
					"extra time, because it tries the next fencing level of host %[3]s after %[2]v. Set "+
					"`attempt_timeout` to %[2]v or less, or move the device to the last fencing level",
					step.Device, maxTimeBeforeNextLevel, h.Name),
			})
		}
	}
	return out
}
