package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// View is what executions are composed and driven from. It is no part of the state.
type View struct {
	State *State
	host.Presence
	Wall    time.Time  // for freezes
	Elapsed entry.Time // see entry.Log.Elapsed
	// StandbyLags returns what the database itself says, or nil if that is not known now; it may be nil.
	StandbyLags func(cluster string) []StandbyLag
	// IsReadOnly reports whether a member's PostgreSQL is configured to reject writes. It may be nil.
	IsReadOnly func(cluster, member string) bool
	// HasSecondaries reports whether this witness notifies DNS secondaries.
	HasSecondaries bool
}

// ChecksSecondaries reports whether the outcome of a step comes from queries to the DNS secondaries.
func (v View) ChecksSecondaries(s *Step) bool {
	return v.HasSecondaries && s.is(StepDNS, DNSLowerTTL) && s.Duration > 0
}

func (v View) clusters() cluster.View {
	return cluster.View{State: v.State.clusters, Presence: v.Presence}
}

// holder returns who holds a cluster with a live lease, or "". Where the witnesses have only the vote, it is what the agents said
// in this execution.
func (b *State) holder(e *Execution, c *cluster.Cluster) string {
	if c.Traits().SinglePrimary {
		return textutil.Either(c.LacksLivePrimary(), "", c.Primary)
	}
	for _, s := range slices.Backward(e.Steps) {
		if s.ChangesPrimary() && s.Cluster == c.Name && s.State == Done {
			return s.Target
		}
	}
	return ""
}

// wanted returns the members at one of which a step wants its cluster.
func (b *State) wanted(e *Execution, c *cluster.Cluster, to string) (members []string) {
	aim := cmp.Or(e.Target(c.Name), &ClusterTarget{})
	switch to = cmp.Or(to, aim.Destination); to {
	case ToOrigin:
		return MembersAt(b.config, c.Spec, aim.From)
	case "":
		for _, m := range c.Spec.Members {
			if m.Name != aim.From {
				members = append(members, m.Name)
			}
		}
		return members
	}
	return MembersAt(b.config, c.Spec, to)
}

// StandbyLag returns how far a member is behind: as the database says, or else as the members have last reported.
func (v View) StandbyLag(c *cluster.Cluster, member string) StandbyLag {
	out, m := StandbyLag{Member: member}, c.MemberNamed(member)
	if v.StandbyLags != nil {
		for _, s := range v.StandbyLags(c.Name) {
			if s.Member == member {
				out = s
			}
		}
	}
	switch spec := c.Spec.Member(member); {
	case spec == nil || v.State.clusters.Host(spec.Host).Fenced:
		out.IneligibleReason = "its host is powered off"
	case !c.Traits().SinglePrimary:
		out.IneligibleReason = c.Kind().Connection(c, member).IneligibleReason
	case m == nil:
		out.IneligibleReason = "it is not reporting its status"
	default:
		out.IneligibleReason = cmp.Or(out.IneligibleReason, v.State.clusters.IneligibleReason(c, m))
		if !out.Measured {
			out.LagBytes = uint64(c.Lag(m))
		}
	}
	return out
}

// target returns the member that a step leads to: the holder if the cluster is there, or else the one that would lose least.
func (v View) target(e *Execution, c *cluster.Cluster, to string) string {
	members, holder := v.State.wanted(e, c, to), v.State.holder(e, c)
	if len(members) == 0 || slices.Contains(members, holder) {
		return textutil.Either(len(members) == 0, "", holder)
	}
	if c.Traits().SinglePrimary && cmp.Or(to, e.Target(c.Name).Destination) == "" { // the cluster's own preferences, such as Patroni's failover_priority
		if p := v.preview(e, c, "").Decision; p != nil && len(p.Actions) > 0 && v.StandbyLag(c, p.Actions[0].To).IneligibleReason == "" {
			return p.Actions[0].To
		}
	}
	rank := func(s StandbyLag) int {
		return textutil.Either(s.IneligibleReason != "", 2, textutil.Either(s.Sync, 0, 1))
	}
	return slices.MinFunc(members, func(a, b string) int {
		x, y := v.StandbyLag(c, a), v.StandbyLag(c, b)
		return cmp.Or(rank(x)-rank(y), cmp.Compare(x.LagBytes, y.LagBytes))
	})
}

// order returns the order that an execution gives, but for its kind and what it is about.
func (e *Execution) order() cluster.Request {
	r := cluster.Request{
		By: textutil.TruncateName(e.Who.String()), Reason: e.Who.Reason, OnBehalfOf: e.OnBehalfOf, Execution: max(e.ID, 1),
		Principal: e.Who.Principal, Credential: e.Credential, Accounts: e.Who.Accounts,
	}
	if op := e.RollbackBy; op != nil {
		r.Principal, r.Credential = op.Principal, op.Credential
	}
	return r
}

// overrides returns those of some rules that the execution overrides.
func (e *Execution) overrides(rules ...string) []string {
	return slices.DeleteFunc(slices.Clone(e.Override), func(rule string) bool { return !slices.Contains(rules, rule) })
}

func (e *Execution) switchover(c *cluster.Cluster, to string) cluster.Request {
	r := e.order()
	r.Kind, r.Cluster, r.To = cluster.RequestSwitchover, c.Name, to
	if e.State != Undoing && c.CanAcceptLoss() { // The loss was not accepted for a rollback.
		r.Override = e.overrides(cluster.RuleBehind)
	}
	return r
}

// fence returns the order of a fence step, or that of a failover, whose very purpose is to give a holder up.
func (e *Execution) fence(s *StepSpec, host string) cluster.Request {
	r := e.order()
	r.Kind, r.Host = textutil.Either(s.Action == FenceOn, cluster.RequestFenceOn, cluster.RequestFenceOff), host
	if s.Action != FenceOn {
		r.Override = e.overrides(cluster.OverridableRules...)
	}
	// A drill must power its host on again even if its author has lost the permission since.
	if e.Drill != "" && s.Action == FenceOn && e.State == Undoing {
		r.Principal, r.Credential = "", entry.Credential{}
	}
	r.SpareOnly = e.Drill != "" && s.is(StepFence, FenceOff)
	if s.Kind == StepFailover && !r.Overrides("fence.primary") {
		r.Override = append(r.Override, "fence.primary")
	}
	return r
}

func (v View) preview(e *Execution, c *cluster.Cluster, to string) cluster.Verdict {
	verdict, _ := v.clusters().PreviewRequest(e.switchover(c, to))
	return verdict
}

// refusal returns why an order would be refused now.
func (v View) refusal(r cluster.Request) []health.Finding {
	verdict, err := v.clusters().PreviewRequest(r)
	switch p := verdict.Decision; {
	case err != nil:
		return []health.Finding{no("plan.order", "%s", err.Msg)}
	case p != nil && p.Refuse:
		return []health.Finding{no(p.Rule, "%s", p.Reason)}
	}
	return nil
}

// victim returns the host that a failover powers off: "" if the holder is lost already, or where it is wanted.
func (v View) victim(e *Execution, c *cluster.Cluster, s *StepSpec, target string) (host string, single bool) {
	if holder := v.State.holder(e, c); c.Traits().SinglePrimary || holder != "" {
		return textutil.Either(holder == target, "", v.State.LocateMember(c.Spec, holder).Host), true
	}
	stay, hosts := v.State.wanted(e, c, s.To), []string{}
	for _, m := range c.Spec.Members {
		if !slices.Contains(stay, m.Name) && !v.State.clusters.Host(m.Host).Fenced {
			hosts, host = append(hosts, m.Host), m.Host
		}
	}
	return host, len(hosts) <= 1
}

// possible judges whether a step that moves a cluster could be done now.
func (v View) possible(e *Execution, c *cluster.Cluster, s *StepSpec, target string) []health.Finding {
	switch {
	case target == "":
		return []health.Finding{no("plan.target", "%s has no member that matches the target %q", c.Name, cmp.Or(s.To, e.Target(c.Name).Destination))}
	case target == v.State.holder(e, c):
		return nil
	case !c.Traits().SinglePrimary && cmp.Or(s.To, e.Target(c.Name).Destination) == "":
		return []health.Finding{no("plan.target", "a target is required for %s, because only Pacemaker knows where its resources run. "+
			"Name the target node or site with `--to`", c.Name)}
	}
	if host := v.State.LocateMember(c.Spec, target).Host; v.State.clusters.Host(host).Fenced {
		return []health.Finding{no("switchover.target", "cannot promote %s, because its host %s is powered off. "+
			"Save any data that exists only on that host, then run `witnessctl fence on %[2]s --reason TEXT`", target, host)}
	}
	var out []health.Finding
	if s.Kind == StepSwitchover && c.Traits().SinglePrimary {
		if out = v.refusal(e.switchover(c, target)); len(out) > 0 || c.CanAcceptLoss() && slices.Contains(e.Override, cluster.RuleBehind) {
			return out
		}
	}
	out = append(out, v.unfitTarget(e, c, target)...)
	if host, single := v.victim(e, c, s, target); s.Kind == StepFailover && !single {
		out = append(out, no("plan.failover", "cannot fail over %s in one step, because several nodes would have to be powered off. "+
			"Write a plan with a fence step for each node", c.Name))
	} else if s.Kind == StepFailover && host != "" {
		out = append(out, v.refusal(e.fence(s, host))...)
	}
	return out
}

// unfitTarget refuses a move to a member that cannot take over.
func (v View) unfitTarget(e *Execution, c *cluster.Cluster, target string) []health.Finding {
	why := v.StandbyLag(c, target).IneligibleReason
	if why == "" {
		return nil
	}
	return []health.Finding{e.judged(no("plan.standby", "%s cannot become the primary of %s: %s", target, c.Name, why))}
}

func no(rule, format string, args ...any) health.Finding {
	return health.Finding{Rule: rule, Verdict: health.No, Text: fmt.Sprintf(format, args...)}
}
