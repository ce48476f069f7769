package witness

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// HostOf returns the host of an address with or without a port, in one spelling, to be compared.
func HostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	if ip, err := netip.ParseAddr(address); err == nil {
		return ip.Unmap().String()
	}
	return strings.ToLower(strings.TrimSuffix(address, "."))
}

// FormerAddress is where a witness was before it moved, or was removed.
type FormerAddress struct {
	Witness string `json:"witness"`
	Peer    string `json:"peer" doc:"host:port that it had"`
	Now     string `json:"now,omitempty" doc:"host:port that it has; without it, it was removed"`
	Left    int64  `json:"left" doc:"Unix milliseconds"`
	Tried   bool   `json:"tried,omitempty" doc:"it went back within an hour"`
}

// maxFormer bounds the addresses that are remembered; the oldest falls out.
const maxFormer = 32

// Is says whether an address, with or without a port, is of that machine.
func (f FormerAddress) Is(address string) bool { return HostOf(address) == HostOf(f.Peer) }

// String names the address, and what became of its witness.
func (f FormerAddress) String() string {
	if f.Now == "" {
		return fmt.Sprintf("%s, where witness %s was until it was removed", HostOf(f.Peer), f.Witness)
	}
	return fmt.Sprintf("%s, where witness %s was until it moved to %s", HostOf(f.Peer), f.Witness, HostOf(f.Now))
}

// FormerAddresses returns what witnesses have left, oldest first, but for the machines at these addresses.
func (s *State) FormerAddresses(but []string) []FormerAddress {
	return slices.DeleteFunc(slices.Clone(s.former), func(f FormerAddress) bool { return slices.ContainsFunc(but, f.Is) })
}

// MovedTo returns host:port that a witness has last moved to; "" if it has not, or was removed.
func (s *State) MovedTo(name string) string {
	for _, f := range s.former {
		if f.Witness == name {
			return f.Now
		}
	}
	return ""
}

// leaveAddress notes that a witness leaves its address for another, or for none, and returns what
// there is to tell of name servers.
func (a *applier) leaveAddress(name, from, to string) string {
	if from == "" { // an entry of an earlier version, or of somebody who never came
		return ""
	}
	if from = cmp.Or(a.s.MovedTo(name), from); from == to {
		return ""
	}
	left := FormerAddress{Witness: name, Peer: from, Now: to, Left: a.s.Wall}
	var list []FormerAddress
	for _, f := range a.s.former {
		if f.Witness == name {
			f.Now = to
			left.Tried = left.Tried || f.Peer == to && !f.Tried && left.Left-f.Left < time.Hour.Milliseconds()
		}
		if f.Witness != name || f.Peer != to && f.Peer != from {
			list = append(list, f)
		}
	}
	a.s.former = append(list[max(0, len(list)+1-maxFormer):], left)
	if zones := a.moveNameServers(left); zones > 0 {
		return fmt.Sprintf(", also as a name server of %s (configuration version %d: change `ns` in your file, and the glue at the parent)", Count(zones, "zone"), a.e.Index)
	}
	return ""
}

// moveNameServers lets `ns` follow a witness, and returns in how many zones. That is a new
// version of the configuration, so that a change that was planned before does not undo it.
func (a *applier) moveNameServers(f FormerAddress) (zones int) {
	to, err := netip.ParseAddr(HostOf(f.Now))
	if err != nil || f.Is(f.Now) {
		return 0
	}
	cfg := *a.s.Config
	cfg.Zones = slices.Clone(cfg.Zones)
	for i, z := range cfg.Zones {
		if !slices.ContainsFunc(z.NS, func(ns NameServer) bool { return f.Is(ns.Address) }) {
			continue
		}
		var servers []NameServer
		for _, ns := range z.NS {
			if f.Is(ns.Address) {
				ns.Address = to.String()
			}
			if !slices.Contains(servers, ns) {
				servers = append(servers, ns)
			}
		}
		cfg.Zones[i].NS = servers
		zones++
	}
	if zones > 0 {
		a.s.Config, a.s.ConfigVersion, a.s.DNSIndex = cfg.Indexed(), a.e.Index, a.e.Index // hosts and clusters stay where they are
	}
	return zones
}
