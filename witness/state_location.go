package witness

import (
	"slices"

	"github.com/quorate/quorate/witness/membership"
)

// PlacedConfig returns the configuration, with the hypervisors that the platforms have reported in
// place of the configured ones. Analyses of single points of failure use it. The result must not be
// modified or applied, and changes only with State.Config and State.LocationIndex.
func (s *State) PlacedConfig() *Config {
	if s.LocationIndex == 0 {
		return s.Config
	}
	placed := *s.Config
	placed.Witnesses = s.PlacedWitnesses()
	placed.Hosts = slices.Clone(placed.Hosts)
	for i := range placed.Hosts {
		placed.Hosts[i].Hypervisor = s.HostLocation(placed.Hosts[i].Name).Hypervisor
	}
	// No name or position has changed, so the index stays valid.
	if index := s.Config.validIndex(); index.owner != nil {
		index.owner = &placed
		placed.index = &index
	}
	return &placed
}

// PlacedWitnesses returns the witnesses of [State.PlacedConfig]. They include each witness that has
// reported its location and is not configured.
func (s *State) PlacedWitnesses() []membership.WitnessSpec {
	all := slices.Clone(s.Config.Witnesses)
	for _, w := range s.WitnessLocations {
		if !slices.ContainsFunc(all, func(spec membership.WitnessSpec) bool { return spec.Name == w.Witness }) {
			all = append(all, membership.WitnessSpec{Name: w.Witness})
		}
	}
	for i := range all {
		all[i].Hypervisor = s.Registry.WitnessLocation(all[i].Name).Hypervisor
	}
	return all
}

// WitnessHypervisor returns the configured hypervisor of a witness, or "".
func (c *Config) WitnessHypervisor(name string) string {
	for i := range c.Witnesses {
		if c.Witnesses[i].Name == name {
			return c.Witnesses[i].Hypervisor
		}
	}
	return ""
}
