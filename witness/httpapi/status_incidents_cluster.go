package httpapi

import (
	"context"
	"slices"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert/condition"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/health"
)

// viewHostActions returns what the caller may request for the hosts of a cluster.
func viewHostActions(ctx context.Context, s *witness.State, c *cluster.Cluster) (out adminapi.HostActions) {
	who := callerOf(ctx).identity
	for _, m := range c.Spec.Members {
		isAllowed := func(permission access.Permission) bool {
			return who.AuthDisabled || s.Authorize(who, permission, access.Target{Host: m.Host}).Allowed
		}
		canFence, canConfirm := isAllowed(access.PermissionFence), isAllowed(access.PermissionConfirmOff)
		if canFence {
			out.CanFence = append(out.CanFence, m.Host)
		}
		if canConfirm {
			out.CanConfirmOff = append(out.CanConfirmOff, m.Host)
		}
		if (canFence || canConfirm) && hasApprovalPolicy(s, m.Host) {
			out.NeedsApproval = append(out.NeedsApproval, m.Host)
		}
	}
	return out
}

// hasApprovalPolicy reports whether overrides and confirmations for a host need a second user. Of
// the clusters that share the host, the one in its placement sets the policy.
func hasApprovalPolicy(s *witness.State, hostName string) bool {
	c := s.Cluster(s.Placements[hostName].Cluster)
	if c == nil {
		return false
	}
	policy, _ := s.Config.ApprovalPolicy(c.Spec)
	return policy == cluster.ApprovalOverrides || policy == cluster.ApprovalTwoPerson
}

// isUnobserved reports whether a cluster has the status unprotected, although the witnesses do not
// know that it is running.
func isUnobserved(s *witness.State, h *health.Health) bool {
	return h.Cause == health.CauseNoVote || h.Cause == health.CausePaused && s.Cluster(h.Cluster).LacksLivePrimary()
}

// hasNoReplicaLeft reports whether every member except the primary is gone. A fenced host that may
// be able to write again is not gone.
func hasNoReplicaLeft(v witness.View, c *cluster.Cluster) bool {
	if !c.Traits().SinglePrimary || lease.IsMultiPrimary(c) {
		return false
	}
	return !slices.ContainsFunc(c.Spec.Members, func(m cluster.MemberSpec) bool {
		status := condition.HostStatus(v, m.Host)
		return m.Name != c.Primary && (status == api.HostUp || status == api.HostFenceLost)
	})
}

// splitByFailsafe divides clusters by whether their primary can use failsafe mode. It omits corosync
// clusters, whose nodes have a quorum of their own.
func splitByFailsafe(s *witness.State, healths []health.Health) (with, without adminapi.ClusterNames) {
	for i := range healths {
		c := s.Cluster(healths[i].Cluster)
		if !c.Traits().SinglePrimary {
			continue
		}
		list := &without
		if canUseFailsafe(s, c) {
			list = &with
		}
		list.Total++
		if len(list.Names) < maxListedInIncident {
			list.Names = append(list.Names, c.Name)
		}
	}
	return with, without
}

// canUseFailsafe reports whether the primary of a Patroni or lease cluster is prepared to keep running
// without the witnesses. Patroni requires that its /failsafe key lists the primary.
func canUseFailsafe(s *witness.State, c *cluster.Cluster) bool {
	if c.Spec.Kind == lease.Name {
		return lease.FailsafeStatusOf(c).Available
	}
	var keys eligibility.Cluster
	for _, name := range []string{"failsafe", "config"} {
		key := s.KV.Get(c.Spec.Prefix() + name)
		if key == nil {
			return false
		}
		keys.SetKey(name, key.Value)
	}
	return keys.Settings.Failsafe && keys.Failsafe[c.Primary] && !c.LacksLivePrimary()
}
