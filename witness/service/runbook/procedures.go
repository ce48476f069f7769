package runbook

import (
	"slices"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/service"
)

// No command in a runbook has the flag --yes. A pasted command therefore still shows its effect and
// asks for confirmation, if it has a prompt.

// witnessctl returns the line for a subcommand. Only the subcommand is not escaped.
func witnessctl(subcommand string, operands []string, options ...string) string {
	return escape.ShellCommand("witnessctl "+subcommand, operands, options...)
}

// newCommand returns a witnessctl command with one operand.
func newCommand(subcommand, operand string, options ...string) Command {
	return Command{Line: witnessctl(subcommand, []string{operand}, options...)}
}

// onlyWhen returns the command as one of several alternatives.
func (c Command) onlyWhen(when string) Command {
	c.When = when
	return c
}

// addManualSteps adds the diagnosis, the recovery plans, and the procedures of each cluster in
// start order.
func (b *builder) addManualSteps() {
	b.addSection("Manual steps")
	b.addText("Run the commands on a machine that has credentials for the witnesses, unless a step names a host. " +
		"If a step offers alternatives, run only the command for your case. " +
		"Replace the text after --reason with your actual reason. The audit log records this text.")
	b.addText("Quorate may refuse a command because of a change freeze or a safety rule. The error names the rule.")
	b.addDiagnosis()
	for _, plan := range b.visiblePlans() {
		b.addPlan(plan)
	}
	for _, name := range b.clusters {
		b.newClusterProcedures(name).addManualSteps()
	}
	if slices.ContainsFunc(b.clusters, b.needsApproval) {
		b.addSubsection("Approve a request")
		b.addText("Use this procedure if a command reports that a request is waiting for approval. " +
			"Replace REQUEST with the number that the command printed.")
		b.addDangerousStep("Ask a second user with the approver role to run this command.",
			"The second user must independently check that the requested action is safe. "+
				"The conditions are listed above the command that you ran.",
			newCommand("fence approve", "REQUEST", "--reason", "checked the precondition independently"))
	}
}

// needsApproval reports whether some requests for a cluster need approval from a second user.
func (b *builder) needsApproval(name string) bool {
	policy, _ := b.config.ApprovalPolicy(b.config.Cluster(name))
	return policy != cluster.ApprovalNone
}

// addDiagnosis adds the steps with which every outage starts. None of them changes anything.
func (b *builder) addDiagnosis() {
	b.addSubsection("Find the cause of an outage")
	b.addStep("List the dependencies with their status. Start with the first dependency that is down.",
		newCommand("service show", b.Service.Name))
	if len(service.NamesOf(service.KindThirdParty, b.dependencies)) > 0 {
		b.addStep("If a third party (an external provider) is down or has an unknown status, contact its support. " +
			"Quorate has no failover for third parties.")
	}
	if len(b.clusters) == 0 {
		return
	}
	b.addStep("Check the witnesses. Without a quorum, no failover is possible and the procedures below fail. "+
		"In that case, restore the witnesses first. "+
		"Until the quorum is restored, do not restart Patroni or witness-agent. "+
		"Do not promote a replica manually, because the old primary may still accept writes.",
		Command{Line: witnessctl("status", nil)})
	var commands []Command
	for _, name := range b.clusters {
		commands = append(commands, newCommand("cluster explain", name).onlyWhen("For cluster "+name))
	}
	b.addStep("Find out why a cluster has not failed over. If a failover is in progress, wait for it to finish. "+
		"Otherwise, go to the procedure below that matches the cluster and the reported cause.", commands...)
	b.addStep("If every member of a cluster has lost its data, restore the database with your backup tool. " +
		"Quorate has no command for that.")
}

// addRollback adds the procedures that return the clusters to their former primaries.
func (b *builder) addRollback() {
	b.addSection("Rollback")
	if len(b.clusters) == 0 {
		b.addText("The service depends on no cluster, so there is nothing to roll back.")
		return
	}
	b.addText("A rollback moves the primary role back with a switchover. It does not recover writes that a " +
		"failover has lost. Roll back the clusters in the order in which they appear below.")
	if len(b.visiblePlans()) > 0 {
		b.addPlanRollback()
	}
	for _, name := range b.clusters {
		b.newClusterProcedures(name).addRollback()
	}
}
