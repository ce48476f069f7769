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

// index is a View (a snapshot of the DNS data) compiled for lookups. It is immutable. Its records
// are shared by all answers, and must be copied before they are modified.
type index struct {
	view  *View
	zones map[string]*zoneIndex // zones is keyed by the canonical apex name.
	sizes []apexSize            // sizes holds the distinct lengths of the apex names, longest first.
	id    *indexID
}

// apexSize is one length that the apex name of at least one zone has.
type apexSize struct {
	size int
	// only is the zone if no other zone has this length, because comparing is faster than hashing.
	only *zoneIndex
}

// indexID identifies an index by its address, without keeping the index in memory.
type indexID byte

// zoneIndex is the index of one zone. It has a base, which holds all names outside clusters and is
// recompiled as a whole after any change, and a clusterIndex for each cluster.
type zoneIndex struct {
	spec   *Zone
	apex   string
	negSOA dns.RR // negSOA is the SOA record with the TTL of a negative answer.
	// nodes holds the base. Look names up with nodeByName, because the apex in this map may have an
	// old serial.
	nodes          map[string]*node
	apexNode       *node                    // apexNode is the apex with the current serial.
	clusterIndexes sharedList[clusterIndex] // clusterIndexes is parallel to spec.clusters.
	// err joins the errors of invalid records.
	err    error
	signer *zoneSigner
	// maxStale is the shortest MaxStale of the managed sets, or 0 if there are none. After that
	// long without quorum contact, this witness cannot know which names exist.
	maxStale     time.Duration
	packedNegSOA []byte // packedNegSOA is negSOA in wire format, without its owner name.
	signed       bool
	nsecOwners   []string // nsecOwners are the owners of the NSEC records in the base, in canonical order.
	negSigs      []dns.RR // negSigs are the signatures of negSOA.
	hash         uint64   // hash is the hash of the apex, for the rate limit.
	hasRedirects bool     // hasRedirects is true if the zone has a delegation or a DNAME.
}

// node is one existing name. An empty non-terminal has no sets.
type node struct {
	name string
	nodeFlags
	cachedReplies prebuiltCache
	sets          []*recordSet // sets is sorted by type.
	// strictest is the managed set with the shortest MaxStale, or nil if there is none.
	strictest *recordSet
	// tracker records the fetches of a recent change. It is nil for most names.
	tracker atomic.Pointer[changeTracker]
}

// nodeFlags are the properties of a name that a lookup needs to test quickly.
type nodeFlags struct {
	hasCNAME    bool
	hasWildcard bool // hasWildcard is true if the name * exists directly below this name.
	isZoneCut   bool // isZoneCut is true if the name is delegated: it has NS records and is not the apex.
	hasDNAME    bool // hasDNAME is true if the names below this name are redirected.
	// isRedirected is true if a delegation or a DNAME applies to the name. See
	// zoneIndex.findRedirect.
	isRedirected bool
}

// recordSet is a compiled RRset: the parsed records of one name and type, with their signatures.
type recordSet struct {
	typ uint16
	// broken is true if a value could not be parsed or signed. The set is then answered with
	// SERVFAIL, because its remaining records might be misleading.
	broken    bool
	rrs, sigs []dns.RR
	*answerRules
}

// answerRules determine when a set is answered with something other than its records. Sets can
// share rules that contain no records.
type answerRules struct {
	setPolicy
	fallback, fallbackSigs []dns.RR
	// variants are the records that particular clients get instead of the set's records.
	variants []variant
}

// setPolicy holds the policies of a managed set, which is a set that follows the state of a cluster
// or a pool. See RRset for the fields.
type setPolicy struct {
	managed   bool
	cluster   string
	whenEmpty Policy
	maxStale  time.Duration
	whenStale Policy
}

// hasNoRecords reports whether the rules have neither a fallback nor variants, so that sets can
// share them.
func (r *answerRules) hasNoRecords() bool { return len(r.fallback)+len(r.variants) == 0 }

// noRules is shared by generated sets that have no policy.
var noRules answerRules

// staticSet returns a set without policies. It requires at least one record.
func staticSet(rrs ...dns.RR) *recordSet {
	return &recordSet{typ: rrs[0].Header().Rrtype, rrs: rrs, answerRules: &noRules}
}

// insertSet adds s to the node, and keeps the sets sorted by type.
func (n *node) insertSet(s *recordSet) {
	n.sets = append(n.sets, s)
	slices.SortFunc(n.sets, func(a, b *recordSet) int { return int(a.typ) - int(b.typ) })
}

// findSet returns the node's set of the given type, or nil.
func (n *node) findSet(typ uint16) *recordSet {
	for _, s := range n.sets {
		if s.typ == typ {
			return s
		}
	}
	return nil
}

// These are the REFRESH, RETRY and EXPIRE values of the SOA record, in seconds, which secondaries
// use. RFC 1912 section 2.2 recommends ranges for zones that are edited by hand.
//
// A zone with managed names is outdated within seconds, so its timers are short. A secondary that
// missed every NOTIFY then finds the change by polling. A secondary that stays cut off stops
// answering, instead of naming a powered-off host for two weeks.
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
	if z.clusters.length > 0 || slices.ContainsFunc(z.Records, func(rs RRset) bool { return rs.Managed }) {
		timers = managedTimers
	}
	soa := fmt.Sprintf("%s %s %d %s %d", mname, admin, z.Serial, timers, z.NegativeTTL)
	ns := &RRset{Name: apex, Type: dns.TypeNS, TTL: z.NSTTL}
	sets := []*RRset{{Name: apex, Type: dns.TypeSOA, TTL: z.TTL, Values: []string{soa}}, ns}
	for _, n := range z.NS {
		name := fqdn(n.Name)
		ns.Values = append(ns.Values, name)
		// A name server outside the zone needs no address records here. A name below a cluster's
		// name belongs to that cluster.
		if !isWithin(name, apex) || z.enclosingCluster(name) != nil {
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

// addSet parses rs and adds it to the zone. It creates the node of its name, and the nodes between
// that name and the apex. It returns an error if the set is outside the zone or is a duplicate, and
// does not add it then. It also returns an error if a value is invalid, and marks the set as broken
// then.
func (z *zoneIndex) addSet(rs *RRset) error {
	name := fqdn(rs.Name)
	if !isWithin(name, z.apex) {
		return fmt.Errorf("zone %s: record %s %s is outside the zone and cannot be served",
			z.apex, name, typeName(rs.Type))
	}
	n := z.ensureNode(name)
	if n.findSet(rs.Type) != nil {
		return fmt.Errorf("zone %s: the record set %s %s appears twice in the DNS data. Only the first definition is "+
			"served",
			z.apex, name, typeName(rs.Type))
	}
	s := &recordSet{typ: rs.Type, answerRules: &answerRules{setPolicy: setPolicy{
		managed: rs.Managed, cluster: rs.Cluster,
		whenEmpty: rs.WhenEmpty, maxStale: rs.MaxStale, whenStale: rs.WhenStale,
	}}}
	if s.maxStale <= 0 {
		s.maxStale = DefaultMaxStale
	}
	var err, fallbackErr error
	// rs.rrs is set if the values have already been parsed and validated.
	if s.rrs = rs.rrs; s.rrs == nil {
		s.rrs, err = parseValues(z.apex, name, rs.Type, rs.TTL, rs.Values)
	}
	s.fallback, fallbackErr = parseValues(z.apex, name, rs.Type, rs.TTL, rs.Fallback)
	for _, v := range rs.Variants {
		rrs, variantErr := parseValues(z.apex, name, rs.Type, rs.TTL, v.Values)
		err = errors.Join(err, variantErr)
		if len(rrs) > 0 {
			s.variants = append(s.variants, variant{network: v.Network, target: v.Target, weight: v.Weight, rrs: rrs})
		}
	}
	err = errors.Join(err, fallbackErr)
	s.broken = err != nil
	if len(rs.Values) == 0 && !rs.Managed {
		return nil // The name exists, but the type does not.
	}
	if len(n.sets) > 0 {
		// Sharing equal rules with the node's first set saves memory.
		first := n.sets[0]
		if first.setPolicy == s.setPolicy && first.hasNoRecords() && s.hasNoRecords() {
			s.answerRules = first.answerRules
		}
	}
	n.insertSet(s)
	n.hasCNAME = n.hasCNAME || rs.Type == dns.TypeCNAME
	n.isZoneCut = n.isZoneCut || rs.Type == dns.TypeNS && name != z.apex
	n.hasDNAME = n.hasDNAME || rs.Type == dns.TypeDNAME
	z.hasRedirects = z.hasRedirects || n.isZoneCut || n.hasDNAME
	if s.managed {
		if n.strictest == nil || s.maxStale < n.strictest.maxStale {
			n.strictest = s
		}
		if z.maxStale == 0 || s.maxStale < z.maxStale {
			z.maxStale = s.maxStale
		}
	}
	if err != nil {
		if rs.Type == dns.TypeSOA { // The caller reports the effect on the whole zone.
			return fmt.Errorf("zone %s: the record %s SOA is invalid. Check the zone's contact address and name "+
				"servers. Cause: %w", z.apex, name, err)
		}
		return fmt.Errorf("zone %s: the record %s %s is invalid. Queries for this record return SERVFAIL. Cause: %w",
			z.apex, name, typeName(rs.Type), err)
	}
	return nil
}

// ensureNode returns the node of name. It creates that node and its missing ancestors up to the
// apex if necessary.
func (z *zoneIndex) ensureNode(name string) *node {
	n := z.nodes[name]
	if n != nil {
		return n
	}
	n = &node{name: name}
	z.nodes[name] = n
	if name != z.apex {
		above := z.ensureNode(parentName(name))
		above.hasWildcard = above.hasWildcard || strings.HasPrefix(name, "*.")
	}
	return n
}

// parseValues parses the values of one set into records. It skips duplicates and invalid values,
// and returns the errors of the latter joined.
func parseValues(zone, name string, typ uint16, ttl uint32, values []string) ([]dns.RR, error) {
	var rrs []dns.RR
	var errs []error
	for _, v := range values {
		rr, err := parseValue(zone, name, typ, ttl, v)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if slices.ContainsFunc(rrs, func(o dns.RR) bool { return dns.IsDuplicate(o, rr) }) {
			continue // A set has no duplicates (RFC 2181 section 5).
		}
		rrs = append(rrs, rr)
	}
	return rrs, errors.Join(errs...)
}

// parseValue parses record data in zone file format into a record. Names in the value without a
// final dot are relative to zone. Types that this build does not know must use the generic form of
// RFC 3597: \# length hex.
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
		return nil, fmt.Errorf("value %q has a line break, but must be a single line", value)
	}
	line := fmt.Sprintf("%s %d IN %s %s\n", name, ttl, typeName(typ), value)
	zp := dns.NewZoneParser(strings.NewReader(line), zone, "")
	rr, ok := zp.Next()
	if err := zp.Err(); err != nil {
		// The position refers only to this one value, so it is dropped.
		msg, _, _ := strings.Cut(err.Error(), " at line: ")
		return nil, fmt.Errorf("value %q cannot be parsed: %s", value, strings.TrimPrefix(msg, "dns: "))
	}
	if !ok || rr.Header().Rrtype != typ {
		return nil, fmt.Errorf("value %q is not valid data for a %s record", value, typeName(typ))
	}
	if err := checkPackable(rr); err != nil {
		return nil, fmt.Errorf("value %q cannot be encoded in a DNS response: %w", value, err)
	}
	return rr, nil
}

// typeName returns the mnemonic of a type, or TYPEnnn (RFC 3597).
func typeName(typ uint16) string {
	return dns.Type(typ).String()
}
