package drill

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
)

// These are the IDs of the rules that refuse to start a drill. None can be overridden, because a
// drill is never urgent.
const (
	RuleBusy      = "drill.busy"      // Another drill, execution, request or action is in progress.
	RuleUnhealthy = "drill.unhealthy" // A cluster, a host or a witness is unhealthy.
	RuleBlocked   = "drill.blocked"   // A blackout window or a change freeze applies.
	RuleSubject   = "drill.subject"   // No host or witness can be spared, or no primary would change.
	// RuleProduction refuses a network fault that could affect a production service.
	RuleProduction = "drill.production"

	rulePlan = "drill.plan" // A dry run found that its plan would be refused.
)

// BuildStart returns the command that starts a configured drill, or an error that explains why the
// drill cannot start now. It respects blackout windows and change freezes. It ignores the drill's
// Windows, which apply only to scheduled runs.
func (v View) BuildStart(name string, who entry.Attribution) (Start, *entry.Error) {
	spec := v.DrillState.config.Drill(name)
	if spec == nil {
		return Start{}, entry.Errorf(entry.CodeNotFound,
			"drill %q is not configured. Run `witnessctl drill list` to see the configured drills",
			textutil.TruncateName(name))
	}
	if err := v.checkCanStart(spec); err != nil {
		return Start{}, err
	}
	if isNetworkKind(spec.Kind) {
		return v.buildNetworkStart(spec, who)
	}
	subject, err := v.chooseSubject(spec)
	if err != nil {
		return Start{}, err
	}
	cfg := v.DrillState.config
	if spec.Kind == KindDryRun {
		request := recovery.StartRequest{Plan: cmp.Or(spec.Plan, spec.Cluster), To: spec.To, Who: who}
		if _, err := v.View.BuildExecution(request); err != nil {
			return Start{}, entry.Refusedf(rulePlan, "the drill's plan cannot be started now. Cause: %s", err.Msg)
		}
	}
	plan := &recovery.PlanSpec{
		Name:     spec.Name,
		Clusters: spec.Clusters(cfg.RecoveryConfig()),
		Steps:    spec.buildSteps(cfg, subject),
	}
	execution, err := v.View.BuildExecution(recovery.StartRequest{
		Spec:  plan,
		Mode:  recovery.ModeDrill,
		To:    spec.To,
		Drill: spec.Name,
		Who:   who,
	})
	if err != nil {
		return Start{}, err
	}
	if spec.Kind == KindSwitchover {
		if err := checkSwitchoverIsTested(execution); err != nil {
			return Start{}, err
		}
	}
	start := recovery.StartCommand{Execution: *execution, Timeout: spec.EffectiveTimeout(), BuiltAt: v.Elapsed}
	return Start{Start: start, Subject: subject}, nil
}

// checkSwitchoverIsTested returns an error if the execution of a switchover drill would test
// nothing, or if it contains a failover step, which would power off a healthy primary.
func checkSwitchoverIsTested(execution *recovery.Execution) *entry.Error {
	for _, target := range execution.Targets {
		if target.To != "" && target.To == target.From {
			return entry.Refusedf(RuleSubject, "the drill would test nothing, "+
				"because %s is already the primary of %s. Switch over to another member first, "+
				"or remove the setting `to` from the drill",
				target.To, target.Cluster)
		}
	}
	hasStep := func(kind string) bool {
		return slices.ContainsFunc(execution.Steps, func(s *recovery.Step) bool { return s.Kind == kind })
	}
	if hasStep(recovery.StepFailover) {
		return entry.Refusedf(RuleSubject, "the switchover drill cannot start, because its plan would run a failover "+
			"step. Add `when: [failover]` to that step, so that it runs only in a real failover")
	}
	if !hasStep(recovery.StepSwitchover) {
		return entry.Refusedf(RuleSubject, "the switchover drill cannot start, because its plan has no switchover step")
	}
	return nil
}

// checkCanStart returns an error if the drill would overlap a blocked period, if another operation
// is in progress, or if any witness, cluster or host is unhealthy. A drill causes a failure on
// purpose, so it must not add to a real one.
func (v View) checkCanStart(spec *Spec) *entry.Error {
	// A board without a battery-backed clock shows an old date until it has obtained the time.
	if v.Wall.Year() < 2026 {
		return entry.Refusedf(RuleBlocked,
			"cannot start the drill, because the witness's clock is not set. It shows %s. "+
				"The drill's blackout windows cannot be checked without the correct time", formatWallTime(
				v.Wall.UnixMilli(),
			))
	}
	if err := v.availabilityOf(spec).checkNotBlocked(v.Wall); err != nil {
		return entry.Refusedf(RuleBlocked, "the drill cannot start now. It can take up to %s and would overlap %s",
			spec.reservedTime(), err)
	}
	if err := v.DrillState.checkIdle(); err != nil {
		return entry.Refusedf(RuleBusy, "the drill cannot start, because %s", err)
	}
	if h := v.Witnesses(); !h.Status.OK() || len(v.Available()) < len(v.Voters) {
		return entry.Refusedf(RuleUnhealthy, "the drill requires all witnesses to be healthy, but at least one is "+
			"not. Run `witnessctl status` to find it. Details: %s",
			h.Reason)
	}
	for name, c := range v.DrillState.clusters.Clusters() {
		if h := v.Health(name); !h.Status.OK() {
			return entry.Refusedf(RuleUnhealthy, "a drill requires all clusters to be healthy, but cluster %s has "+
				"the status %s. Cause: %s",
				name, h.Status, h.Reason)
		}
		for _, m := range c.Spec.Members {
			if v.DrillState.clusters.Host(m.Host).IsBlocklisted() {
				return entry.Refusedf(RuleUnhealthy, "the drill cannot start, because host %s may still be on the "+
					"Ceph blocklist. Reboot the host, then run `witnessctl fence unblock %[1]s --reason TEXT`", m.Host)
			}
			if v.DrillState.clusters.Host(m.Host).Fenced {
				return entry.Refusedf(RuleUnhealthy, "a drill requires all hosts to be on, but host %s of cluster %s "+
					"is off. Run `witnessctl fence on %[1]s --reason TEXT`", m.Host, name)
			}
		}
	}
	return nil
}

// chooseSubject returns the host or witness on which the drill acts. For a fence test or a witness
// loss, it picks the eligible candidate that was tested least recently, and returns an error if
// there is none. For the other kinds, it returns the configured host, which may be empty.
func (v View) chooseSubject(spec *Spec) (string, *entry.Error) {
	clusters := v.DrillState.clusters
	var candidates []string
	var refusal string // This text is returned if there is no candidate.
	switch spec.Kind {
	case KindFenceTest:
		refusal = fmt.Sprintf("cannot test fencing on %s now. The drill may power off only a replica host that runs "+
			"no primary. It found no such host that a witness can power off",
			textutil.OrDefault(spec.Host, "any host of "+spec.Cluster))
		for _, m := range clusters.Cluster(spec.Cluster).Spec.Members {
			if spec.Host != "" && spec.Host != m.Host {
				continue
			}
			// The host must run no primary, and at least one witness must be able to power it off.
			if clusters.NotSpareReason(m.Host) == message.None && len(clusters.ReadyWitnesses(m.Host)) > 0 {
				candidates = append(candidates, m.Host)
			}
		}
	case KindWitnessLoss:
		refusal = fmt.Sprintf("the drill cannot take %s offline, because it is not a voting witness", spec.Witness)
		for _, name := range slices.Sorted(slices.Values(v.Voters)) {
			if spec.Witness != "" && spec.Witness != name {
				continue
			}
			if host := v.hostFenceableOnlyBy(name); host != "" {
				refusal = fmt.Sprintf("cannot take witness %s offline, because no other witness can fence host %s",
					name, host)
			} else {
				candidates = append(candidates, name)
			}
		}
	default:
		return spec.Host, nil
	}
	if len(candidates) == 0 {
		return "", entry.Refusedf(RuleSubject, "%s", refusal)
	}
	lastResultID := map[string]uint64{}
	for _, r := range v.DrillState.Results(spec.Name) {
		lastResultID[r.Subject] = r.ID
	}
	return slices.MinFunc(candidates, func(a, b string) int {
		return cmp.Compare(lastResultID[a], lastResultID[b])
	}), nil
}

// hostFenceableOnlyBy returns a host that the given witness can power off but no other voting
// witness can, or "" if there is none. While that witness is offline, the host could not be fenced.
func (v View) hostFenceableOnlyBy(witness string) string {
	isOtherVoter := func(w string) bool { return w != witness && slices.Contains(v.Voters, w) }
	for name := range v.DrillState.clusters.HostStates().All() {
		ready := v.DrillState.clusters.ReadyWitnesses(name)
		if slices.Contains(ready, witness) && !slices.ContainsFunc(ready, isOtherVoter) {
			return name
		}
	}
	return ""
}

// These are the step IDs of a witness-loss drill: the witness goes offline, the other witnesses
// serve without it, and it returns. A fence test also has a step stepReturn.
const (
	StepLeave  = "leave"
	StepServe  = "serve"
	stepReturn = "return"
)

// buildSteps returns the recovery plan steps that carry out the drill. subject is the host or
// witness on which the drill acts.
func (s *Spec) buildSteps(cfg Config, subject string) []recovery.StepSpec {
	timeout, duration := entry.Duration(s.EffectiveTimeout()), entry.Duration(s.effectiveDuration())
	// A step with this timeout never expires on its own. The drill's overall timeout ends the step
	// first, and undoes the drill.
	longTimeout := 2 * timeout
	switch s.Kind {
	case KindDryRun:
		var checks []recovery.StepSpec
		for _, step := range recovery.GenerateSteps(cfg, s.Clusters(cfg.RecoveryConfig())) {
			if step.Kind == recovery.StepCheck {
				step.Needs = []string{recovery.NeedsStart}
				step.OnFailure = recovery.OnFailureContinue
				checks = append(checks, step)
			}
		}
		return checks
	case KindSwitchover:
		return s.buildSwitchoverSteps(cfg)
	case KindFenceTest:
		steps := []recovery.StepSpec{{ID: "off", Kind: recovery.StepFence, Host: subject, Action: recovery.FenceOff}}
		if duration > 0 {
			steps = append(steps, recovery.StepSpec{ID: "stay-off", Kind: recovery.StepWait, Duration: duration})
		}
		return append(steps,
			recovery.StepSpec{ID: "on", Kind: recovery.StepFence, Host: subject, Action: recovery.FenceOn},
			recovery.StepSpec{
				ID:      stepReturn,
				Kind:    recovery.StepDrill,
				Message: "wait until " + subject + " has rejoined as a replica",
				Timeout: longTimeout,
			},
			recovery.StepSpec{
				ID:      "protected",
				Kind:    recovery.StepWait,
				Cluster: s.Cluster,
				Until:   recovery.UntilProtected,
				Timeout: longTimeout,
			})
	case KindWitnessLoss:
		return []recovery.StepSpec{
			{
				ID:      StepLeave,
				Kind:    recovery.StepDrill,
				Message: "witness " + subject + " goes offline",
				Timeout: entry.Duration(leaveTimeout),
			},
			{
				ID:      StepServe,
				Kind:    recovery.StepDrill,
				Message: "the drill checks that the other witnesses keep working without " + subject,
				Timeout: longTimeout,
			},
			{
				ID:      stepReturn,
				Kind:    recovery.StepDrill,
				Message: "the drill brings witness " + subject + " back online",
				Timeout: longTimeout,
			},
		}
	case KindRestore:
		return []recovery.StepSpec{
			{
				ID:      "restore",
				Kind:    recovery.StepHook,
				Cluster: s.Cluster,
				Host:    subject,
				Command: recovery.CommandRestore,
				Timeout: timeout,
			},
		}
	}
	// The remaining kind is KindAlert. Its approval step expires before the drill's overall
	// timeout, because the step gives a more precise reason for the failure.
	return []recovery.StepSpec{
		{
			ID:      recovery.AlertAckStepID,
			Kind:    recovery.StepApprove,
			Message: "an operator must acknowledge the test alert",
			Timeout: timeout - timeout/10,
		},
	}
}

// buildSwitchoverSteps returns the steps of a switchover drill, in three parts: the steps of the
// plan, a generated failback for each cluster that the plan does not move back itself, and a wait
// until every cluster is protected again. Unless configured otherwise, a failed step of the first
// two parts rolls the drill back.
func (s *Spec) buildSwitchoverSteps(cfg Config) []recovery.StepSpec {
	plan := recovery.ResolvePlan(cfg, cmp.Or(s.Plan, s.Cluster))
	isGenerated := s.Plan == "" || len(cfg.RecoveryConfig().Plan(s.Plan).Steps) == 0
	steps := slices.Clone(plan.Steps)
	for i := range steps {
		if isGenerated {
			skipDuringDrill(&steps[i], recovery.DNSRestoreTTL)
		}
		steps[i].OnFailure = cmp.Or(steps[i].OnFailure, recovery.OnFailureRollback)
	}

	planStepIDs := stepIDs(steps)
	failbackClusters := slices.DeleteFunc(slices.Clone(plan.Clusters), func(name string) bool {
		return !needsFailback(steps, name)
	})
	// The failback promotes the original primaries, so they must have rejoined. A generated plan
	// already waits for that.
	if !isGenerated {
		for _, name := range failbackClusters {
			steps = append(steps, recovery.StepSpec{
				ID:        "rejoined:" + name,
				Kind:      recovery.StepWait,
				Cluster:   name,
				Until:     recovery.UntilRejoined,
				Needs:     planStepIDs,
				Timeout:   entry.Duration(2 * s.EffectiveTimeout()),
				OnFailure: recovery.OnFailureRollback,
			})
		}
		planStepIDs = stepIDs(steps)
	}
	// A generated plan has left the DNS TTL low, so the failback does not lower it again.
	skippedDNSAction := ""
	if isGenerated {
		skippedDNSAction = recovery.DNSLowerTTL
	}
	for _, step := range recovery.GenerateSteps(cfg, failbackClusters) {
		skipDuringDrill(&step, skippedDNSAction)
		steps = append(steps, toFailbackStep(step, planStepIDs))
	}

	earlierStepIDs := stepIDs(steps)
	for _, name := range plan.Clusters {
		steps = append(steps, recovery.StepSpec{
			ID:      "protected:" + name,
			Kind:    recovery.StepWait,
			Cluster: name,
			Until:   recovery.UntilProtected,
			Needs:   earlierStepIDs,
			Timeout: entry.Duration(2 * s.EffectiveTimeout()),
		})
	}
	return steps
}

// stepIDs returns the IDs of the steps, in order.
func stepIDs(steps []recovery.StepSpec) (ids []string) {
	for _, step := range steps {
		ids = append(ids, step.ID)
	}
	return ids
}

// skipDuringDrill restricts a generated step to failovers if it is a hook, or a DNS step with the
// given action. The generated hook takes a backup, which can take hours and is unnecessary because
// a planned switchover leaves no gap in the backup chain.
func skipDuringDrill(step *recovery.StepSpec, dnsAction string) {
	if step.Kind == recovery.StepHook || step.Kind == recovery.StepDNS && step.Action == dnsAction {
		step.When = []string{recovery.ModeFailover}
	}
}

// needsFailback reports whether the steps change the primary of a cluster, and the last such change
// does not return to the original primary.
func needsFailback(steps []recovery.StepSpec, clusterName string) bool {
	for _, step := range slices.Backward(steps) {
		if step.ChangesPrimary() && step.Cluster == clusterName {
			return step.To != recovery.ToOrigin
		}
	}
	return false
}

// toFailbackStep turns a generated step into a step of the failback, which returns to the original
// primary. A step that would run at the start instead waits for all steps in planStepIDs.
func toFailbackStep(step recovery.StepSpec, planStepIDs []string) recovery.StepSpec {
	step.ID = "back:" + step.ID // The ID is unique, because a configured ID cannot contain a colon.
	step.OnFailure = cmp.Or(step.OnFailure, recovery.OnFailureRollback)
	var needs []string
	for _, id := range step.Needs {
		if id == recovery.NeedsStart {
			needs = append(needs, planStepIDs...)
		} else {
			needs = append(needs, "back:"+id)
		}
	}
	step.Needs = needs
	if step.ChangesPrimary() {
		step.To = recovery.ToOrigin
	}
	return step
}
