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
	if fault := next.kind.StepFault(old, next); fault != "" {
		return fault
	}
	granted := next.Epoch != old.Epoch
	switch {
	case next.Epoch < old.Epoch:
		return fmt.Sprintf("the epoch of %s decreases from %d to %d", next.Name, old.Epoch, next.Epoch)
	case next.Epoch > old.Epoch+1:
		return fmt.Sprintf("the epoch of %s jumps from %d to %d", next.Name, old.Epoch, next.Epoch)
	case next.Holder != "" && next.Holder != old.Holder && !granted:
		return fmt.Sprintf("%s becomes the primary of %s without a new epoch", next.Holder, next.Name)
	case next.Holder != "" && next.PendingFence != nil && next.PendingFence.Host != next.HolderHost:
		return fmt.Sprintf("the failover of %s waits for %s to be fenced, but its primary is on %s", next.Name,
			next.PendingFence.Host, next.HolderHost)
	case next.Holder == "" && next.PendingFence != nil:
		return fmt.Sprintf("%s waits for fencing but has no primary", next.Name)
	}
	// What follows is safety rule 2. With fencing: none a cluster has declared that it does without.
	if !next.Guarded() {
		return ""
	}
	if granted && old.Holder != "" {
		return fmt.Sprintf("%[2]s is promoted in %[1]s while %[3]s is still the primary", next.Name, next.Holder, old.Holder)
	}
	if granted && old.Epoch > 0 && (next.Release == nil || next.Release.Epoch != old.Epoch || next.Release.Grade == host.GradeUnknown || next.Release.Grade == "") {
		return fmt.Sprintf("%s starts epoch %d without a record of how epoch %d ended", next.Name, next.Epoch, old.Epoch)
	}
	if old.Holder != "" && next.Holder == "" && (next.Release == nil || next.Release.Epoch != old.Epoch) {
		return fmt.Sprintf("%s loses its primary %s without a recorded release", next.Name, old.Holder)
	}
	// Anybody can delete a key, but only the holder knows its session: see Tx.GiveUp.
	stoodDown := next.Release != nil && next.Release.Grade == host.GradeClean && next.Release.By == old.Holder
	if old.PendingFence != nil && next.Holder == "" && next.Release.Grade == host.GradeClean && !stoodDown {
		return fmt.Sprintf("%s is recorded as having stepped down from %s while it waits to be fenced", old.Holder, next.Name)
	}
	if old.PendingFence != nil && next.Holder == "" && !stoodDown && !next.Spec.Unlocks(next.Release.Grade) {
		return fmt.Sprintf("%s is released from %s on the evidence %s, which the policy does not accept", old.Holder,
			next.Name, next.Release.Grade)
	}
	return ""
}

// outgrows says whether a step has added to keys of a cluster that have no room left.
func outgrows(prev, next *Registry, c *Cluster) bool {
	if prev.KV == next.KV || next.KV.Size() <= ClusterRoom {
		return false
	}
	_, before := prev.RoomUsed(c)
	_, after := next.RoomUsed(c)
	return after > max(before, 1)
}

// Violations checks the safety rules that can be seen in one state and in the
// step from prev to it. It returns one line per fault; the simulator calls it
// after every entry.
func Violations(prev, next *Registry) []string {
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
			if c.Epoch != next.Index || c.Epoch <= old.Epoch || c.Holder != "" {
				out = append(out,
					fmt.Sprintf("%s is restored with epoch %d after epoch %d, and with the primary %q", name, c.Epoch, old.Epoch, c.Holder))
			}
			old = nil
		}
		out = append(out, c.kind.Faults(next, old, c)...)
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
