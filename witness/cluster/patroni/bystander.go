package patroni

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
)

// IsSwitchoverBystander reports whether the client at an address is a member whose watch should be
// delayed during a switchover. That is the case if the member is neither the old nor the new
// primary, and the leader key is passing from the one to the other.
//
// A Patroni that finds no leader while a switchover to another member is requested sleeps for 2 s
// (ha.py, process_unhealthy_cluster, 3.0 to 4.1). With quorum commit, the new primary acknowledges
// no commit until that member has woken up and follows it. A member that sees the deletion and the
// creation of the leader key together follows at once.
//
// The delay ends when the new primary first updates its member key, because it has created its
// replication slots by then. Patroni 3.0.2 creates them one loop later, and a replica that connects
// before its slot exists waits 5 s. No watch is therefore delayed if the new primary runs a version
// before 4.
//
// The result affects only timing and not safety, because a watch may always be late.
func IsSwitchoverBystander(registry *cluster.Registry, c *cluster.Cluster, client netip.Addr) bool {
	if c.Spec.Kind != Name || len(c.Transitions) == 0 {
		return false
	}
	transition := c.Transitions[len(c.Transitions)-1]
	if transition.Kind != cluster.TransitionSwitchover || transition.State == cluster.TransitionFailed {
		return false
	}
	leaderKey := registry.KV.Get(c.Spec.Prefix() + "leader")
	targetKey := registry.KV.Get(c.Spec.Prefix() + "members/" + transition.To)
	if targetKey == nil {
		return false
	}
	// The epoch is a counter that increases with every promotion.
	released := leaderKey == nil && c.Epoch == transition.Epoch && StateOf(c).FailoverKey != ""
	promoted := leaderKey != nil && c.Epoch == transition.Epoch+1 && c.Primary == transition.To
	awaitsFirstReport := promoted && targetKey.ModRevision < leaderKey.CreateRevision
	if !released && !awaitsFirstReport {
		return false
	}
	target := c.MemberNamed(transition.To)
	if target == nil {
		return false
	}
	if target.Version != "" && eligibility.ParseVersion(target.Version)[0] < 4 {
		return false
	}
	hasClientAddress := func(m cluster.MemberSpec) bool {
		return slices.ContainsFunc(registry.Config.Host(m.Host).Addresses, func(a string) bool {
			address, err := netip.ParseAddr(a)
			return err == nil && address.Unmap() == client
		})
	}
	// Several members may share one address. None of them may take part in the switchover.
	takesPart := func(m cluster.MemberSpec) bool {
		return (m.Name == transition.From || m.Name == transition.To) && hasClientAddress(m)
	}
	return slices.ContainsFunc(c.Spec.Members, hasClientAddress) && !slices.ContainsFunc(c.Spec.Members, takesPart)
}
