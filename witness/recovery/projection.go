package recovery

import (
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
)

// projection is the state of the clusters as it will be when the work in progress has finished,
// seen from one execution. Freezes and rules are checked against it, so that two steps that each
// satisfy a rule cannot break it together, whether they belong to one execution or to two.
type projection struct {
	View
	execution *Execution
	// primary maps a cluster to the member that a step of this execution promotes.
	primary map[string]string
	// moving maps a cluster to the member that another execution promotes. That change may still
	// fail, so the cluster counts as being at a site only if it is there before and after.
	moving map[string]string
	// poweredOff holds the hosts that are being powered off.
	poweredOff map[string]bool
}

// projectState returns the projection for an execution, with all work in progress.
func (v View) projectState(e *Execution) *projection { return v.projectStateWithout(e, nil) }

// projectStateWithout returns the projection for an execution, with all work in progress except one
// of its steps. That step can then be checked again without counting its own effect against it.
// except may be nil.
func (v View) projectStateWithout(execution *Execution, except *Step) *projection {
	projected := &projection{
		View:       v,
		execution:  execution,
		primary:    map[string]string{},
		moving:     map[string]string{},
		poweredOff: map[string]bool{},
	}
	for _, other := range v.State.OpenExecutions() {
		if other.ID == execution.ID {
			continue
		}
		for _, step := range other.Steps {
			if step.State == Running {
				projected.addOtherStep(step, step.Target)
			}
		}
	}
	for _, action := range v.State.clusters.PendingActions() {
		isOwn := except != nil && action.Request == except.Request
		if action.Kind == cluster.ActionFenceOff && !isOwn {
			projected.poweredOff[action.Host] = true
		}
	}
	for _, step := range execution.Steps {
		if step.State == Running && step != except {
			projected.addOwnStep(&step.StepSpec, step.Target)
		}
	}
	return projected
}

// addOtherStep records a step of another execution. That step may still fail, so only its harmful
// effects are certain to count: a power-on is ignored, and a new primary is recorded as uncertain.
func (w *projection) addOtherStep(s *Step, target string) {
	if host := w.poweredOffBy(&s.StepSpec, target); host != "" {
		w.poweredOff[host] = true
	}
	if s.ChangesPrimary() {
		w.recordPrimaryChange(w.moving, s.Cluster, target)
	}
}

// addOwnStep records the effect of a step of this execution, as if the step had succeeded.
func (w *projection) addOwnStep(s *StepSpec, target string) {
	if host := w.poweredOffBy(s, target); host != "" {
		w.poweredOff[host] = true
	}
	if s.hasAction(StepFence, FenceOn) {
		delete(w.poweredOff, s.Host)
	}
	if s.ChangesPrimary() {
		w.recordPrimaryChange(w.primary, s.Cluster, target)
	}
}

// recordPrimaryChange enters the new primary of a cluster into primaries. It does the same for the
// colocated clusters, whose primaries move to the same host.
func (w *projection) recordPrimaryChange(primaries map[string]string, name, target string) {
	c := w.State.clusters.Cluster(name)
	if c == nil {
		return
	}
	primaries[name] = target
	host := w.State.LocateMember(c.Spec, target).Host
	for other := range w.State.clusters.AffectedClusters(name, "") {
		if m := other.Spec.MemberOn(host); m != nil {
			primaries[other.Name] = m.Name
		}
	}
}

// projectedPrimary returns the primary that a cluster will have after the recorded steps of this
// execution, or "" if it is unknown.
func (w *projection) projectedPrimary(c *cluster.Cluster) string {
	if primary := w.primary[c.Name]; primary != "" {
		return primary
	}
	return w.State.knownPrimary(w.execution, c)
}

// poweredOffBy returns the host that a step powers off, or "".
func (w *projection) poweredOffBy(s *StepSpec, target string) string {
	if s.hasAction(StepFence, FenceOff) {
		return s.Host
	}
	c := w.State.clusters.Cluster(s.Cluster)
	if s.Kind != StepFailover || c == nil || w.projectedPrimary(c) == target {
		return ""
	}
	return w.State.LocateMember(c.Spec, w.projectedPrimary(c)).Host
}

// affectedClusters returns the names of the clusters that a step disrupts, including those outside
// the plan.
func (w *projection) affectedClusters(s *StepSpec, target string) []string {
	return slices.Collect(w.State.clusters.AffectedClusterNames(s.Cluster, w.poweredOffBy(s, target)))
}

// checkAndRecordStep checks the freezes and rules for a disruptive step, and records the step as
// done. target is the member that the step promotes, or "".
func (w *projection) checkAndRecordStep(s *StepSpec, target string) []health.Finding {
	if s.ChangesPrimary() && target == w.projectedPrimary(w.State.clusters.Cluster(s.Cluster)) { // Nothing will happen.
		return nil
	}
	affected := w.affectedClusters(s, target)
	findings := w.checkFreezes(affected)
	rules := w.State.config.RecoveryConfig().Rules
	return append(findings, w.checkRulesAndRecordStep(rules, affected, s, target)...)
}

// checkAndRecordRollback checks the switchover of a rollback, and records it as done. Only at-site
// invariants apply. Rules about the order of steps do not, because a rollback reverses that order.
// A freeze stops only a rollback that an operator has asked for: an automatic one is part of the
// change that began before the freeze.
func (w *projection) checkAndRecordRollback(s *StepSpec, target string) (out []health.Finding) {
	if target == w.projectedPrimary(w.State.clusters.Cluster(s.Cluster)) {
		return nil
	}
	affected := w.affectedClusters(s, target)
	if w.execution.RollbackBy != nil {
		out = w.checkFreezes(affected)
	}
	siteInvariants := slices.DeleteFunc(slices.Clone(w.State.config.RecoveryConfig().Rules), func(r RuleSpec) bool {
		return r.Invariant != ConditionAtSite
	})
	return append(out, w.checkRulesAndRecordStep(siteInvariants, affected, s, target)...)
}

// checkFreezes returns a finding for each change freeze that currently applies to the affected
// clusters. A cluster whose primary is down is exempt, so that a freeze never prolongs an outage.
func (w *projection) checkFreezes(affected []string) (out []health.Finding) {
	for _, name := range affected {
		if w.State.clusters.Cluster(name).IsPrimaryDown() {
			continue
		}
		for _, f := range w.State.config.RecoveryConfig().FreezeFindings(name, w.Wall) {
			out = append(out, w.execution.ApplyOverride(f))
		}
	}
	return out
}

// checkRulesAndRecordStep checks those rules that apply to the affected clusters, and records the
// step as done. Preconditions are evaluated before the step's effect, and invariants after it.
func (w *projection) checkRulesAndRecordStep(
	rules []RuleSpec, affected []string, step *StepSpec, target string,
) []health.Finding {
	var preconditions, invariants []RuleSpec
	for _, rule := range rules {
		applies := slices.ContainsFunc(affected, func(name string) bool { return slices.Contains(rule.Clusters, name) })
		switch {
		case applies && rule.Precondition != "":
			preconditions = append(preconditions, rule)
		case applies:
			invariants = append(invariants, rule)
		}
	}
	findings := w.checkSharedHost(step, target)
	for _, rule := range preconditions {
		findings = append(findings, w.execution.ApplyOverride(w.evaluateRule(&rule, step, target)))
	}
	w.addOwnStep(step, target)
	for _, rule := range invariants {
		findings = append(findings, w.execution.ApplyOverride(w.evaluateRule(&rule, step, target)))
	}
	return findings
}

// checkSharedHost prevents a step from taking down another cluster by powering off a shared host.
// It returns a refusal for each other cluster whose healthy primary runs there and has no
// successor.
func (w *projection) checkSharedHost(s *StepSpec, target string) (out []health.Finding) {
	host := w.poweredOffBy(s, target)
	if host == "" {
		return nil
	}
	onHost := slices.Collect(w.State.clusters.AffectedClusters("", host))
	if len(onHost) < 2 {
		return nil
	}
	for _, c := range onHost {
		primaryIsHere := w.State.LocateMember(c.Spec, w.projectedPrimary(c)).Host == host
		if c.Name != s.Cluster && primaryIsHere && !w.hasSuccessor(c, host) {
			out = append(out, w.execution.ApplyOverride(newRefusal(cluster.RuleSharedHost,
				"powering off host %s would also take down cluster %s. The host runs that cluster's healthy primary, "+
					"and no other member could be promoted", host, c.Name)))
		}
	}
	return out
}

// hasSuccessor reports whether a member of a cluster could be promoted if a host were powered off.
// The current primary counts too if it runs elsewhere, because it will be a standby by then.
func (w *projection) hasSuccessor(c *cluster.Cluster, host string) bool {
	return slices.ContainsFunc(c.Spec.Members, func(m cluster.MemberSpec) bool {
		if m.Host == host || w.poweredOff[m.Host] {
			return false
		}
		handsOverEarlier := m.Name == w.State.knownPrimary(w.execution, c)
		return handsOverEarlier || w.StandbyLag(c, m.Name).IneligibleReason == ""
	})
}

// isAtSite reports whether the primary of a cluster is certain to be running at a site. status
// describes the cluster, and follows its name in a message. The result decides whether the cluster
// meets a rule with the condition [ConditionAtSite].
func (w *projection) isAtSite(c *cluster.Cluster, site string) (ok bool, status string) {
	primary := w.projectedPrimary(c)
	if primary == "" {
		return false, "has no known primary"
	}
	if to := w.movingTo(c); to != "" && w.State.LocateMember(c.Spec, to).Site != site {
		return false, "is moving its primary to " + w.State.LocateMember(c.Spec, to).Site
	}
	at := w.State.LocateMember(c.Spec, primary)
	if w.poweredOff[at.Host] {
		return false, "would lose its primary when " + at.Host + " is powered off"
	}
	return at.Site == site, "has its primary at " + at.Site
}

// movingTo returns the target of a change of primary that no running step of this execution has
// started, or "". It also considers the cluster's own state, because a switchover can outlive the
// step that requested it.
func (w *projection) movingTo(c *cluster.Cluster) string {
	current := c.CurrentTransition()
	isSwitchingOver := current != nil && current.Kind == cluster.TransitionSwitchover
	_, isChangedByOwnStep := w.primary[c.Name]
	if isSwitchingOver && !isChangedByOwnStep && w.isOtherRequest(current.Request) {
		return current.To
	}
	return w.moving[c.Name]
}

// isOtherRequest reports whether a request does not belong to a running step of this execution.
func (w *projection) isOtherRequest(id uint64) bool {
	return !slices.ContainsFunc(w.execution.Steps, func(s *Step) bool { return s.Request == id && s.State == Running })
}
