package httpapi

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// agentTarget returns the target of a call that an agent makes for a host. A credential that is
// limited to one member is valid only for the host of that member.
func agentTarget(s *witness.State, clusterName, hostName string) access.Target {
	target := access.Target{Cluster: clusterName, Member: access.AnyMember}
	if c := s.Cluster(clusterName); c != nil {
		if member := c.Spec.MemberOn(hostName); member != nil {
			target.Member = member.Name
		}
	}
	return target
}

// checkNotOtherHost refuses a call for the host called name that comes from another configured
// host. This keeps the agent on one host from sending backup or SBD reports, or fetching or ending
// tasks, in the name of another.
func checkNotOtherHost(ctx context.Context, s *witness.State, name string) error {
	address := host.CanonicalAddress(callerOf(ctx).address)
	if s.HostSpec(name) == nil || s.SourceOf(name, address) != host.SourceOtherHost {
		return nil
	}
	return refuseOtherHost(name, s.HostsByAddress[address], address)
}

// checkNotOtherMember refuses a call for the host called name that comes from another host of the
// same cluster. Other hosts, such as that of an automation server, may act on a member's behalf.
func checkNotOtherMember(ctx context.Context, s *witness.State, name string) error {
	address := host.CanonicalAddress(callerOf(ctx).address)
	for c := range s.MembersOnHost(name) {
		if other := s.OtherHostAt(c, name, address); c.Spec.MemberOn(other) != nil {
			return refuseOtherHost(name, other, address)
		}
	}
	return nil
}

// checkRequester refuses a fence request that one node makes on behalf of another. The side that
// has lost the vote could otherwise power off the side that has won it.
func checkRequester(ctx context.Context, s *witness.State, r *cluster.Request) error {
	if name, isKnown := s.RequesterHost(r.Requester, r.Host); isKnown {
		return checkNotOtherMember(ctx, s, name)
	}
	return nil
}

// refuseOtherHost returns the error for a call that claims to be from the host called name, but
// comes from an address of the host called other.
func refuseOtherHost(name, other, address string) error {
	return &entry.Error{Code: entry.CodeForbidden, Rule: api.RuleMemberAddress, Msg: fmt.Sprintf(
		"the request was rejected. It claims to be from host %[1]s, but came from %[2]s (%[3]s). Correct the "+
			"host name in the client configuration on %[2]s. If %[2]s is a proxy for %[1]s, add %[3]s to "+
			"`nat_addresses` of host %[1]s",
		name, other, address)}
}
