package lease

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// Health returns the health status of a lease cluster, assuming that the state in v is current. It
// reports the most urgent problem. If the primary is healthy, the status describes whether the next
// failure could be handled automatically.
func (k Kind) Health(v cluster.View, c *cluster.Cluster) health.Health {
	s, state := v.State, StateOf(c)
	newHealth := func(cause, format string, args ...any) health.Health {
		return health.New(c.Name, cause, "", format, args...)
	}
	if c.Primary == "" {
		return vacantHealth(v, c)
	}
	if c.PendingFence != nil {
		verdict := v.Evaluate(c.Name)
		h := newHealth(pendingFenceCause(v, c, verdict.DecisiveRule), "%s", verdict.Summary)
		// These rules either state the impact already, or say that the next fencing attempt is in
		// progress.
		fencingRules := []string{"fence.unconfirmed", "fence.pending", "failover.fence"}
		isFencing := slices.Contains(fencingRules, verdict.DecisiveRule)
		if h.Status == health.Down && !isFencing {
			h.Reason = cluster.FormatBlocked(c, h.Reason)
		}
		return h
	}
	report := state.Replica(c.Primary).Report
	eligible, ineligible := findConnectedCandidates(v, c)
	switch to, _ := switchoverTarget(s, c); {
	case s.PendingPowerOff(c.PrimaryHost) != nil:
		return newHealth(health.CauseFencing, "%s, the host of primary %s, is being fenced",
			c.PrimaryHost, c.Primary)
	case to != "":
		return newHealth(health.CauseSwitchover, "%s is switching over from host %s to host %s",
			c.Name, c.PrimaryHost, to)
	case c.OverdueRenewal != nil:
		return newHealth(health.CausePrimaryUnresponsive,
			"primary %s may be down. Its lease is still valid, but its lease renewal is overdue (%s)", c.Primary,
			c.OverdueRenewal.Detail)
	case c.Settings.Pause && report.Primary && report.Ready:
		return newHealth(health.CausePaused, "%s", describeMaintenance(c))
	case report.Unchecked != "" && report.Ready:
		return newHealth(health.CausePrimaryUnhealthy, "primary %s is running, but its agent cannot check it. "+
			"Reason: %s",
			c.Primary,
			report.Unchecked)
	case !report.Primary || !report.Ready:
		return newHealth(health.CausePrimaryUnhealthy, "%s has the lease of cluster %s, but is not a healthy "+
			"primary. Reason: %s",
			c.Primary, c.Name,
			textutil.OrDefault(report.Reason, "it does not accept writes yet"))
	case report.WritesBlocked != "":
		return newHealth(health.CausePrimaryUnhealthy, "primary %s does not accept writes. Reason: %s",
			c.Primary, report.WritesBlocked)
	case len(eligible) == 0:
		return newHealth(health.CauseNoCandidate, "%s", describeNoCandidate(c, ineligible))
	case CheckSurvivesPeer(c, c.Primary) != nil:
		return newHealth(health.CauseNoCandidate, "%s", CheckSurvivesPeer(c, c.Primary))
	case !c.ProtectsLeaderKey():
		return newHealth(health.CauseUnfenced,
			"%s is primary. Fencing is disabled (`fencing: none`), so failover relies on lease expiry alone",
			c.Primary)
	case !k.UsesFenceDevices(c.Spec) && !s.HasEvidence(c) && !s.IgnoresWatchdog(c, c.PrimaryHost):
		return newHealth(health.CauseNoDevice,
			"automatic failover is unavailable. The cluster uses no fence devices, "+
				"and primary %s lacks the required self-fencing (such as a watchdog)", c.Primary)
	}
	if !slices.ContainsFunc(eligible, func(member string) bool { return checkServiceReachable(c, member) == nil }) {
		return newHealth(health.CausePrimaryUnhealthy, "a failover may not restore service. Reason: %s",
			checkServiceReachable(c, eligible[0]))
	}
	return withApplyLag(c, eligible, v.NextFailureHealth(c))
}

// findConnectedCandidates is like findCandidates, but also excludes the replicas that have lost
// contact with the witnesses while their sessions are still valid. The health status, forecasts and
// the check of a requested failover use it, but the rules for a promotion do not.
func findConnectedCandidates(v cluster.View, c *cluster.Cluster) (eligible, others []string) {
	candidates, others := findCandidates(v.State, c)
	for _, member := range candidates {
		if err := checkWithoutLostReplicas(v, c, c.Spec.Member(member).Host); err != nil {
			others = append(others, cluster.FormatIneligible(member, err.Error()))
		} else {
			eligible = append(eligible, member)
		}
	}
	return eligible, others
}

// checkWithoutLostReplicas returns an error if the members on a host could not take over the
// colocation group of c once the sessions of all disconnected replicas have expired.
func checkWithoutLostReplicas(v cluster.View, c *cluster.Cluster, hostName string) error {
	if v.Hosts().IsHostDisconnected(hostName) {
		return errors.New("it is not connected to the witnesses")
	}
	for _, grouped := range v.State.ColocationGroup(c) {
		state := StateOf(grouped)
		candidate := state.Replica(grouped.Spec.MemberOn(hostName).Name)
		for _, m := range grouped.Spec.Members {
			if m.Name == grouped.Primary || !v.Hosts().IsHostDisconnected(m.Host) {
				continue
			}
			lost := *state.Replica(m.Name)
			lost.Session = 0
			if isLossAccepted(grouped, candidate.Member) || state.isExemptFromComparison(&lost, grouped.Residency()) {
				continue
			}
			if err := checkHasAcknowledgedWrites(grouped, candidate, &lost); err != nil {
				return err
			}
		}
	}
	return nil
}

// withApplyLag lowers a good health status if every candidate would have to apply a backlog of
// changes before it could be promoted. The list of candidates must not be empty.
func withApplyLag(c *cluster.Cluster, eligible []string, h health.Health) health.Health {
	best := slices.MinFunc(eligible, func(a, b string) int { return cmp.Compare(ApplyLag(c, a), ApplyLag(c, b)) })
	lag := ApplyLag(c, best)
	if lag == 0 || h.Status != health.Protected && h.Status != health.Partial {
		return h
	}
	lagging := health.New(c.Name, health.CauseApplyLag, "find out what slows down or blocks replication on "+best,
		"%s is primary, but a failover would be delayed. Replica %s applies changes at least %s after receiving them",
		c.Primary, best, lag)
	lagging.NextSteps = append(lagging.NextSteps, h.NextSteps...)
	lagging.Scenarios = h.Scenarios
	return lagging
}

// vacantHealth returns the health status of a cluster without a primary. It distinguishes a cluster
// that has not started yet, one that is about to promote a member, and one that is blocked.
func vacantHealth(v cluster.View, c *cluster.Cluster) health.Health {
	if !StateOf(c).hasHadSession() && c.Epoch == 0 {
		return health.New(c.Name, health.CauseNoPrimaryYet, "start witness-agent on the members",
			"%s has no primary, because no agent has connected yet", c.Name)
	}
	var allowed, refused []string
	for _, m := range c.Spec.Members {
		if err := checkPromotionAt(v.State, c, m.Name, v.Now); err != nil {
			refused = append(refused, cluster.FormatIneligible(m.Name, err.Msg))
		} else {
			allowed = append(allowed, m.Name)
		}
	}
	if c.Settings.Pause && len(allowed) == 0 {
		return health.New(c.Name, health.CauseNoSuccessor, "",
			"%s has no primary, and no member can be promoted. %s. %s",
			c.Name, describeMaintenance(c), cluster.FormatIneligibleList(refused))
	}
	eligible, _ := findCandidates(v.State, c)
	promotable := allowed
	if len(promotable) == 0 && vacantFor(v.State, c, v.Now) < 2*TTL(c.Spec) {
		// An eligible member may only be waiting for final positions or for a head start to end.
		promotable = eligible
	}
	if len(promotable) > 0 {
		return health.New(c.Name, health.CauseElecting, "", "%s has no primary yet, but %s can be promoted", c.Name,
			strings.Join(promotable, " or "))
	}
	return health.New(c.Name, health.CauseNoSuccessor, "", "%s has no primary, and no member can be promoted. %s",
		c.Name, cluster.FormatIneligibleList(refused))
}

// pendingFenceCause returns the health cause for a cluster whose primary has lost its lease but is
// not yet confirmed to have stopped. rule is the rule that the failover waits for. CauseFencing
// means that the wait is expected to end automatically, and the other causes mean that it is not.
// The result is always CauseFencing if there is evidence other than a power-off, such as a
// watchdog.
func pendingFenceCause(v cluster.View, c *cluster.Cluster, rule string) string {
	if v.State.HasEvidence(c) {
		return health.CauseFencing
	}
	switch rule {
	case "fence.pending", "failover.fence", "fence.unconfirmed":
		// Several clusters may share the host. The attempts are those of the cluster that has made
		// the most. The witnesses take turns, so fencing counts as unconfirmed after one attempt
		// per witness.
		if leadingPendingFence(v.State, c.PrimaryHost).Attempts < len(v.Alive) {
			return health.CauseFencing
		}
		return health.CauseFencingUnconfirmed
	case cluster.RuleSettle, cluster.RuleReturned, api.RuleLeaseDeferred, "lease.grace", "fence.confirmed":
		return health.CauseFencing
	case "fence.device", "lease.self-fencing":
		return health.CauseFencingUnconfirmed
	case "candidate.exists":
		return health.CauseNoSuccessor
	}
	return health.CauseFailoverBlocked
}

// Remediate adds the steps by which an operator can unblock a failover and bring back members that
// are disconnected or not ready. If the cluster is down and the ready members lack data, the last
// step is a promotion that accepts data loss.
func (k Kind) Remediate(v cluster.View, builder *cluster.RemediationBuilder) {
	s, c := v.State, builder.Cluster
	stuck := c.LacksLivePrimary() && k.Health(v, c).Status == health.Down
	isUnconfirmed := stuck && c.PendingFence != nil
	if name := c.PrimaryHost; isUnconfirmed && IsMultiPrimary(c) {
		builder.AddStep(c.Primary+" may have the newest data. Start its host and its agent:", name, restartAgent)
		addConfirmLostStep(builder, name)
	} else if isUnconfirmed {
		builder.AddStep(fmt.Sprintf("if %s is running, restart its agent. "+
			"The agent stops the service and tells the witnesses, so the failover can continue:", name),
			name, restartAgent)
		builder.NextSteps = append(builder.NextSteps, host.WrongDeviceSteps(name, s.WrongDevices(name)...)...)
		if c.Spec.AcceptsEvidence(host.EvidenceOperator) {
			builder.AddConfirmOffStep(name)
		}
	}
	if c.Settings.Pause {
		builder.AddStep("in maintenance mode, you must start stopped servers yourself. "+
			"When the maintenance is finished, run:", "", resumeCommand(c))
	}
	var lacking []string
	for i := range c.Spec.Members {
		spec := &c.Spec.Members[i]
		notReady := checkRunning(s, c, spec.Name)
		// Without a primary, the last report of a lost member still matters for the advice below.
		isLostReplica := !c.LacksLivePrimary() && v.Hosts().IsHostDisconnected(spec.Host)
		switch {
		// After a restore from a backup, no member is promoted until every other member has
		// reported or is confirmed off.
		case isRestored(c) && StateOf(c).Replica(spec.Name).Session == 0 && !s.IsConfirmedOff(c, spec.Host):
			builder.AddIneligible(spec, "has not reported since the witnesses were restored from a backup")
			builder.AddStep("start the agent of "+spec.Name+". Or, "+
				"if you have verified that its host is off and has no newer data than the other members, run:",
				"", "witnessctl fence confirm-off "+spec.Host+" --reason 'verified that it is off'")
			stuck = false // Accepting data loss would not override this rule.
		case spec.Name == c.Primary || builder.AddStepsIfHostOff(spec):
		case StateOf(c).Replica(spec.Name).Session == 0 || isLostReplica:
			builder.AddIneligible(spec, "is not connected to the witnesses")
			advice := "the agent of " + spec.Name + " is not connected. Start the agent"
			if StateOf(c).Latest.Epoch == 0 { // A cluster with replicated data cannot be using `witness-agent exec`.
				advice += " (if you use `witness-agent exec --wait`, start that command instead)"
			}
			builder.AddStep(advice+":", spec.Host, restartAgent)
		case notReady != nil:
			builder.AddIneligible(spec, "is not ready. Reason: "+notReady.Error())
			builder.AddStep(spec.Name+" is not ready. `witnessctl cluster show "+c.Name+
				"` gives the cause, and the agent's log has the details:", spec.Host, "journalctl -u witness-agent -e")
		case checkResidency(c, spec.Name) != nil:
			if eligible, _ := findCandidates(s, c); len(eligible) == 0 {
				builder.AddResidencyStep(spec)
			}
		case checkReplicaCaughtUp(c, spec.Name) != nil:
			lacking = append(lacking, spec.Name)
		case c.Primary == "" && checkAllMembersReported(s, c, spec.Name) != nil:
			// The witnesses do not know which member wrote last, and another member may be running
			// as the primary or have newer data.
			lacking = append(lacking, spec.Name)
		}
	}
	if stuck && len(lacking) > 0 {
		lacking = addUnknownPositionSteps(builder, lacking)
	}
	if stuck && len(lacking) > 0 {
		sortByData(c, lacking)
		addBootstrapStep(builder, lacking[0])
		advice := fmt.Sprintf("promoting %s may lose writes, although it has the newest data among the available "+
			"members (%s). Promote it only if you cannot recover a member with newer data:",
			lacking[0], describePositions(c, lacking))
		builder.AddStep(advice, "",
			fmt.Sprintf("witnessctl switchover %s --to %s --override %s --reason 'I accept the loss'",
				c.Name, lacking[0], cluster.RuleBehind))
	}
}

const restartAgent = "systemctl restart witness-agent"
