package dnsfailover

import (
	"cmp"
	"iter"
	"reflect"
	"slices"

	"github.com/miekg/dns"
)

// history holds the recent changes of a zone, for incremental transfers (IXFR, RFC 1995). It is
// kept only in memory, so secondaries transfer the whole zone once after a restart.
type history struct {
	diffs []zoneDiff // diffs are ordered from oldest to newest.
	size  int        // size is the number of records in all diffs.
}

// zoneDiff is the change of a zone from one serial to the next.
type zoneDiff struct {
	from, to       *dns.SOA
	removed, added []dns.RR
}

// These constants limit the history of one zone.
const (
	maxDiffs          = 200
	maxChangedRecords = 20_000
	// maxResignedClusters is the largest number of clusters for which re-signing the zone is
	// recorded as a diff. Such a diff is as large as the zone, and it delays the new view.
	maxResignedClusters = 10
)

// transferRecords yields all records of the zone for a zone transfer, starting with the SOA record.
// They are the records that a witness with quorum contact answers.
func (z *zoneIndex) transferRecords() iter.Seq[dns.RR] {
	return func(yield func(dns.RR) bool) {
		rrs := z.apexNode.findSet(dns.TypeSOA).appendTransferred(nil)
		for n := range z.allNodes() {
			for _, s := range n.sets {
				if s.typ != dns.TypeSOA {
					rrs = s.appendTransferred(rrs)
				}
			}
			for _, rr := range rrs {
				if !yield(rr) {
					return
				}
			}
			rrs = rrs[:0]
		}
	}
}

// appendTransferred appends the records and signatures that a secondary gets for s. A broken set,
// which has a value that could not be parsed or signed, contributes nothing. An empty set with the
// fixed policy contributes its configured fallback records, because the witnesses answer with those
// too.
func (s *recordSet) appendTransferred(out []dns.RR) []dns.RR {
	switch {
	case s.broken:
		return out
	case len(s.rrs) == 0 && s.whenEmpty == PolicyFixed:
		return append(append(out, s.fallback...), s.fallbackSigs...)
	}
	return append(append(out, s.rrs...), s.sigs...)
}

func (z *zoneIndex) soaRecord() *dns.SOA { return z.apexNode.findSet(dns.TypeSOA).rrs[0].(*dns.SOA) }

// areIdentical reports whether a and b have exactly the same records in the same order, including
// their TTLs.
func areIdentical(a, b []dns.RR) bool { return reflect.DeepEqual(a, b) }

// diffZones returns the records that differ between two versions of a zone, except for the SOA
// record. It compares only the parts that the versions do not share: the names outside clusters if
// they were recompiled, and the clusters that have changed. The versions have different signers if
// the keys or the signing period differ, and then all signatures change. The result ok is false if
// the difference is too large for the history.
func diffZones(from, to *zoneIndex) (removed, added []dns.RR, ok bool) {
	if from.signer != to.signer && to.clusterIndexes.length > maxResignedClusters {
		return nil, nil, false
	}
	removed, added = diffRecords(from.baseRecords(to), to.baseRecords(from))
	for _, pair := range to.changedClusters(from) {
		if from.signer == to.signer && pair[0].hasSameRecords(pair[1]) {
			continue
		}
		old, next := from.unsignedSets(pair[0]), to.unsignedSets(pair[1])
		for key, s := range old {
			newSet := next[key]
			if newSet == nil || from.signer != to.signer {
				continue
			}
			if areIdentical(s.appendTransferred(nil), newSet.appendTransferred(nil)) {
				delete(old, key) // The set is unchanged, so neither version has to be signed.
				delete(next, key)
			}
		}
		newlyRemoved, newlyAdded := diffRecords(from.signedRecords(old), to.signedRecords(next))
		removed = append(removed, newlyRemoved...)
		added = append(added, newlyAdded...)
		if len(removed)+len(added) > maxChangedRecords {
			return nil, nil, false
		}
	}
	return removed, added, true
}

// baseRecords returns the records outside clusters that the other version of the zone may lack,
// except for the SOA record. If both versions share these names, only the SOA signatures remain.
func (z *zoneIndex) baseRecords(other *zoneIndex) []dns.RR {
	out := slices.Clone(z.apexNode.findSet(dns.TypeSOA).sigs)
	if z.sharesBase(other) {
		return out
	}
	for _, n := range z.nodes {
		for _, s := range n.sets {
			if s.typ != dns.TypeSOA {
				out = s.appendTransferred(out)
			}
		}
	}
	return out
}

// unsignedSets returns newly built sets for the cluster b, without signatures. It returns nil if b
// is nil.
func (z *zoneIndex) unsignedSets(b *clusterIndex) map[setKey]*recordSet {
	if b == nil {
		return nil
	}
	out := map[setKey]*recordSet{}
	for _, n := range b.buildUnsigned(z, "") {
		for _, s := range n.sets {
			out[setKey{n.name, s.typ}] = s
		}
	}
	return out
}

// signedRecords signs the given sets if the zone is signed, and returns their records for a
// transfer. It omits a set that cannot be signed.
func (z *zoneIndex) signedRecords(drafts map[setKey]*recordSet) (out []dns.RR) {
	for _, s := range drafts {
		if !z.signed || z.signer.signSet(s, nil) == nil {
			out = s.appendTransferred(out)
		}
	}
	return out
}

// withChange returns a copy of h that also contains the change between two versions of the zone.
// The oldest diffs are dropped to stay within the limits. If the change itself is too large, the
// result is an empty history. The receiver may be nil.
func (h *history) withChange(from, to *zoneIndex) *history {
	next := &history{}
	if h != nil {
		*next = *h
	}
	if from.soaRecord().Serial == to.soaRecord().Serial {
		return next
	}
	diff := zoneDiff{from: from.soaRecord(), to: to.soaRecord()}
	var ok bool
	if diff.removed, diff.added, ok = diffZones(from, to); !ok {
		return &history{}
	}
	next.diffs = append(slices.Clone(next.diffs), diff)
	next.size += len(diff.removed) + len(diff.added)
	for len(next.diffs) > maxDiffs || next.size > maxChangedRecords {
		next.size -= len(next.diffs[0].removed) + len(next.diffs[0].added)
		next.diffs = next.diffs[1:]
	}
	return next
}

// diffRecords returns the records that only old has, and those that only new has. A record whose
// TTL changes is both removed and added.
func diffRecords(old, new []dns.RR) (removed, added []dns.RR) {
	type record struct {
		rr   dns.RR
		text string
	}
	byText := func(rrs []dns.RR) []record {
		out := make([]record, len(rrs))
		for i, rr := range rrs {
			out[i] = record{rr, rr.String()}
		}
		slices.SortFunc(out, func(a, b record) int { return cmp.Compare(a.text, b.text) })
		return out
	}
	for oldSorted, newSorted := byText(old), byText(new); len(oldSorted)+len(newSorted) > 0; {
		switch {
		case len(newSorted) == 0 || len(oldSorted) > 0 && oldSorted[0].text < newSorted[0].text:
			removed, oldSorted = append(removed, oldSorted[0].rr), oldSorted[1:]
		case len(oldSorted) == 0 || newSorted[0].text < oldSorted[0].text:
			added, newSorted = append(added, newSorted[0].rr), newSorted[1:]
		default:
			oldSorted, newSorted = oldSorted[1:], newSorted[1:]
		}
	}
	return removed, added
}

// changesSince returns the changes after serial, in the order of RFC 1995 section 4. The result ok
// is false if the history does not contain that serial. The receiver may be nil. The changes are
// the content of an incremental zone transfer (IXFR).
func (h *history) changesSince(serial uint32) (rrs []dns.RR, ok bool) {
	if h == nil {
		return nil, false
	}
	begin := slices.IndexFunc(h.diffs, func(s zoneDiff) bool { return s.from.Serial == serial })
	if begin < 0 {
		return nil, false
	}
	for _, s := range h.diffs[begin:] {
		rrs = append(rrs, s.from)
		rrs = append(rrs, s.removed...)
		rrs = append(rrs, s.to)
		rrs = append(rrs, s.added...)
	}
	return rrs, true
}
