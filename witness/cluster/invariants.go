package cluster

import (
	"fmt"

	"github.com/quorate/quorate/witness/host"
)

// assertStep panics if the change from old to next would break a safety rule of
// docs/dev/architecture.md. It protects against our own bugs: a witness that stops is safer than
// one that continues with a wrong state.
func assertStep(old, next *Cluster) {
	if err := checkStep(old, next); err != nil {
		panic("witness: invariant broken: " + err.Error())
	}
}

// checkStep returns an error if the change of a cluster from old to next breaks a safety rule. The
// argument old is nil for a new cluster.
//
// Invariant: each epoch has at most one primary, and each promotion increases the epoch by exactly
// one. Otherwise the epoch could not serve as a fencing token.
//
// Every call of [Tx.Put] is one step, and an entry may have several. A release and the following
// promotion are two steps.
func checkStep(old, next *Cluster) error {
	if old == nil {
		return nil
	}
	if err := next.kind.CheckStep(old, next); err != nil {
		return err
	}
	startsEpoch := next.Epoch != old.Epoch
	switch {
	case next.Epoch < old.Epoch:
		return fmt.Errorf("the epoch of %s decreases from %d to %d", next.Name, old.Epoch, next.Epoch)
	case next.Epoch > old.Epoch+1:
		return fmt.Errorf("the epoch of %s jumps from %d to %d", next.Name, old.Epoch, next.Epoch)
	case next.Primary != "" && next.Primary != old.Primary && !startsEpoch:
		return fmt.Errorf("%s becomes the primary of %s without a new epoch", next.Primary, next.Name)
	case next.Primary != "" && next.PendingFence != nil && next.PendingFence.Host != next.PrimaryHost:
		return fmt.Errorf("the failover of %s waits for %s to be fenced, but its primary is on %s", next.Name,
			next.PendingFence.Host, next.PrimaryHost)
	case next.Primary == "" && next.PendingFence != nil:
		return fmt.Errorf("%s waits for fencing but has no primary", next.Name)
	}
	// A cluster with `fencing: none` has opted out of the remaining rules.
	if !next.ProtectsLeaderKey() {
		return nil
	}
	if err := checkPromotionStep(old, next); err != nil {
		return err
	}
	return checkReleaseStep(old, next)
}

// checkPromotionStep checks a step that starts a new epoch, and returns nil for any other step.
//
// Invariant (safety rule 2): a member is promoted only after the previous primary was released on
// known evidence that it has stopped. Otherwise two primaries could acknowledge commits.
func checkPromotionStep(old, next *Cluster) error {
	if next.Epoch == old.Epoch {
		return nil
	}
	if old.Primary != "" {
		return fmt.Errorf("%[2]s is promoted in %[1]s while %[3]s is still the primary",
			next.Name, next.Primary, old.Primary)
	}
	release := next.LastRelease
	isRecorded := release != nil && release.Epoch == old.Epoch
	hasEvidence := isRecorded && release.Evidence != host.EvidenceUnknown && release.Evidence != ""
	if old.Epoch > 0 && !hasEvidence {
		return fmt.Errorf("%s starts epoch %d without a record of how epoch %d ended", next.Name, next.Epoch, old.Epoch)
	}
	return nil
}

// checkReleaseStep checks a step that leaves a cluster without a primary, and returns nil for any
// other step.
//
// Invariant (safety rule 2): every release is recorded, and a primary that has lost its lease is
// released only if it stepped down itself, or on evidence that the cluster accepts. Otherwise it
// could still be running when its successor is promoted.
func checkReleaseStep(old, next *Cluster) error {
	if next.Primary != "" {
		return nil
	}
	release := next.LastRelease
	isRecorded := release != nil && release.Epoch == old.Epoch
	if old.Primary != "" && !isRecorded {
		return fmt.Errorf("%s loses its primary %s without a record of why that member stopped "+
			"being primary", next.Name, old.Primary)
	}
	if old.PendingFence == nil {
		return nil
	}
	// EvidenceClean means that the primary stepped down itself.
	if release.Evidence == host.EvidenceClean {
		// Any client can delete a key, but only the primary knows its session. See Tx.StepDown.
		if release.By != old.Primary {
			return fmt.Errorf("%s is recorded as having stepped down from %s while it waits to be fenced",
				old.Primary, next.Name)
		}
		return nil
	}
	if !next.Spec.AcceptsEvidence(release.Evidence) {
		return fmt.Errorf("primary %s of %s is treated as stopped based on `%s`, "+
			"which is not in `accepted_evidence`", old.Primary,
			next.Name, release.Evidence)
	}
	return nil
}

// growsBeyondQuota reports whether the keys of a cluster grew between two states and now exceed
// their quota. QuotaUsage returns 1 for a full quota. No cluster can exceed its quota while the
// whole store is smaller than that, so the keys are then not measured.
func growsBeyondQuota(prev, next *Registry, c *Cluster) bool {
	if prev.KV == next.KV || next.KV.Size() <= ClusterQuota {
		return false
	}
	_, before := prev.QuotaUsage(c)
	_, after := next.QuotaUsage(c)
	return after > max(before, 1)
}

// CheckInvariants checks the safety rules that are visible in the state next and in the change from
// prev to next. It returns one line for each violation. The simulator calls it after every entry.
func CheckInvariants(prev, next *Registry) []string {
	out := storageViolations(prev, next)
	for name, c := range next.clusters.All() {
		old := prev.Cluster(name)
		if old != nil && old.Spec == c.Spec && growsBeyondQuota(prev, next, c) {
			out = append(out, name+" grows beyond its quota")
		}
		if old == c {
			continue
		}
		// A restore must leave the cluster vacant, with the entry's index as its new epoch. See
		// Tx.Restore.
		if old != nil && next.Incarnation != prev.Incarnation {
			if c.Epoch != next.Index || c.Epoch <= old.Epoch || c.Primary != "" {
				out = append(out,
					fmt.Sprintf("the restore of %s is invalid. It must start a new epoch without a primary. "+
						"The epoch is %d (previously %d), and the primary is %q",
						name, c.Epoch, old.Epoch, c.Primary))
			}
			old = nil
		}
		out = append(out, c.kind.Violations(next, old, c)...)
	}
	// The map remaining has the checkpointed remaining time of leases. Each checkpoint must belong
	// to a lease that is still valid.
	for id := range next.remaining.All() {
		if _, ok := next.RemainingTTL(id); !ok {
			out = append(out,
				fmt.Sprintf("lease %d has ended or was replaced, but its remaining TTL is still stored", id))
		}
	}
	if !next.IsFencedIndexValid() {
		out = append(out, "the index of the fenced hosts differs from the states of the hosts")
	}
	if next.Now < prev.Now {
		out = append(out, "the shared clock of the witnesses runs backward")
	}
	if next.KV.Revision() < prev.KV.Revision() {
		out = append(out, "the revision of the key-value store decreases")
	}
	return out
}
