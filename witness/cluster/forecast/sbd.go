package forecast

import (
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/host"
)

// awaitsSBD reports whether a lost corosync node cannot be powered off, and will fence itself later.
func (t *trial) awaitsSBD() bool {
	s := &t.State.Registry
	return slices.ContainsFunc(t.failure.Hosts, func(name string) bool {
		c, n := corosync.NodeOn(s, name)
		if _, possible := t.powerOff(name); possible || n == nil {
			return false
		}
		return corosync.NodeSelfFencing(s, c, n.ID, t.Now).Armed
	})
}

// endedBySBD reports whether the trial of a corosync cluster has waited for self-fencing.
func (t *trial) endedBySBD() bool {
	return !t.was.Leased() && t.rule == cluster.EvidenceRule(host.GradeSelf)
}
