package condition

import (
	"cmp"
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
	linger     = 10 * time.Second // for which a failover is shown after its end: longer than it has to prove itself
	rejoin     = time.Minute      // within which the old holder is back after a switchover
	nearlyFull = 0.75
)

var kindOfWord = map[health.Status]string{
	health.Unprotected: alert.Unprotected, health.Switchover: alert.Switchover, health.Suspect: alert.Suspect,
	health.Failover: alert.Failover, health.Down: alert.ClusterDown,
}

// ofCluster has all about one cluster and its hosts.
func ofCluster(v witness.View, c *cluster.Cluster, h health.Health) []alert.Condition {
	s := v.State
	out := ofService(v, c, &h)
	for i := range out {
		o := &out[i]
		for _, m := range c.Spec.Members {
			o.Causes = append(o.Causes, lostSite(siteOf(s, m.Host))...)
		}
		o.Causes, o.SuppressedBy = distinct(o.Causes), cmp.Or(o.SuppressedBy, expected(v, c, o.Kind))
	}
	for _, m := range c.Spec.Members {
		told := func(o alert.Condition) bool { return o.Subject == alert.Subject(alert.Unfenceable, m.Host) }
		if s.Placements[m.Host].Cluster == c.Name && !slices.ContainsFunc(out, told) {
			out = append(out, ofHost(v, m.Host)...)
		}
	}
	if hosts, cost, do := s.UntestedHosts(c.Name); len(hosts) > 0 {
		out = append(out, with(alert.NewCondition(alert.UntestedDevice, c.Name, "the fence devices of %s are untested: %s", strings.Join(hosts, ", "), cost), do...))
	}
	out = append(out, ofIdentity(v, c)...)
	out = append(out, ofProtection(s, c, &h, out)...)
	if key, used := s.QuotaUsage(c); used >= nearlyFull {
		what, do := "non-Patroni keys under the cluster's etcd prefix use", api.Remedy{Text: "stop the client that writes the non-Patroni keys, and delete those keys one by one. Never delete the whole prefix, " +
			"which also contains Patroni's keys. To list the keys, run this with Patroni's etcd endpoints and certificate:", Command: "etcdctl get --keys-only --prefix " + c.Spec.Prefix()}
		if key != "" {
			what, do = "the etcd key "+key+" uses", api.Remedy{Text: "reduce the size of the key's value. For Patroni's history key, set `max_timelines_history` in Patroni. To see the value, run:", Command: "etcdctl get " + key}
		}
		out = append(out, with(alert.NewCondition(alert.ClusterQuotaHigh, c.Name, "%s %.0f%% of the %d KiB quota. Writes that exceed the quota are rejected", what, 100*used, cluster.ClusterQuota>>10), do))
	}
	for i := range out {
		out[i].Cluster, out[i].Tier, out[i].Site = c.Name, c.Spec.Tier, siteOf(s, out[i].Host)
	}
	return out
}

// ofService turns the health of a cluster into conditions.
func ofService(v witness.View, c *cluster.Cluster, h *health.Health) (out []alert.Condition) {
	s := v.State
	kind, name := kindOfWord[h.Status], c.Name
	switch {
	case h.Cause == health.CauseNoPrimaryYet, h.Cause == health.CauseNoVote && c.Epoch == 0:
		kind = alert.NoPrimaryYet
	case h.Cause == health.CauseWrongDevice: // it stays one alert when another member takes over
		kind, name = alert.WrongDevice, c.PrimaryHost
	case h.Cause == health.CauseDeviceUnreachable && s.NoWitnessCanFence(c.PrimaryHost):
		kind, name = alert.Unfenceable, c.PrimaryHost
	}
	if !h.Status.OK() {
		o := ofHealth(kind, name, h)
		o.Host = c.PrimaryHost
		if kind == alert.Unfenceable {
			o.Causes = deviceCauses(v, c.PrimaryHost)
		} else if h.Cause == health.CauseDeviceUnreachable { // those that could are away
			o.Causes, o.SuppressedBy = []string{theWitnesses}, practised(v)
		}
		out = append(out, o)
	}
	if h.Status.OK() || kind == alert.Unfenceable || kind == alert.WrongDevice {
		if way := witness.Remediation(v, c.Name); len(way.IneligibleMembers) > 0 {
			o := alert.NewCondition(alert.Degraded, c.Name, "%s", strings.Join(way.IneligibleMembers, ", "))
			if h.Status.OK() { // else the health has these steps
				o.NextSteps = way.NextSteps
			}
			out = append(out, o)
		} else if i := slices.IndexFunc(c.Spec.Members, func(m cluster.MemberSpec) bool { return m.Name != c.Primary && gone(v, m.Host) }); i >= 0 {
			m := c.Spec.Members[i]
			out = append(out, with(alert.NewCondition(alert.Degraded, c.Name, "%s is unreachable and has no connection to the witnesses", m.Name), api.Remedy{Text: "check host " + m.Host + " and its network connection"}))
		}
	}
	if run := endedWithin(v, c, linger); run != nil && !inGoodOrder(c, run) && run.From != run.To && h.Status.Rank() < health.Failover.Rank() {
		o := alert.NewCondition(alert.Failover, c.Name, "%s has replaced %s as primary", run.To, run.From)
		o.Host, o.IfIgnored = c.PrimaryHost, run.To+" remains the primary"
		out = append(out, o)
	}
	return out
}

// gone says of a standby's host what the end of its lease would say a TTL later. One behind a firewall is still connected.
func gone(v witness.View, name string) bool {
	most, connected := unreached(v, name)
	return most && !connected
}

// endedWithin returns the last run of a cluster, if it was completed so lately.
func endedWithin(v witness.View, c *cluster.Cluster, d time.Duration) *cluster.Transition {
	if len(c.Transitions) == 0 {
		return nil
	}
	run := c.Transitions[len(c.Transitions)-1]
	if n := len(run.Phases); run.State != cluster.TransitionCompleted || n == 0 || elapsed(v).Sub(run.Phases[n-1].At) >= d {
		return nil
	}
	return run
}

// inGoodOrder says whether a run has lost nobody. A switchover by patronictl is known only as a handover by a member that stays.
func inGoodOrder(c *cluster.Cluster, run *cluster.Transition) bool {
	return run.Kind == cluster.TransitionSwitchover ||
		run.Kind == cluster.TransitionHandover && (!c.Traits().SinglePrimary || run.Reason == string(host.EvidenceClean) && c.MemberNamed(run.From) != nil)
}

// expected says which plan or switchover causes a condition of a cluster, or "". None expects it to be down, or to lose a holder
// that it has not powered off itself.
func expected(v witness.View, c *cluster.Cluster, kind string) string {
	run, e := c.CurrentTransition(), v.State.OpenExecutionFor(c.Name)
	switch {
	case !slices.Contains([]string{alert.Failover, alert.Switchover, alert.Suspect, alert.Unprotected, alert.Degraded}, kind):
		return ""
	case run != nil && run.Kind == cluster.TransitionSwitchover, run == nil && c.IsSwitchoverDue(v.State.Wall):
		return "a switchover is in progress"
	case e != nil && e.Mode != recovery.ModeAfterFailover && slices.ContainsFunc(e.Steps, func(st *recovery.Step) bool { return explains(st, c, kind) }):
		return fmt.Sprintf("execution %d of plan %s is running", e.ID, e.Plan)
	case kind == alert.Failover:
		return ""
	}
	if run = endedWithin(v, c, rejoin); run != nil && c.Traits().SinglePrimary && inGoodOrder(c, run) {
		return run.From + " is rejoining after a switchover"
	}
	return ""
}

// explains says whether a step of a plan has done what leads to a condition of a cluster.
func explains(st *recovery.Step, c *cluster.Cluster, kind string) bool {
	off := c.Spec.MemberOn(st.FencedHost)
	switch {
	case !st.Dispatched || !st.IsDisruptive() || st.Cluster != c.Name && off == nil:
		return false
	case kind != alert.Failover:
		return true
	case off != nil:
		return off.Name == c.Primary || len(c.Transitions) > 0 && off.Name == c.Transitions[len(c.Transitions)-1].From
	}
	found := st.Epoch == c.Epoch || st.Epoch+1 == c.Epoch && !c.LacksLivePrimary() // it is about the holder whom the step has found
	return found && (st.Kind == recovery.StepFailover || st.ChangesPrimary() && !st.HasEnded())
}

// ofUndeclared names the Patroni clusters that keep their keys here, and stand in no configuration.
func ofUndeclared(s *witness.State) (out []alert.Condition) {
	for _, u := range s.UnconfiguredClusters() {
		c := with(alert.NewCondition(alert.ClusterNotConfigured, u.Namespace+"/"+u.Scope, "%s", u), u.NextSteps()...)
		c.Cluster = u.Scope
		out = append(out, c)
	}
	return out
}

// ofHost says why a host could not be proven off.
func ofHost(v witness.View, name string) []alert.Condition {
	s := v.State
	var c alert.Condition
	switch wrong := s.WrongDevices(name); {
	case len(wrong) > 0:
		c = with(alert.NewCondition(alert.WrongDevice, name, "fence device %s reports %s as off, but the host is running: %s", wrong[0].Device, name, wrong[0].WrongReason), host.WrongDeviceSteps(name, wrong...)...)
		c.Severe = len(s.ReadyWitnesses(name)) == 0
	case s.NoWitnessCanFence(name):
		var faults []string
		for _, p := range s.Host(name).FencePaths {
			if text := "device " + p.Device + ": " + p.Detail; !p.Ready && !slices.Contains(faults, text) {
				faults = append(faults, text)
			}
		}
		c = with(alert.NewCondition(alert.Unfenceable, name, "%s cannot be fenced. Its fence devices have failed on every witness that checked them. Cause: %s", name, strings.Join(faults, "; ")),
			api.Remedy{Text: "fix the fence device or its configuration, and test it again:", Command: "witnessctl fence test " + name})
		c.Severe, c.Causes = true, deviceCauses(v, name)
	default:
		return nil
	}
	c.Host, c.Site = name, siteOf(s, name)
	return []alert.Condition{c}
}

// deviceCauses returns what would explain that the devices of a host do not answer: a BMC goes with the power of its machine.
func deviceCauses(v witness.View, name string) []string {
	s := v.State
	causes := lostSite(siteOf(s, name))
	for _, step := range s.HostSpec(name).Fence {
		if d := s.Config.Device(step.Device); d != nil {
			causes = append(causes, lostSite(d.Site)...)
		}
	}
	if on, _, placed := s.MemberOn(name); placed && (silent(v, name) || s.Cluster(on).LacksLivePrimary()) {
		causes = append(causes, alert.Subject(alert.Failover, on))
	}
	return causes
}
