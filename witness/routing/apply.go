package routing

import (
	"fmt"
	"iter"
	"math"
	"net/netip"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// Invariant: the generation of an address never decreases. A router prefers the highest generation
// that it hears, so a decrease would let a stale witness send clients to a former primary.

const (
	// maxGeneration keeps the MED above 0 and the LOCAL_PREF within 32 bits. A generation stays at this
	// value instead of overflowing.
	maxGeneration = math.MaxUint32 - baseLocalPref
	// generationsPerSecond is the rate at which the first generation after a restore grows with the
	// clock. A failover uses two generations, and no cluster sustains one failover per second. At this
	// rate, the generations last until the year 2093.
	generationsPerSecond = 2
	// maxRestoreGeneration leaves generations for later failovers, even if the clock of a restore was
	// far in the future.
	maxRestoreGeneration = maxGeneration - 1<<24
)

// Tx is the application of one Raft log entry to the routes.
type Tx struct {
	*entry.Tx
	Routing  *State
	Clusters *cluster.Registry
}

// Configure creates, updates and removes routes to match a new configuration. The clusters must
// already have been adapted to it.
func (tx Tx) Configure() {
	// A stale witness may still announce an address that was removed. All new addresses share one
	// generation, so that one entry raises the highest generation by at most one.
	first := nextGeneration(tx.Routing.highestGeneration)
	configured := map[netip.Addr]bool{}
	for _, c := range tx.Clusters.Clusters() {
		for route := range currentRoutes(tx.Clusters, c) {
			configured[route.Address] = true
			if _, exists := tx.Routing.Route(route.Address); exists {
				tx.updateRoute(route)
			} else {
				tx.storeRoute(route, first)
			}
		}
	}
	for key, route := range tx.Routing.routes.All() {
		if !configured[route.Address] {
			tx.Routing.routes = tx.Routing.routes.Delete(key)
			tx.Routing.Version = tx.Entry.Index
		}
	}
}

// Restore gives all routes, including those that are added later, a generation above any that the
// lost witnesses can have announced. Those witnesses may have gone far beyond the restored state, so
// the generation is derived from the time of the restore, in seconds since the start of 2026. The
// clusters must already have been reset.
func (tx Tx) Restore(seconds uint64) {
	fromClock := uint32(min(seconds*generationsPerSecond, maxRestoreGeneration))
	generation := max(fromClock, nextGeneration(tx.Routing.highestGeneration))
	tx.Routing.highestGeneration = generation
	for _, c := range tx.Clusters.Clusters() {
		for route := range currentRoutes(tx.Clusters, c) {
			tx.storeRoute(route, generation)
		}
	}
}

// FollowPrimaries updates the routes of the clusters that the current entry has changed. The argument
// before is the state before the entry.
//
// A route depends only on facts that also determine the cluster's DNS answers. The record of DNS
// changes therefore names every cluster whose route can have changed. It leaves out the routine
// reports of the members.
func (tx Tx) FollowPrimaries(before *cluster.Registry) {
	if tx.Routing.Len() == 0 {
		return
	}
	names, _, all := tx.Clusters.DNSChangesSince(before.DNSCheckpoint())
	if all {
		tx.Configure()
	}
	for _, name := range names {
		for route := range currentRoutes(tx.Clusters, tx.Clusters.Cluster(name)) {
			tx.updateRoute(route)
		}
	}
}

// updateRoute replaces an existing route in the next generation, unless it is unchanged.
func (tx Tx) updateRoute(route Route) {
	old, _ := tx.Routing.Route(route.Address)
	if route.Generation = old.Generation; route != old {
		tx.storeRoute(route, nextGeneration(old.Generation))
	}
}

// storeRoute stores a route with the given generation, and adds it to the digest of the entry.
func (tx Tx) storeRoute(route Route, generation uint32) {
	route.Generation = generation
	tx.Routing.routes = tx.Routing.routes.Set(route.Address.String(), route)
	tx.Routing.highestGeneration = max(tx.Routing.highestGeneration, generation)
	tx.Routing.Version = tx.Entry.Index
	tx.DigestExtra = fmt.Appendln(tx.DigestExtra, route.Address, route.NextHop.AsSlice(), generation)
}

func nextGeneration(generation uint32) uint32 { return min(generation, maxGeneration-1) + 1 }

// currentRoutes iterates over the routes that a cluster must have now, without their generations.
func currentRoutes(clusters *cluster.Registry, c *cluster.Cluster) iter.Seq[Route] {
	return func(yield func(Route) bool) {
		for _, configured := range c.Spec.ServiceAddresses {
			address, err := netip.ParseAddr(configured.Address)
			if err != nil || configured.Method != cluster.MethodBGP {
				continue
			}
			route := Route{Address: address, Cluster: c.Name}
			if member := routedMember(clusters, c); member != nil {
				route.Member = member.Name
				route.NextHop = findNextHop(clusters.HostAddresses(member.Host), address)
			}
			if !yield(route) {
				return
			}
		}
	}
}

// routedMember returns the member that receives the traffic for the service addresses, or nil.
//
// A primary keeps its clients after its lease has ended, until it is released or fenced. It may still
// be running in failsafe mode, and no other member can be promoted in that time.
func routedMember(clusters *cluster.Registry, c *cluster.Cluster) *cluster.MemberSpec {
	name := c.Primary
	if name == "" {
		name = clusters.CurrentPrimary(c) // In maintenance mode, a Patroni primary needs no leader key.
	}
	member := c.Spec.Member(name)
	if member == nil || clusters.Host(member.Host).Fenced || clusters.IsStandbyCluster(c) {
		return nil
	}
	return member
}

// findNextHop returns the first of a host's addresses that can be the next hop for a service address,
// or the zero value. BGP requires a global address of the same family.
func findNextHop(hostAddresses []string, serviceAddress netip.Addr) netip.Addr {
	for _, text := range hostAddresses {
		address, err := netip.ParseAddr(text)
		if address = address.Unmap(); err == nil && address.Is4() == serviceAddress.Is4() && isRoutable(address) {
			return address
		}
	}
	return netip.Addr{}
}

// isRoutable reports whether an address names one machine and is valid beyond one link. Loopback
// addresses count, so that a demo or a test can run on one machine.
func isRoutable(address netip.Addr) bool {
	return address.Zone() == "" && (address.IsGlobalUnicast() || address.IsLoopback())
}
