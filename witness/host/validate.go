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

// ValidationError is one thing that is wrong with a configuration. Path names the place,
// as in "clusters[0].members[1].host"; a front end turns it into file and line.
type ValidationError struct {
	Path string `json:"path"`
	Line int    `json:"line,omitempty"` // within a value of several lines, from 1
	Msg  string `json:"msg"`

	// Missing is what is named and not declared, such as "site north". A file that is applied beside
	// others may leave it to them.
	Missing string `json:"missing,omitempty"`
}

func (f ValidationError) String() string { return f.Path + ": " + f.Msg }

const maxHosts = 50000

// Validator collects the faults of one configuration. Each room checks its own part with it, in the order of the document,
// so that what a part may name is known by then.
type Validator struct {
	Config            Config
	Drivers           map[string]bool // the fence drivers that there are; nil accepts any
	Errors            []ValidationError
	HasClientNetworks bool // some site says where its clients are

	sets   map[string]map[string]bool
	owners map[string]map[string]string
}

// DefinedNames returns the set of what was declared so far of one sort, such as "host". Whoever checks that sort fills it.
func (v *Validator) DefinedNames(sort string) map[string]bool { return part(&v.sets, sort) }

// Owners is the same for what only one may have, with who has it.
func (v *Validator) Owners(sort string) map[string]string { return part(&v.owners, sort) }

func part[V any](all *map[string]map[string]V, sort string) map[string]V {
	if *all == nil {
		*all = map[string]map[string]V{}
	}
	if (*all)[sort] == nil {
		(*all)[sort] = map[string]V{}
	}
	return (*all)[sort]
}

// Add notes a fault at a path such as "hosts[2].site".
func (v *Validator) Add(path, format string, args ...any) {
	v.Errors = append(v.Errors, ValidationError{Path: path, Msg: fmt.Sprintf(format, args...)})
}

// AddMissing adds a fault about something that is named and not declared.
func (v *Validator) AddMissing(kind, name, path, format string, args ...any) {
	v.Add(path, format, args...)
	if name != "" && name != "." {
		v.Errors[len(v.Errors)-1].Missing = kind + " " + name
	}
}

// CheckName checks a name and its uniqueness.
func (v *Validator) CheckName(seen map[string]bool, path, name, what string) {
	switch {
	case name == "":
		v.Add(path, "%s has no name", what)
	case !textutil.IsValidName(name):
		v.Add(path, "%s name %q is invalid. Use at most 63 letters, digits, '-', '_' and '.'", what, name)
	case seen[name]:
		v.Add(path, "%s %q is defined twice", what, name)
	}
	seen[name] = true
}

// OneOf checks a choice. The first that is allowed is "", for the default, and is not offered.
func (v *Validator) OneOf(path, got string, allowed ...string) {
	for _, a := range allowed {
		if got == a {
			return
		}
	}
	v.Add(path, "%q is not one of %s", got, strings.Join(allowed[1:], ", "))
}

// CheckSites checks the sites. It comes first, then Devices, then Hosts.
func (v *Validator) CheckSites(list []Site) {
	for i, s := range list {
		v.CheckName(v.DefinedNames("site"), fmt.Sprintf("sites[%d].name", i), s.Name, "site")
		v.HasClientNetworks = v.HasClientNetworks || len(s.Networks) > 0
		for k, n := range s.Networks {
			if _, err := netip.ParsePrefix(n); err != nil {
				v.Add(fmt.Sprintf("sites[%d].networks[%d]", i, k), "%q is not a network such as 10.1.0.0/16", n)
			}
		}
	}
}

// CheckDevices checks the fence devices, but not their settings: those are for their drivers.
func (v *Validator) CheckDevices(list []Device) {
	for i, d := range list {
		p := fmt.Sprintf("devices[%d]", i)
		v.CheckName(v.DefinedNames("device"), p+".name", d.Name, "device")
		if d.Site != "" && !v.DefinedNames("site")[d.Site] {
			v.AddMissing("site", d.Site, p+".site", "device %q refers to site %q, which is not configured", d.Name, d.Site)
		}
		if d.Driver == "" {
			v.Add(p+".driver", "device %q has no driver", d.Name)
		} else if v.Drivers != nil && !v.Drivers[d.Driver] {
			v.Add(p+".driver", "unknown driver %q. This witness supports %s", d.Driver,
				strings.Join(textutil.SortedKeys(v.Drivers), ", "))
		}
	}
}

// CheckHosts checks the hosts. No two share an address, since a host is known by the address that it connects from.
func (v *Validator) CheckHosts(list []Host) {
	addr := map[netip.Addr]string{}
	if len(list) > maxHosts {
		v.Add("hosts", "the configuration has %d hosts, but the limit is %d", len(list), maxHosts)
	}
	for i, h := range list {
		p := fmt.Sprintf("hosts[%d]", i)
		v.CheckName(v.DefinedNames("host"), p+".name", h.Name, "host")
		if h.Site != "" && !v.DefinedNames("site")[h.Site] {
			v.AddMissing("site", h.Site, p+".site", "host %q refers to site %q, which is not configured", h.Name, h.Site)
		}
		if len(h.Addresses) == 0 {
			v.Add(p, "host %q has no addresses. DNS and health checks need at least one", h.Name)
		}
		for j, a := range h.Addresses {
			ip, err := netip.ParseAddr(a)
			if err != nil {
				v.Add(fmt.Sprintf("%s.addresses[%d]", p, j), "%q is not an IP address", a)
				continue
			}
			if other, dup := addr[ip]; dup {
				v.Add(fmt.Sprintf("%s.addresses[%d]", p, j), "address %s already belongs to host %q", a, other)
			}
			addr[ip] = h.Name
		}
		v.via(p+".nat_addresses", &h)
		for j, f := range h.Fence {
			fp := fmt.Sprintf("%s.fence[%d]", p, j)
			if f.Level < 1 || f.Level > 9 {
				v.Add(fp+".level", "fencing level %d is invalid. Use 1 to 9", f.Level)
			}
			if !v.DefinedNames("device")[f.Device] {
				v.AddMissing("device", f.Device, fp+".device",
					"host %q refers to fence device %q, which is not configured", h.Name, f.Device)
			}
		}
	}
}

// CheckOutlets refuses hosts that are powered off by the same outlet or BMC: one of them would be
// powered off for the other, which runs on and counts as off.
func (v *Validator) CheckOutlets(list []Host) {
	taken := map[string]string{}
	for i := range list {
		h := &list[i]
		for j, f := range h.Fence {
			d := v.Config.Device(f.Device)
			if d == nil {
				continue
			}
			for _, what := range d.PowerTargets() {
				if other, used := taken[what]; used && other != h.Name {
					v.Add(fmt.Sprintf("hosts[%d].fence[%d].device", i, j),
						"hosts %[1]q and %[3]q are both fenced through %[2]s. Check the cabling, and configure the correct outlet or BMC for each host",
						h.Name, what, other)
					break
				}
				taken[what] = h.Name
			}
		}
	}
}

// PowerTargets names each outlet or machine that a device switches, as its settings tell: the
// same words mean the same one. It is empty where they do not tell.
func (d *Device) PowerTargets() []string {
	set := func(names ...string) string {
		for _, name := range names {
			if v := d.Settings[name]; v != "" {
				return v
			}
		}
		return ""
	}
	at := set("url", "address", "option.ip", "option.ipaddr", "chip")
	if u, err := url.Parse(at); err == nil && u.Host != "" {
		at = u.Host
	}
	if at == "" {
		return nil
	}
	// One address may lead to several devices. What is left out here makes two of them one, and hosts are refused that share nothing.
	for _, name := range []string{"witness", "option.ipport", "option.target", "option.switch", "option.managed", "option.systems_uri"} {
		if v := d.Settings[name]; v != "" {
			at += " at " + v
		}
	}
	outlets := set("outlets", "output", "plug", "line", "option.plug", "option.port")
	if outlets == "" {
		return []string{strings.Join(strings.Fields("machine "+set("system", "chassis", "uuid", "serial", "hostname")+" of "+at), " ")}
	}
	first := "1." // unit, which may be left out
	if m := d.Settings["model"]; m == "eaton-epdu" || m == "hpe-epdu" {
		first = "0."
	}
	var out []string
	for outlet := range strings.SplitSeq(outlets, ",") {
		outlet = strings.TrimPrefix(strings.TrimSpace(outlet), first)
		out = append(out, "outlet "+outlet+" of "+at)
	}
	return out
}

// sameAim says whether a device still switches the same thing in the same way, whatever
// else has changed: a new password makes it no other one.
func sameAim(old, now *Device) bool {
	if old == nil || now == nil || old.Driver != now.Driver || old.Settings["model"] != now.Settings["model"] {
		return false
	}
	if same := maps.Equal(old.Settings, now.Settings); same || len(old.PowerTargets()) == 0 {
		return same
	}
	return slices.Equal(old.PowerTargets(), now.PowerTargets())
}
