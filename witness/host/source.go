package host

import (
	"fmt"
	"net/netip"
	"slices"
)

// Source describes how the source address of a call relates to the host that the caller claims to
// be.
type Source int

const (
	// SourceUnknown is an address that the configuration does not mention.
	SourceUnknown Source = iota
	// SourceOwn is one of the host's addresses.
	SourceOwn
	// SourceNAT is a NAT gateway or a proxy in the host's NATAddresses. Other machines may use it
	// too.
	SourceNAT
	// SourceOtherHost is the address of another host.
	SourceOtherHost
)

// IsConfigured reports whether the configuration expects calls of the host from this source.
func (s Source) IsConfigured() bool { return s == SourceOwn || s == SourceNAT }

const maxNATAddresses = 32

// CanonicalAddress returns an IP address, given with or without a port, in the form in which
// addresses are compared. It returns "" for any other text.
func CanonicalAddress(text string) string {
	addr, err := netip.ParseAddr(text)
	if err != nil {
		withPort, err := netip.ParseAddrPort(text)
		if err != nil {
			return ""
		}
		addr = withPort.Addr()
	}
	return addr.Unmap().WithZone("").String()
}

// SourceOf classifies a canonical address for the named host. A network in NATAddresses never
// covers the address of another host. Only an exact entry does, for a proxy on that host.
func (s *Inventory) SourceOf(name, address string) Source {
	owner, isConfigured := s.HostsByAddress[address]
	if isConfigured && owner == name {
		return SourceOwn
	}
	var natAddresses []string
	if spec := s.hostSpec[name]; spec != nil {
		natAddresses = spec.NATAddresses
	}
	addr, _ := netip.ParseAddr(address) // No network contains the zero address.
	covers := func(entry string) bool {
		if network, err := netip.ParsePrefix(entry); err == nil {
			return !isConfigured && network.Contains(addr)
		}
		return address != "" && CanonicalAddress(entry) == address
	}
	switch {
	case slices.ContainsFunc(natAddresses, covers):
		return SourceNAT
	case isConfigured:
		return SourceOtherHost
	}
	return SourceUnknown
}

// SameHost reports whether two canonical source addresses belong to the host called name, or are
// equal.
func (s *Inventory) SameHost(name, a, b string) bool {
	return a == b || s.SourceOf(name, a).IsConfigured() && s.SourceOf(name, b).IsConfigured()
}

// checkNATAddresses checks that the host's NATAddresses are within the limit, and that each is an
// IP address or a network.
func (v *Validator) checkNATAddresses(path string, h *Host) {
	if len(h.NATAddresses) > maxNATAddresses {
		v.Add(path,
			"host %q has %d entries in `nat_addresses`, but the limit is %d. Use networks instead of single addresses",
			h.Name, len(h.NATAddresses), maxNATAddresses)
		return
	}
	for i, entry := range h.NATAddresses {
		_, notAddress := netip.ParseAddr(entry)
		_, notNetwork := netip.ParsePrefix(entry)
		if notAddress != nil && notNetwork != nil {
			v.Add(fmt.Sprintf("%s[%d]", path, i), "%q is neither an IP address nor a network such as 10.1.0.0/16",
				entry)
		}
	}
}
