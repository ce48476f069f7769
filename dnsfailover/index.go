package dnsfailover

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
)

// index is a View made ready for look-ups. It is immutable: the records in it
// are shared by all answers and must be copied before they are changed.
type index struct {
	view  *View
	zones map[string]*zoneIndex // by canonical apex name
	sizes []apexSize            // that the names of zones have, descending
	id    *identity
}

type apexSize struct {
	size int
	only *zoneIndex // if no other has that size: comparing is faster than hashing
}

// identity tells indexes apart by its address, without keeping them in memory.
type identity byte

// zoneIndex is a trunk, which is compiled as a whole when something in it changes, and a branch for each cluster.
type zoneIndex struct {
	spec     *Zone
	apex     string
	negSOA   dns.RR           // the SOA record with the TTL of a negative answer
	nodes    map[string]*node // of the trunk; names are looked up by node, as the apex here has an old serial
	top      *node            // the apex
	branches []*branch        // as spec.clusters
	fault    error
	signer   *zoneSigner
	// maxStale is the shortest MaxStale of the managed sets, 0 without any: after
	// it this node cannot know which names exist.
	maxStale time.Duration
	negative []byte // negSOA on the wire, without its owner
	signed   bool
	owners   []string // of NSEC records in the trunk, in canonical order
	negSigs  []dns.RR // of negSOA
	hash     uint64   // of the apex, for the rate limit
	partial  bool     // some names are delegated, or led elsewhere by a DNAME
}

// node is one existing name: an empty non-terminal has no sets.
type node struct {
	name string
	traits
	ready prebuiltSets
	sets  []*set // ascending by type
	// strict is the managed set with the shortest MaxStale, nil without any.
	strict *set
	watch  atomic.Pointer[spread] // of a change lately; nil for most names
}

type traits struct {
	alias    bool // it has a CNAME
	wildcard bool // there is a name * below it
	cut      bool // it is delegated: it has NS records and is not the apex
	dname    bool // what lies below it is elsewhere
	beyond   bool // it does not belong to the zone as others do: see zoneIndex.exit
}

type set struct {
	typ uint16
	// broken: a value did not parse. The set is answered with SERVFAIL, because
	// what remains of it might be misleading.
	broken    bool
	rrs, sigs []dns.RR
	*rules
}

// rules say when a set is answered by something else than its records. Sets share those without records of their own.
type rules struct {
	terms
	fallback, fallbackSigs []dns.RR
	variants               []variant // what clients get instead of rrs
}

type terms struct {
	managed   bool
	cluster   string
	whenEmpty Policy
	maxStale  time.Duration
	whenStale Policy
}

func (r *rules) bare() bool { return len(r.fallback)+len(r.variants) == 0 }

var noRules rules

// staticSet makes a set of one record or more.
func staticSet(rrs ...dns.RR) *set {
	return &set{typ: rrs[0].Header().Rrtype, rrs: rrs, rules: &noRules}
}

func (n *node) insert(s *set) {
	n.sets = append(n.sets, s)
	slices.SortFunc(n.sets, func(a, b *set) int { return int(a.typ) - int(b.typ) })
}

func (n *node) find(typ uint16) *set {
	for _, s := range n.sets {
		if s.typ == typ {
			return s
		}
	}
	return nil
}

// REFRESH, RETRY and EXPIRE in seconds, for secondaries. RFC 1912 section 2.2 has ranges for zones that people
// change. One with names that follow a state is old after seconds: a secondary that missed every NOTIFY finds the
// change by itself, and one that is cut off for good goes silent instead of naming a host that is off for two weeks.
const (
	staticTimers  = "1200 180 1209600"
	managedTimers = "15 5 3600"
)

// apexSets returns the SOA and NS sets of a zone and the addresses of those name
// servers that lie inside it.
func apexSets(z *Zone) []*RRset {
	apex := fqdn(z.Name)
	mname, admin := apex, fqdn(z.Admin)
	if len(z.NS) > 0 {
		mname = fqdn(z.NS[0].Name)
	}
	if z.Admin == "" {
		admin = "hostmaster." + apex
	}
	timers := staticTimers
	if len(z.clusters) > 0 || slices.ContainsFunc(z.Records, func(rs RRset) bool { return rs.Managed }) {
		timers = managedTimers
	}
	soa := fmt.Sprintf("%s %s %d %s %d", mname, admin, z.Serial, timers, z.NegativeTTL)
	ns := &RRset{Name: apex, Type: dns.TypeNS, TTL: z.NSTTL}
	sets := []*RRset{{Name: apex, Type: dns.TypeSOA, TTL: z.TTL, Values: []string{soa}}, ns}
	for _, n := range z.NS {
		name := fqdn(n.Name)
		ns.Values = append(ns.Values, name)
		if !within(name, apex) || z.above(name) != nil {
			continue
		}
		a := &RRset{Name: name, Type: dns.TypeA, TTL: z.NSTTL}
		aaaa := &RRset{Name: name, Type: dns.TypeAAAA, TTL: z.NSTTL}
		for _, addr := range n.Addrs {
			if addr = addr.Unmap(); addr.Is4() {
				a.Values = append(a.Values, addr.String())
			} else {
				aaaa.Values = append(aaaa.Values, addr.WithZone("").String())
			}
		}
		sets = append(sets, a, aaaa)
	}
	return sets
}

// add puts one set into the zone and makes its name and all names between it and
// the apex exist.
func (z *zoneIndex) add(rs *RRset) error {
	name := fqdn(rs.Name)
	if !within(name, z.apex) {
		return fmt.Errorf("zone %s: record %s %s is outside the zone and is not served", z.apex, name, typeName(rs.Type))
	}
	n := z.ensure(name)
	if n.find(rs.Type) != nil {
		return fmt.Errorf("zone %s: %s %s appears twice in the DNS data. Only the first definition is served", z.apex, name, typeName(rs.Type))
	}
	s := &set{typ: rs.Type, rules: &rules{terms: terms{
		managed: rs.Managed, cluster: rs.Cluster,
		whenEmpty: rs.WhenEmpty, maxStale: rs.MaxStale, whenStale: rs.WhenStale,
	}}}
	if s.maxStale <= 0 {
		s.maxStale = DefaultMaxStale
	}
	var err, fallbackErr error
	if s.rrs = rs.rrs; s.rrs == nil {
		s.rrs, err = parseValues(z.apex, name, rs.Type, rs.TTL, rs.Values)
	}
	s.fallback, fallbackErr = parseValues(z.apex, name, rs.Type, rs.TTL, rs.Fallback)
	for _, v := range rs.Variants {
		rrs, fault := parseValues(z.apex, name, rs.Type, rs.TTL, v.Values)
		err = errors.Join(err, fault)
		if len(rrs) > 0 {
			s.variants = append(s.variants, variant{network: v.Network, target: v.Target, weight: v.Weight, rrs: rrs})
		}
	}
	err = errors.Join(err, fallbackErr)
	s.broken = err != nil
	if len(rs.Values) == 0 && !rs.Managed {
		return nil // the name exists, the type does not
	}
	if len(n.sets) > 0 && n.sets[0].terms == s.terms && n.sets[0].bare() && s.bare() {
		s.rules = n.sets[0].rules
	}
	n.insert(s)
	n.alias = n.alias || rs.Type == dns.TypeCNAME
	n.cut = n.cut || rs.Type == dns.TypeNS && name != z.apex
	n.dname = n.dname || rs.Type == dns.TypeDNAME
	z.partial = z.partial || n.cut || n.dname
	if s.managed {
		if n.strict == nil || s.maxStale < n.strict.maxStale {
			n.strict = s
		}
		if z.maxStale == 0 || s.maxStale < z.maxStale {
			z.maxStale = s.maxStale
		}
	}
	if err != nil {
		return fmt.Errorf("zone %s: the record %s %s is invalid. Queries for it return SERVFAIL. Cause: %w", z.apex, name, typeName(rs.Type), err)
	}
	return nil
}

func (z *zoneIndex) ensure(name string) *node {
	n := z.nodes[name]
	if n != nil {
		return n
	}
	n = &node{name: name}
	z.nodes[name] = n
	if name != z.apex {
		above := z.ensure(parent(name))
		above.wildcard = above.wildcard || strings.HasPrefix(name, "*.")
	}
	return n
}

func parseValues(zone, name string, typ uint16, ttl uint32, values []string) ([]dns.RR, error) {
	var rrs []dns.RR
	var faults []error
	for _, v := range values {
		rr, err := parseValue(zone, name, typ, ttl, v)
		if err != nil {
			faults = append(faults, err)
			continue
		}
		if slices.ContainsFunc(rrs, func(o dns.RR) bool { return dns.IsDuplicate(o, rr) }) {
			continue // RFC 2181 section 5: a set has no duplicates
		}
		rrs = append(rrs, rr)
	}
	return rrs, errors.Join(faults...)
}

// parseValue makes a record from presentation rdata; names in it without a final
// dot are relative to zone. Types that this build does not know are written as
// RFC 3597 says: \# length hex.
func parseValue(zone, name string, typ uint16, ttl uint32, value string) (dns.RR, error) {
	header := dns.RR_Header{Name: name, Rrtype: typ, Class: dns.ClassINET, Ttl: ttl}
	switch typ {
	case dns.TypeA:
		addr, err := netip.ParseAddr(value)
		if err != nil || !addr.Is4() {
			return nil, fmt.Errorf("value %q is not an IPv4 address", value)
		}
		return &dns.A{Hdr: header, A: addr.AsSlice()}, nil
	case dns.TypeAAAA:
		addr, err := netip.ParseAddr(value)
		if err != nil || !addr.Is6() || addr.Zone() != "" {
			return nil, fmt.Errorf("value %q is not an IPv6 address", value)
		}
		return &dns.AAAA{Hdr: header, AAAA: addr.AsSlice()}, nil
	}
	if strings.TrimSpace(value) == "" {
		return nil, fmt.Errorf("the %s record has no data", typeName(typ))
	}
	if strings.ContainsAny(value, "\r\n") {
		return nil, fmt.Errorf("value %q has a line break", value)
	}
	line := fmt.Sprintf("%s %d IN %s %s\n", name, ttl, typeName(typ), value)
	zp := dns.NewZoneParser(strings.NewReader(line), zone, "")
	rr, ok := zp.Next()
	if err := zp.Err(); err != nil {
		msg, _, _ := strings.Cut(err.Error(), " at line: ") // that of this one value
		return nil, fmt.Errorf("value %q cannot be parsed: %s", value, strings.TrimPrefix(msg, "dns: "))
	}
	if !ok || rr.Header().Rrtype != typ {
		return nil, fmt.Errorf("value %q is not valid data for a %s record", value, typeName(typ))
	}
	if err := packable(rr); err != nil {
		return nil, fmt.Errorf("value %q cannot be encoded in a DNS response: %w", value, err)
	}
	return rr, nil
}

// typeName returns the mnemonic of a type, or TYPEnnn (RFC 3597).
func typeName(typ uint16) string {
	return dns.Type(typ).String()
}
