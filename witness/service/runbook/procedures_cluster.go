package runbook

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/host"
)

// clusterProcedures adds the procedures for one cluster. It omits each procedure that the cluster's
// kind or configuration does not support.
type clusterProcedures struct {
	*builder
	spec   *cluster.ClusterSpec
	traits cluster.Traits
	// targets holds the members to which the primary role can move. It is empty if data
	// residency or the lack of a replica leaves no choice.
	targets []cluster.MemberSpec
}

func (b *builder) newClusterProcedures(name string) *clusterProcedures {
	spec := b.config.Cluster(name)
	p := &clusterProcedures{builder: b, spec: spec, traits: witness.Traits(spec)}
	if allowed := findAllowedPrimaries(b.State, spec); len(allowed) > 1 {
		p.targets = allowed
	}
	return p
}

// findAllowedPrimaries returns the members that data residency allows to become the primary.
func findAllowedPrimaries(s *witness.State, spec *cluster.ClusterSpec) []cluster.MemberSpec {
	residency := s.Cluster(spec.Name).Residency()
	isExcluded := func(m cluster.MemberSpec) bool { return !residency.Allows(m.Name) }
	return slices.DeleteFunc(slices.Clone(spec.Members), isExcluded)
}

func (p *clusterProcedures) addManualSteps() {
	if len(p.targets) == 0 {
		p.addSubsection("Cluster %s: the primary has failed", p.spec.Name)
		reason := "it has no replica"
		if len(p.spec.Members) > 1 {
			reason = "the data residency rules do not allow any other member to become the primary"
		}
		p.addStep("Repair the primary or its host. The cluster cannot fail over, because " + reason + ".")
	} else {
		p.addBlockedFailover()
		p.addLossyPromotion()
		p.addForcedFailover()
		p.addSwitchover()
	}
	p.addMaintenance()
}

// addBlockedFailover adds the procedure for a failed host that the witnesses cannot confirm off.
func (p *clusterProcedures) addBlockedFailover() {
	if p.spec.Fencing == cluster.FencingNone {
		return
	}
	p.addSubsection("Cluster %s: the failover is blocked", p.spec.Name)
	p.addText("Use this procedure if a host has failed, and the witnesses cannot confirm that the host is off.")
	if tests := p.commandsForFenceDevices("fence test"); len(tests) > 0 {
		p.addStep("Test the fence devices of the failed host, and repair one if you can do so quickly. "+
			"As soon as a device works, the failover continues automatically. "+
			"In that case, skip to the last step.", tests...)
	}
	if p.spec.AcceptsEvidence(host.EvidenceOperator) {
		p.addConfirmOffSteps()
	} else {
		p.addStep("If no fence device can be repaired, repair the failed host itself. This cluster does not " +
			"accept a manual confirmation that a host is off.")
	}
	p.addVerification()
}

func (p *clusterProcedures) addConfirmOffSteps() {
	p.addSharedHostWarnings()
	p.addStep("Power the failed host off through its BMC, its hypervisor or its cloud console. " +
		"Alternatively, have someone unplug it. A host that does not respond is not necessarily off.")
	var commands []Command
	for _, m := range p.spec.Members {
		command := newCommand("fence confirm-off", m.Host, "--reason", "verified that it is off")
		commands = append(commands, command.onlyWhen("If you have verified that "+m.Host+" is off"))
	}
	p.addDangerousStep("Tell the witnesses that the host is off, so that the failover can continue. "+
		"This command does not ask for confirmation."+p.approvalNote(),
		"Continue only if you have verified that the host has no power and cannot start again. "+
			"If the host is still running, two primaries accept writes (split-brain) and you lose data. "+
			"Even if the host is off, the failover loses the writes that no replica has received.", commands...)
}

// addLossyPromotion adds the procedure that promotes a replica which lacks some writes.
func (p *clusterProcedures) addLossyPromotion() {
	if !p.traits.PatroniAPI && !p.traits.AcceptsLoss {
		return
	}
	p.addSubsection("Cluster %s: no replica can be promoted", p.spec.Name)
	p.addText("Use this procedure if the primary is down, and every replica is too far behind to be promoted.")
	p.addSharedHostWarnings()
	p.addStep("Try to bring the old primary back, because that loses no data. Start any replica that is stopped.")
	if p.spec.Fencing == cluster.FencingNone {
		p.addStep("If the old primary cannot be recovered in time, power its host off.")
	} else {
		p.addStep("If the old primary cannot be recovered in time, the witnesses must know that its host is off. " +
			"Follow the steps in the section \"the failover is blocked\" for this cluster.")
	}
	text := "Promote the replica that has the most data."
	commands := p.commandsForTargets("To promote", func(member string) Command {
		if p.traits.PatroniAPI {
			return Command{Line: patroni.Patronictl(p.spec, "failover", nil, "--candidate", member)}
		}
		return newCommand("switchover", p.spec.Name,
			"--to", member, "--override", cluster.RuleBehind, "--reason", "the old primary is lost")
	})
	if p.traits.PatroniAPI {
		text += patronictlNote
	} else {
		text += " The command does not ask for confirmation." + p.approvalNote()
	}
	const precondition = "Continue only if you have verified that the host of the old primary is off " +
		"and cannot start again. " +
		"A host that does not respond may still accept writes, so promoting a replica could cause split-brain. " +
		"All writes that the replica has not received are lost permanently. " +
		"Get the service owner's consent to this loss first."
	p.addDangerousStep(text, precondition, commands...)
	p.addVerification()
}

// addForcedFailover adds the procedure for a primary that is unusable, but that the witnesses
// consider healthy.
func (p *clusterProcedures) addForcedFailover() {
	if !p.canPowerOff() {
		return
	}
	const reason = "the primary is unusable"
	var commands []Command
	switch {
	case p.traits.SinglePrimary:
		commands = []Command{newCommand("failover", p.spec.Name, "--force", "--reason", reason)}
	case len(p.spec.Members) == 2:
		commands = p.commandsForTargets("To move the resources to", func(member string) Command {
			return newCommand("plan run", p.spec.Name, "--failover", "--to", member, "--reason", reason)
		})
	default: // In a larger corosync cluster, the target does not determine which node is powered off.
		commands = p.commandsForFenceDevices("fence off", "--override", "fence.primary", "--reason", reason)
	}
	p.addSubsection("Cluster %s: force a failover", p.spec.Name)
	p.addText("Use this procedure if clients cannot use the primary, but no automatic failover starts.")
	p.addSharedHostWarnings()
	text := "Force the failover. "
	if len(commands) > 1 {
		text += "Run only the one command below that fits your case. "
	}
	p.addDangerousStep(text+"The command powers off the host of the primary, so that "+
		"another member takes over."+p.approvalNote(),
		"Continue only if a switchover is impossible or has failed, and another member is ready to take over. "+
			"The command cuts the power without a clean shutdown. "+
			"Writes that no replica has received are lost.", commands...)
	p.addVerification()
}

// addSharedHostWarnings warns about each host whose power-off would also affect other clusters. It
// names those clusters only if the user may read all of them.
func (p *clusterProcedures) addSharedHostWarnings() {
	const maxNames = 10
	for _, m := range p.spec.Members {
		var others []string
		for c := range p.State.MembersOnHost(m.Host) {
			if c.Name != p.spec.Name {
				others = append(others, c.Name)
			}
		}
		if len(others) == 0 {
			continue
		}
		names := ""
		if canReadAll(p.CanRead, others) {
			names = " (" + textutil.JoinFirst(others, maxNames) + ")"
		}
		p.addWarning("Powering off host %s also stops the members of other clusters on that host%s. "+
			"If one of those members is a working primary, switch its cluster over first.", m.Host, names)
	}
}

// canPowerOff reports whether the witnesses can power off at least one host of the cluster.
func (p *clusterProcedures) canPowerOff() bool {
	hasDevice := func(m cluster.MemberSpec) bool {
		h := p.config.Host(m.Host)
		return len(h.Fence) > 0 && !h.HasOnlyStorageDevice(p.config)
	}
	return witness.AllKinds.Of(p.spec).UsesFenceDevices(p.spec) && slices.ContainsFunc(p.spec.Members, hasDevice)
}

func (p *clusterProcedures) addSwitchover() {
	p.addSubsection("Cluster %s: switch over", p.spec.Name)
	p.addText("Use this procedure to move the primary role to another member while the primary is healthy. " +
		"Writes stop briefly.")
	if p.traits.SinglePrimary {
		p.addStep("Write down the name of the current primary. You need that name for a rollback.", p.showCommand())
	} else {
		p.addText("The switchover requires witness-agent on every node.")
		p.addStep("Write down the name of the node that runs the Pacemaker resources. You need that name for a " +
			"rollback.")
	}
	p.addStep("Switch over. The command shows its steps and asks for confirmation.",
		p.switchoverCommands("To move the primary to", "planned switchover")...)
}

// addMaintenance adds the commands that start and end maintenance mode. Pacemaker has its own
// maintenance mode, which does not involve the witnesses.
func (p *clusterProcedures) addMaintenance() {
	pause := newCommand("cluster pause", p.spec.Name, "--reason", "maintenance")
	resume := newCommand("cluster resume", p.spec.Name, "--reason", "the maintenance is finished")
	note := " Leave witness-agent running."
	switch {
	case p.traits.PatroniAPI:
		pause.Line = patroni.Patronictl(p.spec, "pause", nil, "--wait")
		resume.Line = patroni.Patronictl(p.spec, "resume", nil, "--wait")
		note = patronictlNote
	case !p.traits.AgentSessions:
		return
	}
	p.addSubsection("Cluster %s: start or end maintenance mode", p.spec.Name)
	p.addText("Maintenance mode disables automatic failover. " +
		"If maintenance mode is already on and is blocking a failover that you need, skip to the last step to end it.")
	p.addStep("Start maintenance mode before you stop or restart the database."+note, pause)
	p.addDangerousStep("End maintenance mode.",
		"Continue only if the maintenance is finished, and no replica was promoted manually. "+
			"If the primary is still down, a failover starts. "+
			"The failover can power off the primary's host, "+
			"and can lose the writes that no replica has received.", resume)
}

// addRollback adds the procedure that brings a former primary back, and moves the role back to it.
func (p *clusterProcedures) addRollback() {
	p.addSubsection("Cluster %s: return to the former primary", p.spec.Name)
	p.addText("Use this procedure after a failover or a switchover. Skip the steps that do not apply.")
	if p.traits.SinglePrimary && p.spec.PowerOn != cluster.PowerOnManual && p.canPowerOff() {
		p.addText("The old primary may have writes that never reached the new primary. After an automatic " +
			"failover, the witnesses may power its host on again, which can discard those writes. If you need the " +
			"writes, fence the host manually before you repair it, even if it is already off. Manual fencing cancels " +
			"the automatic power-on. For the command, see the section \"fence off\" in docs/reference/cli.md.")
	}
	const precondition = "Continue only if the fault is repaired. " +
		"When the host rejoins, it can discard writes that never reached the new primary. " +
		"If you need those writes, copy the host's disk first. " +
		"To prevent split-brain, make sure that the host does not start a writable database when it boots."
	text := "If the host is still off, check the precondition below first. Then power the host on manually."
	powerOn := p.commandsForFenceDevices("fence on", "--reason", "the host is repaired")
	if len(powerOn) > 0 {
		text = "If the host is still off, check the precondition below first. " +
			"Then power the host on with this command, or manually if no fence device works."
	}
	p.addDangerousStep(text, precondition, powerOn...)
	if unblock := p.commandsForFenceDevices("fence unblock", "--reason", "the host was rebooted"); len(unblock) > 0 {
		p.addDangerousStep("If the host is on the Ceph blocklist, unblock it.",
			"Continue only if the host was rebooted after it was fenced. "+
				"Otherwise its old connections to Ceph can corrupt data.", unblock...)
	}
	p.addStep("Repeat the following command until it shows that the former primary has rejoined and is ready.",
		p.showCommand())
	if len(p.targets) == 0 {
		return
	}
	if p.traits.PatroniAPI {
		var commands []Command
		for _, m := range p.spec.Members {
			line := patroni.Patronictl(p.spec, "reinit", []string{m.Name})
			commands = append(commands, Command{When: "To reinitialize " + m.Name, Line: line})
		}
		p.addDangerousStep("If the former primary cannot rejoin, rebuild it from the current primary."+patronictlNote,
			"Continue only if another member is the primary, and you need none of the data on the former primary. "+
				"The command deletes the former primary's data directory.", commands...)
	}
	p.addStep("When the former primary is ready, switch back. This interrupts writes briefly.",
		p.switchoverCommands("If the former primary is", "failback")...)
}

// patronictlNote continues the text of a step that uses patronictl.
const patronictlNote = " Run the command on a running host of the cluster. " +
	"If your Patroni configuration file is in another location, change the path in the command."

// approvalNote continues the text of a step whose request may need approval.
func (p *clusterProcedures) approvalNote() string {
	if !p.needsApproval(p.spec.Name) {
		return ""
	}
	return " The request needs approval from a second user. See the section \"Approve a request\"."
}

func (p *clusterProcedures) showCommand() Command { return newCommand("cluster show", p.spec.Name) }

func (p *clusterProcedures) addVerification() {
	text := "Repeat the following command until another member is the primary."
	if !p.traits.SinglePrimary {
		text = "Repeat the following command until the witnesses give their quorum vote to the " +
			"remaining nodes. " +
			"Wait for Pacemaker to start the resources."
	}
	p.addStep(text+" Then check that the application works.", p.showCommand())
}

func (p *clusterProcedures) switchoverCommands(when, reason string) []Command {
	return p.commandsForTargets(when, func(member string) Command {
		return newCommand("switchover", p.spec.Name, "--to", member, "--reason", reason)
	})
}

// commandsForTargets returns one alternative for each member that can become the primary. The name
// of the member completes the text in when.
func (p *clusterProcedures) commandsForTargets(when string, command func(member string) Command) (out []Command) {
	for _, m := range p.targets {
		out = append(out, command(m.Name).onlyWhen(fmt.Sprintf("%s %s on host %s", when, m.Name, m.Host)))
	}
	return out
}

// commandsForFenceDevices returns one alternative for each host that has a suitable fence device.
func (p *clusterProcedures) commandsForFenceDevices(subcommand string, options ...string) (out []Command) {
	for _, m := range p.spec.Members {
		h := p.config.Host(m.Host)
		hasDevice := len(h.Fence) > 0
		switch subcommand {
		case "fence off", "fence on":
			hasDevice = hasDevice && !h.HasOnlyStorageDevice(p.config)
		case "fence unblock":
			hasDevice = h.StorageDevice(p.config) != nil
		}
		if hasDevice {
			when := fmt.Sprintf("For host %s (member %s)", m.Host, m.Name)
			out = append(out, newCommand(subcommand, m.Host, options...).onlyWhen(when))
		}
	}
	return out
}
