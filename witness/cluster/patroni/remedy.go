package patroni

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// Remediate adds the steps that an operator should take for a cluster. If the primary's lease has
// ended and a failover is pending, the steps address the rule that blocks it. Otherwise they end
// the maintenance mode and bring back the members that could not take over.
func (Kind) Remediate(view cluster.View, builder *cluster.RemediationBuilder) {
	switch c := builder.Cluster; {
	case c.PendingFence != nil:
		rule := view.Evaluate(c.Name).DecisiveRule
		if (rule == "fence.pending" || rule == "failover.fence") && !canFailOverUnattended(view, c) {
			rule = "fence.unconfirmed" // The next attempt is expected to fail like the earlier ones.
		}
		addUnblockSteps(view, builder, rule)
	case c.Primary != "" || c.LastPrimary != "": // Before the first primary, no member counts as missing.
		if c.Settings.Pause {
			addResumeStep(builder)
		}
		addMemberRecoverySteps(view, builder)
	}
}

// addUnblockSteps adds the steps that unblock a pending failover, given the name of the rule that
// blocks it. It adds nothing for a rule that needs no operator.
func addUnblockSteps(view cluster.View, builder *cluster.RemediationBuilder, rule string) {
	c, hostName := builder.Cluster, builder.Cluster.PendingFence.Host
	switch rule {
	case "fence.unconfirmed", "fence.device":
		builder.NextSteps = append(builder.NextSteps,
			host.WrongDeviceSteps(hostName, builder.State.WrongDevices(hostName)...)...)
		if c.Spec.AcceptsEvidence(host.EvidenceOperator) {
			builder.AddConfirmOffStep(hostName)
			return
		}
		builder.AddStep(fmt.Sprintf("fix the fence device of %[2]s. You cannot confirm manually that the host is "+
			"off, because the `accepted_evidence` setting of cluster %[1]s does not allow that. "+
			"To see the device's errors, run:", c.Name, hostName),
			"", "witnessctl fence test "+hostName)
	case "fence.rate":
		builder.AddStep(fmt.Sprintf("%s was fenced repeatedly, so the fencing rate limit blocks another power-off. "+
			"Find out why the host keeps failing. To let the failover continue, override the limit and power the "+
			"host off:", hostName), "",
			"witnessctl fence off "+hostName+" --override fence.rate --reason 'keep it off after repeated failures'")
	case host.RuleHeard:
		builder.AddStep("the witnesses are not serving all requests "+
			"from "+hostName+". They cannot tell whether the primary is really down. Find and stop whatever is "+
			"overloading them. The failover is blocked until shortly after the overload ends. To fail over sooner, "+
			"power off the primary's host, but only if you are sure that "+c.Primary+" serves no clients:",
			"",
			"witnessctl fence off "+hostName+" --reason 'it serves no clients'")
	case rulePromotable:
		builder.AddStep(fmt.Sprintf("fix the problem that keeps the replicas from acquiring the leader key. Or "+
			"restart Patroni on the old primary %s, so that it can become primary again:", c.Primary), hostName,
			restartPatroni)
	case "candidate.connected":
		builder.AddStep("fix the network between the witnesses and the hosts. "+
			"Alternatively, power off "+hostName+" to let the failover continue, but only if you are sure "+
			"that "+c.Primary+
			" serves no clients:",
			"",
			"witnessctl fence off "+hostName+" --reason 'it serves no clients'")
	case "patroni.managed":
		addResumeStep(builder)
	case "candidate.exists", "fence.blast-radius":
		addMemberRecoverySteps(view, builder)
		advice := "or bring the old primary " + c.Primary + " back"
		if view.Hosts().IsHostUnresponsive(hostName) {
			advice += ". Its host does not respond, so check its power and network first. Then restart Patroni there"
		}
		builder.AddStep(advice+":", hostName, restartPatroni)
	}
}

const restartPatroni = "systemctl restart patroni"

// addResumeStep adds the step that ends Patroni's maintenance mode. The command must run on a host
// where Patroni runs, so the step names the host of the first healthy member, or else the primary's
// host.
func addResumeStep(builder *cluster.RemediationBuilder) {
	c := builder.Cluster
	hostName := c.PrimaryHost
	for i := range c.Members {
		m := &c.Members[i]
		isRunning := m.Host != "" && m.Healthy() && !builder.State.Host(m.Host).Fenced
		isFailedPrimary := c.PendingFence != nil && m.Name == c.Primary
		if isRunning && !isFailedPrimary {
			hostName = m.Host
			break
		}
	}
	builder.AddStep("when the maintenance is finished, resume the cluster:", hostName, patronictlCommand(c, "resume"))
}

// addMemberRecoverySteps adds the steps that bring back each configured member that could not take
// over from the primary.
func addMemberRecoverySteps(view cluster.View, builder *cluster.RemediationBuilder) {
	race := newConnectedRace(view, builder.Cluster)
	hasCandidate := race.hasCandidate()
	for i := range builder.Cluster.Spec.Members {
		spec := &builder.Cluster.Spec.Members[i]
		if spec.Name == builder.Cluster.Primary {
			continue
		}
		if addStepsIfFencedBeforeRestore(builder, spec) || builder.AddStepsIfHostOff(spec) {
			continue
		}
		m := builder.Cluster.MemberNamed(spec.Name)
		isDisconnected := m == nil || slices.Contains(race.disconnected, m.Name)
		switch {
		case isDisconnected && builder.Cluster.FormerPrimaryOn(spec.Host) != nil:
			// A restart of Patroni 3.0 would release the commits that wait for the promoted
			// standby.
			builder.AddIneligible(spec, "is not connected to the witnesses")
			builder.AddStep(fmt.Sprintf("%s is a former primary and may still be running. "+
				"It should rejoin when its host %s is reachable again. "+
				"If it does not rejoin, stop PostgreSQL on that host first, and then restart Patroni",
				spec.Name, spec.Host), "", "")
		case isDisconnected && view.Hosts().IsHostUnresponsive(spec.Host):
			builder.AddIneligible(spec, "is not connected to the witnesses")
			addUnresponsiveHostSteps(view, builder, spec)
		case isDisconnected:
			builder.AddIneligible(spec, "is not connected to the witnesses")
			advice := fmt.Sprintf("if %s does not rejoin automatically, restart Patroni on %s:", spec.Name, spec.Host)
			builder.AddStep(advice, spec.Host, restartPatroni)
		case m.Healthy() && hasCandidate:
			// A running member needs no steps as long as some replica could take over.
		case m.Healthy() && checkResidency(builder.Cluster, m.Name) != nil:
			builder.AddResidencyStep(spec)
		case m.Healthy():
			addEligibilitySteps(builder, race, spec, m)
		case m.State == "stopped":
			builder.AddIneligible(spec, "is stopped")
			builder.AddStep("", spec.Host, restartPatroni)
		case m.State == "crashed" || strings.HasSuffix(m.State, " failed"):
			builder.AddIneligible(spec, "cannot start ("+m.State+")")
			builder.AddStep(fmt.Sprintf("check the PostgreSQL log on %s for the cause. "+
				"To reinitialize the replica from %s, run:",
				spec.Host, textutil.OrDefault(builder.Cluster.Primary, "the primary")),
				spec.Host,
				patronictlCommand(builder.Cluster, "reinit", spec.Name))
		}
	}
}

// addStepsIfFencedBeforeRestore reports whether the power-off of a member's host is known only from a
// backup, and if so adds the step that confirms it again.
func addStepsIfFencedBeforeRestore(builder *cluster.RemediationBuilder, spec *cluster.MemberSpec) bool {
	h := builder.State.Host(spec.Host)
	if !h.Fenced || h.IsBlocklisted() || builder.State.IsConfirmedOff(builder.Cluster, spec.Host) {
		return false
	}
	builder.AddIneligible(spec, "has not reported since the witnesses were restored")
	builder.AddStep(fmt.Sprintf("%s was fenced before the restore, and may have been powered on since then. "+
		"If the host is running, start Patroni on it. If you have verified that the host is off, run:", spec.Host),
		"", "witnessctl fence confirm-off "+spec.Host+" --reason 'verified that it is off'")
	return true
}

// addUnresponsiveHostSteps adds the steps for a member on whose host an operator cannot log in.
func addUnresponsiveHostSteps(view cluster.View, builder *cluster.RemediationBuilder, spec *cluster.MemberSpec) {
	if len(view.Hosts().AvailableFencers(spec.Host)) == 0 {
		builder.AddStartHostStep(spec, spec.Host+" does not respond. Check its power and its network", "")
		return
	}
	builder.AddStartHostStep(spec,
		spec.Host+" does not respond. Check whether it is still booting or its network is down. "+
			"If neither is the case, reboot it",
		"witnessctl fence reboot "+spec.Host+" --reason 'it does not respond'")
}

// addEligibilitySteps adds the steps for a member that is running, but that Patroni's rules exclude
// from promotion because of a tag, a diverged timeline or another reason such as lag.
func addEligibilitySteps(
	builder *cluster.RemediationBuilder, race *leaderRace, spec *cluster.MemberSpec, m *cluster.Member,
) {
	reported := race.keys.Member(m.Name)
	if reported == nil || race.checkCandidate(m) == nil {
		return
	}
	tag, excluded := reported.Tags.NoFailover(reported.Version)
	switch {
	case excluded:
		tag, _, _ = strings.Cut(tag, " ")
		builder.AddStep("remove "+tag+" from the tags in the patroni.yml of "+spec.Name+", and reload Patroni:",
			spec.Host,
			"systemctl reload patroni")
	case race.keys.CheckNotDiverged(reported) != nil:
		builder.AddIneligible(spec, "has diverged from the primary")
		when := "Then"
		if race.keys.LeaderDown {
			when = "When the cluster has a primary again,"
		}
		builder.AddStep(fmt.Sprintf("%s has writes that no other member has. "+
			"Reinitializing discards these writes, so save them if you need them. "+
			"%s reinitialize the member from the primary:", spec.Name, when),
			spec.Host,
			patronictlCommand(builder.Cluster, "reinit", spec.Name))
	default:
		builder.AddStep("check whether replica "+spec.Name+" is catching up:",
			spec.Host, patronictlCommand(builder.Cluster, "list"))
	}
}

// Patronictl returns a patronictl command line for a cluster, escaped for a shell. Patroni
// identifies a cluster by its scope, which is the last part of the key prefix. For Citus, the prefix
// ends with the scope and a group number. The witnesses do not know the configuration's path, so
// this uses Debian's.
func Patronictl(spec *cluster.ClusterSpec, verb string, members []string, options ...string) string {
	parts := strings.Split(strings.Trim(spec.Prefix(), "/"), "/")
	scope := parts[len(parts)-1]
	if _, err := strconv.Atoi(scope); err == nil && len(parts) > 2 {
		options = append([]string{"--group", scope}, options...)
		scope = parts[len(parts)-2]
	}
	operands := append([]string{scope}, members...)
	return escape.ShellCommand("patronictl -c /etc/patroni/config.yml "+verb, operands, options...)
}

// patronictlCommand is like [Patronictl] for a command without options.
func patronictlCommand(c *cluster.Cluster, verb string, members ...string) string {
	return Patronictl(c.Spec, verb, members)
}
