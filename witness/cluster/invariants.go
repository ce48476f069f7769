package cluster

import (
	"fmt"

	"github.com/quorate/quorate/witness/host"
)

// assertStep panics when one entry would break a safety rule of docs/dev/architecture.md
// for one cluster. It protects against our own bugs: a witness that stops is safer than one that
// continues with a wrong state.
func assertStep(old, next *Cluster) {
	if fault := stepFault(old, next); fault != "" {
		panic("witness: invariant broken: " + fault)
	}
}

// stepFault returns what is wrong with the step from old to next, or "".
// It sees every Put, and an entry may have several: a release and a grant are two steps.
func stepFault(old, next *Cluster) string {
	if old == nil {
		return ""
	}
	if fault := next.kind.StepViolation(old, next); fault != "" {
		return fault
	}
	granted := next.Epoch != old.Epoch
	switch {
	case next.Epoch < old.Epoch:
		return fmt.Sprintf("the epoch of %s decreases from %d to %d", next.Name, old.Epoch, next.Epoch)
	case next.Epoch > old.Epoch+1:
		return fmt.Sprintf("the epoch of %s jumps from %d to %d", next.Name, old.Epoch, next.Epoch)
	case next.Primary != "" && next.Primary != old.Primary && !granted:
		return fmt.Sprintf("%s becomes the primary of %s without a new epoch", next.Primary, next.Name)
	case next.Primary != "" && next.PendingFence != nil && next.PendingFence.Host != next.PrimaryHost:
		return fmt.Sprintf("the failover of %s waits for %s to be fenced, but its primary is on %s", next.Name,
			next.PendingFence.Host, next.PrimaryHost)
	case next.Primary == "" && next.PendingFence != nil:
		return fmt.Sprintf("%s waits for fencing but has no primary", next.Name)
	}
	// What follows is safety rule 2. With fencing: none a cluster has declared that it does without.
	if !next.ProtectsLeaderKey() {
		return ""
	}
	if granted && old.Primary != "" {
		return fmt.Sprintf("%[2]s is promoted in %[1]s while %[3]s is still the primary", next.Name, next.Primary, old.Primary)
	}
	if granted && old.Epoch > 0 && (next.LastRelease == nil || next.LastRelease.Epoch != old.Epoch || next.LastRelease.Evidence == host.EvidenceUnknown || next.LastRelease.Evidence == "") {
		return fmt.Sprintf("%s starts epoch %d without a record of how epoch %d ended", next.Name, next.Epoch, old.Epoch)
	}
	if old.Primary != "" && next.Primary == "" && (next.LastRelease == nil || next.LastRelease.Epoch != old.Epoch) {
		return fmt.Sprintf("%s loses its primary %s without a recorded release", next.Name, old.Primary)
	}
	// Anybody can delete a key, but only the holder knows its session: see Tx.StepDown.
	stoodDown := next.LastRelease != nil && next.LastRelease.Evidence == host.EvidenceClean && next.LastRelease.By == old.Primary
	if old.PendingFence != nil && next.Primary == "" && next.LastRelease.Evidence == host.EvidenceClean && !stoodDown {
		return fmt.Sprintf("%s is recorded as having stepped down from %s while it waits to be fenced", old.Primary, next.Name)
	}
	if old.PendingFence != nil && next.Primary == "" && !stoodDown && !next.Spec.AcceptsEvidence(next.LastRelease.Evidence) {
		return fmt.Sprintf("%s is released from %s on the evidence %s, which the policy does not accept", old.Primary,
			next.Name, next.LastRelease.Evidence)
	}
	return ""
}

// outgrows says whether a step has added to keys of a cluster that have no room left.
func outgrows(prev, next *Registry, c *Cluster) bool {
	if prev.KV == next.KV || next.KV.Size() <= ClusterQuota {
		return false
	}
	_, before := prev.QuotaUsage(c)
	_, after := next.QuotaUsage(c)
	return after > max(before, 1)
}

// CheckInvariants checks the safety rules that can be seen in one state and in the
// step from prev to it. It returns one line per fault; the simulator calls it
// after every entry.
func CheckInvariants(prev, next *Registry) []string {
	var out []string
	for name, c := range next.clusters.All() {
		old := prev.Cluster(name)
		if old != nil && old.Spec == c.Spec && outgrows(prev, next, c) {
			out = append(out, name+" grows beyond its quota")
		}
		if old == c {
			continue
		}
		if old != nil && next.Incarnation != prev.Incarnation { // see Restore
			if c.Epoch != next.Index || c.Epoch <= old.Epoch || c.Primary != "" {
				out = append(out,
					fmt.Sprintf("%s is restored with epoch %d after epoch %d, and with the primary %q", name, c.Epoch, old.Epoch, c.Primary))
			}
			old = nil
		}
		out = append(out, c.kind.Violations(next, old, c)...)
	}
	for id := range next.remaining.All() {
		if _, ok := next.RemainingTTL(id); !ok {
			out = append(out, fmt.Sprintf("lease %d has ended or was replaced, but its remaining TTL is still stored", id))
		}
	}
	if next.Now < prev.Now {
		out = append(out, "cluster time runs backward")
	}
	if next.KV.Revision() < prev.KV.Revision() {
		out = append(out, "the revision of the key-value store decreases")
	}
	return out
}
