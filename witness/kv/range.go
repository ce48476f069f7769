package kv

import (
	"bytes"
	"cmp"
	"math"
	"slices"
)

// Range reads keys at the current or at an older revision. Reading an older revision takes time
// proportional to the changes since then. The possible errors are ErrEmptyKey, ErrInvalidSort,
// ErrCompacted and ErrFutureRevision.
func (s *Store) Range(req RangeRequest) (RangeResult, error) {
	if err := req.validate(); err != nil {
		return RangeResult{}, err
	}
	if err := s.checkRevision(req.Revision); err != nil {
		return RangeResult{}, err
	}
	res := RangeResult{Revision: s.rev}
	var kvs []*KeyValue
	if req.Revision <= 0 || req.Revision == s.rev {
		res.Count = s.countKeys(req)
		if req.CountOnly {
			return res, nil
		}
		kvs = s.collectKeys(req)
	} else {
		kvs = s.keysAtRevision(req.Revision, string(req.Key), string(req.RangeEnd))
		res.Count = int64(len(kvs))
		if req.CountOnly {
			return res, nil
		}
		kvs = slices.DeleteFunc(kvs, func(kv *KeyValue) bool { return !req.matchesRevisionBounds(kv) })
		if limit := req.collectLimit(); limit > 0 && len(kvs) > limit {
			kvs = kvs[:limit]
		}
	}
	req.sortKeys(kvs)
	if req.Limit > 0 && int64(len(kvs)) > req.Limit {
		kvs = kvs[:req.Limit:req.Limit]
		res.More = true
	}
	if req.KeysOnly {
		for i, kv := range kvs {
			bare := *kv
			bare.Value = nil
			kvs[i] = &bare
		}
	}
	if len(kvs) > 0 {
		res.KVs = kvs
	}
	return res, nil
}

// checkRevision returns an error if rev cannot be read, because it is in the future or has been
// compacted. A rev of 0 or less means the current revision.
func (s *Store) checkRevision(rev int64) error {
	switch {
	case rev <= 0:
		return nil
	case rev > s.rev:
		return ErrFutureRevision
	case rev < s.compacted:
		return ErrCompacted
	}
	return nil
}

// countKeys returns the number of live keys in the range of r, in O(log n). It ignores the limit
// and the revision bounds of r.
func (s *Store) countKeys(r RangeRequest) int64 {
	lo, end := string(r.Key), string(r.RangeEnd)
	switch end {
	case "":
		if s.Get(lo) == nil {
			return 0
		}
		return 1
	case fromKey:
		return int64(s.keys.Len() - s.keys.Rank(lo))
	}
	return int64(max(0, s.keys.Rank(end)-s.keys.Rank(lo)))
}

// collectKeys returns the live keys in the range of r that match its revision bounds, in key order.
// It stops after r.collectLimit keys.
func (s *Store) collectKeys(r RangeRequest) []*KeyValue {
	var kvs []*KeyValue
	for _, kv := range s.liveKeys(string(r.Key), string(r.RangeEnd)) {
		if !r.matchesRevisionBounds(kv) {
			continue
		}
		if kvs = append(kvs, kv); len(kvs) == r.collectLimit() {
			break
		}
	}
	return kvs
}

// collectLimit returns how many keys must be collected before sorting, or -1 for all keys. It
// collects one key more than the limit, to detect whether there are more results.
//
// If a request has no sort order and no revision bounds, etcd stops early even when the sort target
// is not the key, and then sorts only the first keys. Clients can observe this, so this function
// does the same.
func (r *RangeRequest) collectLimit() int {
	hasModBound := r.MinModRevision != 0 || r.MaxModRevision != 0
	hasCreateBound := r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
	etcdStopsEarly := r.SortOrder == SortNone && !hasModBound && !hasCreateBound
	hasLimit := r.Limit > 0 && r.Limit < math.MaxInt
	if hasLimit && (r.inKeyOrder() || etcdStopsEarly) {
		return int(r.Limit) + 1
	}
	return -1
}

// keysAtRevision returns the keys from lo to end (a RangeEnd) as they were at revision rev, in key
// order. It starts from the live keys and undoes the later events: the first event of a key after
// rev has the version at rev in its Prev field.
func (s *Store) keysAtRevision(rev int64, lo, end string) []*KeyValue {
	undo := map[string]*KeyValue{}
	for _, evs := range s.log.revisionsFrom(rev + 1) {
		for _, ev := range evs {
			key := string(ev.KV.Key)
			if _, seen := undo[key]; !seen && inRange(key, lo, end) {
				undo[key] = ev.Prev
			}
		}
	}
	var kvs []*KeyValue
	for key, kv := range s.liveKeys(lo, end) {
		if _, changed := undo[key]; !changed {
			kvs = append(kvs, kv)
		}
	}
	for _, kv := range undo {
		if kv != nil {
			kvs = append(kvs, kv)
		}
	}
	// Sorting hides the random iteration order of the Go map above.
	slices.SortFunc(kvs, func(a, b *KeyValue) int { return bytes.Compare(a.Key, b.Key) })
	return kvs
}

// validate returns an error if the request has no key, or an unknown sort order or sort target.
func (r *RangeRequest) validate() error {
	if len(r.Key) == 0 {
		return ErrEmptyKey
	}
	isKnownOrder := r.SortOrder >= SortNone && r.SortOrder <= SortDescend
	isKnownTarget := r.SortTarget >= SortByKey && r.SortTarget <= SortByValue
	if !isKnownOrder || !isKnownTarget {
		return ErrInvalidSort
	}
	return nil
}

// matchesRevisionBounds reports whether the mod revision and the create revision of kv are within
// the minimums and maximums of the request.
func (r *RangeRequest) matchesRevisionBounds(kv *KeyValue) bool {
	return isWithinBounds(kv.ModRevision, r.MinModRevision, r.MaxModRevision) &&
		isWithinBounds(kv.CreateRevision, r.MinCreateRevision, r.MaxCreateRevision)
}

// isWithinBounds reports whether minRev <= rev <= maxRev. A bound of 0 means no limit.
func isWithinBounds(rev, minRev, maxRev int64) bool {
	meetsMin := minRev == 0 || rev >= minRev
	meetsMax := maxRev == 0 || rev <= maxRev
	return meetsMin && meetsMax
}

// inKeyOrder reports whether the request wants ascending key order, which needs no sorting.
func (r *RangeRequest) inKeyOrder() bool {
	return r.SortTarget == SortByKey && r.SortOrder != SortDescend
}

// sortKeys sorts kvs in place as the request specifies. kvs must be in key order. Keys that are
// equal in the sort target stay in ascending key order, which etcd leaves unspecified.
func (r *RangeRequest) sortKeys(kvs []*KeyValue) {
	if r.inKeyOrder() {
		return
	}
	slices.SortStableFunc(kvs, func(a, b *KeyValue) int {
		if r.SortOrder == SortDescend {
			a, b = b, a
		}
		switch r.SortTarget {
		case SortByVersion:
			return cmp.Compare(a.Version, b.Version)
		case SortByCreate:
			return cmp.Compare(a.CreateRevision, b.CreateRevision)
		case SortByMod:
			return cmp.Compare(a.ModRevision, b.ModRevision)
		case SortByValue:
			return bytes.Compare(a.Value, b.Value)
		}
		return bytes.Compare(a.Key, b.Key)
	})
}
