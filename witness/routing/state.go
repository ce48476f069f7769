package routing

import (
	"iter"

	"github.com/quorate/quorate/witness/kv"
)

// State has the routes of all service addresses that are announced by BGP.
type State struct {
	routes kv.Map[string, Route] // The key is the address.
	// Version is the Raft log index of the last change of a route.
	Version uint64
}

// Routes iterates over all routes, ordered by the text of their addresses.
func (s *State) Routes() iter.Seq[Route] {
	return func(yield func(Route) bool) {
		for _, route := range s.routes.All() {
			if !yield(route) {
				return
			}
		}
	}
}
