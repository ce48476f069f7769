package cluster

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/kv"
)

// The keys of a declared cluster have room of their own, outside the quota that all other keys share: whatever a neighbour
// stores, a successor gets its leader key. Within a cluster the same holds for each key that Patroni needs.
const (
	// ClusterQuota bounds each of Patroni's own keys of a cluster, and all its other keys together, in bytes as [kv.EntrySize] counts them.
	ClusterQuota = 256 << 10
	// SharedQuota is the quota of all other keys.
	SharedQuota = 64 << 20
	// maxHistory bounds the history of all keys. No quota stops a cluster that overwrites its keys, so its older half goes instead.
	maxHistory = 40 << 20
)

// patroniKeys are those that each have the whole room, beside the keys of declared members.
var patroniKeys = []string{"leader", "config", "status", "sync", "history", "failsafe", "failover", "initialize", "optime/leader"}

// needsKey says whether a key below the prefix of a cluster is one by which it is decided.
func (c *ClusterSpec) needsKey(rest string) bool {
	member, ok := strings.CutPrefix(rest, "members/")
	return ok && c.Member(member) != nil || slices.Contains(patroniKeys, rest)
}

// IsInClusterQuota says whether a key lies in the room of a declared cluster.
func (s *Registry) IsInClusterQuota(key []byte) bool {
	name, _ := s.ClusterOfKey(string(key))
	return name != ""
}

// ReservedLeases is how many leases an owner who might be any member gets although the shared quota is used up: a Patroni that
// starts again takes a new one while the old ones run out.
func (s *Registry) ReservedLeases() int { return 4 * len(s.Placements) }

// QuotaUsage returns what is fullest of a cluster, from 0 to 1: one of Patroni's keys, or "" for all others together.
func (s *Registry) QuotaUsage(c *Cluster) (key string, used float64) {
	most, others := int64(0), int64(0)
	if c.Traits().SinglePrimary {
		key, most, others = roomUsed(s.KV, c.Spec)
	}
	if others >= most {
		key, most = "", others
	}
	return key, float64(most) / ClusterQuota
}

// roomUsed returns the largest key that a cluster is decided by, its size, and that of all other keys together.
func roomUsed(store *kv.Store, c *ClusterSpec) (largest string, most, others int64) {
	prefix := c.Prefix()
	for key, value := range store.WithPrefix(prefix) {
		if size := kv.EntrySize(value); !c.needsKey(key[len(prefix):]) {
			others += size
		} else if size > most {
			largest, most = key, size
		}
	}
	return largest, most, others
}

// fits says whether each cluster has room for what a change adds to it. What does not grow always fits.
func (s *Registry) fits(next *kv.Store, evs []kv.Event) bool {
	summed := ""
	for _, ev := range evs {
		if ev.Type == kv.Delete || ev.Prev != nil && kv.EntrySize(ev.KV) <= kv.EntrySize(ev.Prev) || !s.IsInClusterQuota(ev.KV.Key) {
			continue
		}
		name, rest := s.ClusterOfKey(string(ev.KV.Key))
		used := kv.EntrySize(ev.KV)
		if spec := s.Cluster(name).Spec; !spec.needsKey(rest) && name != summed {
			_, _, used = roomUsed(next, spec)
			summed = name
		}
		if used > ClusterQuota {
			return false
		}
	}
	return true
}

// trimHistory keeps the history within its bound.
func (tx Tx) trimHistory() {
	if tx.State.KV.HistorySize() > maxHistory {
		tx.State.KV = tx.State.KV.TrimHistory(maxHistory / 2)
	}
}

// MaxClusterHistory bounds the history of one cluster's keys, in bytes: what Patroni writes in some hours.
const MaxClusterHistory = 4 << 20

// HistoryCompactionRevision returns up to which revision history has to go, so that a cluster with more than [MaxClusterHistory] keeps half of
// that; 0 if none has. It walks through the whole history.
func (s *Registry) HistoryCompactionRevision() (rev int64) {
	has, over := map[string]int64{}, map[string]bool{}
	walk := func(each func(at int64, cluster string, size int64)) {
		_ = s.KV.Events(s.KV.CompactRevision(), "\x00", "\x00", func(at int64, evs []kv.Event) bool { // not compacted
			for _, ev := range evs {
				if name, _ := s.ClusterOfKey(string(ev.KV.Key)); name != "" {
					each(at, name, kv.EntrySize(ev.KV))
				}
			}
			return true
		})
	}
	walk(func(_ int64, name string, size int64) {
		if has[name] += size; has[name] > MaxClusterHistory {
			over[name] = true
		}
	})
	if len(over) > 0 {
		walk(func(at int64, name string, size int64) {
			if has[name] -= size; over[name] && has[name] >= MaxClusterHistory/2 {
				rev = at + 1
			}
		})
	}
	return rev
}
