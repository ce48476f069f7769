package stretch

import (
	"slices"

	"github.com/quorate/quorate/witness/api"
)

// Outcome is the effect of a failure on a storage system that is up.
type Outcome int

// These are the outcomes of [Predict].
const (
	Unaffected Outcome = iota
	Pauses             // Clients may wait until the storage has detected the failure.
	Uncertain
	Stops
)

// Members returns all bricks, monitors and OSDs of a layout.
func Members(layout api.StorageLayout) []api.StorageMember {
	all := slices.Clone(layout.OSDs)
	for _, g := range layout.Groups {
		all = append(all, g.Members...)
	}
	return all
}

// Predict returns the effect of losing the members at some addresses, in addition to the members
// that are already down. The reason follows the name of the storage in a sentence.
func Predict(layout api.StorageLayout, lost map[string]bool) (_ Outcome, reason string) {
	fails := func(m api.StorageMember) bool { return m.Up && lost[m.Address] }
	survives := func(m api.StorageMember) bool { return m.Up && !lost[m.Address] }
	losesCopy := func(m api.StorageMember) bool { return fails(m) && !m.Tiebreaker }
	members := Members(layout)
	switch {
	case !slices.ContainsFunc(members, fails):
		return Unaffected, ""
	case layout.LacksQuorum(survives):
		return Stops, "would lose its quorum"
	case len(layout.OSDs) > 0 && !slices.ContainsFunc(layout.OSDs, survives):
		return Stops, "would lose all its OSDs"
	case layout.Healing && slices.ContainsFunc(members, losesCopy):
		return Uncertain, "might lose the only current copy of some data, because its replicas are not in sync"
	case slices.ContainsFunc(layout.OSDs, fails) && !toleratesOSDLoss(layout, survives):
		return Uncertain, "would keep its quorum, but might lose too many OSDs to serve all data"
	}
	return Pauses, "would keep its quorum. Clients may wait until the storage has detected the failure"
}

// toleratesOSDLoss reports whether Ceph's stretch mode covers a loss of OSDs. The loss must be
// limited to one zone. If that zone has no OSD left, its monitors must be down too, because Ceph
// enters degraded stretch mode only then.
func toleratesOSDLoss(layout api.StorageLayout, survives func(api.StorageMember) bool) bool {
	zone := ""
	for _, osd := range layout.OSDs {
		if survives(osd) {
			continue
		}
		if osd.Zone == "" || zone != "" && osd.Zone != zone {
			return false
		}
		zone = osd.Zone
	}
	survivesInZone := func(m api.StorageMember) bool { return m.Zone == zone && survives(m) }
	return slices.ContainsFunc(layout.OSDs, survivesInZone) || !slices.ContainsFunc(Members(layout), survivesInZone)
}
