package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// This file assesses the failure scenarios without simulating them, so that computing the health of
// 10,000 clusters stays cheap. Package forecast simulates them, and its tests compare the results.
//
// Evidence is a way to know that a lost primary can no longer commit, such as a watchdog or
// synchronous replication. An assumption is evidence that is not verified.

// FailureModel is implemented by the kinds that can tell which members remain when several members
// fail.
type FailureModel interface {
	// CheckSuccessor returns an error if no member that survives the failure could take over.
	CheckSuccessor(v View, c *Cluster, f *Failure) error
	// SynchronousStandbys returns the members that acknowledge the commits of the primary.
	SynchronousStandbys(s *Registry, c *Cluster) []string
}

// Assessment describes how a cluster would survive one failure.
type Assessment struct {
	Outcome health.Outcome
	// Cause is the health cause that keeps the cluster from being protected, or "" if this failure
	// is no obstacle to that.
	Cause     string
	Reason    string
	NextSteps []api.Remedy

	// lacksSuccessor is true if no member could be promoted, so a manual failover would not help.
	lacksSuccessor bool
}

// partialCauses orders the causes of a partial health status by which is reported first.
var partialCauses = []string{
	health.CauseEvidenceLost, health.CauseQuorumAtOneSite, health.CauseManualFailover, health.CauseAssumed,
	health.CauseFenceUnavailable, health.CauseUnknownFencing, health.CauseReplicaAPIUnreachable,
	health.CauseUntestedDevice, health.CauseUnknownSite,
}

// causeRank returns the sort key of the assessment's cause. It is lower for a more important cause,
// and highest if there is none.
func (a *Assessment) causeRank() int {
	if a.Cause == "" {
		return len(partialCauses)
	}
	return slices.Index(partialCauses, a.Cause)
}

// NextFailureHealth returns the health of a running cluster that uses fencing and has a successor.
// The cluster is protected only if every scenario is automatic on verified evidence.
func (v View) NextFailureHealth(c *Cluster) health.Health {
	evidence := v.State.Evidence(c)
	if c.Traits().SinglePrimary && !slices.ContainsFunc(evidence, func(e EvidenceStatus) bool { return e.Available }) {
		if !c.Spec.usesFenceDevices() {
			h := health.New(c.Name, health.CauseNoDevice, "",
				"automatic failover is unavailable. The cluster uses no fence devices, "+
					"and the witnesses have no other way to confirm that %s has stopped after a failure",
				c.PrimaryHost)
			h.NextSteps = EvidenceNextSteps(evidence)
			return h
		}
		if h := v.PowerOffHealth(c); h.Status != health.Protected {
			return h
		}
	}
	outlook, assessments := v.assessAll(c, evidence)
	// The first assessment is that of a plain host failure, in which the fence devices keep
	// working.
	if first := &assessments[0]; first.Outcome == health.OutcomeManual {
		h := health.New(c.Name, health.CauseDeviceUnreachable, "", "%s", first.Reason)
		h.NextSteps = first.NextSteps
		return h
	}
	for _, e := range evidence {
		if e.Lost {
			reason := fmt.Sprintf("a failover can no longer rely on %s. "+
				"This safeguard against split-brain is unavailable. Reason: %s",
				DescribeEvidence(e.Kind), e.Reason)
			assessments = append(assessments, Assessment{
				Cause:     health.CauseEvidenceLost,
				Reason:    reason,
				NextSteps: e.NextSteps,
			})
		}
	}
	worst := slices.MinFunc(assessments, func(a, b Assessment) int { return a.causeRank() - b.causeRank() })
	// The assessments are in the order host, host and BMC, site. The first scenario that needs an
	// operator is reported, which would hide the site failure.
	isHostAndBMC := worst.Outcome == health.OutcomeManual && worst.Reason == assessments[1].Reason
	switch {
	case isHostAndBMC && assessments[2].lacksSuccessor:
		worst.Reason += ". In addition, a failure of the primary's whole site would leave no member to promote"
	case isHostAndBMC && outlook.Site == health.OutcomeManual:
		worst.Reason += ". A site failure would also need a manual failover"
	}
	conjunction := "and"
	h := health.New(c.Name, health.CauseReady, "",
		"failover is automatic even if a whole site fails")
	if worst.Cause != "" {
		conjunction = "but"
		h = health.New(c.Name, worst.Cause, "", "%s", worst.Reason)
		h.NextSteps = worst.NextSteps
	}
	if c.Traits().SinglePrimary {
		h.Reason = fmt.Sprintf("%s is primary, %s %s", c.Primary, conjunction, h.Reason)
	} else {
		h.Reason += ". Current state: the quorum device votes for " + c.Primary
	}
	h.Scenarios = outlook
	return h
}

// defaultOutlook returns the outcome of each failure scenario for a health status that
// [View.NextFailureHealth] did not produce. A cluster without fencing is assessed without any
// evidence. An unprotected cluster needs a manual failover in every scenario, unless its cause
// leaves the outcome unknown. For any other status, the outcomes stay empty.
func (v View) defaultOutlook(c *Cluster, h *health.Health) (outlook health.ScenarioOutcomes) {
	all := health.OutcomeManual
	switch {
	case h.Status == health.Unfenced:
		outlook, _ = v.assessAll(c, nil)
		return outlook
	case h.Status != health.Unprotected:
		return outlook
	case h.Cause == health.CauseDeviceUnchecked, h.Cause == health.CauseNoVote:
		all = health.OutcomeUnknown
	}
	return health.ScenarioOutcomes{Host: all, HostAndBMC: all, Site: all}
}

// assessAll returns the worst assessment of each scenario over the hosts that serve the cluster.
func (v View) assessAll(c *Cluster, evidence []EvidenceStatus) (health.ScenarioOutcomes, []Assessment) {
	out := make([]Assessment, len(Scenarios))
	for _, name := range v.State.servingHosts(c) {
		for i, scenario := range Scenarios {
			f := v.Failure(c, scenario, name)
			a := v.AssessFailure(c, &f, evidence)
			isFirst := out[i].Outcome == ""
			addsCause := out[i].Cause == "" && a.Cause != ""
			if isFirst || a.Outcome.WorseThan(out[i].Outcome) || addsCause {
				out[i] = a
			}
		}
	}
	return health.ScenarioOutcomes{Host: out[0].Outcome, HostAndBMC: out[1].Outcome, Site: out[2].Outcome}, out
}

// servingHosts returns the host of the primary, or the hosts of all connected nodes with the vote.
func (s *Registry) servingHosts(c *Cluster) []string {
	if c.Traits().SinglePrimary {
		return []string{c.PrimaryHost}
	}
	var hosts []string
	for i := range c.Spec.Members {
		if at := c.kind.MemberStatus(s, c, c.Spec.Members[i].Name); at.IsPrimary && at.Connected {
			hosts = append(hosts, c.Spec.Members[i].Host)
		}
	}
	return hosts
}

// AssessFailure returns how a running cluster that has a successor would survive one failure. The
// argument evidence is the result of [Registry.Evidence].
func (v View) AssessFailure(c *Cluster, failure *Failure, evidence []EvidenceStatus) Assessment {
	if failure.Scenario == ScenarioSite && failure.Site == "" {
		return v.assessSites(failure)
	}
	if failure.LosesQuorum(v.Presence) {
		fix := "keep a majority of the witnesses running outside site " + failure.Site +
			". For example, run one witness at each of three sites"
		if failure.IsVM {
			fix = "move witnesses away from " + failure.DescribeHypervisor() + ", so that a majority survives its " +
				"failure"
		}
		return Assessment{
			Outcome: health.OutcomeManual,
			Cause:   health.CauseQuorumAtOneSite,
			Reason: fmt.Sprintf("%s would need a manual failover. Reason: %s",
				failure, failure.DescribeQuorumLoss(v.Presence)),
			NextSteps: []api.Remedy{{Text: fix}},
		}
	}
	if model, ok := c.kind.(FailureModel); ok && (len(failure.Hosts) > 1 || !c.Traits().SinglePrimary) {
		if err := model.CheckSuccessor(v, c, failure); err != nil {
			effect := "need a manual failover"
			if c.Traits().SinglePrimary {
				effect = "stop the cluster"
			}
			return Assessment{
				Outcome:        health.OutcomeManual,
				Cause:          health.CauseManualFailover,
				Reason:         fmt.Sprintf("%s would %s. Reason: %v", failure, effect, err),
				NextSteps:      failure.placementSteps(c),
				lacksSuccessor: c.Traits().SinglePrimary,
			}
		}
	}
	a := v.assessEvidence(c, failure, evidence)
	if sites := v.assessSites(failure); sites.Cause != "" && a.Outcome.IsAutomatic() {
		return sites
	}
	return a
}

// placementSteps returns the advice for a failure that would leave no member able to take over.
func (f *Failure) placementSteps(c *Cluster) []api.Remedy {
	switch {
	case len(f.Hosts) == 1:
		return []api.Remedy{
			{
				Text: "to make failover automatic, use `algorithm: ffsplit` in corosync.conf. " +
					"A failed node then loses the quorum device's vote automatically",
			},
		}
	case f.IsVM:
		return []api.Remedy{{Text: "run each member of cluster " + c.Name + " on a different hypervisor"}}
	case c.Traits().SinglePrimary:
		return []api.Remedy{
			{Text: "run a replica outside site " + f.Site + ", and keep the synchronous standbys outside that site"},
		}
	}
	return []api.Remedy{{Text: "run at least half of the nodes outside site " + f.Site}}
}

// assessSites returns an unknown outcome if the effect of a failure depends on sites that are not
// configured. Otherwise it returns the zero value.
func (v View) assessSites(failure *Failure) Assessment {
	reason, fix, missing := failure.MissingSites(v.Presence)
	if !missing {
		return Assessment{}
	}
	return Assessment{
		Outcome:   health.OutcomeUnknown,
		Cause:     health.CauseUnknownSite,
		Reason:    "the effect of a site failure is unknown. Reason: " + reason,
		NextSteps: fix,
	}
}

// assessEvidence assesses whether the witnesses could establish that the lost primary, or the lost
// nodes, can no longer commit. They can do so by verified evidence, by an assumption or by a
// power-off.
func (v View) assessEvidence(c *Cluster, failure *Failure, evidence []EvidenceStatus) Assessment {
	verified := false
	assumed := c.Traits().SinglePrimary && !c.ProtectsLeaderKey()
	reliesOnGuestWatchdog := false
	var unreached []string
	for _, e := range evidence {
		unreached = append(unreached, e.UnreachedStandbys...)
		switch {
		case !e.Available:
		case e.Kind == host.EvidenceAssumed:
			assumed = true
		case e.AssumesRunningVM:
			reliesOnGuestWatchdog = true
		case len(e.UnreachedStandbys) == 0:
			// Evidence counts as verified only if a witness has reached every standby that the
			// failover would have to query.
			verified = true
		}
	}
	level, canPowerOff := v.weakestFenceLevel(c, failure)
	hasDevice := v.State.hasSwitchingDevice(c, failure.Host)
	assessment := Assessment{Outcome: health.OutcomeAutomatic}
	switch {
	// The failover is automatic even without a power-off.
	case verified:
	case assumed, reliesOnGuestWatchdog:
		// A tested device that answers at once is faster than the assumption.
		isDelayed := level.UnreachableLevels > 0 || level.Evidence == host.EvidenceStorage
		if !canPowerOff || !level.Tested || isDelayed {
			assessment.Outcome = health.OutcomeAssumed
		}
		assessment.Cause = health.CauseAssumed
		assessment.Reason = "a failover risks split-brain if fencing fails. " +
			"The cluster is configured to promote a replica anyway, without confirmation that the " +
			"primary has stopped"
		if !assumed {
			assessment.Reason = "a failover risks split-brain if fencing fails. " +
				"The failover would then rely on the watchdog of a VM, which does not fire while the VM is paused"
		}
		assessment.NextSteps = EvidenceNextSteps(evidence)
		return assessment
	case !canPowerOff && len(unreached) > 0:
		assessment.Outcome = health.OutcomeUnknown
		assessment.Cause = health.CauseReplicaAPIUnreachable
		assessment.Reason = "a failover might not complete. " +
			"No witness has reached Patroni's REST API on " + strings.Join(unreached, " or ") + ". " +
			"With quorum commit, the witnesses must query that API on the standbys before a failover"
		assessment.NextSteps = []api.Remedy{
			{
				Text: "on every member, allow the witnesses to call GET /patroni without a client certificate. " +
					"Alternatively, set up a watchdog, so that a failover does not depend on that call",
			},
		}
		return assessment
	case !canPowerOff && !hasDevice && !c.Traits().SinglePrimary:
		assessment.Outcome = health.OutcomeUnknown
		assessment.Cause = health.CauseUnknownFencing
		assessment.Reason = fmt.Sprintf("it is unknown whether %s can be fenced. "+
			"The witnesses have no fence device for this host, and cannot see Pacemaker's own fence devices",
			failure.Host)
		assessment.NextSteps = append(EvidenceNextSteps(evidence), api.Remedy{
			Text: "to let the witnesses power off " + failure.Host + ", configure a fence device for it",
		})
		return assessment
	case !canPowerOff:
		assessment.Outcome = health.OutcomeManual
		assessment.Cause = health.CauseManualFailover
		assessment.Reason = fmt.Sprintf("%s would need a manual failover. "+
			"The witnesses would be unable to fence %s, and would have no other way to confirm that it has stopped",
			failure, failure.Host)
		assessment.NextSteps = failure.fencingSteps(c, evidence)
		return assessment
	case !level.Tested:
		assessment.Outcome = health.OutcomeUntested
	}
	switch {
	case level.IsHypervisor && verified: // The hypervisor is not powered off in that case.
	case canPowerOff && level.Evidence == host.EvidenceStorage:
		if !verified && !level.Tested {
			assessment.Cause = health.CauseUntestedDevice
			assessment.Reason = fmt.Sprintf("a failover could rely on untested Ceph fencing. "+
				"After %s, the wrong addresses might be added to the Ceph blocklist", failure)
			assessment.NextSteps = append(EvidenceNextSteps(evidence), api.Remedy{
				Text: "test Ceph fencing for " + failure.Host + " as described in docs/guides/ceph-fencing.md",
			})
		}
	case level.IsHypervisor && !level.Tested:
		assessment.Cause = health.CauseUntestedDevice
		assessment.Reason = fmt.Sprintf("a failover could rely on an untested fence device. "+
			"The witnesses would use that device after %s. "+
			"Quorate never tests the device, because the test would power off the whole hypervisor", failure)
		assessment.NextSteps = EvidenceNextSteps(evidence)
	case canPowerOff && !level.Tested:
		assessment.Cause = health.CauseUntestedDevice
		assessment.Reason = fmt.Sprintf("a fence device of %s is untested. "+
			"The device (such as a BMC) may be connected to the wrong machine", failure.Host)
		_, assessment.NextSteps = v.State.untestedDevices(c)
	case !canPowerOff && hasDevice && failure.Scenario == ScenarioHost:
		assessment.Cause = health.CauseFenceUnavailable
		assessment.Reason = fmt.Sprintf("no witness can fence %s at the moment. Failover is still automatic, because "+
			"it can rely on a watchdog or synchronous replication instead",
			failure.Host)
		assessment.NextSteps = []api.Remedy{testFenceDevicesStep(failure.Host)}
	}
	return assessment
}

// weakestFenceLevel returns the weakest fencing level among the power-offs that a failover needs,
// and whether all of them are possible. A failover needs the power-off of the primary, or those of
// all lost nodes of a corosync cluster.
func (v View) weakestFenceLevel(c *Cluster, failure *Failure) (weakest SurvivingLevel, possible bool) {
	if c.Traits().SinglePrimary {
		off, possible := v.SurvivingFenceLevel(c, failure, failure.Host)
		return off, possible && v.withinFenceLimits(c, failure.Host)
	}
	for i, name := range failure.Hosts {
		off, possible := v.SurvivingFenceLevel(c, failure, name)
		if !possible {
			return off, false
		}
		if i == 0 || !off.Tested {
			weakest = off
		}
	}
	return weakest, true
}

// withinFenceLimits reports whether the blast radius and the rate limit allow an automatic
// power-off of the named host now.
func (v View) withinFenceLimits(c *Cluster, name string) bool {
	fewOff, _ := CheckBlastRadius(v.State, c, name)
	fewLately, _ := CheckFenceRate(v.State, v.Now, name, false)
	return fewOff && fewLately
}

// hasSwitchingDevice reports whether the witnesses are configured to power a host off.
func (s *Registry) hasSwitchingDevice(c *Cluster, name string) bool {
	spec := s.HostSpec(name)
	if spec == nil || !c.Spec.usesFenceDevices() {
		return false
	}
	return slices.ContainsFunc(spec.Fence, func(step host.FenceStep) bool {
		return !s.Config.Device(step.Device).IsPassive()
	})
}

// testFenceDevicesStep returns the step that shows why a host cannot be fenced.
func testFenceDevicesStep(name string) api.Remedy {
	return api.Remedy{Text: "check the fence devices of " + name + ":", Command: "witnessctl fence test " + name}
}

// fencingSteps lists what would make a failover automatic when the fence devices are lost.
func (f *Failure) fencingSteps(c *Cluster, evidence []EvidenceStatus) []api.Remedy {
	fix := EvidenceNextSteps(evidence)
	if len(evidence) == 0 && !c.Traits().SinglePrimary {
		fix = []api.Remedy{{Text: "set up SBD with a watchdog on every node, as described in docs/guides/pacemaker.md"}}
	}
	switch f.Scenario {
	case ScenarioHost:
		return []api.Remedy{testFenceDevicesStep(f.Host)}
	case ScenarioHostAndBMC:
		if f.IsVM {
			return append(fix, api.Remedy{
				Text: "with libvirt or Proxmox VE, you can add the hypervisor's BMC as a second fencing level. " +
					"That level powers off every VM on the hypervisor. See docs/guides/virtual-machines.md",
			})
		}
		return append(fix,
			api.Remedy{Text: "to fence a host whose BMC has failed, add a PDU as a second fencing level. " +
				"A PDU does not help in a site failure"})
	}
	return fix
}

// EvidenceNextSteps returns the steps that would make a verified kind of evidence available. It
// never advises an assumption.
func EvidenceNextSteps(evidence []EvidenceStatus) (fix []api.Remedy) {
	for _, e := range evidence {
		switch {
		case e.Available || e.Kind == host.EvidenceAssumed:
		case len(e.NextSteps) == 0:
			fix = append(fix, api.Remedy{
				Text: fmt.Sprintf("check why a failover cannot rely on %s. "+
					"This matters if the primary cannot be powered off. Details: %s",
					DescribeEvidence(e.Kind), e.Reason),
			})
		default:
			fix = append(fix, e.NextSteps...)
		}
	}
	return fix
}

// CheckSyncPlacement returns an error if all synchronous standbys are at the site of the primary. A
// site failure then takes every copy of the latest commits. The error is only a warning.
func (s *Registry) CheckSyncPlacement(c *Cluster) error {
	site := s.SiteOf(c.PrimaryHost)
	model, ok := c.kind.(FailureModel)
	atSite := func(member string) bool { return member != c.Primary && s.SiteOf(hostOf(c.Spec, member)) == site }
	if !ok || site == "" {
		return nil
	}
	// This check comes first, because it spares most clusters the parsing of their keys.
	if !slices.ContainsFunc(c.Spec.Members, func(m MemberSpec) bool { return atSite(m.Name) }) {
		return nil
	}
	standbys := model.SynchronousStandbys(s, c)
	if len(standbys) == 0 || slices.ContainsFunc(standbys, func(member string) bool { return !atSite(member) }) {
		return nil
	}
	return fmt.Errorf("a failure of site %s can lose acknowledged commits. "+
		"Primary %s and all its synchronous standbys (%s) are at that site",
		site, c.Primary, strings.Join(standbys, ", "))
}
