package witness

import (
	"fmt"
	"time"
)

// firstDay is where the numbers of [Beginning] are counted from. It never changes.
var firstDay = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// perSecond is how much a beginning rises in each second. No life writes as many
// entries for long, so each begins above all that the one before has reached.
const perSecond = 10_000

// Beginning returns the index of the entry with which a state begins a new life, see
// [Reborn], when the wall clock says now: the revision of the keys and all epochs go
// on from the same number. It depends on the clock alone, and not on the state: a
// backup that is restored twice, or an older one after a newer one, has to begin
// above what was decided meanwhile, and nothing but time is known to have risen.
// The error says what is wrong with the clock; wall times are Unix milliseconds.
func (s *State) Beginning(now time.Time, made int64) (uint64, error) {
	show := func(t time.Time) string { return t.UTC().Format(time.RFC3339) }
	if last := time.UnixMilli(max(made, s.Wall)); now.Before(last.Add(-time.Minute)) { // clocks differ a little
		return 0, fmt.Errorf("this clock says %s, but the state is of %s: every epoch and serial begins with the time of the restore, and must not begin lower than before; set the clock, or give the time with --clock", show(now), show(last))
	}
	index := uint64(max(0, now.Sub(firstDay)/(time.Second/perSecond)))
	top := max(s.Index, s.highest())
	if index > top {
		return index, nil
	}
	reached := firstDay.Add(time.Duration(top) * (time.Second / perSecond))
	return 0, fmt.Errorf("this clock says %s, but the epochs and serials of the state have reached those of %s, as an earlier restore had a clock that was ahead: give a later time with --clock", show(now), show(reached.Add(time.Second)))
}

// highest returns the highest revision or epoch.
func (s *State) highest() uint64 {
	top := uint64(s.KV.Revision())
	for _, c := range s.clusters.All() {
		top = max(top, c.Epoch)
	}
	for _, c := range s.retired.All() {
		top = max(top, c.Epoch)
	}
	return top
}

// serials are those of the zones once a state has begun a new life. Before, they are
// the low 32 bits of an index, which cannot go on: RFC 1982 takes a step for a rise
// only if it is shorter than 2^31.
type serials struct {
	Zones   uint32 `json:"zone_serial,omitempty"` // 0: see above
	Catalog uint32 `json:"catalog_serial,omitempty"`
}

// Serial returns the serial of all zones; it rises with each change of an answer.
func (s *State) Serial() uint32 {
	if s.serials.Zones == 0 {
		return uint32(s.DNSIndex)
	}
	return s.serials.Zones
}

// CatalogSerial returns the serial of the catalog zone, which rises with each
// configuration.
func (s *State) CatalogSerial() uint32 {
	if s.serials.Zones == 0 {
		return uint32(s.ConfigVersion)
	}
	return s.serials.Catalog
}

// begin gives zones their first serial of a life. One that counted entries before goes
// to the next quarter of the numbers, which is a rise from anywhere in its own; the
// seconds since 2026 make the order among the lives, since answers change less often
// than once a second.
func (n *serials) begin(before uint32, index uint64) {
	const quarter = 1 << 30
	base := before
	if n.Zones == 0 {
		base += quarter
	}
	if n.Zones = base&^(quarter-1) | uint32(index/perSecond)%quarter; int32(n.Zones-before) <= 0 {
		n.Zones = max(before+1, 1) // they did change more often
	}
	n.Catalog = n.Zones
}

// next counts a change of an answer, and of the configuration.
func (n *serials) next(configured bool) {
	if n.Zones == 0 {
		return
	}
	if n.Zones++; n.Zones == 0 {
		n.Zones = 1
	}
	if configured {
		n.Catalog = n.Zones
	}
}
