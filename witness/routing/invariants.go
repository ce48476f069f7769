package routing

import (
	"fmt"

	"github.com/quorate/quorate/witness/cluster"
)

// CheckInvariants checks the routes in next, and the step from prev to next. The argument clusters
// belongs to the same state as next. It returns one line for each violation.
func CheckInvariants(prev, next *State, clusters *cluster.Registry) (violations []string) {
	report := func(route Route, problem string) {
		violations = append(violations, fmt.Sprintf("the route %+v %s", route, problem))
	}
	if next.highestGeneration < prev.highestGeneration {
		violations = append(violations, "the highest generation of the routes has decreased")
	}
	for route := range next.Routes() {
		if name, ok := clusters.HostByAddress(route.NextHop.String()); ok && clusters.Host(name).Fenced {
			report(route, "points to the fenced host "+name)
		}
		if !isCurrent(route, clusters) {
			report(route, "does not match the state of its cluster")
		}
		old, existed := prev.Route(route.Address)
		switch {
		case !existed && route.Generation <= prev.highestGeneration:
			report(route, "is new, but has a generation that was used before")
		case route.Generation < old.Generation:
			report(route, "has a lower generation than before")
		case route.NextHop != old.NextHop && route.Generation == old.Generation:
			report(route, "has a new next hop in the same generation")
		case route != old && next.Version == prev.Version:
			report(route, "has changed, but the version has not")
		}
	}
	return violations
}

// isCurrent reports whether a route equals the one that results from the state of its cluster.
func isCurrent(route Route, clusters *cluster.Registry) bool {
	route.Generation = 0
	if c := clusters.Cluster(route.Cluster); c != nil {
		for expected := range currentRoutes(clusters, c) {
			if route == expected {
				return true
			}
		}
	}
	return false
}
