package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// checkRules lists the IDs of the built-in rules of steps and endpoint checks that an execution may
// override.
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

// RuleClusters returns the clusters of the configured rules that some overrides name. A rule
// protects all of its clusters, so overriding it affects all of them. It implements
// [cluster.Policy].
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

// overrideErrors returns a validation error for each override that names no rule which applies to
// the execution. Such an execution is rejected, so that a misspelled override is not silently
// ignored.
func (b *State) overrideErrors(e *Execution) []string {
	known := slices.Concat(b.RuleIDs(), cluster.OverridableRules, checkRules)
	if slices.ContainsFunc(e.Targets, func(a ClusterTarget) bool { return b.canAcceptLoss(a.Cluster) }) {
		known = append(known, cluster.RuleBehind)
	}
	return cluster.UnknownOverrides(e.Override, known, "this plan")
}

// canAcceptLoss reports whether a cluster exists and allows a switchover to a replica that lacks
// data.
func (b *State) canAcceptLoss(name string) bool {
	c := b.clusters.Cluster(name)
	return c != nil && c.CanAcceptLoss()
}

// Refusals returns the freezes and rules that forbid a switchover or a power-off now. It implements
// [cluster.Policy]. For a request that the Raft leader has already decided, and whose status is
// therefore no longer pending, only freezes are checked: the rules would count the request's own
// effect against it.
func (b *State) Refusals(p host.Presence, r *cluster.Request) []health.Finding {
	// Estimate the current wall time from that of the last log entry and the cluster time since
	// then.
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

// stepRefusals checks the freezes and rules again for the step that submitted a request. The
// request may have waited for an approval since the step started.
func (v View) stepRefusals(request *cluster.Request) []health.Finding {
	execution := v.State.Execution(request.Execution)
	if execution == nil || request.ID == 0 { // This is a dry run, whose caller checks freezes and rules itself.
		return nil
	}
	i := slices.IndexFunc(execution.Steps, func(step *Step) bool { return step.Request == request.ID })
	if i < 0 || execution.Steps[i].Undoes != "" || !execution.Steps[i].IsDisruptive() {
		return nil
	}
	step := execution.Steps[i]
	// Check against the state after all work in progress, except for this step itself.
	projected := v.projectStateWithout(execution, step)
	affected := projected.affectedClusters(&step.StepSpec, step.Target)
	out := projected.checkFreezes(affected)
	// Once the request has been decided, the rules would count its own effect against it.
	if request.Status != cluster.StatusPending {
		return filterRefusals(out)
	}
	if c := v.State.clusters.Cluster(step.Cluster); step.Kind == StepFailover && c != nil {
		out = append(out, v.checkTargetEligible(execution, c, step.Target)...)
	}
	// Measurements of replication lag are not part of the state. They were checked at the start.
	unmeasured := slices.DeleteFunc(slices.Clone(v.State.config.RecoveryConfig().Rules), RuleSpec.needsMeasurement)
	return filterRefusals(append(out,
		projected.checkRulesAndRecordStep(unmeasured, affected, &step.StepSpec, step.Target)...))
}

// needsMeasurement reports whether the rule can be met only by a measurement outside the state.
func (r RuleSpec) needsMeasurement() bool {
	return r.MaxLagTime > 0 || r.condition() == ConditionSynchronous || r.isAboutStorage()
}

// directSwitchoverRefusals returns the refusals for a switchover that is not part of a plan, so
// that it cannot bypass freezes and rules. Clusters without a live primary are exempt.
func (v View) directSwitchoverRefusals(name string) (out []health.Finding) {
	config := v.State.config.RecoveryConfig()
	for c := range v.State.clusters.AffectedClusters(name, "") {
		if c.LacksLivePrimary() {
			continue
		}
		for _, finding := range config.FreezeFindings(c.Name, v.Wall) {
			finding.Text += fmt.Sprintf(". To override the freeze, "+
				"run `witnessctl switchover %s --override %s`", name, finding.Rule)
			out = append(out, finding)
		}
		for _, rule := range config.Rules {
			if slices.Contains(rule.Clusters, c.Name) {
				out = append(out, newRefusal("rule."+rule.Name,
					"cluster %s has the rule %q, which a direct switchover request cannot check. Run `witnessctl "+
						"switchover %s` instead, which checks the rule first",
					c.Name, rule.Name, name))
			}
		}
	}
	return out
}

// directPowerOffRefusals treats a power-off outside of a plan like a fence step. Clusters whose
// member on the host is already down are skipped, so that an operator can always repair an outage.
func (v View) directPowerOffRefusals(request *cluster.Request) []health.Finding {
	var affected []string
	for c, member := range v.State.clusters.MembersOnHost(request.Host) {
		status := c.Kind().MemberStatus(v.State.clusters, c, member)
		inService := status.Connected || status.IsPrimary && c.Traits().SinglePrimary
		if inService && !c.IsPrimaryDown() {
			affected = append(affected, c.Name)
		}
	}
	// Check against the state after all work in progress. The request belongs to no execution.
	projected := v.projectState(&Execution{})
	out := projected.checkFreezes(affected)
	if request.Status == cluster.StatusPending {
		step := &StepSpec{ID: "power-off", Kind: StepFence, Host: request.Host, Action: FenceOff}
		// The state does not show the health of storage, so a storage rule would refuse all fencing.
		rules := slices.DeleteFunc(slices.Clone(v.State.config.RecoveryConfig().Rules), RuleSpec.isAboutStorage)
		out = append(out, projected.checkRulesAndRecordStep(rules, affected, step, "")...)
	}
	out = filterRefusals(out)
	for i, finding := range out {
		if !request.Overrides(finding.Rule) {
			out[i].Text += fmt.Sprintf(". To power off %s anyway, add `--override %s`", request.Host, finding.Rule)
		}
	}
	return out
}
