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

// compile builds the lookup index of view v. It always returns an index that can be served. The
// error joins all errors that it found, each with its consequence.
//
// Unchanged parts are reused from old, which saves work and changes no answer. The old index may be
// nil.
func compile(v *View, old *index) (*index, error) {
	if old == nil {
		old = &index{}
	}
	ix := &index{view: v, id: new(indexID), zones: make(map[string]*zoneIndex, len(v.Zones))}
	var errs []error
	for i := range v.Zones {
		z, err := compileZone(&v.Zones[i], old.zones[fqdn(v.Zones[i].Name)])
		errs = append(errs, err)
		if z == nil {
			continue
		}
		if ix.zones[z.apex] != nil {
			errs = append(errs,
				fmt.Errorf("zone %s appears twice in the DNS data. Only the first definition is served", z.apex))
			continue
		}
		ix.zones[z.apex] = z
		ix.addApexSize(z)
	}
	return ix, errors.Join(errs...)
}

// addApexSize records the length of z's apex in ix.sizes, which is sorted longest first. findZone
// uses the list to try only those suffixes of a name that can be an apex, and needs no map lookup
// for a length that only one zone has.
func (ix *index) addApexSize(z *zoneIndex) {
	longestFirst := func(s apexSize, size int) int { return size - s.size }
	at, found := slices.BinarySearchFunc(ix.sizes, len(z.apex), longestFirst)
	if found {
		ix.sizes[at].only = nil // Several zones have this length.
	} else {
		ix.sizes = slices.Insert(ix.sizes, at, apexSize{len(z.apex), z})
	}
}

// compileZone builds the index of one zone, which consists of a base (all names outside clusters)
// and one clusterIndex per cluster. Unchanged parts are reused from old, which may be nil.
//
// The index is nil if the zone cannot be served. If both an index and an error are returned, only
// some records are invalid.
func compileZone(spec *Zone, old *zoneIndex) (*zoneIndex, error) {
	z := &zoneIndex{apex: fqdn(spec.Name), spec: spec}
	if err := checkName(z.apex, false); err != nil {
		return nil, fmt.Errorf("zone %q cannot be served: %w", spec.Name, err)
	}
	var err error
	if old != nil && signIdentically(old.spec, spec) {
		z.signer = old.signer
	} else if z.signer, err = newZoneSigner(spec); err != nil {
		return nil, fmt.Errorf("zone %s is not served because it cannot be signed with DNSSEC: %w", z.apex, err)
	}
	z.signed = z.signer != nil
	if old != nil && old.signer != z.signer {
		// Nothing that another signer has signed can be reused.
		old = nil
	}
	sameSummaries := old != nil && haveSameSummaries(old.spec.clusters, spec.clusters)
	if sameSummaries && reflect.DeepEqual(old.spec.baseInputs(), spec.baseInputs()) {
		*z = *old
		z.spec = spec
	} else if err := z.compileBase(old); err != nil {
		return nil, err
	}
	// nsecOwners are the base names that have an NSEC record. If they are unchanged too, each
	// cluster is followed by the same name in the NSEC chain.
	sameSuccessors := sameSummaries && (z.sharesBase(old) || slices.Equal(old.nsecOwners, z.nsecOwners))
	z.attachClusters(old, sameSuccessors)
	if err := z.applySerial(); err != nil {
		return nil, err
	}
	return z, z.err
}

// baseInputs returns a Zone with only the fields from which the names outside clusters are built,
// except for the serial and the keys.
func (z *Zone) baseInputs() Zone {
	return Zone{NS: z.NS, Admin: z.Admin, TTL: z.TTL, NegativeTTL: z.NegativeTTL, NSTTL: z.NSTTL, Records: z.Records}
}

// haveSameSummaries reports whether haveSameSummary is true at each position of two lists.
func haveSameSummaries(old, next sharedList[cluster]) bool {
	if old.length != next.length {
		return false
	}
	for i, c := range next.differencesFrom(old) {
		if !haveSameSummary(old.elementAt(i), c) {
			return false
		}
	}
	return true
}

// haveSameSummary reports whether replacing cluster a by b leaves all names outside the cluster
// unchanged. Those names depend only on the cluster's first owner name, its staleness limit and its
// parse errors.
func haveSameSummary(a, b *cluster) bool {
	bothValid := a.parseErr == nil && b.parseErr == nil
	return bothValid && a.firstOwner == b.firstOwner && a.maxStale == b.maxStale
}

// sharesBase reports whether z has reused old's nodes for the names outside clusters.
func (z *zoneIndex) sharesBase(old *zoneIndex) bool { return z.nodes[z.apex] == old.nodes[z.apex] }

// compileBase builds the nodes of all names outside clusters, and signs them if the zone is signed.
// It returns an error if the zone cannot be served. Errors in individual records are stored in
// z.err.
func (z *zoneIndex) compileBase(old *zoneIndex) error {
	z.nodes, z.hash = make(map[string]*node), maphash.String(limitSeed, z.apex)
	var errs []error
	for _, rs := range apexSets(z.spec) {
		errs = append(errs, z.addSet(rs))
	}
	if z.nodes[z.apex].findSet(dns.TypeSOA).broken {
		return fmt.Errorf("zone %s is not served, because it has no valid SOA record.\n%w",
			z.apex, errors.Join(errs...))
	}
	for i := range z.spec.Records {
		errs = append(errs, z.addSet(&z.spec.Records[i]))
	}
	for _, c := range z.spec.clusters.allElements() {
		// The zone keeps the shortest time that any cluster may be answered without quorum contact.
		// 0 means that none is set yet.
		z.maxStale = min(cmp.Or(z.maxStale, c.maxStale), c.maxStale)
		if c.parseErr != nil {
			errs = append(errs, c.parseErr)
		}
	}
	for name, n := range z.nodes {
		n.isRedirected = z.findRedirect(name) != nil
	}
	z.err = errors.Join(errs...)
	if !z.signed {
		return nil
	}
	return z.signBase(old)
}

// attachClusters gives each cluster its clusterIndex, and reuses as much as possible from old.
// sameSuccessors means that each cluster is followed by the same name in the NSEC chain as in old.
func (z *zoneIndex) attachClusters(old *zoneIndex, sameSuccessors bool) {
	if sameSuccessors {
		z.clusterIndexes = old.clusterIndexes
		for i, c := range z.spec.clusters.differencesFrom(old.spec.clusters) {
			z.clusterIndexes = z.clusterIndexes.withElement(i, z.indexCluster(c, old.findCluster(c, i)))
		}
		return
	}
	indexes := make([]*clusterIndex, z.spec.clusters.length)
	for i, c := range z.spec.clusters.allElements() {
		indexes[i] = z.indexCluster(c, old.findCluster(c, i))
	}
	z.clusterIndexes = newSharedList(indexes)
}

// indexCluster returns the clusterIndex for c, and reuses as much as possible from previous, which
// may be nil.
func (z *zoneIndex) indexCluster(c *cluster, previous *clusterIndex) *clusterIndex {
	b := &clusterIndex{cluster: c}
	if z.signed {
		b.nextOwner = z.nextOwnerAfter(c.firstOwner)
	}
	switch {
	case previous == nil:
	case previous.cluster == c && previous.nextOwner == b.nextOwner:
		b = previous
		// The equal cluster comes from another ViewBuilder. Only the caches are taken over, so
		// that the old cluster does not stay in memory next to its copy.
	case b.hasSameRecords(previous):
		b.table.Store(previous.table.Load())
		b.cachedSigs.Store(previous.cachedSigs.Load())
	case z.signed:
		// The old names are kept, so that the signatures of unchanged records can be reused.
		b.previous = cmp.Or(previous.table.Load(), previous.previous)
	}
	return b
}

// hasSameRecords reports whether two cluster indexes have the same records, apart from signatures.
// It returns false if either is nil.
func (b *clusterIndex) hasSameRecords(other *clusterIndex) bool {
	if b == nil || other == nil {
		return false
	}
	return b.nextOwner == other.nextOwner && reflect.DeepEqual(b.cluster, other.cluster)
}

// applySerial builds the parts of the index that contain the SOA serial: the apex node, and the SOA
// record for negative answers. It copies the apex node, because the base may be shared with an
// index that has an older serial.
func (z *zoneIndex) applySerial() error {
	apex := z.nodes[z.apex]
	z.apexNode = &node{
		name:      apex.name,
		nodeFlags: apex.nodeFlags,
		sets:      slices.Clone(apex.sets),
		strictest: apex.strictest,
	}
	soa := apex.findSet(dns.TypeSOA)
	if record := *soa.rrs[0].(*dns.SOA); record.Serial != z.spec.Serial {
		at := slices.Index(apex.sets, soa)
		record.Serial = z.spec.Serial
		soa = staticSet(&record)
		z.apexNode.sets[at] = soa
		if z.signed {
			if err := z.signer.signSet(soa, nil); err != nil {
				return err
			}
		}
	}
	negative := copyRecords(slices.Concat(soa.rrs, soa.sigs))
	for _, rr := range negative {
		rr.Header().Ttl = z.spec.denialTTL()
	}
	z.negSOA = negative[0]
	z.negSigs = negative[1:]
	z.packedNegSOA = packNegative(negative[0])
	return nil
}

// denialTTL returns the TTL of negative answers in seconds (RFC 2308 section 3).
func (z *Zone) denialTTL() uint32 { return min(z.TTL, z.NegativeTTL) }
