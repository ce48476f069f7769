package dnsfailover

import (
	"errors"
	"slices"
	"sort"

	"github.com/miekg/dns"
)

// signBase adds the key sets to the apex, links the base names (those outside clusters) with NSEC
// records (RFC 4034 section 4), and signs them. Signatures are reused from old, which must have the
// same signer or be nil.
func (z *zoneIndex) signBase(old *zoneIndex) error {
	for _, s := range z.signer.keySets(z.spec.NSTTL) {
		z.nodes[z.apex].insertSet(s)
	}
	for name, n := range z.nodes {
		if !z.isOccluded(n) && len(n.sets) > 0 {
			z.nsecOwners = append(z.nsecOwners, name)
		}
	}
	slices.SortFunc(z.nsecOwners, compareNames)
	var errs []error
	for _, name := range z.nsecOwners {
		var before *node
		if old != nil {
			before = old.nodes[name]
		}
		z.addNSEC(z.nodes[name], z.nextOwnerAfter(name))
		errs = append(errs, z.signNode(z.nodes[name], before))
	}
	return errors.Join(errs...)
}

// addNSEC adds an NSEC record to a node that has sets. The record lists the node's types, and names
// next as the following owner. A node whose sets are all empty first gets a placeholder record.
func (z *zoneIndex) addNSEC(n *node, next string) {
	if len(n.servedTypes()) == 0 {
		n.insertSet(placeholderSet(n, z.spec.denialTTL()))
	}
	types := append(n.servedTypes(), dns.TypeRRSIG, dns.TypeNSEC)
	slices.Sort(types)
	n.insertSet(staticSet(&dns.NSEC{
		Hdr:        dns.RR_Header{Name: n.name, Rrtype: dns.TypeNSEC, Class: dns.ClassINET, Ttl: z.spec.denialTTL()},
		NextDomain: next, TypeBitMap: types,
	}))
}

// signNode signs the sets of n for which the zone is authoritative. Signatures are reused from
// before, which is the previous version of the node under the same signer, or nil.
func (z *zoneIndex) signNode(n, before *node) error {
	var errs []error
	for _, s := range n.sets {
		var was *recordSet
		if before != nil {
			was = before.findSet(s.typ)
		}
		if z.isAuthoritative(n, s.typ) {
			errs = append(errs, z.signer.signSet(s, was))
		}
	}
	return errors.Join(errs...)
}

// placeholderSet returns a dummy record for a name whose records are all withdrawn, for example
// because its host is fenced. A name without records cannot have the NSEC record that denies the
// withdrawn types (RFC 4035 section 2.3). The type is TXT, or HINFO if TXT is itself withdrawn.
func placeholderSet(n *node, ttl uint32) *recordSet {
	header := dns.RR_Header{Name: n.name, Rrtype: dns.TypeTXT, Class: dns.ClassINET, Ttl: ttl}
	if n.findSet(dns.TypeTXT) == nil {
		return staticSet(&dns.TXT{Hdr: header, Txt: []string{"withdrawn"}})
	}
	header.Rrtype = dns.TypeHINFO
	return staticSet(&dns.HINFO{Hdr: header, Cpu: "withdrawn"})
}

// copyRecords returns deep copies of rrs. A reply can then use another owner name or TTL without
// modifying the shared records of the zone.
func copyRecords(rrs []dns.RR) []dns.RR {
	out := make([]dns.RR, len(rrs))
	for i, rr := range rrs {
		out[i] = dns.Copy(rr)
	}
	return out
}

// servedTypes returns the types for which a witness with quorum contact has records at this name.
// That includes an empty set that is answered with its fixed fallback records.
func (n *node) servedTypes() []uint16 {
	var out []uint16
	for _, s := range n.sets {
		if n.isZoneCut && s.typ != dns.TypeNS && s.typ != dns.TypeDS {
			continue // Glue is not listed (RFC 4034 section 4.1.2).
		}
		if len(s.rrs) > 0 || s.whenEmpty == PolicyFixed && len(s.fallback) > 0 {
			out = append(out, s.typ)
		}
	}
	return out
}

// countUpTo returns how many NSEC owners outside clusters, and how many first names of clusters,
// are at or before name in canonical order. The first name of a cluster (firstOwner) is its first
// name that has records.
func (z *zoneIndex) countUpTo(name string) (owners, clusters int) {
	return sort.Search(len(z.nsecOwners), func(i int) bool { return compareNames(z.nsecOwners[i], name) > 0 }),
		sort.Search(z.spec.clusters.length, func(i int) bool {
			return compareNames(z.spec.clusters.elementAt(i).firstOwner, name) > 0
		})
}

// nextOwnerAfter returns the first name after name that is either an NSEC owner outside clusters or
// the first name of a cluster. After the last name, it wraps around to the apex.
func (z *zoneIndex) nextOwnerAfter(name string) string {
	i, j := z.countUpTo(name)
	all := z.spec.clusters
	if j < all.length && (i == len(z.nsecOwners) || compareNames(all.elementAt(j).firstOwner, z.nsecOwners[i]) < 0) {
		return all.elementAt(j).firstOwner
	}
	return z.nsecOwners[i%len(z.nsecOwners)]
}

// coveringNSEC returns the last NSEC record at or before a name of the zone, with its signatures.
// That record proves that the name, or a type at the name, does not exist.
func (z *zoneIndex) coveringNSEC(name string) []dns.RR {
	i, j := z.countUpTo(name)
	owner := z.nsecOwners[i-1] // The apex precedes every name, so i is at least 1.
	// The closest preceding owner is in a cluster, so search that cluster's names backward.
	if j > 0 && compareNames(z.spec.clusters.elementAt(j-1).firstOwner, owner) > 0 {
		t, origin := z.clusterIndexes.elementAt(j-1).loadTable(), z.spec.clusters.elementAt(j-1).domainName()
		for k := len(t) - 1; k >= 0; k-- {
			l := t[k].name.Value()
			if owner = l.prefix + origin; l.hasRecords && compareNames(owner, name) <= 0 {
				break
			}
		}
	}
	s := z.nodeByName(owner).findSet(dns.TypeNSEC)
	return append(slices.Clone(s.rrs), s.sigs...)
}
