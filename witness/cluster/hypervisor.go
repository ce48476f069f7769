package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
)

// The values of ClusterSpec.GuestWatchdog.
const (
	GuestWatchdogIgnore = "ignore" // A watchdog in a VM is no evidence. This is the default.
	GuestWatchdogAssume = "assume" // The VM is assumed not to be paused.
)

// IgnoresWatchdog reports whether the watchdog of a host does not count as evidence, because the
// host is a VM and the operator has not accepted that.
//
// The watchdog of a paused VM does not expire, and a dead hypervisor looks the same as an
// unreachable one with a paused VM. That VM could continue as a second primary (safety rule 2).
func (s *Registry) IgnoresWatchdog(c *Cluster, hostName string) bool {
	return c.Spec.GuestWatchdog != GuestWatchdogAssume && s.IsVM(hostName)
}

// DescribeIgnoredWatchdog explains why the watchdog of a VM is no evidence.
func DescribeIgnoredWatchdog(hostName string) string {
	return "the watchdog of " + hostName + " does not count as fencing, because the host is a VM. " +
		"A watchdog does not reset a VM that is paused, so the VM could later resume as a second primary"
}

// limitGuestWatchdog changes the status of self-fencing if the cluster is served by a VM. The
// evidence is then either unavailable or an assumption.
func (s *Registry) limitGuestWatchdog(c *Cluster, e *EvidenceStatus) {
	hosts := s.servingHosts(c)
	i := slices.IndexFunc(hosts, s.IsVM)
	switch {
	case i < 0:
	case s.IgnoresWatchdog(c, hosts[i]):
		fix := fmt.Sprintf("to fail over without a power-off, configure a watchdog in the VM. "+
			"Then set `guest_watchdog: %s` for cluster %s. "+
			"This risks split-brain if the VM is paused and later resumed", GuestWatchdogAssume, c.Name)
		*e = EvidenceStatus{
			Kind:      e.Kind,
			Reason:    DescribeIgnoredWatchdog(hosts[i]),
			NextSteps: []api.Remedy{{Text: fix}},
		}
	case e.Available:
		e.AssumesRunningVM = true
		e.Reason += ". This assumes that the VM is not paused, because a watchdog does not reset a paused VM"
	}
}

// WitnessLocation returns where a witness runs, as observed or else as configured.
func (s *Registry) WitnessLocation(name string) host.Location {
	return s.Inventory.WitnessLocation(name, s.Config.WitnessHypervisor(name))
}

// WitnessesOn returns the voters that run on a hypervisor.
func (v View) WitnessesOn(hypervisor string) (names []string) {
	for _, name := range v.Voters {
		if hypervisor != "" && v.State.WitnessLocation(name).Hypervisor == hypervisor {
			names = append(names, name)
		}
	}
	return names
}

// addHypervisorLoss extends the failure of a VM to all members and witnesses on its hypervisor.
func (v View) addHypervisorLoss(c *Cluster, f *Failure) {
	f.IsVM = true
	f.Hypervisor = v.State.HostLocation(f.Host).Hypervisor
	if f.Hypervisor == "" {
		return
	}
	f.Witnesses = v.WitnessesOn(f.Hypervisor)
	for _, m := range c.Spec.Members {
		if m.Host != f.Host && v.State.HostLocation(m.Host).Hypervisor == f.Hypervisor {
			f.Hosts = append(f.Hosts, m.Host)
		}
	}
}

// DescribeHypervisor names the hypervisor of the lost VM, for use in a sentence.
func (f *Failure) DescribeHypervisor() string {
	if f.Hypervisor == "" {
		return "the hypervisor of " + f.Host
	}
	return "hypervisor " + f.Hypervisor
}

// canUseHypervisorLevel reports whether a fencing level that powers off a hypervisor would fence a
// lost host. The host must run on that hypervisor, and the hypervisor must be down. The rest of the
// platform must still respond, so the first level must work now and the site must survive.
func (v View) canUseHypervisorLevel(f *Failure, spec *host.Host, level int, firstLevelLost bool) bool {
	s := v.State
	if !firstLevelLost || f.Scenario == ScenarioSite {
		return false
	}
	runsThere := spec.LevelHypervisor(s.Config, level) == s.HostLocation(spec.Name).Hypervisor
	return runsThere && s.LevelWorks(spec, spec.FenceLevels()[0], f.SurvivingWitnesses(v.Presence))
}

// FailoverNeedsPowerOff reports whether a failover of the cluster cannot continue until the named
// host is confirmed off. That is the case while the primary on that host awaits fencing.
//
// It is also the case if that primary was released on other evidence, but that evidence is not enough
// to promote any eligible member. The evidence first gets time to become complete, for example until
// the witnesses have seen the synchronous standbys stop replicating.
func (v View) FailoverNeedsPowerOff(c *Cluster, hostName string) bool {
	if c.awaitsFenceOf(hostName) {
		return true
	}
	former := c.FormerPrimaryOn(hostName)
	if former == nil || former.Succession == nil || c.LastRelease == nil {
		return false
	}
	expectedAt := max(c.LastRelease.At, former.Succession.WatchdogAt, former.Succession.AssumedAt)
	if v.Now < expectedAt.Add(ReturnGrace(c.Settings)) {
		return false
	}
	hasCandidate := false
	for i := range c.Members {
		m := &c.Members[i]
		if m.Name == former.Member || v.State.CheckEligible(c, m) != nil {
			continue
		}
		if _, refusal := c.kind.(SuccessionKind).SuccessorEvidence(v.State, c, former, m.Name); refusal == nil {
			return false
		}
		hasCandidate = true
	}
	return hasCandidate
}

// isConfirmedByHypervisor reports whether a fencing level that powers off a hypervisor may have
// confirmed the power-off of a host. paths holds the observations from that power-off.
func (s *Registry) isConfirmedByHypervisor(hostName string, paths []host.Observation) bool {
	spec := s.HostSpec(hostName)
	return spec != nil && slices.ContainsFunc(s.ConfirmingLevels(spec, paths), func(level int) bool {
		return spec.LevelHypervisor(s.Config, level) != ""
	})
}

// isRepeatedVMFence reports whether a pending action repeats the power-off of a VM whose cluster
// has a new primary, and whose hypervisor has not responded since the previous attempt.
func (s *Registry) isRepeatedVMFence(action *Action) bool {
	c := s.Cluster(action.Cluster)
	if c == nil || action.DeferIf != DeferIfHostAnswers || !s.IsVM(action.Host) {
		return false
	}
	former := c.FormerPrimaryOn(action.Host)
	if former == nil || former.Succession != nil {
		return false
	}
	return action.Rule == RuleFormerPrimary && former.Attempts > 0 && former.ReturnedAt == 0
}

// SharedLocation is a hypervisor or an availability zone on which too much of a cluster depends.
type SharedLocation struct {
	host.Location          // Location has either the hypervisor or the zone.
	Hosts         []string // Hosts lists the cluster's hosts at the location.
	Witnesses     []string // Witnesses is empty for a zone.
}

// SharedLocations returns each hypervisor that runs several members of a cluster, or a member and a
// voting witness. It also returns the availability zone that contains all members, if there is one.
func (v View) SharedLocations(c *Cluster) (out []SharedLocation) {
	var hypervisors []SharedLocation
	zone := SharedLocation{}
	for i, m := range c.Spec.Members {
		at := v.State.HostLocation(m.Host)
		if i == 0 {
			zone.Zone = at.Zone
		}
		if at.Zone != "" && at.Zone == zone.Zone {
			zone.Hosts = append(zone.Hosts, m.Host)
		}
		j := slices.IndexFunc(hypervisors, func(l SharedLocation) bool { return l.Hypervisor == at.Hypervisor })
		switch {
		case j >= 0:
			hypervisors[j].Hosts = append(hypervisors[j].Hosts, m.Host)
		case at.Hypervisor != "":
			hypervisors = append(hypervisors, SharedLocation{
				Location:  host.Location{Hypervisor: at.Hypervisor},
				Hosts:     []string{m.Host},
				Witnesses: v.WitnessesOn(at.Hypervisor),
			})
		}
	}
	for _, l := range hypervisors {
		if len(l.Hosts)+len(l.Witnesses) > 1 {
			out = append(out, l)
		}
	}
	if len(zone.Hosts) > 1 && len(zone.Hosts) == len(c.Spec.Members) {
		out = append(out, zone)
	}
	return out
}

// Describe states what would fail together, and why.
func (l *SharedLocation) Describe() string {
	names := slices.Clone(l.Hosts)
	for _, name := range l.Witnesses {
		names = append(names, "witness "+name)
	}
	place := "on hypervisor " + l.Hypervisor
	if l.Zone != "" {
		place = "in availability zone " + l.Zone
	}
	return fmt.Sprintf("%s could fail together, because they run %s", strings.Join(names, " and "), place)
}

// NextStep says how to remove the shared dependency.
func (l *SharedLocation) NextStep() string {
	if l.Zone != "" {
		return "run a member in another availability zone"
	}
	return "move one of the VMs to another hypervisor, and keep them apart with an anti-affinity rule"
}

// PlacementWarnings returns a warning, with its next step, for each [SharedLocation] that includes
// the named host.
func (v View) PlacementWarnings(hostName string) (out []string) {
	for c := range v.State.MembersOnHost(hostName) {
		for _, l := range v.SharedLocations(c) {
			text := l.Describe() + ". Next step: " + l.NextStep()
			if slices.Contains(l.Hosts, hostName) && !slices.Contains(out, text) {
				out = append(out, text)
			}
		}
	}
	return out
}
