package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// checkRules lists the rules of steps and endpoint checks that an execution may override.
var checkRules = []string{
	"client.writes", "approval.no-approver", "loss.expected", "loss.planned", "loss.synchronous", "plan.standby",
	"primary.answers", "rejoin.verified", "standby.archive", "standby.delayed", "standby.eligible", "standby.receiving",
	"standby.slots", "tables.same", "timeline.continues",
}

// RuleIDs returns the IDs of the configured freezes and rules, as an override names them.
func (b *State) RuleIDs() (ids []string) {
	for _, f := range b.config.RecoveryConfig().Freezes {
		ids = append(ids, "freeze."+f.Name)
	}
	for _, r := range b.config.RecoveryConfig().Rules {
		ids = append(ids, "rule."+r.Name)
	}
	return ids
}

// RuleClusters returns the clusters of the configured rules that some overrides name. A rule protects
// all of its clusters, so overriding it affects all of them. It implements [cluster.Policy].
func (b *State) RuleClusters(overrides []string) (names []string) {
	if len(overrides) == 0 {
		return nil
	}
	for _, r := range b.config.RecoveryConfig().Rules {
		if slices.Contains(overrides, "rule."+r.Name) {
			names = append(names, r.Clusters...)
		}
	}
	return names
}

// overrideErrors returns a validation error for each override that means nothing to an execution.
func (b *State) overrideErrors(e *Execution) []string {
	known := slices.Concat(b.RuleIDs(), cluster.OverridableRules, checkRules)
	if slices.ContainsFunc(e.Targets, func(a ClusterTarget) bool { return b.canAcceptLoss(a.Cluster) }) {
		known = append(known, cluster.RuleBehind)
	}
	return cluster.UnknownOverrides(e.Override, known, "this plan")
}

func (b *State) canAcceptLoss(name string) bool {
	c := b.clusters.Cluster(name)
	return c != nil && c.CanAcceptLoss()
}

// Refusals returns the freezes and rules that forbid a switchover or a power-off now. It implements
// [cluster.Policy]. For a request that is already planned, only freezes are checked: the rules would
// count the request's own effect against it.
func (b *State) Refusals(p host.Presence, r *cluster.Request) []health.Finding {
	wall := time.UnixMilli(b.clusters.Wall).Add(max(p.Now.Sub(b.clusters.Now), 0))
	v := View{State: b, Presence: p, Wall: wall}
	switch {
	case r.Execution != 0:
		return v.stepRefusals(r)
	case r.Kind == cluster.RequestSwitchover:
		return v.directSwitchoverRefusals(r.Cluster)
	case r.Kind == cluster.RequestFenceOff, r.Kind == cluster.RequestReboot:
		return v.directPowerOffRefusals(r)
	}
	return nil
}

// stepRefusals checks the step that made a request again. The request may have waited for an
// approval since the step began.
func (v View) stepRefusals(r *cluster.Request) []health.Finding {
	e := v.State.Execution(r.Execution)
	if e == nil || r.ID == 0 { // A dry run: the caller checks freezes and rules itself.
		return nil
	}
	i := slices.IndexFunc(e.Steps, func(s *Step) bool { return s.Request == r.ID })
	if i < 0 || e.Steps[i].Undoes != "" || !e.Steps[i].IsDisruptive() {
		return nil
	}
	s := e.Steps[i]
	w := v.worldWithout(e, s)
	about := w.affected(&s.StepSpec, s.Target)
	out := w.freezes(about)
	if r.Status != cluster.StatusPending {
		return refusals(out)
	}
	if c := v.State.clusters.Cluster(s.Cluster); s.Kind == StepFailover && c != nil {
		out = append(out, v.unfitTarget(e, c, s.Target)...)
	}
	// Measurements of replication lag are not part of the state. They were checked at the start.
	unmeasured := slices.DeleteFunc(slices.Clone(v.State.config.RecoveryConfig().Rules), RuleSpec.needsMeasurement)
	return refusals(append(out, w.rules(unmeasured, about, &s.StepSpec, s.Target)...))
}

// needsMeasurement reports whether the rule can be met only by a measurement in the database.
func (r RuleSpec) needsMeasurement() bool {
	return r.MaxLagTime > 0 || r.Invariant == ConditionSynchronous || r.Precondition == ConditionSynchronous
}

// directSwitchoverRefusals keeps a switchover outside of a plan from bypassing freezes and rules.
func (v View) directSwitchoverRefusals(name string) (out []health.Finding) {
	config := v.State.config.RecoveryConfig()
	for c := range v.State.clusters.AffectedClusters(name, "") {
		if c.LacksLivePrimary() {
			continue
		}
		for _, f := range config.FreezeFindings(c.Name, v.Wall) {
			f.Text += fmt.Sprintf(". To override the freeze, run the switchover as a plan with `witnessctl switchover %s --override %s`", name, f.Rule)
			out = append(out, f)
		}
		for _, r := range config.Rules {
			if slices.Contains(r.Clusters, c.Name) {
				out = append(out, no("rule."+r.Name,
					"%s is subject to rule %s, which is checked only when a plan runs. "+
						"Run the switchover as a plan with `witnessctl switchover %s`", c.Name, r.Name, name))
			}
		}
	}
	return out
}

// directPowerOffRefusals treats a power-off outside of a plan like a fence step. Clusters whose
// member on the host is already down are skipped, so that an operator can always repair an outage.
func (v View) directPowerOffRefusals(r *cluster.Request) []health.Finding {
	var about []string
	for c, member := range v.State.clusters.MembersOnHost(r.Host) {
		status := c.Kind().MemberStatus(v.State.clusters, c, member)
		inService := status.Connected || status.IsPrimary && c.Traits().SinglePrimary
		if inService && !c.IsPrimaryDown() {
			about = append(about, c.Name)
		}
	}
	w := v.world(&Execution{})
	out := w.freezes(about)
	if r.Status == cluster.StatusPending {
		step := &StepSpec{ID: "power-off", Kind: StepFence, Host: r.Host, Action: FenceOff}
		out = append(out, w.rules(v.State.config.RecoveryConfig().Rules, about, step, "")...)
	}
	out = refusals(out)
	for i, f := range out {
		if !r.Overrides(f.Rule) {
			out[i].Text += fmt.Sprintf(". To power off %s anyway, add `--override %s`", r.Host, f.Rule)
		}
	}
	return out
}
