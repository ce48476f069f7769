package soak

import (
	"math/rand/v2"
)

// schedule yields faults in rounds. Each round has every fault once, in a random order.
type schedule struct {
	random *rand.Rand
	// early has the faults that can occur at any time. late has those that restart all witnesses.
	early, late []string

	pending []string
}

// nextFault returns the name of the next fault. Each late fault occurs once, as soon as isLate is
// true. If there are only late faults, they are repeated.
func (s *schedule) nextFault(isLate bool) (name string) {
	if len(s.early) == 0 {
		s.early, s.late = s.late, nil
	}
	if isLate && len(s.late) > 0 {
		name, s.late = s.late[0], s.late[1:]
		return name
	}
	if len(s.pending) == 0 {
		for _, i := range s.random.Perm(len(s.early)) {
			s.pending = append(s.pending, s.early[i])
		}
	}
	name, s.pending = s.pending[0], s.pending[1:]
	return name
}
