package dnsfailover

import (
	"cmp"
	"iter"
	"reflect"
	"slices"

	"github.com/miekg/dns"
)

// history is how a zone came to what it is, for incremental transfers (RFC 1995).
// It is kept in memory: after a restart, secondaries take the zone as a whole once.
type history struct {
	steps []step // oldest first
	size  int    // records in all of them
}

// step is one change of a zone.
type step struct {
	from, to       *dns.SOA
	removed, added []dns.RR
}

// How much history is kept for a zone.
const (
	maxSteps   = 200
	maxChanged = 20_000 // records
	// maxResigned is for how many clusters new signatures are a step. It is as long as the zone, and the view waits for it.
	maxResigned = 10
)

// transferred yields all records of a zone that a secondary gets, SOA first: what a
// node in touch with the quorum answers.
func (z *zoneIndex) transferred() iter.Seq[dns.RR] {
	return func(yield func(dns.RR) bool) {
		rrs := z.top.find(dns.TypeSOA).appendTo(nil)
		for n := range z.all() {
			for _, s := range n.sets {
				if s.typ != dns.TypeSOA {
					rrs = s.appendTo(rrs)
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

// appendTo appends what a secondary gets of a set.
func (s *set) appendTo(out []dns.RR) []dns.RR {
	switch {
	case s.broken:
		return out
	case len(s.rrs) == 0 && s.whenEmpty == PolicyFixed:
		return append(append(out, s.fallback...), s.fallbackSigs...)
	}
	return append(append(out, s.rrs...), s.sigs...)
}

func (z *zoneIndex) soa() *dns.SOA { return z.top.find(dns.TypeSOA).rrs[0].(*dns.SOA) }

func identical(a, b []dns.RR) bool { return reflect.DeepEqual(a, b) }

// delta returns the difference between two versions of a zone, but for the SOA record, from the parts that they do
// not share. ok is false if it is more than a history keeps.
func delta(from, to *zoneIndex) (removed, added []dns.RR, ok bool) {
	if from.signer != to.signer && len(to.branches) > maxResigned {
		return nil, nil, false
	}
	removed, added = difference(from.trunkRecords(to), to.trunkRecords(from))
	for _, pair := range to.replaced(from) {
		if from.signer == to.signer && pair[0].like(pair[1]) {
			continue
		}
		old, next := from.drafts(pair[0]), to.drafts(pair[1])
		for key, s := range old {
			if o := next[key]; o != nil && from.signer == to.signer && identical(s.appendTo(nil), o.appendTo(nil)) {
				delete(old, key) // and neither has to be signed
				delete(next, key)
			}
		}
		gone, come := difference(from.signedRecords(old), to.signedRecords(next))
		if removed, added = append(removed, gone...), append(added, come...); len(removed)+len(added) > maxChanged {
			return nil, nil, false
		}
	}
	return removed, added, true
}

// trunkRecords returns those outside of clusters that another version may lack, but for the SOA record.
func (z *zoneIndex) trunkRecords(other *zoneIndex) []dns.RR {
	out := slices.Clone(z.top.find(dns.TypeSOA).sigs)
	if z.sameTrunk(other) {
		return out
	}
	for _, n := range z.nodes {
		for _, s := range n.sets {
			if s.typ != dns.TypeSOA {
				out = s.appendTo(out)
			}
		}
	}
	return out
}

// drafts returns the sets of a branch, which may be nil, without signatures.
func (z *zoneIndex) drafts(b *branch) map[setKey]*set {
	if b == nil {
		return nil
	}
	out := map[setKey]*set{}
	for _, n := range b.draft(z, "") {
		for _, s := range n.sets {
			out[setKey{n.name, s.typ}] = s
		}
	}
	return out
}

func (z *zoneIndex) signedRecords(drafts map[setKey]*set) (out []dns.RR) {
	for _, s := range drafts {
		if !z.signed || z.signer.signSet(s, nil) == nil {
			out = s.appendTo(out)
		}
	}
	return out
}

// then returns the history of a zone that changes from one state to another.
func (h *history) then(from, to *zoneIndex) *history {
	next := &history{}
	if h != nil {
		*next = *h
	}
	if from.soa().Serial == to.soa().Serial {
		return next
	}
	st := step{from: from.soa(), to: to.soa()}
	var ok bool
	if st.removed, st.added, ok = delta(from, to); !ok {
		return &history{}
	}
	next.steps = append(slices.Clone(next.steps), st)
	next.size += len(st.removed) + len(st.added)
	for len(next.steps) > maxSteps || next.size > maxChanged {
		next.size -= len(next.steps[0].removed) + len(next.steps[0].added)
		next.steps = next.steps[1:]
	}
	return next
}

// difference returns what has to go and what has to come. A record whose TTL
// changes does both.
func difference(old, new []dns.RR) (removed, added []dns.RR) {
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
	for was, will := byText(old), byText(new); len(was)+len(will) > 0; {
		switch {
		case len(will) == 0 || len(was) > 0 && was[0].text < will[0].text:
			removed, was = append(removed, was[0].rr), was[1:]
		case len(was) == 0 || will[0].text < was[0].text:
			added, will = append(added, will[0].rr), will[1:]
		default:
			was, will = was[1:], will[1:]
		}
	}
	return removed, added
}

// since returns the changes from a serial on, as RFC 1995 section 4 orders them;
// ok is false if the history does not reach that far.
func (h *history) since(serial uint32) (rrs []dns.RR, ok bool) {
	if h == nil {
		return nil, false
	}
	begin := slices.IndexFunc(h.steps, func(s step) bool { return s.from.Serial == serial })
	if begin < 0 {
		return nil, false
	}
	for _, s := range h.steps[begin:] {
		rrs = append(rrs, s.from)
		rrs = append(rrs, s.removed...)
		rrs = append(rrs, s.to)
		rrs = append(rrs, s.added...)
	}
	return rrs, true
}
