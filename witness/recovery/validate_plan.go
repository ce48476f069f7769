package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// These limits on one plan bound the size of a Raft log entry and of the state.
const (
	maxClusters = 50
	maxSteps    = 1000
	// maxPowerAndDrainSteps limits the steps that switch power or begin a drain. Validation
	// compares each of them with all other steps, and runs inside the state machine.
	maxPowerAndDrainSteps = 100
	maxTimeout            = 7 * 24 * time.Hour
)

// checkPlan validates a plan: its name and size, each step, and the dependencies between the steps.
// Errors are added to the checker, with path as their location in the configuration.
func (c checker) checkPlan(path string, plan *PlanSpec) {
	c.CheckName(c.DefinedNames("plan"), path+".name", plan.Name, "plan")
	if c.config.Cluster(plan.Name) != nil {
		c.Add(path+".name", "the name %q is already used by a cluster. "+
			"Each cluster automatically has a default plan with the same name as the cluster. "+
			"Choose another name", plan.Name)
	}
	if plan.TargetDuration < 0 {
		c.Add(path+".target_duration", "the target duration must not be negative")
	}
	hasInvalidClusterCount := len(plan.Clusters) == 0 || len(plan.Clusters) > maxClusters
	if hasInvalidClusterCount || len(plan.effectiveSteps(c.config)) > maxSteps {
		c.Add(path, "plan %q must have 1 to %d clusters and at most %d steps", plan.Name, maxClusters, maxSteps)
		return
	}
	c.checkClusterList(path+".clusters", plan.Clusters)
	seen := map[string]bool{NeedsStart: true}
	for i := range plan.Steps {
		step := &plan.Steps[i]
		stepPath := fmt.Sprintf("%s.steps[%d]", path, i)
		for j, id := range step.Needs {
			if !seen[id] {
				c.Add(fmt.Sprintf("%s.needs[%d]", stepPath, j),
					"no earlier step has the ID %q. A step can depend only on steps that are listed before it", id)
			}
		}
		if step.ID == NeedsStart {
			c.Add(stepPath+".id", "the ID %q is reserved for the start of the plan. Choose another ID", NeedsStart)
		} else {
			c.CheckName(seen, stepPath+".id", step.ID, "step")
		}
		c.checkStep(stepPath, plan, step)
	}
	powerAndDrainSteps := 0
	for _, step := range plan.Steps {
		if step.Kind == StepFence || step.Kind == StepFailover || step.hasAction(StepDrain, DrainBegin) {
			powerAndDrainSteps++
		}
	}
	if powerAndDrainSteps > maxPowerAndDrainSteps {
		c.Add(path, "plan %q has %d steps that fence, fail over or start a drain, but the limit is %d",
			plan.Name, powerAndDrainSteps, maxPowerAndDrainSteps)
		return
	}
	c.checkStepGraph(path, plan)
}

// checkStep validates one step of a plan by itself. The step may use only the settings of its kind,
// and must have those that the kind requires.
func (c checker) checkStep(path string, plan *PlanSpec, step *StepSpec) {
	kind, known := lookupStepKind(step.Kind)
	if !known {
		var names []string
		for _, kind := range stepKinds {
			names = append(names, kind.name)
		}
		c.checkChoice(path+".kind", step.Kind, names...)
		return
	}
	set := map[string]bool{
		"cluster":            step.Cluster != "",
		"to":                 step.To != "",
		"host":               step.Host != "",
		"endpoint":           step.Endpoint != "",
		"action":             step.Action != "",
		"command":            step.Command != "",
		"checks":             len(step.Checks) > 0,
		"duration":           step.Duration != 0,
		"until":              step.Until != "",
		"message":            step.Message != "",
		"approvers":          len(step.Approvers) > 0,
		"required_approvals": step.RequiredApprovals != 0,
		"escalate_after":     step.EscalateAfter != 0,
	}
	for _, key := range textutil.SortedKeys(set) {
		if set[key] && !slices.Contains(kind.settings, key) {
			c.Add(path+"."+key, "the setting %s cannot be used in a step of kind %s", key, step.Kind)
		}
	}
	c.OneOf(path+".on_failure", step.OnFailure, "", OnFailureStop, OnFailureContinue, OnFailureRollback)
	for i, mode := range step.When {
		c.checkChoice(fmt.Sprintf("%s.when[%d]", path, i), mode, ModePlanned, ModeFailover, ModeDrill)
	}
	if kind.actions != nil {
		c.checkChoice(path+".action", step.Action, kind.actions...)
	}
	shortest := min(step.Timeout, step.Duration, step.EscalateAfter)
	longest := max(step.Timeout, step.Duration, step.EscalateAfter)
	if shortest < 0 || longest > entry.Duration(maxTimeout) {
		c.Add(path, "`timeout`, `duration` and `escalate_after` of step %q must each be between 0s and %s",
			step.ID, maxTimeout)
	}
	if len(step.Message) > textutil.MaxNoteBytes {
		c.Add(path+".message", "the message must be at most %d bytes long", textutil.MaxNoteBytes)
	}
	spec := c.config.Cluster(step.Cluster)
	if step.Cluster != "" && !slices.Contains(plan.Clusters, step.Cluster) {
		c.Add(path+".cluster", "cluster %q is not listed in the clusters of plan %q", step.Cluster, plan.Name)
		spec = nil
	}
	c.checkReferences(path, step, kind, spec)
	c.checkRequiredSettings(path, plan, step, spec)
}

// checkReferences validates the endpoint, host, target, checks and wait condition that a step
// names. spec is the step's cluster, or nil if the step has no valid one.
func (c checker) checkReferences(path string, step *StepSpec, kind stepKind, spec *cluster.ClusterSpec) {
	switch endpoint := c.config.RecoveryConfig().Endpoint(step.Endpoint); {
	case step.Endpoint == "" || kind.drivers == nil:
	case endpoint == nil:
		c.AddMissing("endpoint", step.Endpoint, path+".endpoint", "endpoint %q is not configured", step.Endpoint)
	case !slices.Contains(kind.drivers, endpoint.Driver):
		c.Add(path+".endpoint",
			"endpoint %q uses the driver %s. A step of kind %s requires one of these drivers: %s",
			endpoint.Name, endpoint.Driver, step.Kind, textutil.JoinFirst(kind.drivers, 5))
	case endpoint.Driver != DriverWebhook && step.Cluster != "" && endpoint.Cluster != step.Cluster:
		c.Add(path+".endpoint", "endpoint %q belongs to cluster %q, not to %q",
			endpoint.Name, endpoint.Cluster, step.Cluster)
	}
	if step.Host != "" && c.config.Host(step.Host) == nil {
		c.AddMissing("host", step.Host, path+".host", "host %q is not configured", step.Host)
	}
	namesMemberOrSite := step.To != "" && step.To != ToOrigin
	if spec != nil && namesMemberOrSite && len(MembersAt(c.config, spec, step.To)) == 0 {
		c.Add(path+".to",
			"target %q is not valid. It must be a member of cluster %q, a site where that cluster has a member, "+
				"or %q (the original primary)",
			step.To, spec.Name, ToOrigin)
	}
	allowedChecks := []string{CheckLoss, CheckTimeline, CheckRows, CheckChecksums, CheckRejoin}
	if step.Kind == StepCheck {
		allowedChecks = []string{CheckAgent}
	}
	for i, check := range step.Checks {
		c.checkChoice(fmt.Sprintf("%s.checks[%d]", path, i), check, allowedChecks...)
	}
	c.OneOf(path+".until", step.Until, "", UntilWritable, UntilRejoined, UntilProtected)
}

// checkRequiredSettings adds an error for each requirement of its kind that a step does not meet.
// spec is the step's cluster, or nil if the step has no valid one.
func (c checker) checkRequiredSettings(path string, plan *PlanSpec, step *StepSpec, spec *cluster.ClusterSpec) {
	if step.needsCluster() && step.Cluster == "" {
		c.addRequirement(path, step, "a cluster")
	}
	switch step.Kind {
	case StepDrain:
		if step.Endpoint == "" {
			c.addRequirement(path, step, "an endpoint")
		}
	case StepFence:
		isOutsidePlan := c.config.Host(step.Host) != nil && len(clustersOn(c.config, plan.Clusters, step.Host)) == 0
		if step.Host == "" || isOutsidePlan {
			c.Add(path, "step %q has no valid host to fence. Set `host` to a host of a cluster in this plan", step.ID)
		}
	case StepHook:
		c.checkHookStep(path, step)
	case StepDNS:
		if spec != nil && spec.Zone == "" {
			c.addRequirement(path, step, "a cluster that has a DNS zone")
		}
	case StepWait:
		c.checkWaitStep(path, step)
	case StepCheck:
		hasSinglePrimary := spec != nil && c.config.Traits(spec).SinglePrimary
		if step.isAgentCheck() && hasSinglePrimary {
			c.Add(path, "step %q cannot use the check `agent`, which requires a corosync cluster. "+
				"Remove `agent` from `checks`", step.ID)
		}
		if step.isAgentCheck() && step.Endpoint != "" {
			c.Add(path, "step %q cannot combine `endpoint` with `checks: [agent]`. Remove one of them", step.ID)
		}
	case StepVerify:
		c.checkVerifyStep(path, step, spec)
	case StepNotify:
		if step.Message == "" {
			c.addRequirement(path, step, "a message")
		}
	case StepApprove:
		c.checkApprovalStep(path, step)
	}
}

// addRequirement adds the error that a step does not meet a requirement.
func (c checker) addRequirement(path string, s *StepSpec, requirement string) {
	c.Add(path, "step %q requires %s", s.ID, requirement)
}

// checkHookStep checks that a hook step either calls a webhook or names a command of an agent.
func (c checker) checkHookStep(path string, s *StepSpec) {
	hasBothOrNeither := (s.Endpoint == "") == (s.Command == "")
	hasHostWithoutCommand := s.Host != "" && s.Command == ""
	if hasBothOrNeither || hasHostWithoutCommand {
		c.addRequirement(path, s, "either `endpoint` (to call a webhook) or `command` (to run on an agent). "+
			"`host` is allowed only with `command`")
	}
	if s.Command != "" && !textutil.IsValidName(s.Command) {
		c.addRequirement(path, s, "the name of a command from agent.yaml. "+
			"The setting `command` does not accept a command line")
	}
	c.OneOf(path+".action", s.Action, "", HookPrepareTarget)
	if s.Action == HookPrepareTarget && s.Host == "" {
		c.addRequirement(path, s, "`host` for the action "+HookPrepareTarget+
			". Name the host of the target member")
	}
}

// checkWaitStep checks that a wait step has one thing to wait for, and enough time for it.
func (c checker) checkWaitStep(path string, s *StepSpec) {
	if (s.Duration == 0) == (s.Until == "") {
		c.addRequirement(path, s, "exactly one of `duration` and `until`")
	}
	if s.Timeout != 0 && s.Timeout <= s.Duration {
		c.addRequirement(path, s, "a `timeout` that is longer than its `duration`")
	}
}

// checkVerifyStep checks that a verify step lists checks, and that its cluster has an endpoint that
// can perform them.
func (c checker) checkVerifyStep(path string, s *StepSpec, spec *cluster.ClusterSpec) {
	if len(s.Checks) == 0 {
		c.addRequirement(path, s, "at least one entry in `checks`")
	}
	clients := c.config.RecoveryConfig().EndpointsOf(s.Cluster, clientDrivers...)
	if spec != nil && len(clients) == 0 {
		c.addRequirement(path, s, "a postgres, mariadb, redis or tcp endpoint for its cluster")
	}
	needsPostgres := slices.ContainsFunc(s.Checks, func(check string) bool { return check != CheckLoss })
	if needsPostgres && len(clients) > 0 && clients[0].Driver != DriverPostgres {
		c.addRequirement(path, s, "a postgres endpoint, because other endpoints can check only for data loss. "+
			"Set `checks: [loss]`, or use a postgres endpoint")
	}
}

// checkApprovalStep rejects an approval step that could be bypassed, or that could never be
// completed whichever users are configured.
func (c checker) checkApprovalStep(path string, step *StepSpec) {
	if step.OnFailure == OnFailureContinue {
		c.Add(path+".on_failure", "approval step %q cannot use `on_failure: continue`. "+
			"The plan would then proceed without approval. Use `stop` or `rollback`", step.ID)
	}
	for i, name := range step.Approvers {
		if slices.Contains([]string{"viewer", "operator", "fencer"}, name) {
			c.Add(fmt.Sprintf("%s.approvers[%d]", path, i),
				"the role %s cannot approve steps. Use the role %s or %s, or the name of a user",
				name, roleApprover, roleAdmin)
		}
	}
	listsOnlyUsers := len(step.Approvers) > 0 && !slices.ContainsFunc(step.Approvers, isApproverRole)
	hasTooFewUsers := listsOnlyUsers && step.RequiredApprovals > len(step.Approvers)
	if step.RequiredApprovals < 0 || step.RequiredApprovals > maxApprovals || hasTooFewUsers {
		suffix := ""
		if listsOnlyUsers {
			suffix = ", and must not exceed the number of names in `approvers`"
		}
		c.Add(path+".required_approvals",
			"approval step %q cannot require %d approvals. The number must be between 1 and %d%s",
			step.ID, step.RequiredApprovals, maxApprovals, suffix)
	}
	switch last := time.Duration(step.EscalateAfter) * time.Duration(len(step.Approvers)-1); {
	case step.EscalateAfter > 0 && len(step.Approvers) < 2:
		c.Add(path+".escalate_after", "approval step %q has no approver to escalate to. List at least two approvers",
			step.ID)
	case step.EscalateAfter > 0 && last >= step.EffectiveTimeout():
		c.Add(path+".escalate_after",
			"approval step %q would time out before its last approver is notified. The timeout is %s, but that "+
				"approver is notified after %s. Shorten `escalate_after`, or raise "+
				"`timeout`", step.ID, step.EffectiveTimeout(), last)
	}
}

// MembersAt resolves a target to members of a cluster. It returns the member with that name if
// there is one, and otherwise the members at the site with that name.
func MembersAt(cfg Config, spec *cluster.ClusterSpec, to string) (names []string) {
	if spec.Member(to) != nil {
		return []string{to}
	}
	for _, m := range spec.Members {
		if h := cfg.Host(m.Host); h != nil && h.Site == to && to != "" {
			names = append(names, m.Name)
		}
	}
	return names
}

// clustersOn returns those of the given clusters that have a member on a host.
func clustersOn(cfg Config, clusters []string, host string) []string {
	return slices.DeleteFunc(slices.Clone(clusters), func(name string) bool {
		spec := cfg.Cluster(name)
		return spec == nil || spec.MemberOn(host) == nil
	})
}
