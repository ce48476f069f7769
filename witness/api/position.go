package api

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
)

// Position is how far a copy of the data is: a number for each history, such as a GTID domain or a replication ID. Numbers of
// different histories never compare. A service without data has none; an empty copy has a history at 0.
type Position map[string]uint64

// Covers says whether p has all that q has.
func (p Position) Covers(q Position) bool {
	for history, n := range q {
		if p[history] < n {
			return false
		}
	}
	return true
}

// Lag returns how much of q is missing in p, summed over all histories.
func (p Position) Lag(q Position) (sum uint64) {
	for history, n := range q {
		sum += min(n-min(n, p[history]), 1<<56) // so that the sum of all histories fits
	}
	return sum
}

// Sum adds the numbers of all histories. It is 0 for an empty replica.
func (p Position) Sum() uint64 { return Position{}.Lag(p) }

// String writes history:number, with commas between.
func (p Position) String() string {
	var parts []string
	for _, history := range textutil.SortedKeys(p) {
		parts = append(parts, fmt.Sprintf("%s:%d", history, p[history]))
	}
	return textutil.OrDefault(strings.Join(parts, ","), "nothing")
}
