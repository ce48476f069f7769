package host

import (
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
)

// ValidationError is one error in a configuration. Path names the place, as in
// "clusters[0].members[1].host". A front end converts it to a file name and a line number.
type ValidationError struct {
	Path string `json:"path"`
	Line int    `json:"line,omitempty"` // Line is the line within a multi-line value, counted from 1.
	Msg  string `json:"msg"`

	// Missing names an object that is referenced but not defined, such as "site north". If a file
	// is applied together with others, the object may be defined in one of them.
	Missing string `json:"missing,omitempty"`
}

// String returns the path and the message.
func (f ValidationError) String() string { return f.Path + ": " + f.Msg }

const maxHosts = 50000

// Validator collects the errors of one configuration. Each package validates its own section with
// it, in the order of the document, so that the names that a section may refer to are already
// known.
type Validator struct {
	Config Config
	// Drivers is the set of available fence drivers. If it is nil, any driver is accepted.
	Drivers           map[string]bool
	Errors            []ValidationError
	HasClientNetworks bool // HasClientNetworks is true if any site lists the networks of its clients.

	definedNames map[string]map[string]bool
	owners       map[string]map[string]string
}

// DefinedNames returns the set of names of one kind, such as "host", that have been defined so far.
// The code that validates that kind adds to the returned map.
func (v *Validator) DefinedNames(kind string) map[string]bool {
	return getOrCreateMap(&v.definedNames, kind)
}

// Owners returns the map from each exclusive resource of one kind to its owner. The code that
// validates that kind adds to the returned map.
func (v *Validator) Owners(kind string) map[string]string { return getOrCreateMap(&v.owners, kind) }

// getOrCreateMap returns (*all)[kind]. It creates the outer and the inner map if necessary.
func getOrCreateMap[V any](all *map[string]map[string]V, kind string) map[string]V {
	if *all == nil {
		*all = map[string]map[string]V{}
	}
	if (*all)[kind] == nil {
		(*all)[kind] = map[string]V{}
	}
	return (*all)[kind]
}

// Add records an error at a path such as "hosts[2].site".
func (v *Validator) Add(path, format string, args ...any) {
	v.Errors = append(v.Errors, ValidationError{Path: path, Msg: fmt.Sprintf(format, args...)})
}

// AddMissing records an error about a reference to an undefined object of the given kind and name.
// If the name is empty or only a dot, the error names no missing object.
func (v *Validator) AddMissing(kind, name, path, format string, args ...any) {
	v.Add(path, format, args...)
	if name != "" && name != "." {
		v.Errors[len(v.Errors)-1].Missing = kind + " " + name
	}
}

// CheckName checks that a name is present, valid and not yet in seen, and then adds it to seen.
// kind is the type of the object, for use in error messages.
func (v *Validator) CheckName(seen map[string]bool, path, name, kind string) {
	switch {
	case name == "":
		v.Add(path, "%s has no name", kind)
	case !textutil.IsValidName(name):
		v.Add(path, "%s name %q is invalid. Use at most 63 letters, digits, '-', '_' and '.'", kind, name)
	case seen[name]:
		v.Add(path, "%s %q is defined twice", kind, name)
	}
	seen[name] = true
}

// OneOf records an error unless got is one of the allowed values. The first allowed value must be
// "", which selects the default and is omitted from the error message.
func (v *Validator) OneOf(path, got string, allowed ...string) {
	for _, a := range allowed {
		if got == a {
			return
		}
	}
	v.Add(path, "%q is not one of %s", got, strings.Join(allowed[1:], ", "))
}

// CheckSites validates the sites. It must be called first, followed by CheckDevices and then
// CheckHosts.
func (v *Validator) CheckSites(list []Site) {
	for i, s := range list {
		v.CheckName(v.DefinedNames("site"), fmt.Sprintf("sites[%d].name", i), s.Name, "site")
		v.HasClientNetworks = v.HasClientNetworks || len(s.Networks) > 0
		v.checkEgressPrice(fmt.Sprintf("sites[%d].egress_price", i), s.EgressPrice)
		for k, n := range s.Networks {
			if _, err := netip.ParsePrefix(n); err != nil {
				v.Add(fmt.Sprintf("sites[%d].networks[%d]", i, k), "%q is not a network such as 10.1.0.0/16", n)
			}
		}
	}
}

// CheckDevices validates the names, sites and drivers of the fence devices. The drivers validate
// the settings.
func (v *Validator) CheckDevices(list []Device) {
	for i, d := range list {
		p := fmt.Sprintf("devices[%d]", i)
		v.CheckName(v.DefinedNames("device"), p+".name", d.Name, "device")
		if d.Site != "" && !v.DefinedNames("site")[d.Site] {
			v.AddMissing("site", d.Site, p+".site", "device %q refers to site %q, which is not configured",
				d.Name, d.Site)
		}
		v.checkHypervisorDevice(p, &d)
		if d.Driver == "" {
			v.Add(p+".driver", "device %q has no driver", d.Name)
		} else if v.Drivers != nil && !v.Drivers[d.Driver] {
			v.Add(p+".driver", "unknown driver %q. This witness supports %s", d.Driver,
				strings.Join(textutil.SortedKeys(v.Drivers), ", "))
		}
	}
}

// CheckHosts validates the hosts. Two hosts must not share an address, because a host is identified
// by the address from which it connects.
func (v *Validator) CheckHosts(list []Host) {
	hostByAddress := map[netip.Addr]string{}
	if len(list) > maxHosts {
		v.Add("hosts", "the configuration has %d hosts, but the limit is %d", len(list), maxHosts)
	}
	for i, h := range list {
		path := fmt.Sprintf("hosts[%d]", i)
		v.CheckName(v.DefinedNames("host"), path+".name", h.Name, "host")
		if h.Site != "" && !v.DefinedNames("site")[h.Site] {
			v.AddMissing("site", h.Site, path+".site", "host %q refers to site %q, which is not configured",
				h.Name, h.Site)
		}
		if len(h.Addresses) == 0 {
			v.Add(path, "host %q has no addresses. DNS and health checks need at least one", h.Name)
		}
		for j, address := range h.Addresses {
			ip, err := netip.ParseAddr(address)
			if err != nil {
				v.Add(fmt.Sprintf("%s.addresses[%d]", path, j), "%q is not an IP address", address)
				continue
			}
			if other, dup := hostByAddress[ip]; dup {
				v.Add(fmt.Sprintf("%s.addresses[%d]", path, j), "address %s already belongs to host %q", address, other)
			}
			hostByAddress[ip] = h.Name
		}
		v.checkNATAddresses(path+".nat_addresses", &h)
		v.checkHypervisorLevels(path, &h)
		v.checkStorageLevel(path, &h)
		for j, step := range h.Fence {
			stepPath := fmt.Sprintf("%s.fence[%d]", path, j)
			if step.Level < 1 || step.Level > 9 {
				v.Add(stepPath+".level", "fencing level %d is invalid. Use 1 to 9", step.Level)
			}
			if !v.DefinedNames("device")[step.Device] {
				v.AddMissing("device", step.Device, stepPath+".device",
					"host %q refers to fence device %q, which is not configured", h.Name, step.Device)
			}
		}
	}
}

// CheckOutlets rejects hosts that are fenced through the same outlet or BMC. Fencing one of them
// could power off the other, while the first keeps running and counts as off. Hosts may share
// the devices of a hypervisor, if all of those devices name the same hypervisor.
func (v *Validator) CheckOutlets(list []Host) {
	v.checkBlockedAddresses(list)
	hostByTarget := map[string]string{}
	hypervisorByTarget := map[string]string{}
	for i := range list {
		h := &list[i]
		for j, step := range h.Fence {
			d := v.Config.Device(step.Device)
			if d == nil {
				continue
			}
			for _, target := range d.PowerTargets() {
				isSameHypervisor := d.Hypervisor != "" && hypervisorByTarget[target] == d.Hypervisor
				if named := hypervisorByTarget[target]; named != "" && d.Hypervisor != "" && !isSameHypervisor {
					v.Add(fmt.Sprintf("hosts[%d].fence[%d].device", i, j),
						"hypervisors %s and %s are both powered off through %s. "+
							"Configure the correct outlet or BMC for each hypervisor", named, d.Hypervisor, target)
					break
				}
				if other, used := hostByTarget[target]; used && other != h.Name && !isSameHypervisor {
					v.Add(fmt.Sprintf("hosts[%d].fence[%d].device", i, j),
						"hosts %[1]q and %[3]q are both fenced through %[2]s. "+
							"Check the cabling, and configure the correct outlet or BMC for each host",
						h.Name, target, other)
					break
				}
				hostByTarget[target] = h.Name
				hypervisorByTarget[target] = d.Hypervisor
			}
		}
	}
}

// PowerTargets returns a description of each outlet or machine that the device switches, derived
// from its settings. The descriptions are normalized, so equal strings mean the same target. The
// result is empty if the settings contain no address.
func (d *Device) PowerTargets() []string {
	firstSetting := func(names ...string) string {
		for _, name := range names {
			if v := d.Settings[name]; v != "" {
				return v
			}
		}
		return ""
	}
	if d.IsVMDriver() {
		// The ID is the same, whichever server of the platform is queried.
		id := strings.ToLower(firstSetting("uuid", "instance_id"))
		if id == "" {
			return nil
		}
		// In Proxmox VE, a VM that was restored under another VMID can have the UUID of the original.
		if vmid := strings.TrimLeft(d.Settings["vmid"], "+0"); vmid != "" {
			return []string{"VM " + vmid + " with UUID " + id}
		}
		return []string{"VM " + id}
	}
	location := firstSetting("url", "address", "option.ip", "option.ipaddr", "chip")
	if u, err := url.Parse(location); err == nil && u.Host != "" {
		location = u.Host
	}
	if location == "" {
		return nil
	}
	// One address may lead to several devices. Every setting that distinguishes them must be listed
	// here, or hosts that share nothing would be rejected.
	for _, name := range []string{
		"witness", "option.ipport", "option.target", "option.switch", "option.managed", "option.systems_uri",
	} {
		if v := d.Settings[name]; v != "" {
			location += " at " + v
		}
	}
	outlets := firstSetting("outlets", "output", "plug", "line", "option.plug", "option.port")
	if outlets == "" {
		return []string{
			strings.Join(strings.Fields(
				"machine "+firstSetting("system", "chassis", "uuid", "serial", "hostname")+" of "+location,
			), " "),
		}
	}
	// The number of the first unit of a PDU is optional in an outlet name, so it is removed.
	defaultUnit := "1."
	if m := d.Settings["model"]; m == "eaton-epdu" || m == "hpe-epdu" {
		defaultUnit = "0."
	}
	var out []string
	for outlet := range strings.SplitSeq(outlets, ",") {
		outlet = strings.TrimPrefix(strings.TrimSpace(outlet), defaultUnit)
		out = append(out, "outlet "+outlet+" of "+location)
	}
	return out
}

// switchesSameTarget reports whether two configurations of a device switch the same target with the
// same driver and model. Other changes, such as a new password, do not matter. If the target cannot
// be derived from the settings, all settings must be equal. A device keeps its trust record across
// a configuration change only if this is true.
func switchesSameTarget(old, current *Device) bool {
	if old == nil || current == nil {
		return false
	}
	isSameType := old.Driver == current.Driver && old.Settings["model"] == current.Settings["model"]
	if !isSameType || old.Hypervisor != current.Hypervisor {
		return false
	}
	if maps.Equal(old.Settings, current.Settings) {
		return true
	}
	if len(old.PowerTargets()) == 0 {
		return false
	}
	return slices.Equal(old.PowerTargets(), current.PowerTargets())
}
