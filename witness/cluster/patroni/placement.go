package patroni

import (
	"net/netip"

	"github.com/quorate/quorate/witness/cluster"
)

// WatchesFromOtherSite reports whether the client at an address is a standby that should use
// another witness: the witness is at the primary's site, and the standby is not.
//
// Patroni uses one witness until a request to it fails. If that witness is lost together with the
// primary, the standby learns of the failover one to five loops late.
func WatchesFromOtherSite(s *cluster.Registry, c *cluster.Cluster, client netip.Addr, witnessSite string) bool {
	if c.Spec.Kind != Name || !isStable(c) {
		return false
	}
	if witnessSite == "" || s.SiteOf(c.PrimaryHost) != witnessSite {
		return false
	}
	name, _ := s.HostByAddress(client.String())
	site := s.SiteOf(name)
	return s.Placements[name].Cluster == c.Name && site != "" && site != witnessSite
}

// isStable reports whether a cluster has a primary, and no failover or switchover is in progress.
func isStable(c *cluster.Cluster) bool {
	hasPrimary := c.Primary != "" && c.PendingFence == nil
	return hasPrimary && StateOf(c).FailoverKey == "" && c.CurrentTransition() == nil
}
