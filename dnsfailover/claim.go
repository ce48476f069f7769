package dnsfailover

import (
	"errors"
	"fmt"
	"slices"

	"github.com/miekg/dns"
)

// staticRecords are those of a zone by name, so that thousands of pools can take the place of some without
// looking at all.
type staticRecords struct {
	zone *Zone
	at   map[string][]int // in the records of the zone
	gone map[int]bool
}

func newStaticRecords(zone *Zone) *staticRecords {
	s := &staticRecords{zone: zone, at: map[string][]int{}, gone: map[int]bool{}}
	for i := range zone.Records {
		if rs := &zone.Records[i]; !rs.Managed {
			s.at[rs.Name] = append(s.at[rs.Name], i)
		}
	}
	return s
}

// claim takes the static records away that stand where the sets of a pool belong.
func (s *staticRecords) claim(pool string, sets []RRset) error {
	var faults []error
	for i := range sets {
		set := &sets[i]
		for name := set.Name; within(name, s.zone.Name); name = parent(name) {
			for _, at := range s.at[name] {
				rs := &s.zone.Records[at]
				same := name == set.Name && (rs.Type == set.Type || rs.Type == dns.TypeCNAME || set.Type == dns.TypeCNAME)
				if !s.gone[at] && (same || rs.Delegates(set.Name)) {
					s.gone[at] = true
					faults = append(faults, fmt.Errorf("record %s %s is not served because the name belongs to pool %s", rs.Name, typeName(rs.Type), pool))
				}
			}
		}
	}
	return errors.Join(faults...)
}

// with ends it: the zone has the records that are left, and those of the pools.
func (s *staticRecords) with(pools []RRset) {
	at := -1
	s.zone.Records = slices.DeleteFunc(s.zone.Records, func(RRset) bool { at++; return s.gone[at] })
	s.zone.Records = append(s.zone.Records, pools...)
}
