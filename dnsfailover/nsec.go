package dnsfailover

import (
	"errors"
	"slices"
	"sort"

	"github.com/miekg/dns"
)

// signTrunk signs the names outside of clusters and links them by NSEC records (RFC 4034 section 4). old has
// the same signer, or is nil.
func (z *zoneIndex) signTrunk(old *zoneIndex) error {
	for _, s := range z.signer.keySets(z.spec.NSTTL) {
		z.nodes[z.apex].insert(s)
	}
	for name, n := range z.nodes {
		if !z.foreign(n) && len(n.sets) > 0 {
			z.owners = append(z.owners, name)
		}
	}
	slices.SortFunc(z.owners, compareNames)
	var faults []error
	for _, name := range z.owners {
		var before *node
		if old != nil {
			before = old.nodes[name]
		}
		z.link(z.nodes[name], z.successor(name))
		faults = append(faults, z.sign(z.nodes[name], before))
	}
	return errors.Join(faults...)
}

// link gives a name that has sets its NSEC record.
func (z *zoneIndex) link(n *node, next string) {
	if len(n.types()) == 0 {
		n.insert(withdrawn(n, z.spec.denialTTL()))
	}
	types := append(n.types(), dns.TypeRRSIG, dns.TypeNSEC)
	slices.Sort(types)
	n.insert(staticSet(&dns.NSEC{
		Hdr:        dns.RR_Header{Name: n.name, Rrtype: dns.TypeNSEC, Class: dns.ClassINET, Ttl: z.spec.denialTTL()},
		NextDomain: next, TypeBitMap: types,
	}))
}

// sign signs the sets of a name. before is what it was under the same signer, or nil.
func (z *zoneIndex) sign(n, before *node) error {
	var faults []error
	for _, s := range n.sets {
		var was *set
		if before != nil {
			was = before.find(s.typ)
		}
		if z.owns(n, s.typ) {
			faults = append(faults, z.signer.signSet(s, was))
		}
	}
	return errors.Join(faults...)
}

// withdrawn stands for the records of a managed name that are all withdrawn: without any there would be no NSEC
// record that can deny the others (RFC 4035 section 2.3). It is none of these.
func withdrawn(n *node, ttl uint32) *set {
	header := dns.RR_Header{Name: n.name, Rrtype: dns.TypeTXT, Class: dns.ClassINET, Ttl: ttl}
	if n.find(dns.TypeTXT) == nil {
		return staticSet(&dns.TXT{Hdr: header, Txt: []string{"withdrawn"}})
	}
	header.Rrtype = dns.TypeHINFO
	return staticSet(&dns.HINFO{Hdr: header, Cpu: "withdrawn"})
}

func copies(rrs []dns.RR) []dns.RR {
	out := make([]dns.RR, len(rrs))
	for i, rr := range rrs {
		out[i] = dns.Copy(rr)
	}
	return out
}

// types returns what a node in touch with the quorum answers for this name.
func (n *node) types() []uint16 {
	var out []uint16
	for _, s := range n.sets {
		if n.cut && s.typ != dns.TypeNS && s.typ != dns.TypeDS {
			continue // glue: RFC 4034 section 4.1.2
		}
		if len(s.rrs) > 0 || s.whenEmpty == PolicyFixed && len(s.fallback) > 0 {
			out = append(out, s.typ)
		}
	}
	return out
}

// upTo counts the owners in the trunk, and the first names of clusters, that are at or before a name.
func (z *zoneIndex) upTo(name string) (owners, clusters int) {
	return sort.Search(len(z.owners), func(i int) bool { return compareNames(z.owners[i], name) > 0 }),
		sort.Search(len(z.spec.clusters), func(i int) bool { return compareNames(z.spec.clusters[i].first, name) > 0 })
}

// successor returns the next owner in the trunk or first name of a cluster; after the last, the apex.
func (z *zoneIndex) successor(name string) string {
	i, j := z.upTo(name)
	if all := z.spec.clusters; j < len(all) && (i == len(z.owners) || compareNames(all[j].first, z.owners[i]) < 0) {
		return all[j].first
	}
	return z.owners[i%len(z.owners)]
}

// denial returns the NSEC record at or before a name of the zone, with its signature.
func (z *zoneIndex) denial(name string) []dns.RR {
	i, j := z.upTo(name)
	owner := z.owners[i-1] // the apex comes before all
	if j > 0 && compareNames(z.spec.clusters[j-1].first, owner) > 0 {
		t, origin := z.branches[j-1].leaves(), z.spec.clusters[j-1].origin()
		for k := len(t) - 1; k >= 0; k-- {
			l := t[k].name.Value()
			if owner = l.prefix + origin; l.owner && compareNames(owner, name) <= 0 {
				break
			}
		}
	}
	s := z.node(owner).find(dns.TypeNSEC)
	return append(slices.Clone(s.rrs), s.sigs...)
}
