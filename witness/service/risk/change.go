package risk

import "slices"

// Compare returns the risks that were added and removed between two analyses. A risk does not count
// as removed if it is only hidden by another risk, or if it can no longer be assessed.
func Compare(before, after *Analysis) Change {
	isUndecided := after.newUndecidedFilter()
	removed := slices.DeleteFunc(subtractFindings(before.risks, after.risks), func(f finding) bool {
		return isUndecided(f.id(), f.cluster)
	})
	return Change{
		Added:   after.groupFindings(subtractFindings(after.risks, before.risks)),
		Removed: before.groupFindings(removed),
		Unknown: after.groupFindings(subtractFindings(after.unknowns, before.unknowns)),
	}
}

// subtractFindings returns the findings, limited to the services for which others has no finding
// with the same ID and cluster.
func subtractFindings(findings, others []finding) (remaining []finding) {
	type key struct{ id, cluster, service string }
	exists := map[key]bool{}
	for i := range others {
		id := others[i].id()
		for _, name := range others[i].services {
			exists[key{id, others[i].cluster, name}] = true
		}
	}
	for _, f := range findings {
		id := f.id()
		f.services = slices.DeleteFunc(slices.Clone(f.services), func(name string) bool {
			return exists[key{id, f.cluster, name}]
		})
		if len(f.services) > 0 {
			remaining = append(remaining, f)
		}
	}
	return remaining
}
