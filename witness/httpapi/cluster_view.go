package httpapi

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/message"
)

// viewCluster converts a cluster to the API type, with its health and its members. A lease cluster
// also shows its mode, its failsafe status and the latest report of each member.
func viewCluster(v witness.View, c *cluster.Cluster) adminapi.ClusterView {
	s, h := v.State, v.Health(c.Name)
	out := adminapi.ClusterView{
		Name:         c.Name,
		Kind:         c.Spec.Kind,
		Health:       h,
		Text:         h.Reason,
		Epoch:        c.Epoch,
		Primary:      c.Primary,
		PrimaryHost:  c.PrimaryHost,
		LastPrimary:  c.LastPrimary,
		Zone:         c.Spec.Zone,
		Members:      viewReportedMembers(s, c),
		PendingFence: apiconv.PendingFence(c.PendingFence),
		LastRelease:  apiconv.Release(c.LastRelease),
		Transition:   apiconv.Transition(c.CurrentTransition()),
		Policy:       *c.Spec,
	}
	// The policy shows the approvals that apply, even if they come from a tier.
	if approval, _ := s.Config.ApprovalPolicy(c.Spec); approval != cluster.ApprovalNone {
		out.Policy.Approval = approval
	}
	if c.Primary != "" {
		out.PrimaryFor = roundedSeconds(s.Now.Sub(c.PrimarySince))
	}
	if record, ok := c.KindState.(*lease.State); ok {
		out.Mode = record.Latest.Mode
		out.MultiPrimary = lease.IsMultiPrimary(c)
		out.Maintenance = apiconv.Maintenance(record.Maintenance)
		out.Failsafe = new(lease.FailsafeStatusOf(c))
	}
	out.PreparedChange = viewDNSPreparation(v, c)
	return out
}

// viewReportedMembers is like viewMembers, and adds the latest report of each member of a lease
// cluster.
func viewReportedMembers(s *witness.State, c *cluster.Cluster) []api.MemberView {
	members := viewMembers(s, c)
	record, isLease := c.KindState.(*lease.State)
	if !isLease {
		return members
	}
	for i := range members {
		m := &members[i]
		report := record.Replica(m.Name).Report
		m.Position = report.MinimalPosition()
		if !lease.IsLagKnown(c, m.Name) {
			m.Lag = nil
		}
		m.Maintenance = report.Maintenance
		m.Warnings = lease.Warnings(c, m.Name)
	}
	return members
}

// viewMembers returns the members of a cluster, sorted by name. It includes both the configured
// members and the members that report to the witnesses.
func viewMembers(s *witness.State, c *cluster.Cluster) []api.MemberView {
	if !c.Traits().SinglePrimary {
		return viewVotingMembers(s, c)
	}
	out := make([]api.MemberView, 0, len(c.Spec.Members))
	for _, spec := range c.Spec.Members {
		if c.MemberNamed(spec.Name) == nil {
			out = append(out, api.MemberView{
				Name:             spec.Name,
				Host:             spec.Host,
				Role:             api.RoleAbsent,
				Fenced:           s.Host(spec.Host).Fenced,
				IneligibleReason: "not reporting to the witnesses",
			})
		}
	}
	for i := range c.Members {
		m := &c.Members[i]
		mv := api.MemberView{
			Name: m.Name, Host: m.Host, Role: api.RoleReplica, State: m.State, Timeline: m.Timeline, Version: m.Version,
			Fenced: m.Host != "" && s.Host(m.Host).Fenced, IneligibleReason: ineligibleReason(s, c, m),
		}
		if m.Name == c.Primary {
			mv.Role = api.RolePrimary
			mv.Promoted = m.ReportsPrimary()
		} else if m.Role == api.RoleCoPrimary {
			mv.Role = api.RoleCoPrimary
		}
		// A position of 0 is unknown, so the lag is shown only if both positions are known.
		if c.Position > 0 && m.Position > 0 {
			lag := c.MinLag(m, s.Now)
			if m.Name == c.Primary {
				lag = 0
			}
			mv.Lag = &lag
		}
		mv.Ready = mv.IneligibleReason == ""
		out = append(out, mv)
	}
	slices.SortFunc(out, func(a, b api.MemberView) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// ineligibleReason returns the text to display if the primary cannot serve, or if a replica cannot
// take over. It returns "" for a member that is ready.
func ineligibleReason(s *witness.State, c *cluster.Cluster, m *cluster.Member) string {
	if m.Name != c.Primary {
		return textutil.ErrorText(s.CheckEligible(c, m))
	}
	if c.PendingFence != nil {
		return "its lease has expired or was revoked"
	}
	switch { // The rules that keep a replica from taking over do not apply to the primary.
	case m.Host == "":
		return "not a configured member"
	case s.Host(m.Host).Fenced:
		return "its host is fenced"
		// If an agent on the host reports for the member, prefer the more specific reason that a
		// replica would get.
	case !m.Healthy() && c.Traits().AgentSessions:
		return cmp.Or(textutil.ErrorText(s.CheckEligible(c, m)), `its state is "`+m.State+`"`)
	case !m.Healthy():
		return `its state is "` + m.State + `"`
	}
	return ""
}

// viewVotingMembers returns the members, sorted by name, of a cluster in which several members are
// active at once, such as a corosync cluster. Each member that is serving is shown as a primary.
func viewVotingMembers(s *witness.State, c *cluster.Cluster) []api.MemberView {
	out := make([]api.MemberView, 0, len(c.Spec.Members))
	for _, spec := range c.Spec.Members {
		link := c.Kind().Connection(c, spec.Name)
		mv := api.MemberView{
			Name:             spec.Name,
			Host:             spec.Host,
			Role:             api.RoleReplica,
			Fenced:           s.Host(spec.Host).Fenced,
			State:            link.State,
			IneligibleReason: link.IneligibleReason,
		}
		if s.IsServing(c, spec.Name) {
			mv.Role = api.RolePrimary
			// Nothing shows that the member's host is on.
		} else if link.SignOfLife == message.None {
			mv.Role = api.RoleAbsent
		}
		if mv.Fenced {
			mv.IneligibleReason = "its host is fenced"
		}
		mv.Ready = mv.IneligibleReason == ""
		out = append(out, mv)
	}
	slices.SortFunc(out, func(a, b api.MemberView) int { return strings.Compare(a.Name, b.Name) })
	return out
}
