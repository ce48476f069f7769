package routing

import (
	"errors"
	"iter"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/witness/kv"
)

// State has the routes of all service addresses that are announced by BGP.
type State struct {
	routes kv.Map[string, Route] // The key is the address.
	// Version is the Raft log index of the last change of a route.
	Version uint64

	// highestGeneration is at least the generation of every route that any witness has announced,
	// including the routes of removed addresses. It never decreases.
	highestGeneration uint32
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

// Route returns the route of a service address. The second result is false unless the address is
// configured with the method bgp.
func (s *State) Route(address netip.Addr) (Route, bool) { return s.routes.Get(address.String()) }

// Len returns the number of routes.
func (s *State) Len() int { return s.routes.Len() }

// Snapshot is the stored form of a [State].
type Snapshot struct {
	Routes            []Route `json:"routes,omitempty"`
	Version           uint64  `json:"version,omitempty"`
	HighestGeneration uint32  `json:"highest_generation"`
}

// Save returns the stored form of the state, or nil if no generation was ever used.
func (s *State) Save() *Snapshot {
	if s.highestGeneration == 0 {
		return nil
	}
	return &Snapshot{Routes: slices.Collect(s.Routes()), Version: s.Version, HighestGeneration: s.highestGeneration}
}

// Load restores the state that [State.Save] returned. It returns an error if a route is invalid.
func (s *State) Load(snap *Snapshot) error {
	if snap == nil {
		return nil
	}
	s.Version = snap.Version
	s.highestGeneration = snap.HighestGeneration
	for _, route := range snap.Routes {
		isInRange := route.Generation > 0 && route.Generation <= min(snap.HighestGeneration, maxGeneration)
		if !route.Address.IsValid() || !isInRange {
			return errors.New("the data is damaged (the route of one service address is invalid)")
		}
		s.routes = s.routes.Set(route.Address.String(), route)
	}
	return nil
}
