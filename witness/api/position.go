package api

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
)

// Position describes how much data a member has. It maps each replication history, such as a GTID
// domain or a replication ID, to the member's offset in that history. Offsets of different
// histories are not comparable.
//
// A service without data has an empty Position. A member whose database is empty has a history with
// the offset 0.
type Position map[string]uint64

// Covers reports whether p has all the data that q has, which means that p is not behind q in any
// history. Positions are compared this way to decide, for example, whether a replica has caught up
// or can be promoted without losing writes.
func (p Position) Covers(q Position) bool {
	for history, n := range q {
		if p[history] < n {
			return false
		}
	}
	return true
}

// Lag returns how far p is behind q, summed over all histories, in the unit of the offsets. A
// history in which p is ahead counts as 0.
func (p Position) Lag(q Position) (sum uint64) {
	for history, n := range q {
		missing := n - min(n, p[history])
		sum += min(missing, 1<<56) // The cap keeps the sum of all histories from overflowing.
	}
	return sum
}

// Sum adds the offsets of all histories. It is 0 for an empty replica.
func (p Position) Sum() uint64 { return Position{}.Lag(p) }

// String returns sorted, comma-separated history:offset pairs, or "nothing" if p has no history.
func (p Position) String() string {
	var parts []string
	for _, history := range textutil.SortedKeys(p) {
		parts = append(parts, fmt.Sprintf("%s:%d", history, p[history]))
	}
	return textutil.OrDefault(strings.Join(parts, ","), "nothing")
}
