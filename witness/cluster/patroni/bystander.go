package patroni

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
)

// IsSwitchoverBystander says whether the client at an address is a member that should not hear of a switchover yet: it neither gives nor takes
// the leader key, and that is on its way from the one to the other.
//
// A Patroni that finds no leader while another member is asked for sleeps for 2 s (ha.py, process_unhealthy_cluster, 3.0 to 4.1), and
// with quorum commit the new primary confirms nothing until it has woken and follows. One that hears of the release and the grant
// together follows at once. The way ends with the first report of the new holder, which has made its replication slots by then.
// Patroni 3.0.2 makes them a turn later, and a replica that comes before its slot waits 5 s: so before version 4 it may sleep.
//
// Nothing depends on the answer but time: a watch may always be late.
func IsSwitchoverBystander(s *cluster.Registry, c *cluster.Cluster, from netip.Addr) bool {
	if c.Spec.Kind != Name || len(c.Transitions) == 0 {
		return false
	}
	run := c.Transitions[len(c.Transitions)-1]
	if run.Kind != cluster.TransitionSwitchover || run.State == cluster.TransitionFailed {
		return false
	}
	key, report := s.KV.Get(c.Spec.Prefix()+"leader"), s.KV.Get(c.Spec.Prefix()+"members/"+run.To)
	released := key == nil && c.Epoch == run.Epoch && StateOf(c).FailoverKey != ""
	granted := key != nil && c.Epoch == run.Epoch+1 && c.Primary == run.To
	if report == nil || !released && !(granted && report.ModRevision < key.CreateRevision) {
		return false
	}
	if m := c.MemberNamed(run.To); m == nil || m.Version != "" && eligibility.ParseVersion(m.Version)[0] < 4 {
		return false
	}
	there := func(m cluster.MemberSpec) bool {
		return slices.ContainsFunc(s.Config.Host(m.Host).Addresses, func(a string) bool {
			address, err := netip.ParseAddr(a)
			return err == nil && address.Unmap() == from
		})
	}
	// Several members may come from one address.
	takesPart := func(m cluster.MemberSpec) bool { return (m.Name == run.From || m.Name == run.To) && there(m) }
	return slices.ContainsFunc(c.Spec.Members, there) && !slices.ContainsFunc(c.Spec.Members, takesPart)
}
