package zone

// SerialsPerSecond is the rate at which the first Raft log index after a restore grows with the
// wall clock. No witness cluster sustains this many entries per second, so each restore starts
// above every index that was reached before it.
const SerialsPerSecond = 10_000

// Serials holds the SOA serials of a state that has been restored from a backup.
//
// Before the first restore, a serial is the low 32 bits of a log index. That scheme cannot
// continue, because the index jumps in a restore, and RFC 1982 treats a step as an increase only if
// it is smaller than 2^31.
type Serials struct {
	// Zones is the serial of all zones, or 0 if the state was never restored.
	Zones   uint32 `json:"zone_serial,omitempty"`
	Catalog uint32 `json:"catalog_serial,omitempty"`
}

// Serial returns the SOA serial of all zones. It increases whenever a DNS answer changes.
func (s *Zones) Serial() uint32 {
	if s.Serials.Zones == 0 {
		return uint32(s.DNSIndex)
	}
	return s.Serials.Zones
}

// CatalogSerial returns the SOA serial of the catalog zone, which lists all zones for secondary
// servers. It increases with each new configuration.
func (s *Zones) CatalogSerial() uint32 {
	if s.Serials.Zones == 0 {
		return uint32(s.ConfigVersion)
	}
	return s.Serials.Catalog
}

// resetAfterRestore sets the first serials after a restore. before is the serial in the backup, and
// index is the log index of the restore. The new serial must be higher than any that the lost
// witnesses served, or secondary servers would ignore the zone.
//
// The first restore moves the serial to the next quarter of the 32-bit range, which is an increase
// from anywhere in the previous quarter. Within that quarter, the serial is the number of seconds
// since 2026. This orders successive restores, because answers change less than once per second.
func (n *Serials) resetAfterRestore(before uint32, index uint64) {
	const quarter = 1 << 30
	base := before
	if n.Zones == 0 {
		base += quarter
	}
	seconds := uint32(index/SerialsPerSecond) % quarter
	n.Zones = base&^(quarter-1) | seconds
	if int32(n.Zones-before) <= 0 {
		n.Zones = max(before+1, 1) // The answers did change more than once per second.
	}
	n.Catalog = n.Zones
}

// Increment advances the zone serial after a DNS answer has changed. If configured is true, the
// configuration has changed too, and the catalog serial also advances. The serial skips 0. Before
// the first restore Increment does nothing, because the serials then follow the log index.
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
