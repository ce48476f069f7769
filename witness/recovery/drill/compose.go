package drill

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
)

// The rules that refuse a drill. None can be overridden: a drill can wait.
const (
	RuleBusy      = "drill.busy"      // something else is under way
	RuleUnhealthy = "drill.unhealthy" // a cluster, a host or a witness is not well
	RuleBlocked   = "drill.blocked"   // by its blocked dates or a freeze
	RuleSubject   = "drill.subject"   // there is no spare, or no witness that the others can do without, or nothing to move
	rulePlan      = "drill.plan"      // a dry run has found that its plan would be refused
)

// BuildStart returns the beginning of a declared drill, or why it cannot begin now. It does not look at its windows: those are for the calendar.
func (v View) BuildStart(name string, who entry.Attribution) (Start, *entry.Error) {
	spec := v.DrillState.config.Drill(name)
	if spec == nil {
		return Start{}, entry.Errorf(entry.CodeNotFound, "drill %q is not configured. Run `witnessctl drill list` to see the configured drills", textutil.TruncateName(name))
	}
	if err := v.hindrance(spec); err != nil {
		return Start{}, err
	}
	subject, err := v.subject(spec)
	if err != nil {
		return Start{}, err
	}
	cfg := v.DrillState.config
	if spec.Kind == KindDryRun {
		if _, err := v.View.BuildExecution(recovery.StartRequest{Plan: cmp.Or(spec.Plan, spec.Cluster), To: spec.To, Who: who}); err != nil {
			return Start{}, entry.Refusedf(rulePlan, "the dry run found that the plan would be refused: %s", err.Msg)
		}
	}
	plan := &recovery.PlanSpec{Name: spec.Name, Clusters: spec.Clusters(cfg.RecoveryConfig()), Steps: spec.steps(cfg, subject)}
	e, err := v.View.BuildExecution(recovery.StartRequest{Spec: plan, Mode: recovery.ModeDrill, To: spec.To, Drill: spec.Name, Who: who})
	if err != nil {
		return Start{}, err
	}
	if i := slices.IndexFunc(e.Targets, func(a recovery.ClusterTarget) bool { return a.To != "" && a.To == a.From }); i >= 0 && spec.Kind == KindSwitchover {
		return Start{}, entry.Refusedf(RuleSubject, "the drill would test nothing, because %s is already the primary of %s. Switch back first, or remove `to` from the drill", e.Targets[i].To, e.Targets[i].Cluster)
	}
	has := func(kind string) bool {
		return slices.ContainsFunc(e.Steps, func(s *recovery.Step) bool { return s.Kind == kind })
	}
	if spec.Kind == KindSwitchover && (has(recovery.StepFailover) || !has(recovery.StepSwitchover)) {
		return Start{}, entry.Refusedf(RuleSubject, "a switchover drill requires a plan with a switchover step. "+
			"Any failover step must have `when: [failover]`, so that the drill skips it")
	}
	return Start{Start: recovery.StartCommand{Execution: *e, Timeout: spec.EffectiveTimeout(), ComposedAt: v.Elapsed}, Subject: subject}, nil
}

func (v View) hindrance(spec *Spec) *entry.Error {
	if v.Wall.Year() < 2026 { // a board without a battery, before it has asked for the time
		return entry.Refusedf(RuleBlocked, "cannot start the drill, because the witness's clock is not set. It shows %s. "+
			"The drill's blackout windows cannot be checked without the correct time", stamp(v.Wall.UnixMilli()))
	}
	if what := v.times(spec).blocks(v.Wall); what != "" {
		return entry.Refusedf(RuleBlocked, "the drill cannot start now. It can take up to %s and would overlap %s", spec.reserved(), what)
	}
	if busy := v.DrillState.busy(); busy != "" {
		return entry.Refusedf(RuleBusy, "the drill cannot start, because %s", busy)
	}
	if h := v.Witnesses(); !h.Status.OK() || len(v.Available()) < len(v.Voters) {
		return entry.Refusedf(RuleUnhealthy, "a drill requires all witnesses to be healthy. Current status: %s", h.Reason)
	}
	for name, c := range v.DrillState.clusters.Clusters() {
		if h := v.Health(name); !h.Status.OK() {
			return entry.Refusedf(RuleUnhealthy, "a drill requires all clusters to be healthy, but %s is %s. Cause: %s", name, h.Status, h.Reason)
		}
		for _, m := range c.Spec.Members {
			if v.DrillState.clusters.Host(m.Host).Fenced {
				return entry.Refusedf(RuleUnhealthy, "a drill requires all hosts to be on, but %s of cluster %s is off. Run `witnessctl fence on %[1]s`", m.Host, name)
			}
		}
	}
	return nil
}

// subject returns the spare or the witness whose turn it is: the one that was tried longest ago.
func (v View) subject(spec *Spec) (string, *entry.Error) {
	s, fit, why := v.DrillState.clusters, []string{}, ""
	switch spec.Kind {
	case KindFenceTest:
		why = fmt.Sprintf("cannot test fencing on %s now. The drill requires a replica host that the cluster can spare "+
			"and that can be powered off. The primary's host is never tested",
			textutil.OrDefault(spec.Host, "any host of "+spec.Cluster))
		for _, m := range s.Cluster(spec.Cluster).Spec.Members {
			if (spec.Host == "" || spec.Host == m.Host) && s.NotSpareReason(m.Host) == message.None && len(s.ReadyWitnesses(m.Host)) > 0 {
				fit = append(fit, m.Host)
			}
		}
	case KindWitnessLoss:
		why = fmt.Sprintf("%s is not a voting witness", spec.Witness)
		for _, name := range slices.Sorted(slices.Values(v.Voters)) {
			if spec.Witness != "" && spec.Witness != name {
				continue
			}
			if host := v.onlyFencer(name); host != "" {
				why = fmt.Sprintf("cannot take witness %s offline, because no other witness can fence %s", name, host)
			} else {
				fit = append(fit, name)
			}
		}
	default:
		return spec.Host, nil
	}
	if len(fit) == 0 {
		return "", entry.Refusedf(RuleSubject, "%s", why)
	}
	tried := map[string]uint64{}
	for _, r := range v.DrillState.Results(spec.Name) {
		tried[r.Subject] = r.ID
	}
	return slices.MinFunc(fit, func(a, b string) int { return cmp.Compare(tried[a], tried[b]) }), nil
}

// onlyFencer returns a host that no other witness could power off, or "".
func (v View) onlyFencer(witness string) string {
	for name := range v.DrillState.clusters.HostStates().All() {
		if can := v.DrillState.clusters.ReadyWitnesses(name); slices.Contains(can, witness) && !slices.ContainsFunc(can, func(w string) bool { return w != witness && slices.Contains(v.Voters, w) }) {
			return name
		}
	}
	return ""
}

// The steps of the loss of a witness.
const (
	StepLeave  = "leave"
	StepServe  = "serve"
	stepReturn = "return"
)

func (s *Spec) steps(cfg Config, subject string) []recovery.StepSpec {
	limit, lasts := entry.Duration(s.EffectiveTimeout()), entry.Duration(s.lasts())
	long := 2 * limit // the dead-man timer ends such a step, and puts things back
	switch s.Kind {
	case KindDryRun:
		var checks []recovery.StepSpec
		for _, step := range recovery.GenerateSteps(cfg, s.Clusters(cfg.RecoveryConfig())) {
			if step.Needs, step.OnFailure = []string{recovery.NeedsStart}, recovery.OnFailureContinue; step.Kind == recovery.StepCheck {
				checks = append(checks, step)
			}
		}
		return checks
	case KindSwitchover:
		return s.thereAndBack(cfg)
	case KindFenceTest:
		steps := []recovery.StepSpec{{ID: "off", Kind: recovery.StepFence, Host: subject, Action: recovery.FenceOff}}
		if lasts > 0 {
			steps = append(steps, recovery.StepSpec{ID: "stay-off", Kind: recovery.StepWait, Duration: lasts})
		}
		return append(steps,
			recovery.StepSpec{ID: "on", Kind: recovery.StepFence, Host: subject, Action: recovery.FenceOn},
			recovery.StepSpec{ID: stepReturn, Kind: recovery.StepDrill, Message: "wait until " + subject + " has rejoined as a replica", Timeout: long},
			recovery.StepSpec{ID: "protected", Kind: recovery.StepWait, Cluster: s.Cluster, Until: recovery.UntilProtected, Timeout: long})
	case KindWitnessLoss:
		return []recovery.StepSpec{
			{ID: StepLeave, Kind: recovery.StepDrill, Message: "witness " + subject + " goes offline", Timeout: entry.Duration(30 * time.Second)},
			{ID: StepServe, Kind: recovery.StepDrill, Message: "the other witnesses keep working without " + subject, Timeout: long},
			{ID: stepReturn, Kind: recovery.StepDrill, Message: "witness " + subject + " comes back online automatically", Timeout: long},
		}
	case KindRestore:
		return []recovery.StepSpec{{ID: "restore", Kind: recovery.StepHook, Cluster: s.Cluster, Host: subject, Command: recovery.CommandRestore, Timeout: limit}}
	}
	// The gate closes before the dead-man timer does, since it says better why.
	return []recovery.StepSpec{{ID: recovery.AlertAckStepID, Kind: recovery.StepApprove, Message: "an operator acknowledges the test alert", Timeout: limit - limit/10}}
}

// thereAndBack returns the plan, the generated way back unless the plan has its own, and the wait until all is protected.
func (s *Spec) thereAndBack(cfg Config) []recovery.StepSpec {
	plan := recovery.ResolvePlan(cfg, cmp.Or(s.Plan, s.Cluster))
	generated := s.Plan == "" || len(cfg.RecoveryConfig().Plan(s.Plan).Steps) == 0
	steps := slices.Clone(plan.Steps)
	all := func() (ids []string) {
		for _, step := range steps {
			ids = append(ids, step.ID)
		}
		return ids
	}
	// A backup may take hours, and after a planned move the chain has no hole.
	leaveOut := func(step *recovery.StepSpec, dns string) {
		if step.Kind == recovery.StepHook || step.Kind == recovery.StepDNS && step.Action == dns {
			step.When = []string{recovery.ModeFailover}
		}
	}
	for i := range steps {
		if generated {
			leaveOut(&steps[i], recovery.DNSRestoreTTL)
		}
		steps[i].OnFailure = cmp.Or(steps[i].OnFailure, recovery.OnFailureRollback)
	}
	there, goesOnly := all(), slices.DeleteFunc(slices.Clone(plan.Clusters), func(name string) bool {
		moves := slices.DeleteFunc(slices.Clone(steps), func(step recovery.StepSpec) bool { return !step.ChangesPrimary() || step.Cluster != name })
		return len(moves) == 0 || moves[len(moves)-1].To == recovery.ToOrigin
	})
	for _, step := range recovery.GenerateSteps(cfg, goesOnly) {
		leaveOut(&step, textutil.Either(generated, recovery.DNSLowerTTL, ""))
		needs := step.Needs
		step.ID, step.Needs, step.OnFailure = "back:"+step.ID, nil, cmp.Or(step.OnFailure, recovery.OnFailureRollback) // no declared id has a colon
		for _, id := range needs {
			step.Needs = append(step.Needs, textutil.Either(id == recovery.NeedsStart, there, []string{"back:" + id})...)
		}
		if step.ChangesPrimary() {
			step.To = recovery.ToOrigin
		}
		steps = append(steps, step)
	}
	before := all()
	for _, name := range plan.Clusters {
		steps = append(steps, recovery.StepSpec{ID: "protected:" + name, Kind: recovery.StepWait, Cluster: name, Until: recovery.UntilProtected, Needs: before, Timeout: entry.Duration(2 * s.EffectiveTimeout())})
	}
	return steps
}
