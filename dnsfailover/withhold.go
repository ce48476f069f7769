package dnsfailover

import (
	"hash/crc32"
	"net"
	"net/netip"
	"slices"

	"github.com/miekg/dns"
)

// addrSet has addresses in their plain spelling.
type addrSet map[netip.Addr]bool

func (s addrSet) add(addrs []netip.Addr) {
	for _, addr := range addrs {
		s[plain(addr)] = true
	}
}

func (s addrSet) has(addr netip.Addr) bool { return s[plain(addr)] }

// among returns those of addrs that are in the set; nil if none is.
func (s addrSet) among(addrs []netip.Addr) addrSet {
	if !slices.ContainsFunc(addrs, s.has) {
		return nil
	}
	out := addrSet{}
	out.add(slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool { return !s.has(a) }))
	return out
}

// differs returns the addresses that only one of two sets has.
func (s addrSet) differs(other addrSet) (out []netip.Addr) {
	for _, pair := range [][2]addrSet{{s, other}, {other, s}} {
		for addr := range pair[0] {
			if !pair[1][addr] {
				out = append(out, addr)
			}
		}
	}
	return out
}

// addrBits is a Bloom filter of one word: lists whose bits are apart in one of its halves have no address in common.
func addrBits(addrs []netip.Addr) (bits uint64) {
	for _, addr := range addrs {
		sum := crc32.ChecksumIEEE(plain(addr).AsSlice())
		bits |= 1<<(sum%32) | 1<<(32+sum>>27)
	}
	return bits
}

// fencedAddrs returns every address of every target that the cluster calls fenced.
func (c *ClusterView) fencedAddrs() (out []netip.Addr) {
	for t := range c.targets() {
		if t.Fenced {
			out = append(out, t.Addrs...)
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// withhold removes fenced addresses from a zone that is not in use yet, whatever put them
// there: a fallback, a static record, a name server, a host under a second name.
func (z *Zone) withhold(fenced addrSet) {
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
			rs.Values = rs.Variants[0].Values // a type that some get exists for all: or its absence could not be proven
		}
	}
}

// addZone adds all that withhold could take from a zone. It returns false if a value cannot be read.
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

func hasAddrs(typ uint16) bool {
	return typ == dns.TypeA || typ == dns.TypeAAAA || typ == dns.TypeSVCB || typ == dns.TypeHTTPS
}

func withoutAddrs(zone string, rs *RRset, values []string, fenced addrSet) []string {
	if !hasAddrs(rs.Type) {
		return values
	}
	var kept []string
	for _, v := range values {
		if !namesAny(zone, rs, v, fenced) {
			kept = append(kept, v)
		}
	}
	return kept
}

// namesAny reports whether one value holds a fenced address.
func namesAny(zone string, rs *RRset, value string, fenced addrSet) bool {
	addrs, err := addrsIn(zone, setKey{rs.Name, rs.Type}, value)
	return err != nil || slices.ContainsFunc(addrs, fenced.has) // what cannot be read cannot be cleared
}

// addrsIn returns the addresses in one value.
func addrsIn(zone string, key setKey, value string) (addrs []netip.Addr, err error) {
	if !hasAddrs(key.typ) {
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

// plain strips what makes two spellings of one address differ.
func plain(addr netip.Addr) netip.Addr {
	return addr.Unmap().WithZone("")
}
