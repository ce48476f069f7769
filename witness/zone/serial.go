package zone

// SerialsPerSecond is how much a beginning rises in each second. No life writes as many
// entries for long, so each begins above all that the one before has reached.
const SerialsPerSecond = 10_000

// Serials are those of the zones once a state has begun a new life. Before, they are
// the low 32 bits of an index, which cannot go on: RFC 1982 takes a step for a rise
// only if it is shorter than 2^31.
type Serials struct {
	Zones   uint32 `json:"zone_serial,omitempty"` // 0: see above
	Catalog uint32 `json:"catalog_serial,omitempty"`
}

// Serial returns the serial of all zones; it rises with each change of an answer.
func (s *Zones) Serial() uint32 {
	if s.Serials.Zones == 0 {
		return uint32(s.DNSIndex)
	}
	return s.Serials.Zones
}

// CatalogSerial returns the serial of the catalog zone, which rises with each
// configuration.
func (s *Zones) CatalogSerial() uint32 {
	if s.Serials.Zones == 0 {
		return uint32(s.ConfigVersion)
	}
	return s.Serials.Catalog
}

// begin gives zones their first serial of a life. One that counted entries before goes
// to the next quarter of the numbers, which is a rise from anywhere in its own; the
// seconds since 2026 make the order among the lives, since answers change less often
// than once a second.
func (n *Serials) begin(before uint32, index uint64) {
	const quarter = 1 << 30
	base := before
	if n.Zones == 0 {
		base += quarter
	}
	if n.Zones = base&^(quarter-1) | uint32(index/SerialsPerSecond)%quarter; int32(n.Zones-before) <= 0 {
		n.Zones = max(before+1, 1) // they did change more often
	}
	n.Catalog = n.Zones
}

// Increment counts a change of an answer, and of the configuration.
func (n *Serials) Increment(configured bool) {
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
