package recovery

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// NetworkStepTimeout is how long an agent has to check or to start a network fault.
const NetworkStepTimeout = 30 * time.Second

// NetworkFault describes the fault of a partition or delay drill. The steps of kind [StepNetwork]
// apply it.
type NetworkFault struct {
	// Hosts lists the hosts whose agents apply the fault. The fault affects their traffic to the
	// witnesses and to the other hosts of their clusters, but not the traffic between these hosts.
	Hosts []string `json:"hosts"`
	// Duration is the time after which the kernel of each host ends the fault.
	Duration time.Duration `json:"duration"`
	// Delay is added to each affected packet that a host sends. With 0, the fault is a partition.
	Delay time.Duration `json:"delay,omitempty"`
	// Failovers lists the clusters that must fail over, because the partition isolates their
	// primary. All other clusters of the execution must keep their primary.
	Failovers []string `json:"failovers,omitempty"`
}

// ExpectsFailover reports whether the execution is a drill whose fault must make a cluster fail
// over.
func (e *Execution) ExpectsFailover(cluster string) bool {
	return e.Fault != nil && slices.Contains(e.Fault.Failovers, cluster)
}

// IsInNetworkDrill reports whether an open execution has started a network fault in a cluster. It
// implements [cluster.Policy].
func (b *State) IsInNetworkDrill(name string) bool {
	hasBegunFault := func(s *Step) bool { return s.beginsNetworkFault() && s.Dispatched }
	return slices.ContainsFunc(b.OpenExecutions(), func(e *Execution) bool {
		return e.Target(name) != nil && slices.ContainsFunc(e.Steps, hasBegunFault)
	})
}

// beginsNetworkFault reports whether the step starts a network fault on its host.
func (s *StepSpec) beginsNetworkFault() bool { return s.hasAction(StepNetwork, api.FaultBegin) }

// faultPeers returns the hosts whose traffic with the given host a network fault affects. These are
// the other hosts of the execution's clusters on that host, unless they apply the fault too.
func (b *State) faultPeers(e *Execution, host string) (peers []MemberLocation) {
	for c := range b.clusters.AffectedClusters("", host) {
		if e.Target(c.Name) == nil {
			continue
		}
		for _, m := range c.Spec.Members {
			isListed := slices.ContainsFunc(peers, func(p MemberLocation) bool { return p.Host == m.Host })
			if isListed || slices.Contains(e.Fault.Hosts, m.Host) {
				continue
			}
			peer := b.LocateMember(c.Spec, m.Name)
			if peer.Port == 0 {
				peer.Port = announcedPort(c, m.Name)
			}
			peers = append(peers, peer)
		}
	}
	return peers
}

// activeNetworkFaults returns the steps whose network fault may still be in place. A fenced host
// has lost its fault together with its power, and its agent cannot respond. That does not apply to
// a storage fence.
func (b *State) activeNetworkFaults(e *Execution) []*Step {
	return slices.DeleteFunc(e.StepsToUndo(StepNetwork, api.FaultBegin), func(s *Step) bool {
		state := b.clusters.Host(s.Host)
		return state.Fenced && !state.IsStorageFenced()
	})
}

// FailoverChecks returns the checks with which a verify step can measure a failover of a cluster.
// The result is empty if the cluster has no synthetic client.
func FailoverChecks(cfg Config, cluster string) []string {
	switch specs := cfg.RecoveryConfig(); {
	case len(specs.EndpointsOf(cluster, DriverPostgres)) > 0:
		return []string{CheckLoss, CheckTimeline}
	case len(specs.EndpointsOf(cluster, clientDrivers...)) > 0:
		return []string{CheckLoss}
	}
	return nil
}
