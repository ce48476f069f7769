package cluster

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/kv"
)

// The keys of a configured cluster have their own quota, separate from the one that all other keys
// share. A successor can therefore write its leader key whatever another tenant stores. Within a
// cluster, each key that Patroni needs has a separate quota for the same reason.
const (
	// ClusterQuota bounds each of Patroni's own keys of a cluster, and all its other keys together,
	// in bytes as [kv.EntrySize] counts them.
	ClusterQuota = 256 << 10
	// SharedQuota is the quota of all other keys.
	SharedQuota = 64 << 20
	// maxHistory limits the history of all keys, in bytes. No quota stops a cluster that overwrites
	// its keys, so the older half of the history is dropped instead.
	maxHistory = 40 << 20
)

// patroniKeys lists the keys that each have a full ClusterQuota, as the keys of configured members
// do.
var patroniKeys = []string{
	"leader", "config", "status", "sync", "history", "failsafe", "failover", "initialize", "optime/leader",
}

// isEssentialKey reports whether a key is one that Patroni needs, and that therefore has its own
// quota. The argument is the name of the key below the cluster's prefix.
func (c *ClusterSpec) isEssentialKey(rest string) bool {
	member, ok := strings.CutPrefix(rest, "members/")
	return ok && c.Member(member) != nil || slices.Contains(patroniKeys, rest)
}

// IsInClusterQuota reports whether a key counts against the quota of a configured cluster instead
// of the shared quota.
func (s *Registry) IsInClusterQuota(key []byte) bool {
	name, _ := s.ClusterOfKey(string(key))
	return name != ""
}

// ReservedLeases returns how many leases an owner still gets when the shared quota is used up. The
// owner may stand for any member, so the result is four for each host that has one. A Patroni that
// restarts takes a new lease while its old ones run out.
func (s *Registry) ReservedLeases() int { return 4 * len(s.Placements) }

// QuotaUsage returns the fullest quota of a cluster, and its usage from 0 to 1. The key is one of
// Patroni's keys, or "" for the quota that the cluster's other keys share. The usage is exported as
// a metric, and raises an alert when the quota is nearly used up.
func (s *Registry) QuotaUsage(c *Cluster) (key string, used float64) {
	var largestSize, others int64
	if c.Traits().SinglePrimary {
		key, largestSize, others = measureKeys(s.KV, c.Spec)
	}
	if others >= largestSize {
		key = ""
		largestSize = others
	}
	return key, float64(largestSize) / ClusterQuota
}

// measureKeys returns the largest essential key of a cluster, the size of that key, and the total
// size of all keys that are not essential. Sizes are in bytes.
func measureKeys(store *kv.Store, spec *ClusterSpec) (largest string, largestSize, others int64) {
	prefix := spec.Prefix()
	for key, value := range store.WithPrefix(prefix) {
		if size := kv.EntrySize(value); !spec.isEssentialKey(key[len(prefix):]) {
			others += size
		} else if size > largestSize {
			largest = key
			largestSize = size
		}
	}
	return largest, largestSize, others
}

// fitsQuota reports whether every cluster stays within its quotas after a change that produces the
// store next. A deletion or a write that does not grow a key always fits.
func (s *Registry) fitsQuota(next *kv.Store, events []kv.Event) bool {
	summed := "" // This is the last cluster whose other keys were summed up.
	for _, ev := range events {
		if ev.Type == kv.Delete {
			continue
		}
		grows := ev.Prev == nil || kv.EntrySize(ev.KV) > kv.EntrySize(ev.Prev)
		if !grows || !s.IsInClusterQuota(ev.KV.Key) {
			continue
		}
		name, rest := s.ClusterOfKey(string(ev.KV.Key))
		used := kv.EntrySize(ev.KV)
		if spec := s.Cluster(name).Spec; !spec.isEssentialKey(rest) && name != summed {
			_, _, used = measureKeys(next, spec)
			summed = name
		}
		if used > ClusterQuota {
			return false
		}
	}
	return true
}

// trimHistory drops the older half of the key history once that exceeds maxHistory.
func (tx Tx) trimHistory() {
	if tx.State.KV.HistorySize() > maxHistory {
		tx.State.KV = tx.State.KV.TrimHistory(maxHistory / 2)
	}
}

// MaxClusterHistory limits the history of one cluster's keys, in bytes. Patroni writes this much in
// a few hours.
const MaxClusterHistory = 4 << 20

// HistoryCompactionRevision returns the revision up to which the history must be compacted, so that
// each cluster with more than [MaxClusterHistory] keeps about half of that. It returns 0 if no
// cluster exceeds the limit. It reads the whole history.
func (s *Registry) HistoryCompactionRevision() (rev int64) {
	historySize := map[string]int64{}
	isOverLimit := map[string]bool{}
	s.walkClusterHistory(func(_ int64, name string, size int64) {
		historySize[name] += size
		if historySize[name] > MaxClusterHistory {
			isOverLimit[name] = true
		}
	})
	if len(isOverLimit) == 0 {
		return 0
	}
	// The second pass subtracts the changes, oldest first, so historySize is what would remain
	// after a compaction at each revision.
	s.walkClusterHistory(func(revision int64, name string, size int64) {
		historySize[name] -= size
		if isOverLimit[name] && historySize[name] >= MaxClusterHistory/2 {
			rev = revision + 1
		}
	})
	return rev
}

// walkClusterHistory calls visit for each stored change to a key of a configured cluster, oldest
// first, with the size of the change in bytes.
func (s *Registry) walkClusterHistory(visit func(revision int64, cluster string, size int64)) {
	// The error can be ignored, because the walk starts at a revision that is not compacted.
	_ = s.KV.Events(s.KV.CompactRevision(), "\x00", "\x00", func(revision int64, events []kv.Event) bool {
		for _, ev := range events {
			if name, _ := s.ClusterOfKey(string(ev.KV.Key)); name != "" {
				visit(revision, name, kv.EntrySize(ev.KV))
			}
		}
		return true
	})
}
