package whatif

import (
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/service"
)

// Scenario is the loss of some components at the same moment. None of them comes back, except for a
// third party with an RTO. A scenario is cheap to create, and evaluates only what it is asked for.
type Scenario struct {
	analyzer *Analyzer
	lost     lostSet

	witnesses            []string // witnesses lists the lost voters.
	witnessesWithoutSite []string // These voters may be at a lost site.
	// cutOffSites lists the sites of the witnesses whose uplink is lost. That uplink leads to the
	// other sites, so the fence devices at the witness's site are unreachable too.
	cutOffSites []string

	impacts map[service.Component]Impact
}

// Lose returns the scenario in which the given components are lost. Components that are not
// configured have no effect. See [Analyzer.Components].
func (a *Analyzer) Lose(components ...service.Component) *Scenario {
	s := &Scenario{analyzer: a, lost: components}
	for i := range a.voters {
		w := &a.voters[i]
		isCutOff := s.lost.has(service.KindUplink, w.Uplink)
		if isCutOff && w.Site != "" {
			s.cutOffSites = append(s.cutOffSites, w.Site)
		}
		isOff := s.lost.has(service.KindSite, w.Site) || s.lost.has(service.KindHypervisor, w.Hypervisor) ||
			s.lost.hasAll(service.KindFeed, a.feedsOfWitness(w))
		switch {
		case isOff || isCutOff || s.lost.has(service.KindWitness, w.Name):
			s.witnesses = append(s.witnesses, w.Name)
		case w.Site == "" && s.lost.hasSite():
			s.witnessesWithoutSite = append(s.witnessesWithoutSite, w.Name)
		}
	}
	return s
}

// ClusterEffect returns the effect on a configured cluster of the lost hosts, fence devices and
// witnesses. Unlike [Scenario.Impact], it ignores the dependencies of the cluster and of its hosts.
func (s *Scenario) ClusterEffect(c *cluster.Cluster) forecast.Effect {
	f := s.failureOf(c.Spec)
	effect := s.analyzer.Predictor(c).Predict(f)
	// The configuration does not say through which uplink a fence device is reached.
	if len(f.Isolated) > 0 && effect.Evidence.IsFromDevice() {
		effect.Reason += ". This assumes that the fence devices remain reachable while the uplink is down"
	}
	if effect.Untested {
		effect.Reason += ". The failover would rely on an untested fence device"
	}
	if effect.Assumption {
		effect.Reason += ". The witnesses would assume, without confirmation, that the old primary has stopped, " +
			"which risks split-brain"
	}
	return effect
}

// failureOf returns what a cluster loses in the scenario.
func (s *Scenario) failureOf(spec *cluster.ClusterSpec) cluster.Failure {
	cfg := s.analyzer.config
	f := cluster.Failure{Witnesses: s.witnesses, WitnessesWithoutSite: s.witnessesWithoutSite}
	for _, m := range spec.Members {
		h := cfg.Host(m.Host)
		switch s.lost.hostState(h) {
		case hostRunning:
			if h.Site == "" && s.lost.hasSite() {
				f.HostsWithoutSite = append(f.HostsWithoutSite, h.Name)
			}
			continue
		case hostIsolated:
			f.Isolated = append(f.Isolated, h.Name)
		}
		f.Hosts = append(f.Hosts, h.Name)
		for _, step := range h.Fence {
			if s.losesDevice(h, cfg.Device(step.Device)) {
				f.Devices = append(f.Devices, step.Device)
			}
		}
	}
	return f
}

// losesDevice reports whether the witnesses can no longer use a fence device of a lost host.
func (s *Scenario) losesDevice(h *host.Host, d *host.Device) bool {
	site := d.SiteFor(h)
	switch {
	case s.lost.has(service.KindSite, site) || slices.Contains(s.cutOffSites, site):
		return true
	case d.FencesStorage(): // Ceph does not share the power or the hypervisor of the host.
		return d.PowerFeed != "" && s.lost.has(service.KindFeed, d.PowerFeed)
	case d.Hypervisor != "":
		// The device is used only for a failure of the hypervisor, and may share its power.
		isOnlyHypervisor := s.lost.has(service.KindHypervisor, d.Hypervisor) && !s.lost.has(service.KindSite, h.Site)
		hasLostPower := s.lost.has(service.KindFeed, d.PowerFeed) || s.lost.hasAll(service.KindFeed, h.PowerFeeds)
		return !isOnlyHypervisor || hasLostPower
	case s.lost.has(service.KindHypervisor, h.Hypervisor) && !d.SwitchesOutlet():
		return true // Only the hypervisor can confirm that its VM is off.
	case d.PowerFeed != "":
		return s.lost.has(service.KindFeed, d.PowerFeed)
	}
	// A device without a configured feed, such as a BMC, is assumed to share the power of its host.
	return s.lost.hasAll(service.KindFeed, h.PowerFeeds)
}

// lostSet holds the lost components. It is short, so a search is faster than a map.
type lostSet []service.Component

func (l lostSet) has(kind service.Kind, name string) bool {
	for _, c := range l {
		if name != "" && c.Kind() == kind && c.Name() == name {
			return true
		}
	}
	return false
}

// hasAll reports whether there are any names, and all of them are lost.
func (l lostSet) hasAll(kind service.Kind, names []string) bool {
	for _, name := range names {
		if !l.has(kind, name) {
			return false
		}
	}
	return len(names) > 0
}

func (l lostSet) hasSite() bool {
	return slices.ContainsFunc(l, func(c service.Component) bool { return c.Kind() == service.KindSite })
}

// hostState is what a scenario does to a host.
type hostState int

const (
	hostRunning  hostState = iota
	hostIsolated           // The host is unreachable, but keeps running.
	hostOff
)

// hostState returns what happens to a host, which needs only one of its feeds and one of its
// uplinks.
func (l lostSet) hostState(h *host.Host) hostState {
	switch {
	case l.has(service.KindHost, h.Name), l.has(service.KindSite, h.Site),
		l.has(service.KindHypervisor, h.Hypervisor), l.hasAll(service.KindFeed, h.PowerFeeds):
		return hostOff
	case l.hasAll(service.KindUplink, h.Uplinks):
		return hostIsolated
	}
	return hostRunning
}
