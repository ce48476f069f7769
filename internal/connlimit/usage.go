package connlimit

import "cmp"

// Usage describes how much of one quota is in use.
type Usage struct {
	Resource string `json:"what" doc:"the resource that the quota limits. For the values 'memory' and 'keys', the usage and the limit are in bytes"`
	Port     string `json:"port"`
	Owner    string `json:"owner,omitempty" doc:"for a per-client quota, the client that is closest to its limit; empty for a quota that all clients share"`
	Used     int64  `json:"used"`
	Limit    int64  `json:"limit"`
}

// Ratio returns the used fraction of the quota: 0 if it is unused, and 1 if it is exhausted.
func (u Usage) Ratio() float64 { return float64(u.Used) / float64(max(u.Limit, 1)) }

// KeepHighest replaces the owner and the numbers in u with the given ones if their ratio is higher,
// or if u has no limit yet.
func (u *Usage) KeepHighest(owner string, used, limit int) {
	if o := (Usage{u.Resource, u.Port, owner, int64(used), int64(limit)}); o.Ratio() > u.Ratio() || u.Limit == 0 {
		*u = o
	}
}

// Usage returns the most heavily used quota of each of three resources: unauthenticated
// connections, authenticated connections, and memory. It considers both the shared limits and the
// quota of each owner, which is an authenticated client.
//
// An owner's quota is a number of shares, where 0 means no quota, and is read from the owner's
// newest connection. Memory counts only the bytes that each connection holds beyond
// BaseBytesPerConn (excessBytes).
func (l *Limiter) Usage() []Usage {
	l.mu.Lock()
	defer l.mu.Unlock()
	unauthenticated := Usage{Resource: "unauthenticated"}
	authenticated := Usage{Resource: "connections"}
	memory := Usage{Resource: "memory"}
	unauthenticated.KeepHighest("", l.unauthenticated.count, l.unauthenticatedLimit())
	authenticated.KeepHighest("", l.authenticated.count, cmp.Or(l.MaxAuthenticated, defaultMaxAuthenticated))
	memory.KeepHighest("", l.excessBytes.withQuota, maxQuotaBytesTotal)
	memory.KeepHighest("", l.excessBytes.withoutQuota, maxNoQuotaBytesTotal)
	for owner, conns := range l.authenticated.groups {
		newest := conns[len(conns)-1]
		if newest.shares > 0 {
			authenticated.KeepHighest(owner, len(conns), newest.shares*ConnsPerShare)
		}
		_, ownerLimit, _ := newest.memoryLimits()
		memory.KeepHighest(owner, l.authenticated.excessBytes[owner], ownerLimit)
	}
	return []Usage{unauthenticated, authenticated, memory}
}
