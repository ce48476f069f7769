package dnsfailover

import (
	"cmp"
	"errors"
	"fmt"
	"hash/maphash"
	"reflect"
	"slices"

	"github.com/miekg/dns"
)

// compile makes the index of v. It always returns an index that can be served;
// the error, if any, joins the faults that it found and what became of them.
//
// It takes over from old what has not changed, which saves work and changes no answer; old may be nil.
func compile(v *View, old *index) (*index, error) {
	if old == nil {
		old = &index{}
	}
	ix := &index{view: v, id: new(identity), zones: make(map[string]*zoneIndex, len(v.Zones))}
	var faults []error
	for i := range v.Zones {
		z, err := compileZone(&v.Zones[i], old.zones[fqdn(v.Zones[i].Name)])
		faults = append(faults, err)
		if z == nil {
			continue
		}
		if ix.zones[z.apex] != nil {
			faults = append(faults, fmt.Errorf("zone %s appears twice in the DNS data. Only the first definition is served", z.apex))
			continue
		}
		ix.zones[z.apex] = z
		if at, known := slices.BinarySearchFunc(ix.sizes, len(z.apex), func(s apexSize, size int) int { return size - s.size }); known {
			ix.sizes[at].only = nil
		} else {
			ix.sizes = slices.Insert(ix.sizes, at, apexSize{len(z.apex), z})
		}
	}
	return ix, errors.Join(faults...)
}

func compileZone(spec *Zone, old *zoneIndex) (*zoneIndex, error) {
	z := &zoneIndex{apex: fqdn(spec.Name), spec: spec}
	if err := checkName(z.apex, false); err != nil {
		return nil, fmt.Errorf("zone %q is not served: %w", spec.Name, err)
	}
	var err error
	if old != nil && signsAlike(old.spec, spec) {
		z.signer = old.signer
	} else if z.signer, err = newZoneSigner(spec); err != nil {
		return nil, fmt.Errorf("zone %s is not served because it cannot be signed with DNSSEC: %w", z.apex, err)
	}
	z.signed = z.signer != nil
	if old != nil && old.signer != z.signer {
		old = nil
	}
	framed := old != nil && slices.EqualFunc(old.spec.clusters, spec.clusters, sameFrame)
	if framed && reflect.DeepEqual(old.spec.trunk(), spec.trunk()) {
		*z = *old
		z.spec = spec
	} else if err := z.compileTrunk(old); err != nil {
		return nil, err
	}
	z.graft(old, framed && (z.sameTrunk(old) || slices.Equal(old.owners, z.owners)))
	if err := z.stamp(); err != nil {
		return nil, err
	}
	return z, z.fault
}

// trunk returns what the names outside of clusters are made of, but for serial and keys.
func (z *Zone) trunk() Zone {
	return Zone{NS: z.NS, Admin: z.Admin, TTL: z.TTL, NegativeTTL: z.NegativeTTL, NSTTL: z.NSTTL, Records: z.Records}
}

// sameFrame says whether two clusters are the same for all names but their own.
func sameFrame(a, b *cluster) bool {
	return a == b || a.first == b.first && a.maxStale == b.maxStale && a.broken == nil && b.broken == nil
}

func (z *zoneIndex) sameTrunk(old *zoneIndex) bool { return z.nodes[z.apex] == old.nodes[z.apex] }

// compileTrunk makes the names outside of clusters. With an error the zone cannot be served.
func (z *zoneIndex) compileTrunk(old *zoneIndex) error {
	z.nodes, z.hash = make(map[string]*node), maphash.String(limitSeed, z.apex)
	var faults []error
	for _, rs := range apexSets(z.spec) {
		faults = append(faults, z.add(rs))
	}
	if z.nodes[z.apex].find(dns.TypeSOA).broken {
		return fmt.Errorf("zone %s is not served: %w", z.apex, errors.Join(faults...))
	}
	for i := range z.spec.Records {
		faults = append(faults, z.add(&z.spec.Records[i]))
	}
	for _, c := range z.spec.clusters {
		z.maxStale = min(cmp.Or(z.maxStale, c.maxStale), c.maxStale)
		if c.broken != nil {
			faults = append(faults, c.broken)
		}
	}
	for name, n := range z.nodes {
		n.beyond = z.exit(name) != nil
	}
	z.fault = errors.Join(faults...)
	if !z.signed {
		return nil
	}
	return z.signTrunk(old)
}

// graft gives each cluster its branch. chained says that each is followed by the same name as in old.
func (z *zoneIndex) graft(old *zoneIndex, chained bool) {
	z.branches = make([]*branch, len(z.spec.clusters))
	for i, c := range z.spec.clusters {
		if chained && old.spec.clusters[i] == c {
			z.branches[i] = old.branches[i]
			continue
		}
		b := &branch{cluster: c}
		if z.signed {
			b.after = z.successor(c.first)
		}
		switch before := old.branchOf(c, i); {
		case before == nil:
		case before.cluster == c && before.after == b.after:
			b = before
		case b.like(before): // of another Editor: the old cluster is not kept beside its equal
			b.table.Store(before.table.Load())
			b.tape.Store(before.tape.Load())
		case z.signed:
			b.before = cmp.Or(before.table.Load(), before.before)
		}
		z.branches[i] = b
	}
}

// like says whether two branches have the same records, but for signatures. Either may be nil.
func (b *branch) like(other *branch) bool {
	return b != nil && other != nil && b.after == other.after && reflect.DeepEqual(b.cluster, other.cluster)
}

// stamp makes what has the serial in it: the apex, and the record of negative answers.
func (z *zoneIndex) stamp() error {
	apex := z.nodes[z.apex]
	z.top = &node{name: apex.name, traits: apex.traits, sets: slices.Clone(apex.sets), strict: apex.strict}
	soa := apex.find(dns.TypeSOA)
	if record := *soa.rrs[0].(*dns.SOA); record.Serial != z.spec.Serial {
		at := slices.Index(apex.sets, soa)
		record.Serial = z.spec.Serial
		soa = staticSet(&record)
		z.top.sets[at] = soa
		if z.signed {
			if err := z.signer.signSet(soa, nil); err != nil {
				return err
			}
		}
	}
	negative := copies(slices.Concat(soa.rrs, soa.sigs))
	for _, rr := range negative {
		rr.Header().Ttl = z.spec.denialTTL()
	}
	z.negSOA, z.negSigs, z.negative = negative[0], negative[1:], packNegative(negative[0])
	return nil
}

// denialTTL is that of negative answers: RFC 2308 section 3.
func (z *Zone) denialTTL() uint32 { return min(z.TTL, z.NegativeTTL) }
