package recovery

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// StartRequest is a request to execute a plan. Its fields have the same meaning as in [Execution].
type StartRequest struct {
	Plan           string
	Spec           *PlanSpec // Spec is used instead of a configured plan. It is not validated.
	Mode           string    // The default is ModePlanned.
	To             string
	Drill          string
	FailbackOf     uint64 // FailbackOf replaces Plan and To if it is not 0.
	Who            entry.Attribution
	OnBehalfOf     string
	Override       []string
	IdempotencyKey string

	Credential entry.Credential
}

// BuildExecution builds an execution from the current definition of a plan. It resolves the target
// of each cluster, copies the steps, and checks the preconditions. It does not start the execution.
//
// If a precondition fails, BuildExecution returns both the execution and an error that lists all
// refusals. After any other error, the execution is nil.
func (v View) BuildExecution(request StartRequest) (*Execution, *entry.Error) {
	state := v.State
	execution := &Execution{
		Plan:           request.Plan,
		Mode:           cmp.Or(request.Mode, ModePlanned),
		Drill:          request.Drill,
		FailbackOf:     request.FailbackOf,
		To:             request.To,
		IdempotencyKey: request.IdempotencyKey,
		Who:            request.Who,
		OnBehalfOf:     request.OnBehalfOf,
		Override:       request.Override,
		ConfigVersion:  state.clusters.ConfigVersion,
		State:          Pending,
		Credential:     request.Credential,
	}
	plan, err := v.resolveTargets(execution, request)
	if err != nil {
		return nil, err
	}
	if err := execution.validate(); err != nil {
		return nil, err
	}
	if errs := state.overrideErrors(execution); len(errs) > 0 {
		return nil, entry.Errorf(entry.CodeInvalid, "%s", strings.Join(errs, "; "))
	}
	if len(plan.Steps) == 0 {
		// A generated plan omits the clusters whose primary is already the target, so that their
		// clients are not drained needlessly.
		isAtTarget := func(target ClusterTarget) bool {
			c := state.clusters.Cluster(target.Cluster)
			return target.To != "" && target.To == state.knownPrimary(execution, c)
		}
		first := execution.Targets[0]
		execution.Targets = slices.DeleteFunc(execution.Targets, isAtTarget)
		if len(execution.Targets) == 0 {
			return nil, entry.Refusedf("switchover.target",
				"no switchover is needed, because %s is already the primary of %s", first.To, first.Cluster)
		}
		plan.Steps = GenerateSteps(state.config, execution.Clusters())
	}
	state.setStepsAndHash(execution, state.initialApprovalSteps(execution), plan.Steps)
	powersOffHost := slices.ContainsFunc(execution.Steps, func(step *Step) bool { return step.MayPowerOff() })
	if len(execution.Steps) == 0 || execution.Mode == ModeFailover && !powersOffHost {
		return nil, entry.Errorf(entry.CodeInvalid,
			"plan %s has no steps for %s mode. Run `witnessctl plan show %[1]s --generated` for example steps",
			execution.Plan, execution.Mode)
	}
	execution.Preconditions = v.checkStartPreconditions(execution)
	// The state machine compares these epochs with its own when it applies the start command.
	execution.ExpectedEpochs = state.currentPrimaries(execution)
	var texts, rules []string
	for _, refusal := range filterRefusals(execution.Preconditions) {
		texts = append(texts, refusal.Text)
		rules = append(rules, refusal.Rule)
	}
	if len(texts) > 0 {
		return execution, entry.Refusedf(rules[0], "%s", strings.Join(texts, "; "))
	}
	return execution, nil
}

// resolveTargets looks up the plan of a request, and fills in e.Plan and e.Targets: the current and
// the intended primary of each cluster. A returned plan without steps needs generated steps.
//
// If no plan has the requested name, the name is that of a cluster. A failback covers the clusters
// of an earlier execution, and returns each of them to the primary that it had before.
func (v View) resolveTargets(execution *Execution, request StartRequest) (PlanSpec, *entry.Error) {
	state := v.State
	plan := request.Spec
	if plan == nil {
		plan = state.config.RecoveryConfig().Plan(request.Plan)
	}
	if plan == nil {
		plan = &PlanSpec{Name: request.Plan, Clusters: []string{request.Plan}}
	}
	original := state.Execution(request.FailbackOf)
	switch {
	case request.FailbackOf != 0 && original == nil:
		return *plan, entry.Errorf(entry.CodeNotFound, "execution %d does not exist or is no longer stored",
			request.FailbackOf)
	case original != nil:
		plan = original.failbackPlan()
		execution.To = ""
	}
	execution.Plan = cmp.Or(plan.Name, request.Plan)
	var problems []string
	for _, name := range plan.Clusters {
		c := state.clusters.Cluster(name)
		if c == nil {
			return *plan, entry.Errorf(entry.CodeNotFound,
				"no plan or cluster is named %q. Run `witnessctl plan list` to see the available plans", name)
		}
		target := ClusterTarget{
			Cluster:     name,
			Objectives:  state.config.Objectives(c.Spec),
			Destination: execution.To,
			Epoch:       c.Epoch,
		}
		if c.Traits().SinglePrimary {
			target.From = cmp.Or(c.Primary, c.LastPrimary)
		}
		if original != nil {
			target.Destination = original.Target(name).From
		}
		execution.Targets = append(execution.Targets, target)
		// If every step that changes this primary names its own target, no member has to be chosen.
		if !plan.UsesExecutionTarget(name) {
			continue
		}
		execution.Target(name).To = v.chooseTarget(execution, c, "")
		if target.Destination != "" && len(MembersAt(state.config, c.Spec, target.Destination)) == 0 {
			problems = append(problems, fmt.Sprintf("target %q is neither a member of cluster %s nor the site "+
				"of one of its members. Choose one of these members or their sites: %s",
				target.Destination, name, state.describeMembers(c.Spec)))
		}
	}
	switch {
	case len(problems) > 0:
		return *plan, entry.Errorf(entry.CodeInvalid, "%s", strings.Join(problems, "; "))
	case len(execution.Targets) == 0 && original != nil:
		return *plan, entry.Errorf(entry.CodeInvalid,
			"cannot fail back execution %d, because it did not change any primary", request.FailbackOf)
	}
	return *plan, nil
}

// failbackPlan returns a plan without steps for those clusters of the execution whose original
// primary is known.
func (e *Execution) failbackPlan() *PlanSpec {
	plan := &PlanSpec{Name: e.Plan}
	for _, target := range e.Targets {
		if target.From != "" {
			plan.Clusters = append(plan.Clusters, target.Cluster)
		}
	}
	return plan
}

// UsesExecutionTarget reports whether the plan changes the primary of a cluster in a step that has
// no target of its own. Generated steps never have one.
func (p *PlanSpec) UsesExecutionTarget(name string) bool {
	return len(p.Steps) == 0 || slices.ContainsFunc(p.Steps, func(s StepSpec) bool {
		return s.Cluster == name && s.To == "" && s.ChangesPrimary()
	})
}

// describeMembers lists the members of a cluster with their sites, for an error message.
func (b *State) describeMembers(spec *cluster.ClusterSpec) string {
	var all []string
	for _, m := range spec.Members {
		description := m.Name
		if site := b.LocateMember(spec, m.Name).Site; site != "" {
			description += " at " + site
		}
		all = append(all, description)
	}
	return textutil.JoinFirst(all, 9)
}

// initialApprovalSteps returns the approval steps that precede the steps of the plan. Their IDs
// contain parentheses, so they cannot collide with configured IDs.
//
// A failback repeats the approval steps of the original execution. One more step is added if the
// execution overrides a rule and the approval policy of a cluster requires a second user for that.
func (b *State) initialApprovalSteps(execution *Execution) (steps []StepSpec) {
	if original := b.Execution(execution.FailbackOf); original != nil {
		for _, step := range original.Steps {
			if step.Kind != StepApprove || step.ID == overrideApprovalID {
				continue
			}
			repeated := step.StepSpec
			repeated.ID = fmt.Sprintf("(back-%d)", len(steps)+1)
			repeated.Needs = nil
			repeated.Message = fmt.Sprint("failback of execution ", execution.FailbackOf)
			repeated.OnFailure = ""
			steps = append(steps, repeated)
		}
	}
	// Switchover and fence requests obtain their own approval for the rules that they override.
	// These are RuleBehind, which accepts data loss in a switchover, and the rules of a power-off.
	planOverrides := slices.DeleteFunc(slices.Clone(execution.Override), func(rule string) bool {
		return rule == cluster.RuleBehind || slices.Contains(cluster.OverridableRules, rule)
	})
	for _, target := range execution.Targets {
		policy, wait := b.config.ApprovalPolicy(b.config.Cluster(target.Cluster))
		if policy != cluster.ApprovalNone && len(planOverrides) > 0 {
			return append(steps, StepSpec{
				ID:      overrideApprovalID,
				Kind:    StepApprove,
				Timeout: entry.Duration(wait),
				Message: "this execution overrides " + strings.Join(planOverrides, ", "),
			})
		}
	}
	return steps
}

// overrideApprovalID is the ID of the step in which a second user approves an execution's
// overrides.
const overrideApprovalID = "(override)"

// setStepsAndHash copies the approval steps and the plan's steps into the execution, with all
// defaults filled in. No step of the plan can start before the approvals. It then computes the
// hash that identifies what the execution will do.
func (b *State) setStepsAndHash(execution *Execution, approvals, steps []StepSpec) {
	for i, step := range expandSteps(append(approvals, steps...), execution.Mode) {
		if n := len(approvals); len(step.Needs) == 0 && n > 0 && i >= n {
			step.Needs = []string{approvals[n-1].ID}
		}
		// A check or verify step without an endpoint uses the cluster's synthetic client, which
		// makes test writes as an application would.
		isClientStep := step.Kind == StepCheck || step.Kind == StepVerify
		needsEndpoint := isClientStep && step.Endpoint == "" && !step.isAgentCheck()
		clients := b.config.RecoveryConfig().EndpointsOf(step.Cluster, clientDrivers...)
		if needsEndpoint && len(clients) > 0 {
			step.Endpoint = clients[0].Name
		}
		if step.hasAction(StepDNS, DNSLowerTTL) { // The step waits until cached responses have expired.
			step.Duration = entry.Duration(b.config.TTLDifference(b.config.Cluster(step.Cluster)))
			step.Timeout += step.Duration
		}
		step.Timeout += entry.Duration(b.fenceApprovalWait(execution, &step))
		execution.Steps = append(execution.Steps, &Step{StepSpec: step, State: Pending})
	}
	// The hash omits the chosen standby. Under write load, the best standby changes constantly, and
	// the step that changes the primary chooses again anyway.
	targets := slices.Clone(execution.Targets)
	for i := range targets {
		targets[i].To = ""
	}
	parts := []any{execution.Plan, execution.Mode, execution.Override, targets, execution.Steps}
	// A power-off stops every primary on the host, even if its cluster is outside the plan. It also
	// stops a failed primary that has recovered since the dry run.
	for _, hostName := range b.poweredHosts(execution) {
		for c := range b.clusters.MembersOnHost(hostName) {
			if c.PrimaryHost == hostName {
				parts = append(parts, c.Name, c.Epoch, c.LacksLivePrimary())
			}
		}
	}
	raw, _ := json.Marshal(parts) // These plain values always encode.
	sum := sha256.Sum256(raw)
	execution.Hash = hex.EncodeToString(sum[:])
}

// fenceApprovalWait returns how long the power-off request of a step may have to wait for approval
// from a second user, or 0. The step's timeout must allow for that time.
func (b *State) fenceApprovalWait(e *Execution, s *StepSpec) time.Duration {
	if !s.MayPowerOff() {
		return 0
	}
	names := []string{s.Cluster}
	if s.Kind == StepFence {
		names = clustersOn(b.config, e.Clusters(), s.Host)
	}
	for _, name := range names {
		if policy, wait := b.config.ApprovalPolicy(b.config.Cluster(name)); policy != cluster.ApprovalNone {
			return wait
		}
	}
	return 0
}

// checkStartPreconditions checks everything that can be known before an execution starts: competing
// executions, approvers, the feasibility of disruptive steps, freezes and rules. A plan is thus
// refused before it changes its first cluster, rather than failing at its last one.
func (v View) checkStartPreconditions(execution *Execution) (out []health.Finding) {
	state := v.State
	// The projection is the state after all work in progress. Each checked step is added to it, so
	// that the freezes and rules for a later step take the earlier ones into account.
	projected := v.projectState(execution)
	disrupted := map[string]bool{} // These clusters are affected by an earlier step.
	for _, clusterTarget := range execution.Targets {
		if other := state.OpenExecutionFor(clusterTarget.Cluster); other.blocksOtherExecutions() {
			out = append(out, newRefusal("execution.busy",
				"execution %d of plan %s is already running for cluster %s. Wait for it to finish, or run "+
					"`witnessctl execution abort %[1]d --reason TEXT`", other.ID, other.Plan, clusterTarget.Cluster))
		}
	}
	for _, step := range execution.Steps {
		if step.Kind == StepApprove {
			out = append(out, state.checkEnoughApprovers(&step.StepSpec, execution)...)
		}
		if !step.IsDisruptive() {
			continue
		}
		names := []string{step.Cluster}
		if !step.ChangesPrimary() {
			names = clustersOn(state.config, execution.Clusters(), step.Host)
		}
		var target string
		var findings []health.Finding
		for _, name := range names {
			if step.ChangesPrimary() {
				target = v.chooseTarget(execution, state.clusters.Cluster(name), step.To)
			}
			// The state in which a later step will find the cluster is not known yet.
			if !disrupted[name] && !v.mayBePreparedByCommand(execution, step, target) {
				findings = append(findings, v.checkStepFeasible(execution, step, target)...)
			}
			disrupted[name] = true
		}
		for _, finding := range append(findings, projected.checkAndRecordStep(&step.StepSpec, target)...) {
			if !slices.Contains(out, finding) {
				out = append(out, finding)
			}
		}
	}
	return out
}

// mayBePreparedByCommand reports whether the target of a step cannot be promoted now, but an
// earlier hook with the action [HookPrepareTarget] runs on the target's host. The feasibility of
// the step is then checked only when the step, or a drain for it, starts.
func (v View) mayBePreparedByCommand(e *Execution, s *Step, target string) bool {
	c := v.State.clusters.Cluster(s.Cluster)
	if !s.ChangesPrimary() || !c.Traits().SinglePrimary || c.MemberNamed(target) == nil {
		return false
	}
	// Without a primary, a prepared target would be promoted at once, which would turn a planned
	// switchover into a failover with data loss.
	if s.Kind == StepSwitchover && c.LacksLivePrimary() {
		return false
	}
	host := v.State.LocateMember(c.Spec, target).Host
	isExcluded := v.State.clusters.Host(host).Fenced || v.State.clusters.CheckGroupResidency(c, target) != nil
	if isExcluded || v.StandbyLag(c, target).IneligibleReason == "" {
		return false
	}
	return slices.ContainsFunc(e.Steps[:slices.Index(e.Steps, s)], func(earlier *Step) bool {
		return earlier.hasAction(StepHook, HookPrepareTarget) && earlier.Cluster == s.Cluster && earlier.Host == host
	})
}

// checkStepFeasible returns the reasons why the switchover or fence request of a disruptive step
// would be refused now. target is the member that the step would promote.
func (v View) checkStepFeasible(e *Execution, s *Step, target string) []health.Finding {
	if s.ChangesPrimary() {
		return v.checkPrimaryChange(e, v.State.clusters.Cluster(s.Cluster), &s.StepSpec, target)
	}
	return v.previewRefusals(e.fenceRequest(&s.StepSpec, s.Host))
}

// validate checks the fields of an execution that its author supplies. The error lists all
// problems.
func (e *Execution) validate() *entry.Error {
	var problems []string
	if strings.TrimSpace(e.Who.By) == "" {
		problems = append(problems, "the requester's name (--by) is required")
	}
	if strings.TrimSpace(e.Who.Reason) == "" {
		problems = append(problems, "a reason (--reason) is required")
	}
	texts := []string{
		e.Who.By, e.Who.Reason, e.Who.Ticket, e.IdempotencyKey, e.To, e.Plan, strings.Join(e.Override, ""),
	}
	if slices.ContainsFunc(texts, func(text string) bool { return len(text) > textutil.MaxNoteBytes }) {
		problems = append(problems,
			fmt.Sprintf("each text in the request, such as the reason or the ticket, must be at most %d bytes long",
				textutil.MaxNoteBytes))
	}
	if len(e.Override) > 19 {
		problems = append(problems, "an execution can override at most 19 rules")
	}
	if !slices.Contains([]string{ModePlanned, ModeFailover, ModeDrill, ModeAfterFailover}, e.Mode) {
		problems = append(problems,
			fmt.Sprintf("unknown mode %q. Use planned or failover", textutil.TruncateName(e.Mode)))
	}
	if len(problems) > 0 {
		return entry.Errorf(entry.CodeInvalid, "%s", strings.Join(problems, "; "))
	}
	return nil
}

// Clusters returns the names of the clusters that the execution covers.
func (e *Execution) Clusters() (names []string) {
	for _, a := range e.Targets {
		names = append(names, a.Cluster)
	}
	return names
}
