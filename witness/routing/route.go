package routing

import (
	"math"
	"net/netip"
)

// Route is the replicated route of one service address that is announced by BGP.
type Route struct {
	Address netip.Addr `json:"address"`
	Cluster string     `json:"cluster"`
	// Member is the member that receives the traffic, or "" if the cluster has no primary.
	Member string `json:"member,omitempty"`
	// NextHop is the address of the member's host. It is the zero value if there is no primary, and
	// each witness then announces itself as the next hop. A withdrawal would let the route of a stale
	// witness win.
	NextHop netip.Addr `json:"next_hop,omitzero"`
	// Generation increases with every change of NextHop, and with every restore from a backup.
	Generation uint32 `json:"generation"`
}

// baseLocalPref is the default local preference of most routers.
const baseLocalPref = 100

// MED returns the MULTI_EXIT_DISC attribute. Routers prefer the lowest value, which is that of the
// latest generation. The highest possible value is avoided, because some routers read it as infinite.
func (r Route) MED() uint32 { return math.MaxUint32 - 1 - r.Generation }

// LocalPref returns the LOCAL_PREF attribute for iBGP. Routers prefer the highest value.
func (r Route) LocalPref() uint32 { return baseLocalPref + r.Generation }
