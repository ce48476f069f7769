package lease

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// Health judges a lease by the state, as if that were the present one.
func (k Kind) Health(v cluster.View, c *cluster.Cluster) health.Health {
	s, r := v.State, StateOf(c)
	of := func(cause, format string, args ...any) health.Health {
		return health.New(c.Name, cause, "", format, args...)
	}
	if c.Primary == "" {
		return vacantHealth(v, c)
	}
	if c.PendingFence != nil {
		ver := v.Evaluate(c.Name)
		h := of(heldCause(v, c, ver.DecisiveRule), "%s", ver.Summary)
		// These rules either state the impact already, or say that the next fencing attempt is in progress.
		isFencing := ver.DecisiveRule == "fence.unconfirmed" || ver.DecisiveRule == "fence.pending" || ver.DecisiveRule == "failover.fence"
		if h.Status == health.Down && !isFencing {
			h.Reason = cluster.FormatBlocked(c, h.Reason)
		}
		return h
	}
	own := r.Replica(c.Primary).Report
	candidate, nobody := ruleCandidate(s, c)
	switch to, _ := wished(s, c); {
	case s.PendingPowerOff(c.PrimaryHost) != nil:
		return of(health.CauseFencing, "%s, the host of primary %s, is being powered off", c.PrimaryHost, c.Primary)
	case to != "":
		return of(health.CauseSwitchover, "%s is switching over from %s to %s", c.Name, c.PrimaryHost, to)
	case c.OverdueRenewal != nil:
		return of(health.CausePrimaryUnresponsive,
			"primary %s may be down. Its lease is still valid, but its lease renewal is overdue (%s)", c.Primary,
			c.OverdueRenewal.Detail)
	case c.Settings.Pause && own.Primary && own.Ready:
		return of(health.CausePaused, "%s", describeMaintenance(c))
	case own.Unchecked != "" && own.Ready:
		return of(health.CausePrimaryUnhealthy, "primary %s is running, but its agent cannot check it: %s", c.Primary,
			own.Unchecked)
	case !own.Primary || !own.Ready:
		return of(health.CausePrimaryUnhealthy, "%s has the lease of %s, but is not a healthy primary: %s", c.Primary, c.Name,
			textutil.OrDefault(own.Reason, "it does not accept writes yet"))
	case own.WritesBlocked != "":
		return of(health.CausePrimaryUnhealthy, "primary %s does not accept writes: %s", c.Primary, own.WritesBlocked)
	case !candidate:
		return of(health.CauseNoCandidate, "%s", nobody.Text)
	case !c.ProtectsLeaderKey():
		return of(health.CauseUnfenced,
			"%s is the primary of %s. Fencing is disabled (`fencing: none`), so failover relies on lease expiry alone",
			c.Primary, c.Name)
	case !k.UsesFenceDevices(c.Spec) && !s.HasEvidence(c):
		return of(health.CauseNoDevice,
			"automatic failover is unavailable. The cluster uses no fence devices, "+
				"and primary %s lacks the required self-fencing (such as a watchdog)", c.Primary)
	}
	fit, _ := candidates(s, c)
	if !slices.ContainsFunc(fit, func(member string) bool { return unreachableReason(c, member) == "" }) {
		return of(health.CausePrimaryUnhealthy, "a failover may not restore service: %s", unreachableReason(c, fit[0]))
	}
	return withApplyLag(s, c, v.NextFailureHealth(c))
}

// withApplyLag lowers a health status if every candidate would have to apply a backlog first.
func withApplyLag(s *cluster.Registry, c *cluster.Cluster, h health.Health) health.Health {
	fit, _ := candidates(s, c)
	best := slices.MinFunc(fit, func(a, b string) int { return cmp.Compare(ApplyLag(c, a), ApplyLag(c, b)) })
	lag := ApplyLag(c, best)
	if lag == 0 || h.Status != health.Protected && h.Status != health.Partial {
		return h
	}
	lagging := health.New(c.Name, health.CauseApplyLag, "find out what slows down or blocks replication on "+best,
		"%s is primary, but a failover would be delayed. Replica %s applies changes at least %s after receiving them", c.Primary, best, lag)
	lagging.NextSteps = append(lagging.NextSteps, h.NextSteps...)
	lagging.Scenarios = h.Scenarios
	return lagging
}

func vacantHealth(v cluster.View, c *cluster.Cluster) health.Health {
	if !StateOf(c).hasHadSession() && c.Epoch == 0 {
		return health.New(c.Name, health.CauseNoPrimaryYet, "start witness-agent on the members",
			"%s has no primary, because no agent has connected yet", c.Name)
	}
	var may, not []string
	for _, m := range c.Spec.Members {
		if err := mayGrant(v.State, c, m.Name, v.Now); err != nil {
			not = append(not, cluster.FormatIneligible(m.Name, err.Msg))
		} else {
			may = append(may, m.Name)
		}
	}
	if c.Settings.Pause && len(may) == 0 {
		return health.New(c.Name, health.CauseNoSuccessor, "",
			"there is no primary, and no member can be promoted. Cluster %s. %s", describeMaintenance(c), cluster.FormatIneligibleList(not))
	}
	fit, _ := candidates(v.State, c)
	if len(may) > 0 || len(fit) > 0 && vacantFor(v.State, c, v.Now) < 2*TTL(c.Spec) {
		return health.New(c.Name, health.CauseElecting, "", "%s has no primary yet, but %s can be promoted", c.Name,
			strings.Join(textutil.Either(len(may) > 0, may, fit), " or "))
	}
	return health.New(c.Name, health.CauseNoSuccessor, "", "%s has no primary, and no member can be promoted. %s",
		c.Name, cluster.FormatIneligibleList(not))
}

// heldCause says whether what a dead lease waits for comes by itself.
func heldCause(v cluster.View, c *cluster.Cluster, rule string) string {
	if v.State.HasEvidence(c) {
		return health.CauseFencing
	}
	switch rule {
	case "fence.pending", "failover.fence", "fence.unconfirmed":
		return textutil.Either(attempts(v.State, c.PrimaryHost).Attempts < len(v.Alive), health.CauseFencing, health.CauseFencingUnconfirmed)
	case cluster.RuleSettle, cluster.RuleReturned, api.RuleLeaseDeferred, "lease.grace", "fence.confirmed":
		return health.CauseFencing
	case "fence.device", "lease.self-fencing":
		return health.CauseFencingUnconfirmed
	case "candidate.exists":
		return health.CauseNoSuccessor
	}
	return health.CauseFailoverBlocked
}

// Remediate has the members back that are missing, and says how a person ends a hold.
func (k Kind) Remediate(v cluster.View, w *cluster.RemediationBuilder) {
	s, c := v.State, w.Cluster
	stuck := c.LacksLivePrimary() && k.Health(v, c).Status == health.Down
	if name := c.PrimaryHost; stuck && c.PendingFence != nil {
		w.AddStep(fmt.Sprintf("if %s is running, restart its agent. The agent stops the service and reports that to the witnesses:", name),
			name, restartAgent)
		w.NextSteps = append(w.NextSteps, host.WrongDeviceSteps(name, s.WrongDevices(name)...)...)
		if c.Spec.AcceptsEvidence(host.EvidenceOperator) {
			w.AddConfirmOffStep(name)
		}
	}
	if c.Settings.Pause {
		w.AddStep("in maintenance mode, you must start stopped servers yourself. When the maintenance is finished, run:", "", resumeCommand(c))
	}
	var lacking []string
	for i := range c.Spec.Members {
		spec := &c.Spec.Members[i]
		switch why := unready(s, c, spec.Name); {
		case c.SettleUntil != 0 && StateOf(c).Replica(spec.Name).Session == 0 && !surelyOff(s, c, spec.Host):
			w.AddIneligible(spec, "has not reported since the restore")
			w.AddStep("start the agent of "+spec.Name+". Or, if you have verified that its host is off and that its data is not newer:",
				"", "witnessctl fence confirm-off "+spec.Host+" --reason 'verified that it is off'")
			stuck = false // no override helps
		case spec.Name == c.Primary || w.AddStepsIfHostOff(spec):
		case StateOf(c).Replica(spec.Name).Session == 0:
			w.AddIneligible(spec, "is not connected to the witnesses")
			advice := "the agent of " + spec.Name + " is not connected. Start the agent"
			if StateOf(c).Latest.Epoch == 0 { // A cluster with replicated data cannot be using `witness-agent exec`.
				advice += " (if you use `witness-agent exec --wait`, start that command instead)"
			}
			w.AddStep(advice+":", spec.Host, restartAgent)
		case why != "":
			w.AddIneligible(spec, "is not ready: "+why)
			w.AddStep(spec.Name+" is not ready. `witnessctl cluster show "+c.Name+"` gives the cause, and the agent's log has the details:", spec.Host, "journalctl -u witness-agent -e")
		case behind(c, spec.Name) != "" || c.Primary == "" && unheard(s, c, spec.Name) != "":
			lacking = append(lacking, spec.Name)
		}
	}
	if stuck && len(lacking) > 0 {
		sortByData(c, lacking)
		advice := fmt.Sprintf("of the members that are ready, %s has the newest data (%s). "+
			"Promoting it can lose writes. Do this only if you cannot recover a member with newer data:", lacking[0], describePositions(c, lacking))
		w.AddStep(advice, "",
			fmt.Sprintf("witnessctl switchover %s --to %s --override %s --reason 'I accept the loss'", c.Name, lacking[0], cluster.RuleBehind))
	}
}

const restartAgent = "systemctl restart witness-agent"
