package connlimit

import "cmp"

// Usage says how full something is.
type Usage struct {
	Resource string `json:"what" doc:"the resource that the quota limits (memory and keys are measured in bytes)"`
	Port     string `json:"port"`
	Owner    string `json:"owner,omitempty" doc:"the client that has used the largest share of its own quota, or empty for a quota that all clients share"`
	Used     int64  `json:"used"`
	Limit    int64  `json:"limit"`
}

// Ratio is 0 for empty and 1 for full.
func (u Usage) Ratio() float64 { return float64(u.Used) / float64(max(u.Limit, 1)) }

// KeepHighest makes u the use of an owner, if that is fuller.
func (u *Usage) KeepHighest(owner string, used, limit int) {
	if o := (Usage{u.Resource, u.Port, owner, int64(used), int64(limit)}); o.Ratio() > u.Ratio() || u.Limit == 0 {
		*u = o
	}
}

// Usage returns what is fullest of the places of strangers, of those of the known, and of memory.
func (l *Limiter) Usage() []Usage {
	l.mu.Lock()
	defer l.mu.Unlock()
	strangers, known, memory := Usage{Resource: "unauthenticated"}, Usage{Resource: "connections"}, Usage{Resource: "memory"}
	strangers.KeepHighest("", l.strangers.taken, l.few())
	known.KeepHighest("", l.kept.taken, cmp.Or(l.MaxAuthenticated, defaultKnown))
	memory.KeepHighest("", l.held.shared, sharedBytes)
	memory.KeepHighest("", l.held.free, allFreeBytes)
	for owner, guests := range l.kept.parties {
		g := guests[len(guests)-1]
		if g.shares > 0 {
			known.KeepHighest(owner, len(guests), g.shares*ConnsPerShare)
		}
		_, own, _ := g.ceilings()
		memory.KeepHighest(owner, l.kept.held[owner], own)
	}
	return []Usage{strangers, known, memory}
}
