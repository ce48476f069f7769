package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
)

// The failure scenarios for which every cluster is assessed.
const (
	ScenarioHost       = "host"         // The primary's host stops, and its fence devices keep working.
	ScenarioHostAndBMC = "host-and-bmc" // The host's BMC or hypervisor stops too, but a PDU keeps working.
	ScenarioSite       = "site"         // The host's site is lost, with all hosts, devices and witnesses there.
)

// ScenarioCustom is a failure of any set of hosts, fence devices and witnesses. It is used only by
// what-if analyses.
const ScenarioCustom = "custom"

// Scenarios lists the failure scenarios in the order in which they are shown.
var Scenarios = []string{ScenarioHost, ScenarioHostAndBMC, ScenarioSite}

// Failure describes what is lost when one scenario strikes one host of a cluster. With
// [ScenarioCustom], Host is the lost host that serves clients, or "" if no such host is lost.
type Failure struct {
	Scenario  string
	Host      string
	Site      string   // Site is the lost site. It is "" in the other scenarios, or if Host has no site.
	Hosts     []string // Hosts lists all lost hosts of the cluster, starting with Host.
	Witnesses []string // Witnesses lists the lost voting witnesses.

	// IsVM reports that Host is a VM whose hypervisor fails, and Hypervisor is its name if that is
	// known. Both are used only with ScenarioHostAndBMC.
	IsVM       bool
	Hypervisor string

	// Isolated lists those of Hosts that are unreachable but keep running, and Devices lists the
	// lost fence devices. Both are used only with ScenarioCustom.
	Isolated []string
	Devices  []string

	// HostsWithoutSite and WitnessesWithoutSite may or may not be at the lost site.
	HostsWithoutSite     []string
	WitnessesWithoutSite []string
}

// Failure returns what is lost when a scenario strikes a host of the cluster.
func (v View) Failure(c *Cluster, scenario, name string) Failure {
	f := Failure{Scenario: scenario, Host: name, Hosts: []string{name}}
	if scenario == ScenarioHostAndBMC && v.State.IsVM(name) {
		v.addHypervisorLoss(c, &f)
	}
	if scenario != ScenarioSite {
		return f
	}
	f.Site = v.State.SiteOf(name)
	for i := range c.Spec.Members {
		other := c.Spec.Members[i].Host
		switch site := v.State.SiteOf(other); {
		case site == "":
			f.HostsWithoutSite = append(f.HostsWithoutSite, other)
		case site == f.Site && other != name:
			f.Hosts = append(f.Hosts, other)
		}
	}
	for _, witness := range v.Voters {
		switch v.WitnessSite(witness) {
		case "":
			f.WitnessesWithoutSite = append(f.WitnessesWithoutSite, witness)
		case f.Site:
			f.Witnesses = append(f.Witnesses, witness)
		}
	}
	return f
}

// WitnessSite returns the configured site of a witness, or else the site that it reports.
func (v View) WitnessSite(name string) string {
	return cmp.Or(v.State.Config.WitnessSite(name), v.Sites[name])
}

// String names the failure as the subject of a sentence.
func (f *Failure) String() string {
	if f.IsVM {
		return "a failure of " + f.DescribeHypervisor()
	}
	switch f.Scenario {
	case ScenarioHostAndBMC:
		return "a failure of " + f.Host + " and its BMC"
	case ScenarioSite:
		return "a failure of site " + f.Site
	case ScenarioCustom:
		return "a failure of " + strings.Join(f.Hosts, " and ")
	}
	return "a failure of " + f.Host
}

// LosesHost reports whether a host of the cluster is lost.
func (f *Failure) LosesHost(name string) bool { return slices.Contains(f.Hosts, name) }

// NoSuccessorError returns the error for a failure after which no member could be promoted.
func (f *Failure) NoSuccessorError() error {
	if f.Scenario == ScenarioSite {
		return errors.New("no member outside the failed site could be promoted")
	}
	return errors.New("no remaining member could be promoted")
}

// losesDevice reports whether a fence device of a lost host stops answering. A device that does not
// switch an outlet, as a PDU does, is taken to fail together with the BMC. The BMC of a
// hypervisor is taken to survive a crash of that hypervisor, and so is Ceph.
func (f *Failure) losesDevice(h *host.Host, d *host.Device) bool {
	switch f.Scenario {
	case ScenarioHostAndBMC:
		return !d.SwitchesOutlet() && !d.FencesStorage() && d.Hypervisor == ""
	case ScenarioSite:
		return d.SiteFor(h) == f.Site
	}
	return slices.Contains(f.Devices, d.Name)
}

// SurvivingWitnesses returns the witnesses that can still be relied on after the failure.
func (f *Failure) SurvivingWitnesses(presence host.Presence) []string {
	return slices.DeleteFunc(presence.Available(), func(name string) bool { return slices.Contains(f.Witnesses, name) })
}

// LosesQuorum reports whether the failure leaves too few witnesses to decide anything. It
// assumes that the witnesses without a site survive.
func (f *Failure) LosesQuorum(presence host.Presence) bool {
	affectsWitnesses := f.Site != "" || len(f.Witnesses) > 0
	return affectsWitnesses && len(f.SurvivingWitnesses(presence)) <= len(presence.Voters)/2
}

// MissingSites reports whether sites must be configured before the failover after a site failure
// can be called automatic. If so, it also returns the reason and the steps that fix it. Witnesses
// without a site do not matter if those that are known to be at other sites form a majority.
func (f *Failure) MissingSites(presence host.Presence) (reason string, fix []api.Remedy, missing bool) {
	if len(f.HostsWithoutSite) > 0 {
		fix = []api.Remedy{
			{Text: "list your `sites`, set `site` for each host, and apply the configuration:", Command: applyConfig},
		}
		return "no site is configured for " + strings.Join(f.HostsWithoutSite, ", "), fix, true
	}
	elsewhere := slices.DeleteFunc(f.SurvivingWitnesses(presence), func(name string) bool {
		return slices.Contains(f.WitnessesWithoutSite, name)
	})
	if len(f.WitnessesWithoutSite) == 0 || len(elsewhere) > len(presence.Voters)/2 {
		return "", nil, false
	}
	fix = []api.Remedy{
		{Text: "set `site` for each entry of `witnesses`, and apply the configuration:", Command: applyConfig},
	}
	return "no site is configured for witness " + strings.Join(f.WitnessesWithoutSite, ", "), fix, true
}

const applyConfig = "witnessctl apply -f quorate.yaml"

// DescribeQuorumLoss explains why no failover follows if [Failure.LosesQuorum] is true.
func (f *Failure) DescribeQuorumLoss(presence host.Presence) string {
	survivors := f.SurvivingWitnesses(presence)
	note := ""
	if unavailable := len(presence.Voters) - len(presence.Available()); unavailable > 0 {
		note = fmt.Sprintf(" (%d already unavailable)", unavailable)
	}
	return fmt.Sprintf("only %d of %d witnesses would be left%s, which is not a quorum",
		len(survivors), len(presence.Voters), note)
}

// usesFenceDevices reports whether the policy lets the witnesses power a host off.
func (c *ClusterSpec) usesFenceDevices() bool {
	return !slices.Contains([]string{FencingNone, FencingSelf, FencingOff}, c.Fencing)
}

// SurvivingLevel describes the fencing level that would power a lost host off. A fencing level is a
// set of devices that are used together, and the levels of a host are tried in order.
type SurvivingLevel struct {
	Evidence host.Evidence
	// Tested reports that a test has shown that each device of the level switches this host.
	Tested bool
	// UnreachableLevels counts the earlier levels that are lost. Each of them has to time out
	// first.
	UnreachableLevels int
	// IsHypervisor reports that the level powers off the hypervisor of the host.
	IsHypervisor bool
}

// SurvivingFenceLevel returns the first fencing level of a lost host that still works after the
// failure, and whose evidence the cluster accepts. A device that no witness has checked yet is
// taken to work. Health assessments and forecasts use it to predict whether the host could still be
// powered off automatically.
func (v View) SurvivingFenceLevel(c *Cluster, failure *Failure, name string) (off SurvivingLevel, possible bool) {
	s, spec := v.State, v.State.HostSpec(name)
	if spec == nil || !c.Spec.usesFenceDevices() {
		return off, false
	}
	survivors := failure.SurvivingWitnesses(v.Presence)
	for _, level := range spec.FenceLevels() {
		off.IsHypervisor = spec.LevelHypervisor(s.Config, level) != ""
		if off.IsHypervisor && !v.canUseHypervisorLevel(failure, spec, level, off.UnreachableLevels > 0) {
			continue
		}
		lost, passive := false, false
		// A level yields the evidence that the host was read back as off. If it switches outlets,
		// the evidence is that the host's power feeds are off.
		off.Evidence = host.EvidenceObservedOff
		for _, step := range spec.Fence {
			if step.Level != level {
				continue
			}
			d := s.Config.Device(step.Device)
			passive = passive || d.IsPassive()
			lost = lost || failure.losesDevice(spec, d)
			if d.SwitchesOutlet() {
				off.Evidence = host.EvidenceFeedsOff
			}
			if d.FencesStorage() {
				off.Evidence = host.EvidenceStorage
			}
		}
		switch {
		// A level with a passive device (manual or watchdog) cannot switch the host off.
		case passive:
		case lost:
			off.UnreachableLevels++
		case c.Spec.AcceptsEvidence(off.Evidence) && s.LevelWorks(spec, level, survivors):
			off.Tested = s.IsLevelTested(spec, level)
			if off.Evidence == host.EvidenceStorage {
				off.Tested = s.IsStorageFenceTested(name)
			}
			return off, true
		}
	}
	return SurvivingLevel{UnreachableLevels: off.UnreachableLevels}, false
}
