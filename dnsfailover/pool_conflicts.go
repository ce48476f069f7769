package dnsfailover

import (
	"errors"
	"fmt"
	"slices"

	"github.com/miekg/dns"
)

// staticRecords indexes the static (configured) records of a zone by name. A pool, which is a name
// that follows health checks, displaces the static records that conflict with it. The index lets
// thousands of pools find their conflicts without scanning all records.
type staticRecords struct {
	zone   *Zone
	byName map[string][]int // byName holds positions in zone.Records.
	// displaced holds the positions of the records that a pool has displaced.
	displaced map[int]bool
}

// newStaticRecords indexes the records of zone that are not generated from the state. The index is
// used to find the records that conflict with those of a pool.
func newStaticRecords(zone *Zone) *staticRecords {
	s := &staticRecords{zone: zone, byName: map[string][]int{}, displaced: map[int]bool{}}
	for i := range zone.Records {
		if rs := &zone.Records[i]; !rs.Managed {
			s.byName[rs.Name] = append(s.byName[rs.Name], i)
		}
	}
	return s
}

// displaceConflicts marks the static records that conflict with a pool's sets, and returns an error
// for each newly marked record. A record conflicts if it has the same name and type as a set, if it
// has the same name and one of the two is a CNAME, or if it delegates the set's name.
func (s *staticRecords) displaceConflicts(pool string, sets []RRset) error {
	var errs []error
	for i := range sets {
		set := &sets[i]
		for name := set.Name; isWithin(name, s.zone.Name); name = parentName(name) {
			for _, at := range s.byName[name] {
				rs := &s.zone.Records[at]
				typesConflict := rs.Type == set.Type || rs.Type == dns.TypeCNAME || set.Type == dns.TypeCNAME
				collides := name == set.Name && typesConflict
				if !s.displaced[at] && (collides || rs.Delegates(set.Name)) {
					s.displaced[at] = true
					errs = append(errs, fmt.Errorf("record %s %s conflicts with DNS pool %s. "+
						"A pool generates the records for its name from health checks. "+
						"Remove the record, or give the pool another DNS name",
						rs.Name, typeName(rs.Type), pool))
				}
			}
		}
	}
	return errors.Join(errs...)
}

// applyToZone removes the displaced records from the zone, and appends the sets of the pools. The
// positions in s are invalid afterward, so this must be the last call.
func (s *staticRecords) applyToZone(pools []RRset) {
	at := -1
	s.zone.Records = slices.DeleteFunc(s.zone.Records, func(RRset) bool { at++; return s.displaced[at] })
	s.zone.Records = append(s.zone.Records, pools...)
}
