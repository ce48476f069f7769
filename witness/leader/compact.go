package leader

import (
	"context"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// How much key history is kept: both an hour and ten thousand revisions, unless
// that would fill half of the quota. Then ten thousand revisions are enough, or
// many busy clusters would be refused their puts long before the hour is over.
const (
	compactEvery = 5 * time.Second
	compactAge   = time.Hour
	compactRevs  = 10000
)

// CompactionJob is the row that drops old key history, since Patroni never does. quota is that of the key space in bytes.
func CompactionJob(node witness.Node, quota int64) Job {
	var seen []int64 // revision at each look, oldest first
	var walked int64 // size of the history when it was last looked through
	return Job{Name: "key history", Interval: compactEvery, RunOnFollowers: true, Reconcile: func(_ context.Context, v witness.View, propose func(entry.Command)) {
		store := v.State.KV
		var target int64
		seen, target = compactTarget(seen, store.Revision(), store.Size() > quota/2)
		if walked = min(walked, store.HistorySize()); !node.IsLeader() {
			return
		}
		if store.HistorySize() > walked+cluster.MaxClusterHistory/4 {
			walked, target = store.HistorySize(), max(target, v.State.HistoryCompactionRevision())
		}
		if target > store.CompactRevision() {
			propose(cluster.Compact{Rev: target})
		}
	}}
}

// compactTarget notes the present revision and returns up to where history is
// both old and long enough to go, or long enough when it is full; 0 means nowhere.
func compactTarget(seen []int64, now int64, full bool) ([]int64, int64) {
	seen = append(seen, now)
	if full {
		return seen[max(0, len(seen)-int(compactAge/compactEvery)-1):], max(0, now-compactRevs)
	}
	if n := int(compactAge / compactEvery); len(seen) > n+1 {
		seen = seen[len(seen)-n-1:]
	} else if len(seen) <= n {
		return seen, 0
	}
	return seen, max(0, min(seen[0], now-compactRevs))
}
