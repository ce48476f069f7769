package patroni

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// Remediate goes by the rule that holds a failover, or by the members that are missing.
func (Kind) Remediate(v cluster.View, w *cluster.RemediationBuilder) {
	switch c := w.Cluster; {
	case c.PendingFence != nil:
		rule := v.Evaluate(c.Name).DecisiveRule
		if (rule == "fence.pending" || rule == "failover.fence") && !tries(v, c) {
			rule = "fence.unconfirmed" // one more attempt like those before it
		}
		outOfHold(w, rule)
	case c.Primary != "" || c.LastPrimary != "": // before the first holder nothing is missing yet
		if c.Settings.Pause {
			resume(w)
		}
		missingMembers(w)
	}
}

// outOfHold has the way out of a hold, by the rule that holds.
func outOfHold(w *cluster.RemediationBuilder, rule string) {
	c, name := w.Cluster, w.Cluster.PendingFence.Host
	switch rule {
	case "fence.unconfirmed", "fence.device":
		w.NextSteps = append(w.NextSteps, host.WrongDeviceSteps(name, w.State.WrongDevices(name)...)...)
		if c.Spec.AcceptsEvidence(host.EvidenceOperator) {
			w.AddConfirmOffStep(name)
			return
		}
		w.AddStep(fmt.Sprintf("fix the fence device of %[2]s, because `accepted_evidence` of %[1]s does not allow a manual confirmation. "+
			"To see the device's errors, run:", c.Name, name),
			"", "witnessctl fence test "+name)
	case "fence.rate":
		w.AddStep(fmt.Sprintf("%s was fenced repeatedly. Find the cause, and then override the limit to power it off:", name), "",
			"witnessctl fence off "+name+" --override fence.rate --reason 'keep it off after repeated failures'")
	case host.RuleHeard:
		w.AddStep("remove the cause of the overload on the witnesses. "+
			"They are rejecting requests from "+name+", so a healthy primary could look down. "+
			"The failover continues automatically after one Patroni loop without a rejected request. "+
			"Only if you are sure that "+c.Primary+" serves no clients, power its host off:",
			"",
			"witnessctl fence off "+name+" --reason 'it serves no clients'")
	case grantableRule:
		w.AddStep(fmt.Sprintf("find out why no replica can acquire the leader key, and fix that. "+
			"Or restart Patroni on the old primary %s:", c.Primary), name, restartPatroni)
	case "candidate.connected":
		w.AddStep("fix the network between the witnesses and the hosts. Only if you are sure that "+c.Primary+" serves no clients, power its host off:",
			"",
			"witnessctl fence off "+name+" --reason 'it serves no clients'")
	case "patroni.managed":
		resume(w)
	case "candidate.exists", "fence.blast-radius":
		missingMembers(w)
		w.AddStep(fmt.Sprintf("or bring the old primary %s back:", c.Primary), name, restartPatroni)
	}
}

const restartPatroni = "systemctl restart patroni"

// resume ends Patroni's maintenance mode, from a host where Patroni runs.
func resume(w *cluster.RemediationBuilder) {
	on := w.Cluster.PrimaryHost
	for i := range w.Cluster.Members {
		if m := &w.Cluster.Members[i]; m.Host != "" && m.Healthy() && !w.State.Host(m.Host).Fenced && (w.Cluster.PendingFence == nil || m.Name != w.Cluster.Primary) {
			on = m.Host
			break
		}
	}
	w.AddStep("when the maintenance is finished, resume the cluster:", on, patronictl(w.Cluster, "resume"))
}

// missingMembers has the way back of every declared member that could not take over.
func missingMembers(w *cluster.RemediationBuilder) {
	race := raceOf(w.State, w.Cluster)
	someone := slices.ContainsFunc(w.Cluster.Members, func(m cluster.Member) bool { return m.Name != w.Cluster.Primary && race.unfit(&m) == "" })
	for i := range w.Cluster.Spec.Members {
		spec := &w.Cluster.Spec.Members[i]
		if spec.Name == w.Cluster.Primary || w.AddStepsIfHostOff(spec) {
			continue
		}
		switch m := w.Cluster.MemberNamed(spec.Name); {
		case m == nil && w.Cluster.FormerPrimaryOn(spec.Host) != nil:
			// A restart of Patroni 3.0 would release the commits that wait for the promoted standby.
			w.AddIneligible(spec, "is not connected to the witnesses")
			w.AddStep(fmt.Sprintf("%s is a former primary and may still be running. It should rejoin when its host %s is reachable again. "+
				"If it does not, stop its PostgreSQL first and then restart Patroni", spec.Name, spec.Host), "", "")
		case m == nil:
			w.AddIneligible(spec, "is not connected to the witnesses")
			w.AddStep(fmt.Sprintf("if %s does not rejoin automatically, restart Patroni:", spec.Name), spec.Host, restartPatroni)
		case m.Healthy() && someone:
		case m.Healthy():
			makeFit(w, race, spec, m)
		case m.State == "stopped":
			w.AddIneligible(spec, "is stopped")
			w.AddStep("", spec.Host, restartPatroni)
		case m.State == "crashed" || strings.HasSuffix(m.State, " failed"):
			w.AddIneligible(spec, "cannot start ("+m.State+")")
			w.AddStep(fmt.Sprintf("check the PostgreSQL log on %s for the cause. To reinitialize the replica from %s, run:", spec.Host, textutil.OrDefault(w.Cluster.Primary, "the primary")),
				spec.Host,
				patronictl(w.Cluster, "reinit", spec.Name))
		}
	}
}

// makeFit has the way back of a member that runs, and that Patroni's rules keep from leading.
func makeFit(w *cluster.RemediationBuilder, r *race, spec *cluster.MemberSpec, m *cluster.Member) {
	p, why := r.p.Member(m.Name), r.unfit(m)
	if p == nil || why == "" {
		return
	}
	switch tag, no := p.Tags.NoFailover(p.Version); {
	case no:
		tag, _, _ = strings.Cut(tag, " ")
		w.AddStep("remove "+tag+" from the tags in the patroni.yml of "+spec.Name+", and reload Patroni:", spec.Host,
			"systemctl reload patroni")
	case r.p.DivergenceReason(p) != "":
		w.AddIneligible(spec, "has diverged from the primary")
		w.AddStep(fmt.Sprintf("%s has writes that no other member has. Save them if you need them. %s reinitialize it from the primary:", spec.Name, textutil.Either(r.p.LeaderDown, "When the cluster has a primary again,", "Then")),
			spec.Host,
			patronictl(w.Cluster, "reinit", spec.Name))
	default:
		w.AddStep("check whether the replica is catching up:", spec.Host, patronictl(w.Cluster, "list"))
	}
}

// patronictl words a command for a cluster: Patroni knows it by its scope, and one of
// Citus by a group besides. The witnesses do not know the configuration's path, so this uses Debian's.
func patronictl(c *cluster.Cluster, verb string, members ...string) string {
	parts := strings.Split(strings.Trim(c.Spec.Prefix(), "/"), "/")
	scope, group := parts[len(parts)-1], ""
	if _, err := strconv.Atoi(scope); err == nil && len(parts) > 2 {
		scope, group = parts[len(parts)-2], " --group "+scope
	}
	return strings.Join(append([]string{"patronictl -c /etc/patroni/config.yml", verb, scope}, members...), " ") + group
}
