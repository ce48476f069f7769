package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// View combines the replicated state with the local observations of one witness. Executions are
// built and driven from a View. The View itself is not replicated.
type View struct {
	State *State
	host.Presence
	Wall    time.Time  // Wall is the wall-clock time, which is used for freezes.
	Elapsed entry.Time // Elapsed is the current time on the clock of [entry.Log.Elapsed].
	// StandbyLags returns the lags that were measured in the database, or nil if they are currently
	// unknown. The function itself may be nil.
	StandbyLags func(cluster string) []StandbyLag
	// IsReadOnly reports whether a member's PostgreSQL is configured to reject writes. It may be
	// nil.
	IsReadOnly func(cluster, member string) bool
	// HasSecondaries reports whether this witness notifies DNS secondaries.
	HasSecondaries bool
	// StorageStatus returns the state of a GlusterFS or Ceph check. If it is nil, that is unknown.
	StorageStatus func(check string) api.StorageStatus
}

// ChecksSecondaries reports whether the outcome of a step comes from queries to the DNS
// secondaries.
func (v View) ChecksSecondaries(s *Step) bool {
	return v.HasSecondaries && s.hasAction(StepDNS, DNSLowerTTL) && s.Duration > 0
}

// clusterView returns the same view for package cluster.
func (v View) clusterView() cluster.View {
	return cluster.View{State: v.State.clusters, Presence: v.Presence}
}

// knownPrimary returns the primary of a cluster if its lease is live, or "". In a corosync cluster,
// the witnesses only provide the quorum vote and do not know the primary. The result is then the
// target of the execution's last successful change of primary, as confirmed by an agent.
func (b *State) knownPrimary(e *Execution, c *cluster.Cluster) string {
	if c.Traits().SinglePrimary {
		if c.LacksLivePrimary() {
			return ""
		}
		return c.Primary
	}
	for _, s := range slices.Backward(e.Steps) {
		if s.ChangesPrimary() && s.Cluster == c.Name && s.State == Done {
			return s.Target
		}
	}
	return ""
}

// destinationOf returns to, which is a step's own target, or else the execution's destination for a
// cluster. The result is "" if neither is set. The execution must cover the cluster.
func (e *Execution) destinationOf(name, to string) string {
	return cmp.Or(to, e.Target(name).Destination)
}

// acceptableMembers returns the members that satisfy a step whose target is to, which is a site, a
// member, ToOrigin or "". Without a target in the step or in the execution, these are all members
// except the original primary.
func (b *State) acceptableMembers(e *Execution, c *cluster.Cluster, to string) (members []string) {
	target := cmp.Or(e.Target(c.Name), &ClusterTarget{})
	switch to = cmp.Or(to, target.Destination); to {
	case ToOrigin:
		return MembersAt(b.config, c.Spec, target.From)
	case "":
		for _, m := range c.Spec.Members {
			if m.Name != target.From {
				members = append(members, m.Name)
			}
		}
		return members
	}
	return MembersAt(b.config, c.Spec, to)
}

// StandbyLag returns how far a member is behind the primary, and whether it can be promoted. The
// lag is the one measured in the database if available, and otherwise comes from the members' last
// reports.
func (v View) StandbyLag(c *cluster.Cluster, member string) StandbyLag {
	return v.assessStandby(c, member, v.State.clusters.CheckEligible)
}

// CheckRejoined returns an error unless a member is a working replica that has caught up. The
// member does not have to be eligible for a promotion, which some replicas never are.
func (v View) CheckRejoined(c *cluster.Cluster, member string) error {
	if reason := v.assessStandby(c, member, v.State.clusters.CheckRejoined).IneligibleReason; reason != "" {
		return errors.New(reason)
	}
	return nil
}

// assessStandby returns the lag of a member. IneligibleReason is set if the member does not work as
// a replica, or if checkReport rejects the member's last report.
func (v View) assessStandby(
	c *cluster.Cluster, member string, checkReport func(*cluster.Cluster, *cluster.Member) error,
) StandbyLag {
	out, reported := StandbyLag{Member: member}, c.MemberNamed(member)
	if v.StandbyLags != nil {
		for _, measured := range v.StandbyLags(c.Name) {
			if measured.Member == member {
				out = measured
			}
		}
	}
	switch spec := c.Spec.Member(member); {
	case spec == nil || v.State.clusters.Host(spec.Host).Fenced:
		out.IneligibleReason = "its host is powered off"
	case !c.Traits().SinglePrimary:
		out.IneligibleReason = c.Kind().Connection(c, member).IneligibleReason
	case reported == nil:
		out.IneligibleReason = "it is not reporting its status"
	default:
		if out.IneligibleReason == "" {
			out.IneligibleReason = textutil.ErrorText(checkReport(c, reported))
		}
		if !out.Measured {
			out.LagBytes = uint64(c.Lag(reported))
		}
	}
	return out
}

// chooseTarget returns the member that a step with the target to should promote, or "" if no member
// matches. It returns the current primary if that already satisfies the step, and otherwise the
// acceptable member that would lose the least data.
func (v View) chooseTarget(execution *Execution, c *cluster.Cluster, to string) string {
	members := v.State.acceptableMembers(execution, c, to)
	if len(members) == 0 {
		return ""
	}
	if primary := v.State.knownPrimary(execution, c); slices.Contains(members, primary) {
		return primary
	}
	// Without a destination, the cluster's own preferences apply, such as Patroni's
	// failover_priority.
	if c.Traits().SinglePrimary && execution.destinationOf(c.Name, to) == "" {
		if decision := v.previewSwitchover(execution, c, "").Decision; decision != nil && len(decision.Actions) > 0 {
			preferred := decision.Actions[0].To
			if v.StandbyLag(c, preferred).IneligibleReason == "" {
				return preferred
			}
		}
	}
	return slices.MinFunc(members, func(a, b string) int {
		lagA, lagB := v.StandbyLag(c, a), v.StandbyLag(c, b)
		if difference := lagA.promotionRank() - lagB.promotionRank(); difference != 0 {
			return difference
		}
		return cmp.Compare(lagA.LagBytes, lagB.LagBytes)
	})
}

// promotionRank orders candidates for promotion, lowest first: synchronous standbys, asynchronous
// standbys, and ineligible members.
func (s StandbyLag) promotionRank() int {
	switch {
	case s.IneligibleReason != "":
		return 2
	case s.Sync:
		return 0
	}
	return 1
}

// baseRequest returns the fields that all switchover and fence requests of an execution share. The
// request uses the permissions of the author, or of the operator who asked for a rollback. Its
// Execution is never 0, so that the request is recognized as part of a plan even in a dry run.
func (e *Execution) baseRequest() cluster.Request {
	r := cluster.Request{
		By:         textutil.TruncateName(e.Who.String()),
		Reason:     e.Who.Reason,
		OnBehalfOf: e.OnBehalfOf,
		Execution:  max(e.ID, 1),
		Principal:  e.Who.Principal,
		Credential: e.Credential,
		Accounts:   e.Who.Accounts,
	}
	if op := e.RollbackBy; op != nil {
		r.Principal = op.Principal
		r.Credential = op.Credential
	}
	return r
}

// filterOverrides returns those of the given rules that the execution overrides.
func (e *Execution) filterOverrides(rules ...string) []string {
	return slices.DeleteFunc(slices.Clone(e.Override), func(rule string) bool { return !slices.Contains(rules, rule) })
}

// switchoverRequest returns the request for a switchover of a cluster to the member named to. If
// the execution overrides cluster.RuleBehind, the request does too, which allows the promotion of a
// replica that lacks data.
func (e *Execution) switchoverRequest(c *cluster.Cluster, to string) cluster.Request {
	r := e.baseRequest()
	r.Kind = cluster.RequestSwitchover
	r.Cluster = c.Name
	r.To = to
	if e.State != Undoing && c.CanAcceptLoss() { // The loss was not accepted for a rollback.
		r.Override = e.filterOverrides(cluster.RuleBehind)
	}
	return r
}

// fenceRequest returns the power request of a fence step or a failover step. A failover always
// overrides the rule against fencing a primary, because that is its purpose. A fence step of a
// drill may power off only a host that runs no primary.
func (e *Execution) fenceRequest(step *StepSpec, host string) cluster.Request {
	request := e.baseRequest()
	request.Host = host
	if step.Action == FenceOn {
		request.Kind = cluster.RequestFenceOn
	} else {
		request.Kind = cluster.RequestFenceOff
		request.Override = e.filterOverrides(cluster.OverridableRules...)
	}
	// A drill must power its host on again even if its author has lost the permission since.
	if e.Drill != "" && step.Action == FenceOn && e.State == Undoing {
		request.Principal = ""
		request.Credential = entry.Credential{}
	}
	request.SpareOnly = e.Drill != "" && step.hasAction(StepFence, FenceOff)
	if step.Kind == StepFailover && !request.Overrides("fence.primary") {
		request.Override = append(request.Override, "fence.primary")
	}
	return request
}

// previewSwitchover returns what the Raft leader would decide if the execution requested a
// switchover now. If to is "", the decision shows which member the cluster would choose.
func (v View) previewSwitchover(e *Execution, c *cluster.Cluster, to string) cluster.Verdict {
	verdict, _ := v.clusterView().PreviewRequest(e.switchoverRequest(c, to))
	return verdict
}

// previewRefusals returns the reason why a request would be refused now, or nil.
func (v View) previewRefusals(r cluster.Request) []health.Finding {
	verdict, err := v.clusterView().PreviewRequest(r)
	switch p := verdict.Decision; {
	case err != nil:
		return []health.Finding{newRefusal("plan.order", "%s", err.Msg)}
	case p != nil && p.Refuse:
		return []health.Finding{newRefusal(p.Rule, "%s", p.Reason)}
	}
	return nil
}

// hostToFence returns the host that a failover step powers off. That is the primary's host, or ""
// if the primary is already down or is the target.
//
// If the primary of a corosync cluster is unknown, it could run on any host that is not a target
// of the step. isUnambiguous is false if more than one of those hosts is on.
func (v View) hostToFence(
	e *Execution, c *cluster.Cluster, s *StepSpec, target string,
) (host string, isUnambiguous bool) {
	if primary := v.State.knownPrimary(e, c); c.Traits().SinglePrimary || primary != "" {
		if primary == target {
			return "", true
		}
		return v.State.LocateMember(c.Spec, primary).Host, true
	}
	targets := v.State.acceptableMembers(e, c, s.To)
	candidates := 0
	for _, m := range c.Spec.Members {
		if !slices.Contains(targets, m.Name) && !v.State.clusters.Host(m.Host).Fenced {
			host = m.Host
			candidates++
		}
	}
	return host, candidates <= 1
}

// checkPrimaryChange returns the reasons why a switchover or failover step could not promote target
// now. It returns nil if target is already the primary. Freezes and configured rules are checked
// separately.
func (v View) checkPrimaryChange(
	execution *Execution, c *cluster.Cluster, step *StepSpec, target string,
) []health.Finding {
	switch {
	case target == "":
		return []health.Finding{
			newRefusal("plan.target", "cluster %s has no member that matches the target %q",
				c.Name, execution.destinationOf(c.Name, step.To)),
		}
	case target == v.State.knownPrimary(execution, c):
		return nil
	case !c.Traits().SinglePrimary && execution.destinationOf(c.Name, step.To) == "":
		return []health.Finding{
			newRefusal("plan.target",
				"a target is required for cluster %s, because Quorate cannot choose one for a Pacemaker cluster. "+
					"Name the target node or site with `--to`", c.Name),
		}
	}
	host := v.State.LocateMember(c.Spec, target).Host
	if v.State.clusters.Host(host).IsBlocklisted() {
		return []health.Finding{
			newRefusal("switchover.target", "cannot promote member %s, because its host may be on the Ceph "+
				"blocklist. Reboot host %s to close its old Ceph connections, then run `witnessctl fence unblock "+
				"%[2]s --reason TEXT`", target, host),
		}
	}
	if v.State.clusters.Host(host).Fenced {
		return []health.Finding{
			newRefusal("switchover.target", "cannot promote member %s, because its host is powered off. The host may "+
				"have writes that the current primary lacks. They can be lost when it rejoins. If you need them, "+
				"copy the host's disk first. Then power the host on with `witnessctl fence on %s --reason TEXT`",
				target, host),
		}
	}
	var out []health.Finding
	if step.Kind == StepSwitchover && c.Traits().SinglePrimary {
		out = v.previewRefusals(execution.switchoverRequest(c, target))
		// If the author accepts data loss, the target does not have to pass the check below.
		acceptsLoss := c.CanAcceptLoss() && slices.Contains(execution.Override, cluster.RuleBehind)
		if len(out) > 0 || acceptsLoss {
			return out
		}
	}
	out = append(out, v.checkTargetEligible(execution, c, target)...)
	if host, isUnambiguous := v.hostToFence(execution, c, step, target); step.Kind == StepFailover && !isUnambiguous {
		out = append(out, newRefusal("plan.failover",
			"cannot fail over cluster %s in one step, because Quorate does not know which node is active. All nodes "+
				"except the target must therefore be powered off. Write a plan with a fence step for each of those "+
				"nodes", c.Name))
	} else if step.Kind == StepFailover && host != "" {
		out = append(out, v.previewRefusals(execution.fenceRequest(step, host))...)
	}
	return out
}

// checkTargetEligible returns a refusal if a member cannot be promoted. The execution may override
// it, unless data residency excludes the member. The witnesses would refuse that promotion anyway,
// after the plan has already stopped the primary.
func (v View) checkTargetEligible(e *Execution, c *cluster.Cluster, target string) []health.Finding {
	if err := v.State.clusters.CheckGroupResidency(c, target); err != nil {
		return []health.Finding{
			newRefusal(cluster.RuleResidency, "%s cannot become the primary of %s. Reason: %s", target, c.Name, err),
		}
	}
	reason := v.StandbyLag(c, target).IneligibleReason
	if reason == "" {
		return nil
	}
	return []health.Finding{
		e.ApplyOverride(newRefusal("plan.standby", "%s cannot become the primary of %s. Reason: %s", target,
			c.Name, reason)),
	}
}

// newRefusal returns a finding by which a rule forbids an action.
func newRefusal(rule, format string, args ...any) health.Finding {
	return health.Finding{Rule: rule, Verdict: health.No, Text: fmt.Sprintf(format, args...)}
}
