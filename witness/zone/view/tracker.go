package view

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/pool"
)

// changeTracker passes the changes between successive states to a dnsfailover.ViewBuilder, so that
// a new view costs only as much as has changed. A tracker is valid for one configuration.
type changeTracker struct {
	checkpoint   cluster.DNSCheckpoint
	viewBuilder  *dnsfailover.ViewBuilder
	clusterNames []string // clusterNames lists the clusters of viewBuilder in ascending order.
	// fencedAddrs holds the addresses of the hosts that are confirmed off, once for each host.
	fencedAddrs []netip.Addr
	pools       []*pool.Pool
	poolViews   []dnsfailover.PoolView // poolViews has the view of each element of pools.
}

// newChangeTracker returns a tracker that starts from all clusters and pools of a state.
func newChangeTracker(s *witness.State, zones []dnsfailover.ZoneSpec) *changeTracker {
	f := &changeTracker{checkpoint: s.DNSCheckpoint(), fencedAddrs: s.FencedAddresses()}
	var clusters []dnsfailover.ClusterView
	for name, c := range s.Clusters() {
		if c.Spec.Zone != "" {
			f.clusterNames = append(f.clusterNames, name)
			clusters = append(clusters, clusterView(s, c))
		}
	}
	f.viewBuilder = dnsfailover.NewViewBuilder(zones, clusters)
	f.updatePoolViews(s)
	return f
}

// advanceTo updates the clusters, fenced addresses and pools that differ in s. It returns false if
// any answer may have changed, for example after a new configuration. The caller must then create a
// new tracker.
func (f *changeTracker) advanceTo(s *witness.State) bool {
	clusters, hosts, all := s.DNSChangesSince(f.checkpoint)
	if all {
		return false
	}
	for _, name := range clusters {
		if i, ok := slices.BinarySearch(f.clusterNames, name); ok {
			f.viewBuilder.SetCluster(i, clusterView(s, s.Cluster(name)))
		}
	}
	if len(hosts) > 0 {
		f.fencedAddrs = slices.Clone(f.fencedAddrs)
		f.pools = nil // Any pool may contain the addresses of these hosts, so all are rebuilt.
	}
	for _, h := range hosts {
		for _, addr := range parseAddrs(h.Addresses) {
			if s.Host(h.Name).Fenced {
				f.fencedAddrs = append(f.fencedAddrs, addr.Unmap())
			} else if i := slices.Index(f.fencedAddrs, addr.Unmap()); i >= 0 {
				// Only one copy is deleted, because another fenced host may have the same address.
				f.fencedAddrs = slices.Delete(f.fencedAddrs, i, i+1)
			}
		}
	}
	f.updatePoolViews(s)
	f.checkpoint = s.DNSCheckpoint()
	return true
}

// updatePoolViews rebuilds the views of the pools that have changed. Pools are immutable, so an
// equal pointer means an unchanged pool.
func (f *changeTracker) updatePoolViews(s *witness.State) {
	pools := make([]*pool.Pool, 0, len(f.poolViews))
	for _, p := range s.Pools() {
		pools = append(pools, p)
	}
	if slices.Equal(pools, f.pools) {
		return
	}
	views := make([]dnsfailover.PoolView, len(pools))
	for i, p := range pools {
		if i < len(f.pools) && f.pools[i] == p {
			views[i] = f.poolViews[i]
		} else {
			views[i] = poolView(s, p, f.fencedAddrs)
		}
	}
	f.pools = pools
	f.poolViews = views
}
