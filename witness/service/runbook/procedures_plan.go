package runbook

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/recovery"
)

const executionNote = " Replace EXECUTION with the number that witnessctl printed when you started the plan."

// visiblePlans returns the plans for the service's clusters that the user may view.
func (b *builder) visiblePlans() []*recovery.PlanSpec {
	return slices.DeleteFunc(findPlans(b.config, b.clusters), func(plan *recovery.PlanSpec) bool {
		return !canReadAll(b.CanRead, plan.Clusters)
	})
}

// addPlan adds the procedure that runs a configured recovery plan.
func (b *builder) addPlan(plan *recovery.PlanSpec) {
	b.addSubsection("Run the recovery plan %s", plan.Name)
	b.addText("The plan covers these clusters: %s.", textutil.JoinFirst(plan.Clusters, 20))
	isOther := func(name string) bool { return !slices.Contains(b.clusters, name) }
	if slices.ContainsFunc(plan.Clusters, isOther) {
		b.addWarning("The plan also affects clusters that this service does not depend on.")
	}
	if len(plan.Steps) == 0 {
		b.addText("The plan first checks all of its clusters, and then moves their primaries. " +
			"If cluster A depends on cluster B, the primary of B is moved first.")
	} else {
		table := b.addTable("Plan step", "Action", "Modes")
		for _, spec := range plan.Steps {
			step := recovery.Step{StepSpec: spec}
			table.addRow(spec.ID, step.Describe().String(), cmp.Or(strings.Join(spec.When, ", "), "all"))
		}
	}
	b.addPlanStart(plan)
	if slices.ContainsFunc(plan.Steps, func(s recovery.StepSpec) bool { return s.Kind == recovery.StepApprove }) {
		b.addStep("When the plan waits at an approval step, ask an approver to run this command."+executionNote,
			newCommand("execution approve", "EXECUTION", "--reason", "checked the result so far"))
	}
	b.addStep("Check the result of each step."+executionNote, newCommand("execution show", "EXECUTION"))
}

// addPlanStart adds a step for each mode in which a plan can be started.
func (b *builder) addPlanStart(plan *recovery.PlanSpec) {
	isGenerated := len(plan.Steps) == 0
	hasStep := func(mode string, matches func(*recovery.StepSpec) bool) bool {
		return slices.ContainsFunc(plan.Steps, func(s recovery.StepSpec) bool {
			return s.RunsInMode(mode) && matches(&s)
		})
	}
	const powersOff = "The plan powers hosts off immediately, without a clean shutdown. " +
		"Writes that no replica has received are lost."
	if isGenerated || hasStep(recovery.ModePlanned, func(*recovery.StepSpec) bool { return true }) {
		precondition := ""
		if hasStep(recovery.ModePlanned, (*recovery.StepSpec).MayPowerOff) {
			precondition = "Continue only if you have read the plan's steps. One of them can fence hosts even if " +
				"the primaries are healthy. " + powersOff
		}
		b.addDangerousStep(
			"For a planned move of running primaries, start the plan. It shows its steps and asks for confirmation.",
			precondition, b.planCommands(plan, "--reason", "planned recovery")...)
	}
	canFailOver := hasStep(recovery.ModeFailover, (*recovery.StepSpec).MayPowerOff)
	if canFailOver || isGenerated && !slices.ContainsFunc(plan.Clusters, b.cannotBeFenced) {
		b.addDangerousStep("If the primaries are unusable, start the plan in failover mode instead.",
			"Continue only if a switchover is impossible or has failed. The replicas that will take over must also "+
				"be ready. "+powersOff,
			b.planCommands(plan, "--failover", "--reason", "the primaries are unusable")...)
	}
}

// planCommands returns the command that starts a plan, with one alternative for each site at which
// all of its clusters have a member. Without a choice of sites, the plan chooses its targets.
func (b *builder) planCommands(plan *recovery.PlanSpec, options ...string) (commands []Command) {
	moved := slices.DeleteFunc(slices.Clone(plan.Clusters), func(name string) bool {
		return !plan.UsesExecutionTarget(name)
	})
	for _, site := range b.config.Sites {
		hasNoTarget := func(name string) bool { return !b.hasTargetAt(name, site.Name) }
		if len(moved) > 0 && !slices.ContainsFunc(moved, hasNoTarget) {
			command := newCommand("plan run", plan.Name, append([]string{"--to", site.Name}, options...)...)
			commands = append(commands, command.onlyWhen("To move the primaries to site "+site.Name))
		}
	}
	// If all members are at one site, every primary is already there, and --to would move nothing.
	hasMemberElsewhere := func(name string) bool {
		members := b.config.Cluster(name).Members
		site := b.config.Host(members[0].Host).Site
		return len(recovery.MembersAt(b.config, b.config.Cluster(name), site)) < len(members)
	}
	if len(commands) == 0 || !slices.ContainsFunc(moved, hasMemberElsewhere) {
		return []Command{newCommand("plan run", plan.Name, options...)}
	}
	return commands
}

// hasTargetAt reports whether the primary of a cluster may run at a site.
func (b *builder) hasTargetAt(name, site string) bool {
	members := recovery.MembersAt(b.config, b.config.Cluster(name), site)
	return slices.ContainsFunc(members, b.State.Cluster(name).Residency().Allows)
}

// cannotBeFenced reports whether the witnesses never power off the hosts of a cluster.
func (b *builder) cannotBeFenced(name string) bool {
	return !b.newClusterProcedures(name).canPowerOff()
}

func (b *builder) addPlanRollback() {
	b.addSubsection("Roll back a recovery plan")
	b.addText("You can return the primaries to their original members in two ways. While the plan is running, use " +
		"a rollback. After it has ended, use a failback. A failback needs the same approvals as the plan before it " +
		"starts.")
	b.addDangerousStep("Move the primaries back to where they were before the plan."+executionNote,
		"Continue only if the former primaries are usable. "+
			"If the plan has powered hosts off, "+
			"make sure that you can afford to lose any writes that exist only on those hosts. "+
			"The hosts may discard these writes when they rejoin their clusters.",
		newCommand("execution abort", "EXECUTION", "--rollback", "--reason", "roll back the plan").
			onlyWhen("If the plan is still running"),
		newCommand("execution failback", "EXECUTION", "--reason", "failback").
			onlyWhen("If the plan has ended, and the former primaries have rejoined"))
}
