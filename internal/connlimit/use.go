package connlimit

import "cmp"

// Use says how full something is.
type Use struct {
	What  string `json:"what" doc:"the resource that the quota limits (memory and keys are measured in bytes)"`
	Port  string `json:"port"`
	Owner string `json:"owner,omitempty" doc:"the client that has used the largest share of its own quota, or empty for a quota that all clients share"`
	Used  int64  `json:"used"`
	Limit int64  `json:"limit"`
}

// Ratio is 0 for empty and 1 for full.
func (u Use) Ratio() float64 { return float64(u.Used) / float64(max(u.Limit, 1)) }

// Consider makes u the use of an owner, if that is fuller.
func (u *Use) Consider(owner string, used, limit int) {
	if o := (Use{u.What, u.Port, owner, int64(used), int64(limit)}); o.Ratio() > u.Ratio() || u.Limit == 0 {
		*u = o
	}
}

// Uses returns what is fullest of the places of strangers, of those of the known, and of memory.
func (l *Lobby) Uses() []Use {
	l.mu.Lock()
	defer l.mu.Unlock()
	strangers, known, memory := Use{What: "unauthenticated"}, Use{What: "connections"}, Use{What: "memory"}
	strangers.Consider("", l.strangers.taken, l.few())
	known.Consider("", l.kept.taken, cmp.Or(l.Known, defaultKnown))
	memory.Consider("", l.held.shared, sharedBytes)
	memory.Consider("", l.held.free, allFreeBytes)
	for owner, guests := range l.kept.parties {
		g := guests[len(guests)-1]
		if g.shares > 0 {
			known.Consider(owner, len(guests), g.shares*SharePlaces)
		}
		_, own, _ := g.ceilings()
		memory.Consider(owner, l.kept.held[owner], own)
	}
	return []Use{strangers, known, memory}
}
