package host

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Risk is one thing on which the fencing of a host hangs.
type Risk struct {
	Kind  string // of the thing: device, feed or site
	Name  string
	Other string // the witness or other host that Text names; "" if none
	Text  string // what follows from its failure, and what to do
}

// Risks returns, by host, what a single failure would take away from its
// fencing, as far as it can be seen from what is declared: feeds and sites of
// devices, and what powers the witnesses. They are warnings: none of them keeps
// a configuration from being applied. powers has the witnesses that each device powers.
func Risks(declared []Device, hosts []Host, powers map[string][]string) map[string][]Risk {
	out := map[string][]Risk{}
	devices := make(map[string]*Device, len(declared))
	for i := range declared {
		devices[declared[i].Name] = &declared[i]
	}
	shared := users(hosts)
	for i := range hosts {
		h := &hosts[i]
		found := h.risks(devices, powers)
		for _, f := range h.Fence {
			if other, d := shared[f.Device].but(h.Name), devices[f.Device]; other != "" && d != nil && !d.IsPassive() {
				found = append(found,
					Risk{"device", f.Device, other, fmt.Sprintf("%s is also a fence device of %s. Fencing one host could be mistaken for fencing the other. Give each host its own device", f.Device, other)})
			}
		}
		if len(found) > 0 {
			out[h.Name] = found
		}
	}
	return out
}

// IsPassive says whether it is a device that switches and proves nothing. Such a one may be shared.
func (d *Device) IsPassive() bool { return d.Driver == "manual" || d.Driver == "watchdog" }

// pair is the first two hosts of a device.
type pair [2]string

func (p pair) but(host string) string {
	if p[0] != host {
		return p[0]
	}
	return p[1]
}

// users returns the hosts of each fence device.
func users(hosts []Host) map[string]pair {
	out := map[string]pair{}
	for i := range hosts {
		h := &hosts[i]
		for _, f := range h.Fence {
			switch p := out[f.Device]; {
			case p[0] == "":
				out[f.Device] = pair{h.Name}
			case p[0] != h.Name && p[1] == "":
				out[f.Device] = pair{p[0], h.Name}
			}
		}
	}
	return out
}

func (h *Host) risks(devices map[string]*Device, powers map[string][]string) (out []Risk) {
	var feeds, sites, switching []string
	all := true
	for _, f := range h.Fence {
		d := devices[f.Device]
		if d == nil {
			return nil
		}
		for _, w := range powers[d.Name] {
			out = append(out,
				Risk{"device", d.Name, w, fmt.Sprintf("fencing %[2]s with device %[1]s would also power off witness %[3]s. Connect the witness to another power source", d.Name, h.Name, w)})
		}
		if d.IsPassive() { // A watchdog or an operator is not a fencing level.
			continue
		}
		if !slices.Contains(switching, d.Name) {
			switching = append(switching, d.Name)
		}
		site := d.SiteFor(h)
		all = all && site != ""
		if d.PowerFeed != "" && !slices.Contains(feeds, d.PowerFeed) {
			feeds = append(feeds, d.PowerFeed)
		}
		if site != "" && !slices.Contains(sites, site) {
			sites = append(sites, site)
		}
	}
	fed := h.fedDevices(devices)
	if len(fed) > 1 && len(feeds) == 1 {
		out = append(out,
			Risk{"feed", feeds[0], "", fmt.Sprintf("%[3]s cannot be fenced if power feed %[2]s fails. Its fence devices %[1]s depend on that feed. Move one of them to another feed", strings.Join(fed, " and "), feeds[0], h.Name)})
	}
	if all && len(sites) == 1 {
		out = append(out, Risk{"site", sites[0], "", fmt.Sprintf(
			"%s cannot be fenced if site %s fails, because all its fence devices are at that site. "+
				"Automatic failover then relies on synchronous replication or a watchdog", h.Name, sites[0])})
	}
	switch {
	case len(switching) == 1:
		out = append(out, Risk{"device", switching[0], "", fmt.Sprintf(
			"%s is the only fence device of %s. If the host and the device fail together, "+
				"automatic failover relies on synchronous replication or a watchdog. "+
				"Adding a PDU as a second fencing level covers a failed BMC, but not a site failure", switching[0], h.Name)})
	case len(switching) == 0 && len(h.Fence) > 0:
		out = append(out, Risk{"device", h.Fence[0].Device, "", fmt.Sprintf(
			"no witness can power %s off, because a watchdog or a manual device cannot switch the power. Add a BMC or a PDU", h.Name)})
	}
	return out
}

// fedDevices returns the devices of a host if the feed of each is declared.
func (h *Host) fedDevices(devices map[string]*Device) []string {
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

// InsecureDeviceWarnings names the devices that somebody on the path could switch.
func InsecureDeviceWarnings(devices []Device) []ValidationError {
	var out []ValidationError
	for i, d := range devices {
		p := fmt.Sprintf("devices[%d].settings", i)
		if d.Settings["community"] != "" {
			out = append(out,
				ValidationError{Path: p + ".community", Msg: fmt.Sprintf("device %s uses an SNMP community, which is sent unencrypted. An attacker on the network can switch the device and forge its responses. Use SNMPv3", d.Name)})
		}
		if insecure, err := strconv.ParseBool(d.Settings["insecure"]); err == nil && insecure {
			out = append(out,
				ValidationError{Path: p + ".insecure", Msg: fmt.Sprintf("the TLS certificate of device %s is not verified. An attacker on the network can read the device's password and forge its responses. Pin the device's certificate", d.Name)})
		}
	}
	return out
}
