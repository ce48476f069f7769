package dnsfailover

import (
	"hash/crc32"
	"net"
	"net/netip"
	"slices"

	"github.com/miekg/dns"
)

// addrSet is a set of addresses in the form that normalizeAddr returns.
type addrSet map[netip.Addr]bool

func (s addrSet) add(addrs []netip.Addr) {
	for _, addr := range addrs {
		s[normalizeAddr(addr)] = true
	}
}

func (s addrSet) has(addr netip.Addr) bool { return s[normalizeAddr(addr)] }

// intersectWith returns the set of those addrs that are in s, or nil if there are none. The view
// builder uses it to find the withheld addresses that affect one cluster.
func (s addrSet) intersectWith(addrs []netip.Addr) addrSet {
	if !slices.ContainsFunc(addrs, s.has) {
		return nil
	}
	out := addrSet{}
	out.add(slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool { return !s.has(a) }))
	return out
}

// symmetricDifference returns the addresses that are in exactly one of the two sets. The view
// builder uses it to find the addresses whose withholding has changed, and rebuilds the clusters
// and zones that contain them.
func (s addrSet) symmetricDifference(other addrSet) (out []netip.Addr) {
	for _, pair := range [][2]addrSet{{s, other}, {other, s}} {
		for addr := range pair[0] {
			if !pair[1][addr] {
				out = append(out, addr)
			}
		}
	}
	return out
}

// addrFilter returns a 64-bit Bloom filter of addrs, in which each address sets one bit in each
// half. Two lists have no address in common if their filters share no bit in one of the halves.
// When the withheld addresses change, the filter lets the view builder skip unaffected clusters
// cheaply.
func addrFilter(addrs []netip.Addr) (bits uint64) {
	for _, addr := range addrs {
		sum := crc32.ChecksumIEEE(normalizeAddr(addr).AsSlice())
		bits |= 1<<(sum%32) | 1<<(32+sum>>27)
	}
	return bits
}

// fencedAddrs returns the addresses of the cluster's fenced targets, sorted and without duplicates.
// These addresses are withheld from all records, so that DNS does not send clients to a fenced
// host.
func (c *ClusterView) fencedAddrs() (out []netip.Addr) {
	for t := range c.allTargets() {
		if t.Fenced {
			out = append(out, t.Addrs...)
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// withholdAddrs removes the addresses of fenced (powered off) hosts from the zone, whatever their
// source: a fallback, a static record, a name server, or a second name of the host. This ensures
// that DNS never sends a client to a fenced host. It modifies the zone, which must not be in use
// yet.
func (z *Zone) withholdAddrs(fenced addrSet) {
	if len(fenced) == 0 {
		return
	}
	for i := range z.NS {
		z.NS[i].Addrs = slices.DeleteFunc(slices.Clone(z.NS[i].Addrs), fenced.has)
	}
	for i := range z.Records {
		rs := &z.Records[i]
		if kept := withoutAddrs(z.Name, rs, rs.Values, fenced); len(kept) != len(rs.Values) {
			rs.Values, rs.rrs = kept, nil
		}
		rs.Fallback = withoutAddrs(z.Name, rs, rs.Fallback, fenced)
		for j := range rs.Variants {
			rs.Variants[j].Values = withoutAddrs(z.Name, rs, rs.Variants[j].Values, fenced)
		}
		rs.Variants = slices.DeleteFunc(rs.Variants, func(v Variant) bool { return len(v.Values) == 0 })
		if len(rs.Values) == 0 && len(rs.Variants) > 0 {
			// A type that some clients get must exist for all, because DNSSEC could not prove its
			// absence.
			rs.Values = rs.Variants[0].Values
		}
	}
}

// addZone adds every address that withholdAddrs could remove from z. It returns false if a value
// cannot be parsed. The view builder uses the set to decide whether a change of the withheld
// addresses requires rebuilding the zones.
func (s addrSet) addZone(z *Zone) bool {
	ok := true
	for _, ns := range z.NS {
		s.add(ns.Addrs)
	}
	for i := range z.Records {
		rs := &z.Records[i]
		values := slices.Concat(rs.Values, rs.Fallback)
		for _, v := range rs.Variants {
			values = append(values, v.Values...)
		}
		for _, v := range values {
			addrs, err := addrsIn(z.Name, setKey{rs.Name, rs.Type}, v)
			s.add(addrs)
			ok = ok && err == nil
		}
	}
	return ok
}

// canHoldAddrs reports whether records of this type can contain IP addresses, directly or as hints.
func canHoldAddrs(typ uint16) bool {
	switch typ {
	case dns.TypeA, dns.TypeAAAA, dns.TypeSVCB, dns.TypeHTTPS:
		return true
	}
	return false
}

// withoutAddrs returns those values, which have the type of rs, that certainly contain no fenced
// address.
func withoutAddrs(zone string, rs *RRset, values []string, fenced addrSet) []string {
	if !canHoldAddrs(rs.Type) {
		return values
	}
	var kept []string
	for _, v := range values {
		if !mayContainFenced(zone, rs, v, fenced) {
			kept = append(kept, v)
		}
	}
	return kept
}

// mayContainFenced reports whether a value contains a fenced address, or cannot be parsed.
func mayContainFenced(zone string, rs *RRset, value string, fenced addrSet) bool {
	addrs, err := addrsIn(zone, setKey{rs.Name, rs.Type}, value)
	// An unparsable value cannot be shown to be safe.
	return err != nil || slices.ContainsFunc(addrs, fenced.has)
}

// addrsIn returns the addresses in one value: the address of an A or AAAA record, or the address
// hints of an SVCB or HTTPS record. It returns an error if such a value cannot be parsed.
func addrsIn(zone string, key setKey, value string) (addrs []netip.Addr, err error) {
	if !canHoldAddrs(key.typ) {
		return nil, nil
	}
	if addr, err := netip.ParseAddr(value); err == nil {
		return []netip.Addr{addr}, nil
	}
	rr, err := parseValue(zone, key.name, key.typ, 0, value)
	if err != nil {
		return nil, err
	}
	var params []dns.SVCBKeyValue
	switch rr := rr.(type) {
	case *dns.SVCB:
		params = rr.Value
	case *dns.HTTPS:
		params = rr.Value
	}
	var ips []net.IP
	for _, p := range params {
		switch p := p.(type) {
		case *dns.SVCBIPv4Hint:
			ips = append(ips, p.Hint...)
		case *dns.SVCBIPv6Hint:
			ips = append(ips, p.Hint...)
		}
	}
	for _, ip := range ips {
		if addr, ok := netip.AddrFromSlice(ip); ok {
			addrs = append(addrs, addr)
		}
	}
	return addrs, nil
}

// normalizeAddr removes the IPv4-in-IPv6 mapping and the IPv6 zone, so that two spellings of one
// address compare equal.
func normalizeAddr(addr netip.Addr) netip.Addr {
	return addr.Unmap().WithZone("")
}
