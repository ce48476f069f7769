package leader

import (
	"context"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// The key history keeps at least one hour and at least 10,000 revisions. If the store fills more
// than half of its quota, only the number of revisions applies. Otherwise, with many busy clusters,
// puts would be refused long before the hour is over.
const (
	compactInterval     = 5 * time.Second
	minHistoryAge       = time.Hour
	minHistoryRevisions = 10000
)

// CompactionJob returns the job that discards old key history, which Patroni never does itself.
// quota is the size limit of the key space in bytes.
//
// The job samples the revision on every witness, so that a new leader knows the revision of an hour
// ago. Only the leader proposes a compaction.
func CompactionJob(node witness.Node, quota int64) Job {
	var samples []int64   // samples holds the revision at each run, oldest first.
	var scannedSize int64 // scannedSize is the size of the history at its last scan.
	return Job{
		Name:           "key history",
		Interval:       compactInterval,
		RunOnFollowers: true,
		Reconcile: func(_ context.Context, v witness.View, propose func(entry.Command)) {
			store := v.State.KV
			var target int64
			samples, target = compactTarget(samples, store.Revision(), store.Size() > quota/2)
			scannedSize = min(scannedSize, store.HistorySize())
			if !node.IsLeader() {
				return
			}
			// Each cluster also has its own history limit. Checking that limit scans the whole
			// history, so it is done only after the history has grown by a quarter of the limit.
			if store.HistorySize() > scannedSize+cluster.MaxClusterHistory/4 {
				scannedSize = store.HistorySize()
				target = max(target, v.State.HistoryCompactionRevision())
			}
			if target > store.CompactRevision() {
				propose(cluster.Compact{Rev: target})
			}
		},
	}
}

// compactTarget appends the current revision to samples, and drops the samples that are older than
// minHistoryAge. It returns the new samples, and the revision up to which the history may be
// compacted, or 0 for no compaction. The target always keeps minHistoryRevisions. Unless the store
// is half full, it also keeps the history of the last minHistoryAge.
func compactTarget(samples []int64, revision int64, isHalfFull bool) ([]int64, int64) {
	samples = append(samples, revision)
	samplesPerAge := int(minHistoryAge / compactInterval)
	samples = samples[max(0, len(samples)-samplesPerAge-1):]
	if isHalfFull {
		return samples, max(0, revision-minHistoryRevisions)
	}
	if len(samples) <= samplesPerAge {
		return samples, 0 // No sample is old enough yet.
	}
	return samples, max(0, min(samples[0], revision-minHistoryRevisions))
}
