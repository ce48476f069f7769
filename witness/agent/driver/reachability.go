package driver

import (
	"slices"
	"sync"
)

// maxConnectFailures is how many attempts in a row must fail before a member counts as unreachable.
const maxConnectFailures = 3

// Reachability computes [Status.Unreachable]. The zero value is ready for concurrent use.
type Reachability struct {
	mu       sync.Mutex
	failures map[string]int
}

// Record notes the result of an attempt to connect to a member.
func (r *Reachability) Record(member string, failed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !failed {
		delete(r.failures, member)
		return
	}
	if r.failures == nil {
		r.failures = map[string]int{}
	}
	r.failures[member]++
}

// Unreachable returns the sorted names of the members that cannot be reached. A primary reports
// them in [Status.Unreachable], because a member cannot detect that its own firewall blocks
// connections.
func (r *Reachability) Unreachable() (members []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for member, failures := range r.failures {
		if failures >= maxConnectFailures {
			members = append(members, member)
		}
	}
	slices.Sort(members)
	return members
}
