package condition

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
)

const (
	// failoverDisplayTime is how long a failover remains a condition after it has completed. It is
	// longer than the time for which that condition must last to raise an alert.
	failoverDisplayTime = 10 * time.Second
	// rejoinTime is the time within which the old primary is expected back after a switchover.
	rejoinTime = time.Minute
	// quotaWarningRatio is the share of a quota from which its usage is a condition.
	quotaWarningRatio = 0.75
)

// kindByStatus maps the health status of a cluster to the kind of its condition.
var kindByStatus = map[health.Status]string{
	health.Unprotected: alert.Unprotected, health.Switchover: alert.Switchover, health.Suspect: alert.Suspect,
	health.Failover: alert.Failover, health.Down: alert.ClusterDown,
}

// clusterConditions returns all conditions (current problems) of one cluster and its hosts. h is
// the health of the cluster.
//
// The Causes of a condition identify other problems that could explain it, such as the failure of a
// site. If one of them is present, the condition is grouped into the alert of that problem. A
// condition with SuppressedBy is expected, and causes no notification.
func clusterConditions(v witness.View, c *cluster.Cluster, h health.Health) []alert.Condition {
	state := v.State
	out := serviceConditions(v, c, &h)
	for i := range out {
		condition := &out[i]
		for _, m := range c.Spec.Members {
			condition.Causes = append(condition.Causes, siteDownCauses(siteOf(state, m.Host))...)
		}
		condition.Causes = sortedUnique(condition.Causes)
		if condition.SuppressedBy == "" {
			condition.SuppressedBy = suppressionReason(v, c, condition.Kind)
		}
	}
	for _, m := range c.Spec.Members {
		isAlreadyReported := func(condition alert.Condition) bool {
			return condition.Subject == alert.Subject(alert.Unfenceable, m.Host)
		}
		// Several clusters may share a host. Placements names only one of them, so the fence
		// devices of the host are reported once.
		if state.Placements[m.Host].Cluster == c.Name && !slices.ContainsFunc(out, isAlreadyReported) {
			out = append(out, fenceDeviceConditions(v, m.Host)...)
		}
		if state.Placements[m.Host].Cluster == c.Name {
			out = append(out, blocklistConditions(state, m.Host)...)
		}
	}
	if hosts, cost, remedies := state.UntestedHosts(c.Name); len(hosts) > 0 {
		untested := alert.NewCondition(alert.UntestedDevice, c.Name,
			"the fence devices of %s are untested. They might control the wrong machines. As a result, %s",
			strings.Join(hosts, ", "), cost)
		out = append(out, withSteps(untested, remedies...))
	}
	out = append(out, identityConditions(v, c)...)
	out = append(out, residencyConditions(c)...)
	out = append(out, placementConditions(v, c)...)
	out = append(out, protectionConditions(state, c, &h, out)...)
	out = append(out, dataLossConditions(v, c)...)
	if key, used := state.QuotaUsage(c); used >= quotaWarningRatio {
		out = append(out, clusterQuotaCondition(c, key, used))
	}
	tier := state.Config.ClusterTier(c.Spec).Name
	for i := range out {
		out[i].Cluster = c.Name
		out[i].Tier = tier
		out[i].Site = siteOf(state, out[i].Host)
	}
	return out
}

// clusterQuotaCondition returns the condition for a cluster that has used the given share of an
// etcd quota. key is the Patroni key whose quota is affected, or "" for the quota of all other
// keys.
func clusterQuotaCondition(c *cluster.Cluster, key string, used float64) alert.Condition {
	usage := "non-Patroni keys in this cluster's etcd prefix use"
	remedy := api.Remedy{
		Text: "stop the client that writes the non-Patroni keys, and delete those keys one by one. " +
			"Never delete the whole prefix, " +
			"which also contains Patroni's keys. " +
			"To list the keys, run this with Patroni's etcd endpoints and certificate:",
		Command: "etcdctl get --keys-only --prefix " + c.Spec.Prefix(),
	}
	if key != "" {
		usage = "the etcd key " + key + " uses"
		remedy = api.Remedy{
			Text: "reduce the size of the key's value. " +
				"For Patroni's history key, set `max_timelines_history` in Patroni. To see the value, run:",
			Command: "etcdctl get " + key,
		}
	}
	condition := alert.NewCondition(alert.ClusterQuotaHigh, c.Name,
		"%s %.0f%% of the %d KiB quota. Writes that exceed the quota are rejected",
		usage, 100*used, cluster.ClusterQuota>>10)
	return withSteps(condition, remedy)
}

// serviceConditions returns the conditions for the availability of a cluster: an unhealthy status,
// members that are down, and a failover that has just completed.
func serviceConditions(v witness.View, c *cluster.Cluster, h *health.Health) (out []alert.Condition) {
	state := v.State
	kind, name := kindByStatus[h.Status], c.Name
	switch {
	// A cluster in epoch 0 has never had a primary.
	case h.Cause == health.CauseNoPrimaryYet, h.Cause == health.CauseNoVote && c.Epoch == 0:
		kind = alert.NoPrimaryYet
	case h.Cause == health.CauseWrongDevice:
		// Name the condition after the host, so that it stays one alert when another member is
		// promoted.
		kind = alert.WrongDevice
		name = c.PrimaryHost
	case h.Cause == health.CauseDeviceUnreachable && state.NoWitnessCanFence(c.PrimaryHost):
		kind = alert.Unfenceable
		name = c.PrimaryHost
	}
	if !h.Status.OK() {
		condition := healthCondition(kind, name, h)
		condition.Host = c.PrimaryHost
		if kind == alert.Unfenceable {
			condition.Causes = fenceDeviceCauses(v, c.PrimaryHost)
		} else if h.Cause == health.CauseDeviceUnreachable {
			// The witnesses that could fence the host are unavailable.
			condition.Causes = []string{witnessesSubject}
			condition.SuppressedBy = drillSuppressionReason(v)
		}
		out = append(out, condition)
	}
	// An unhealthy status about the fence devices says nothing about the standbys, so they are
	// checked in that case too.
	if h.Status.OK() || kind == alert.Unfenceable || kind == alert.WrongDevice {
		out = append(out, degradedConditions(v, c, h)...)
	}
	transition := recentlyCompletedTransition(v, c, failoverDisplayTime)
	justFailedOver := transition != nil && !IsGracefulTransition(c, transition) && transition.From != transition.To
	// Keep reporting a completed failover for a while, so that even a fast one raises an alert. The
	// statuses Failover and Down already have a condition.
	if justFailedOver && h.Status.Rank() < health.Failover.Rank() {
		condition := alert.NewCondition(alert.Failover, c.Name, "%s has replaced %s as primary in a failover",
			transition.To, transition.From)
		condition.Host = c.PrimaryHost
		condition.IfIgnored = transition.To + " remains the primary"
		out = append(out, condition)
	}
	return out
}

// degradedConditions returns one condition if members of a cluster cannot be promoted, or else if
// the host of a standby is lost. Otherwise it returns nil.
func degradedConditions(v witness.View, c *cluster.Cluster, h *health.Health) []alert.Condition {
	if remediation := witness.Remediation(v, c.Name); len(remediation.IneligibleMembers) > 0 {
		condition := alert.NewCondition(alert.Degraded, c.Name, "%s", strings.Join(remediation.IneligibleMembers, ", "))
		// If the status is not OK, its own condition already lists these steps.
		if h.Status.OK() {
			condition.NextSteps = remediation.NextSteps
		}
		return []alert.Condition{condition}
	}
	for _, m := range c.Spec.Members {
		if m.Name != c.Primary && isHostLost(v, m.Host) {
			condition := alert.NewCondition(alert.Degraded, c.Name,
				"%s is unreachable and has no connection to the witnesses", m.Name)
			return []alert.Condition{
				withSteps(condition, api.Remedy{
					Text: "check that its host, " + m.Host + ", is running and has a network connection",
				}),
			}
		}
	}
	return nil
}

// isHostLost reports whether most witnesses cannot reach a host, and the host has no connection to
// any witness. This detects a lost standby one TTL before its lease expires. A host that is merely
// behind a firewall is still connected.
func isHostLost(v witness.View, name string) bool {
	unreachable, connected := hostReachability(v, name)
	return unreachable && !connected
}

// recentlyCompletedTransition returns the last change of primary in a cluster if it completed less
// than d ago, and otherwise nil.
func recentlyCompletedTransition(v witness.View, c *cluster.Cluster, d time.Duration) *cluster.Transition {
	if len(c.Transitions) == 0 {
		return nil
	}
	transition := c.Transitions[len(c.Transitions)-1]
	if transition.State != cluster.TransitionCompleted || len(transition.Phases) == 0 {
		return nil
	}
	completedAt := transition.Phases[len(transition.Phases)-1].At
	if elapsedTime(v).Sub(completedAt) >= d {
		return nil
	}
	return transition
}

// IsGracefulTransition reports whether a change of primary happened without the loss of a member. A
// switchover with patronictl is visible only as a handover with clean evidence, which means that
// the primary released the leader key itself, by a member that stays in the cluster. In a cluster
// without a single primary, such as a corosync cluster, every handover counts as graceful.
func IsGracefulTransition(c *cluster.Cluster, transition *cluster.Transition) bool {
	switch transition.Kind {
	case cluster.TransitionSwitchover:
		return true
	case cluster.TransitionHandover:
		if !c.Traits().SinglePrimary {
			return true
		}
		return transition.Reason == string(host.EvidenceClean) && c.MemberNamed(transition.From) != nil
	}
	return false
}

// suppressionReason returns the text for [alert.Condition.SuppressedBy] if a plan or a switchover
// is expected to cause a condition of the given kind in a cluster, and otherwise "". No plan
// expects a cluster to be down, or to lose a primary that the plan did not power off itself.
func suppressionReason(v witness.View, c *cluster.Cluster, kind string) string {
	transition := c.CurrentTransition()
	execution := v.State.OpenExecutionFor(c.Name)
	isSwitchingOver := transition != nil && transition.Kind == cluster.TransitionSwitchover
	isPlanRunning := execution != nil && execution.Mode != recovery.ModeAfterFailover
	explainsCondition := func(step *recovery.Step) bool { return stepExplains(step, c, kind) }
	switch {
	case !slices.Contains([]string{alert.Failover, alert.Switchover, alert.Suspect, alert.Unprotected, alert.Degraded},
		kind):
		return ""
	case isSwitchingOver, transition == nil && c.IsSwitchoverDue(v.State.Wall):
		return "a switchover is in progress"
	case isPlanRunning && slices.ContainsFunc(execution.Steps, explainsCondition):
		return fmt.Sprintf("recovery plan %[2]s is running (execution %[1]d)", execution.ID, execution.Plan)
	case kind == alert.Failover:
		return ""
	}
	transition = recentlyCompletedTransition(v, c, rejoinTime)
	if transition != nil && c.Traits().SinglePrimary && IsGracefulTransition(c, transition) {
		return transition.From + " is rejoining after a switchover"
	}
	return ""
}

// stepExplains reports whether a step of a plan has done something that causes a condition of the
// given kind in a cluster. A disruptive step that has started explains any such condition, except
// that it explains only the failover that it caused itself.
func stepExplains(step *recovery.Step, c *cluster.Cluster, kind string) bool {
	fenced := c.Spec.MemberOn(step.FencedHost)
	affectsCluster := step.Cluster == c.Name || fenced != nil
	switch {
	case !step.Dispatched || !step.IsDisruptive() || !affectsCluster:
		return false
	case kind != alert.Failover:
		return true
	case fenced != nil:
		wasLastPrimary := len(c.Transitions) > 0 && fenced.Name == c.Transitions[len(c.Transitions)-1].From
		return fenced.Name == c.Primary || wasLastPrimary
	}
	// The failover must concern the primary that the step found when it started. The epoch
	// increases with every promotion.
	wasJustReplaced := step.Epoch+1 == c.Epoch && !c.LacksLivePrimary()
	if step.Epoch != c.Epoch && !wasJustReplaced {
		return false
	}
	return step.Kind == recovery.StepFailover || step.ChangesPrimary() && !step.HasEnded()
}

// unconfiguredClusterConditions returns a condition for each Patroni cluster that stores its keys
// on the witnesses but is not in the configuration.
func unconfiguredClusterConditions(s *witness.State) (out []alert.Condition) {
	for _, u := range s.UnconfiguredClusters() {
		c := withSteps(alert.NewCondition(alert.ClusterNotConfigured, u.Namespace+"/"+u.Scope, "%s", u),
			u.NextSteps()...)
		c.Cluster = u.Scope
		out = append(out, c)
	}
	return out
}

// fenceDeviceConditions returns a condition if fencing the named host could not be confirmed,
// because a fence device controls the wrong machine or no witness can use the devices.
func fenceDeviceConditions(v witness.View, name string) []alert.Condition {
	s := v.State
	var c alert.Condition
	switch wrong := s.WrongDevices(name); {
	case len(wrong) > 0:
		c = withSteps(alert.NewCondition(alert.WrongDevice, name,
			"fence device %s appears to control a machine other than host %s. Observed: %s",
			wrong[0].Device, name, wrong[0].WrongReason),
			host.WrongDeviceSteps(name, wrong...)...)
		c.Severe = len(s.ReadyWitnesses(name)) == 0
	case s.NoWitnessCanFence(name):
		var failures []string
		for _, p := range s.Host(name).FencePaths {
			if text := "device " + p.Device + ": " + p.Detail; !p.Ready && !slices.Contains(failures, text) {
				failures = append(failures, text)
			}
		}
		c = withSteps(alert.NewCondition(alert.Unfenceable, name,
			"%s cannot be fenced. No witness was able to use its fence devices. Error for %s",
			name, strings.Join(failures, ". Error for ")),
			api.Remedy{
				Text:    "fix the fence device or its configuration, and test it again:",
				Command: "witnessctl fence test " + name,
			})
		c.Severe = true
		c.Causes = fenceDeviceCauses(v, name)
	default:
		return nil
	}
	c.Host = name
	c.Site = siteOf(s, name)
	return []alert.Condition{c}
}

// fenceDeviceCauses returns the subjects of the problems that would explain why the fence devices
// of a host do not respond: the loss of a site, or a failure in the host's cluster. A BMC stops
// when its machine loses power.
func fenceDeviceCauses(v witness.View, name string) []string {
	s := v.State
	causes := siteDownCauses(siteOf(s, name))
	for _, step := range s.HostSpec(name).Fence {
		if d := s.Config.Device(step.Device); d != nil {
			causes = append(causes, siteDownCauses(d.Site)...)
		}
	}
	clusterName, _, placed := s.MemberOn(name)
	if placed && (isHostUnresponsive(v, name) || s.Cluster(clusterName).LacksLivePrimary()) {
		causes = append(causes, alert.Subject(alert.Failover, clusterName))
	}
	return causes
}
