package cluster

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Health reports how well a cluster is protected now, and what an operator can do about it. A
// witness without a quorum never reports a cluster as protected. It reports the last known status
// and its age instead.
func (v View) Health(cluster string) health.Health {
	c := v.State.Cluster(cluster)
	if c == nil {
		return health.New(cluster, health.CauseNoPrimaryYet, "", "cluster %q does not exist", cluster)
	}
	// Without a quorum it is unknown which witnesses are alive, so the last status is computed as
	// if all were.
	if v.NoQuorumFor > 0 {
		v.Alive = append(slices.Clone(v.Alive), v.Voters...)
	}
	// A host that is running although it was reported off blocks promotions. That takes precedence
	// over the health that the kind would report.
	h, blocked := v.blockedHealth(c)
	if !blocked {
		h = c.kind.Health(v, c)
	}
	if v.NoQuorumFor > 0 {
		return health.New(cluster, health.CauseWitnessIsolated, "query another witness",
			"the status may be outdated, because %s has had no quorum for %s. The last known status was `%s`. "+
				"At that time: %s",
			v.Self(), textutil.FormatAge(v.NoQuorumFor), h.Status, h.Reason)
	}
	// Fill in the outcome of a host, BMC and site failure if the kind has not assessed them.
	if h.Scenarios == (health.ScenarioOutcomes{}) {
		h.Scenarios = v.defaultOutlook(c, &h)
	}
	h = v.Starvation.AdjustHealth(withResidency(c, h))
	if site := v.lostSite(c); site != "" {
		h.Reason = fmt.Sprintf("site %s is unreachable. Failover status: %s", site, h.Reason)
	}
	if h.Status == health.Down || h.Status == health.Unprotected {
		h.NextSteps = append(h.NextSteps, v.Remediation(cluster).NextSteps...)
	}
	if h.Status == health.Down {
		for id := range v.State.openRequests.All() {
			r := v.State.Request(id)
			concernsCluster := r.Cluster == cluster || c.Spec.MemberOn(r.Host) != nil
			if r.Status == StatusAwaitingApproval && concernsCluster {
				h.NextSteps = health.ApprovalSteps(id)
				h.Reason += fmt.Sprintf(". Request %d by %s (%s of %s) needs approval from a second user",
					id, r.By, message.ActionName(r.Kind), r.Host+r.Cluster)
				break
			}
		}
	}
	return h
}

// lostSite returns the site of a primary that has lost its lease, if every witness at that site is
// unreachable too. It returns "" if the site has no witness, because one host is no sign for a
// site.
func (v View) lostSite(c *Cluster) string {
	if c.PendingFence == nil {
		return ""
	}
	f := v.Failure(c, ScenarioSite, c.PendingFence.Host)
	answers := func(witness string) bool { return slices.Contains(v.Alive, witness) }
	if len(f.Witnesses) == 0 || slices.ContainsFunc(f.Witnesses, answers) {
		return ""
	}
	return f.Site
}

// PowerOffHealth reports whether the primary could be fenced automatically if it failed now, by
// evaluating the rules for a power-off in advance. It assumes that the primary is healthy and has a
// successor.
func (v View) PowerOffHealth(c *Cluster) health.Health {
	s, name := v.State, c.PrimaryHost
	hasDevice, noDevice := s.CheckHasDevice(name)
	withinBlastRadius, tooMany := CheckBlastRadius(s, c, name)
	withinRateLimit, tooOften := CheckFenceRate(s, v.Now, name, false)
	rightHost, wrongHost := s.CheckPrimaryAddress(name)
	unavailable := func(cause, nextStep, format string, args ...any) health.Health {
		reason := fmt.Sprintf(format, args...)
		return health.New(c.Name, cause, nextStep, "automatic failover is unavailable. %s", reason)
	}
	switch {
	case !rightHost:
		return unavailable(health.CauseWrongHost, "in the configuration, set the primary's `host` to the host on "+
			"which it runs. Check the other members too",
			"The primary's `host` setting seems to be wrong: %s", wrongHost.Text)
	case !hasDevice:
		return unavailable(health.CauseNoDevice, "configure a fence device for "+textutil.OrDefault(name, c.Primary),
			"The primary's host %s", noDevice.Text)
	case len(s.PathWitnesses(name)) == 0:
		return health.New(c.Name, health.CauseDeviceUnchecked, "witnessctl fence test "+name,
			"no witness has checked the fence devices of the primary's host %s", name)
	case len(v.Hosts().AvailableFencers(name)) == 0 && len(s.WrongDevices(name)) > 0:
		h := unavailable(health.CauseWrongDevice, "", "The primary's host %s cannot be fenced, because %s",
			name, v.Hosts().DescribeBrokenPaths(name))
		h.NextSteps = host.WrongDeviceSteps(name, s.WrongDevices(name)...)
		return h
	case len(v.Hosts().AvailableFencers(name)) == 0:
		return unavailable(health.CauseDeviceUnreachable, "witnessctl fence test "+name,
			"No witness can fence the primary's host %s%s",
			name, textutil.ReasonSuffix(v.Hosts().DescribeBrokenPaths(name)))
	case !withinBlastRadius:
		return unavailable(health.CauseFenceLimit, "", "A safety limit blocks the next power-off: %s", tooMany.Text)
	case !withinRateLimit:
		return unavailable(health.CauseFenceLimit, "wait until `fence_window` has passed, or raise `fence_limit`",
			"A safety limit blocks the next power-off: %s", tooOften.Text)
	}
	return health.New(c.Name, health.CauseReady, "",
		"%s is the primary of %s. If it fails, %s is fenced and a replica is promoted", c.Primary, c.Name, name)
}

// Remediation describes what keeps a cluster from being fully healthy, and the steps that fix it.
type Remediation struct {
	// IneligibleMembers lists the members that could not take over, each with the reason.
	IneligibleMembers []string
	NextSteps         []api.Remedy
}

// Remediation returns what an operator has to do for a cluster. The result is empty if the cluster
// is healthy, or if its failover or switchover continues automatically. It depends only on the
// view.
func (v View) Remediation(cluster string) Remediation {
	c := v.State.Cluster(cluster)
	if c == nil {
		return Remediation{}
	}
	w := &RemediationBuilder{State: v.State, Cluster: c}
	// Two problems take precedence over the advice of the kind: a host that is running although it
	// was reported off, and a failed primary that ran on another host than its configured one.
	if !w.adviseRunning() && !w.adviseActualHost() {
		c.kind.Remediate(v, w)
	}
	return w.Remediation
}

// RemediationBuilder collects the [Remediation] of one cluster.
type RemediationBuilder struct {
	State   *Registry
	Cluster *Cluster
	Remediation
}

// AddStep appends a step that consists of an explanation, the host on which to act, and the command
// to run. Each of them may be empty.
func (w *RemediationBuilder) AddStep(text, on, command string) {
	w.NextSteps = append(w.NextSteps, api.Remedy{Text: text, Host: on, Command: command})
}

// AddConfirmOffStep adds the manual step for a primary that cannot be fenced, and how to avoid that
// step.
func (w *RemediationBuilder) AddConfirmOffStep(name string) {
	w.AddStep(fmt.Sprintf("%[1]s may be running behind a network partition and still accept writes. Verify that it "+
		"has no power, or that its database is stopped and cannot start. For example, ask the data center staff. A "+
		"wrong confirmation causes split-brain and loses writes. When you are sure, confirm that the host is "+
		"off:", name),
		"", "witnessctl fence confirm-off "+name+" --reason 'verified that it is off'")
	sync, _ := w.State.EvidenceOf(w.Cluster, host.EvidenceSyncReplication)
	if sync.Enabled && !w.Cluster.Spec.AcceptsEvidence(sync.Kind) {
		w.NextSteps = append(w.NextSteps, sync.NextSteps...)
		return
	}
	if w.State.IgnoresWatchdog(w.Cluster, name) {
		w.AddStep("to make future failovers automatic, choose one of the options in "+
			"docs/guides/virtual-machines.md. A watchdog alone is not enough, because host "+name+" is a VM", "", "")
		return
	}
	evidence := "a watchdog"
	if w.Cluster.Traits().SyncEvidence && !sync.Enabled {
		evidence = "synchronous replication or a watchdog"
	}
	w.AddStep(fmt.Sprintf("to avoid this manual step next time, set up %s. After the recovery, "+
		"run `witnessctl cluster show %s` for instructions", evidence, w.Cluster.Name), "", "")
}

// AddIneligible records a member that could not take over. The reason completes a sentence that
// starts with the member and its host.
func (w *RemediationBuilder) AddIneligible(spec *MemberSpec, reason string) {
	w.IneligibleMembers = append(w.IneligibleMembers, spec.Name+" on "+spec.Host+" "+reason)
}

// AddStepsIfHostOff reports whether the host of a member is fenced. If so, it records the member as
// ineligible and adds the steps that bring the host back.
func (w *RemediationBuilder) AddStepsIfHostOff(spec *MemberSpec) bool {
	if h := w.State.Host(spec.Host); h.IsBlocklisted() {
		w.AddIneligible(spec, "must be removed from the Ceph blocklist")
		w.NextSteps = append(w.NextSteps, BlocklistSteps(h)...)
		return true
	}
	if !w.State.Host(spec.Host).Fenced {
		return false
	}
	w.AddIneligible(spec, "is powered off")
	if len(w.State.PendingActionsOn(spec.Host)) > 0 {
		return true // A power action on the host is already in progress.
	}
	// No further step is needed if the host will be powered on automatically.
	if w.advisePowerOn(spec.Host) {
		return true
	}
	if w.State.HostSpec(spec.Host).HasOnlyStorageDevice(w.State.Config) {
		w.AddStartHostStep(spec, fmt.Sprintf("power %s on manually, "+
			"because its only fence device (Ceph) cannot switch the power", spec.Host), "")
	} else if ok, _ := w.State.CheckHasDevice(spec.Host); ok {
		w.AddStartHostStep(spec, fmt.Sprintf("when you know why %s failed, power it on", spec.Host),
			"witnessctl fence on "+spec.Host+" --reason 'back in service'")
	} else {
		w.AddStartHostStep(spec, fmt.Sprintf("power %s on manually, because it has no fence device", spec.Host), "")
	}
	return true
}

// AddStartHostStep adds a step that starts the host of a member. For a former primary, the step warns
// about unreplicated writes. The text has no final punctuation, and the command may be empty.
func (w *RemediationBuilder) AddStartHostStep(spec *MemberSpec, text, command string) {
	if w.Cluster.Traits().SinglePrimary && w.Cluster.hasFailedOverFrom(spec.Name) {
		text += ". " + DescribeRejoinLoss(spec.Name)
	}
	if command != "" {
		text += ":"
	}
	w.AddStep(text, "", command)
}

// hasFailedOverFrom reports whether the member's last time as primary ended in a failover.
func (c *Cluster) hasFailedOverFrom(member string) bool {
	for _, transition := range slices.Backward(c.Transitions) {
		if transition.To == member && transition.State == TransitionCompleted {
			return false
		}
		if transition.From == member && transition.Kind == TransitionFailover {
			return true
		}
	}
	return false
}

// DescribeRejoinLoss returns the warning for an operator who is about to start a former primary.
func DescribeRejoinLoss(member string) string {
	return "The former primary " + member + " can lose its unreplicated writes when it rejoins as a replica. " +
		"If you need those writes, you must copy the data before the database starts. " +
		"Read docs/troubleshooting/symptoms.md before you power the host on"
}
