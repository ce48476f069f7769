package view

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/pool"
)

// follower tells an editor what changes from state to state, for as long as one configuration lasts.
type follower struct {
	last   cluster.DNSCheckpoint
	editor *dnsfailover.ViewBuilder
	names  []string // of the editor's clusters, ascending
	off    []netip.Addr
	pools  []*pool.Pool
	views  []dnsfailover.PoolView // of pools
}

func newFollower(s *witness.State, zones []dnsfailover.ZoneSpec) *follower {
	f := &follower{last: s.DNSCheckpoint(), off: s.FencedAddresses()}
	var clusters []dnsfailover.ClusterView
	for name, c := range s.Clusters() {
		if c.Spec.Zone != "" {
			f.names, clusters = append(f.names, name), append(clusters, clusterView(s, c))
		}
	}
	f.editor = dnsfailover.NewViewBuilder(zones, clusters)
	f.followPools(s)
	return f
}

// follow goes on to another state, and returns false if that needs a new follower.
func (f *follower) follow(s *witness.State) bool {
	clusters, hosts, all := s.DNSChangesSince(f.last)
	if all {
		return false
	}
	for _, name := range clusters {
		if i, ok := slices.BinarySearch(f.names, name); ok {
			f.editor.SetCluster(i, clusterView(s, s.Cluster(name)))
		}
	}
	if len(hosts) > 0 {
		f.off, f.pools = slices.Clone(f.off), nil // any pool may have their addresses
	}
	for _, h := range hosts {
		for _, addr := range addrs(h.Addresses) {
			if s.Host(h.Name).Fenced {
				f.off = append(f.off, addr.Unmap())
			} else if i := slices.Index(f.off, addr.Unmap()); i >= 0 {
				f.off = slices.Delete(f.off, i, i+1) // once: another host may have it too
			}
		}
	}
	f.followPools(s)
	f.last = s.DNSCheckpoint()
	return true
}

func (f *follower) followPools(s *witness.State) {
	pools := make([]*pool.Pool, 0, len(f.views))
	for _, p := range s.Pools() {
		pools = append(pools, p)
	}
	if slices.Equal(pools, f.pools) {
		return
	}
	views := make([]dnsfailover.PoolView, len(pools))
	for i, p := range pools {
		if i < len(f.pools) && f.pools[i] == p {
			views[i] = f.views[i]
		} else {
			views[i] = poolView(s, p, f.off)
		}
	}
	f.pools, f.views = pools, views
}
