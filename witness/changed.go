package witness

import (
	"iter"

	"quorate/witness/kv"
)

// ChangedClusters returns the names of the clusters that may differ from those of another state, or are in one of the two
// only. The cost follows their number. Each put of a cluster's keys changes it.
func (s *State) ChangedClusters(old *State) iter.Seq[string] {
	return kv.Diff(old.clusters, s.clusters)
}

// ChangedHosts is the same for what is known of hosts. What is declared of them changes with ConfigVersion.
func (s *State) ChangedHosts(old *State) iter.Seq[string] { return kv.Diff(old.hosts, s.hosts) }

// HostSpec returns the declared host called name, or nil.
func (s *State) HostSpec(name string) *Host { return s.hostSpec[name] }
