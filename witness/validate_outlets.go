package witness

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
)

// outlets refuses hosts that are powered off by the same outlet or BMC: one of them would be
// powered off for the other, which runs on and counts as off.
func (v *validator) outlets() {
	taken := map[string]string{}
	for i := range v.cfg.Hosts {
		h := &v.cfg.Hosts[i]
		for j, f := range h.Fence {
			d := v.cfg.Device(f.Device)
			if d == nil {
				continue
			}
			for _, what := range d.Switches() {
				if other, used := taken[what]; used && other != h.Name {
					v.add(fmt.Sprintf("hosts[%d].fence[%d].device", i, j), "host %q is powered off by %s, and so is host %q: one of them has another; see what each is plugged into", h.Name, what, other)
					break
				}
				taken[what] = h.Name
			}
		}
	}
}

// Switches names each outlet or machine that a device switches, as its settings tell: the
// same words mean the same one. It is empty where they do not tell.
func (d *Device) Switches() []string {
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
	if same := maps.Equal(old.Settings, now.Settings); same || len(old.Switches()) == 0 {
		return same
	}
	return slices.Equal(old.Switches(), now.Switches())
}
