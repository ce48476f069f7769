package witness

import (
	"slices"
	"strings"

	"quorate/witness/kv"
)

// The keys of a declared cluster have room of their own, outside the quota that all other keys share: whatever a neighbour
// stores, a successor gets its leader key. Within a cluster the same holds for each key that Patroni needs.
const (
	// ClusterRoom bounds each of Patroni's own keys of a cluster, and all its other keys together, in bytes as [kv.Cost] counts them.
	ClusterRoom = 256 << 10
	// maxHistory bounds the history of all keys. No quota stops a cluster that overwrites its keys, so its older half goes instead.
	maxHistory = 40 << 20
	// roomLevel is the feature level from which on that is so, and leases have owners.
	roomLevel = 2
)

var patroniKeys = []string{"leader", "config", "status", "sync", "history", "failsafe", "failover", "initialize", "optime/leader"}

// needsKey says whether a key below the prefix of a cluster is one by which it is decided.
func (c *ClusterSpec) needsKey(rest string) bool {
	member, ok := strings.CutPrefix(rest, "members/")
	return ok && c.Member(member) != nil || slices.Contains(patroniKeys, rest)
}

// OwnRoom says whether a key lies in the room of a declared cluster.
func (s *State) OwnRoom(key []byte) bool {
	name, _ := s.bound(string(key))
	return name != "" && s.Level >= roomLevel
}

// SpareLeases is how many leases an owner who might be any member gets although the shared quota is used up: a Patroni that
// starts again takes a new one while the old ones run out.
func (s *State) SpareLeases() int { return 4 * len(s.members) }

// RoomUsed returns what is fullest of a cluster, from 0 to 1: one of Patroni's keys, or "" for all others together.
func (s *State) RoomUsed(c *Cluster) (key string, used float64) {
	most, others := int64(0), int64(0)
	if c.Quorum == nil {
		key, most, others = roomUsed(s.KV, c.Spec)
	}
	if others >= most {
		key, most = "", others
	}
	return key, float64(most) / ClusterRoom
}

func roomUsed(store *kv.Store, c *ClusterSpec) (largest string, most, others int64) {
	prefix := c.Prefix()
	for key, value := range store.Below(prefix) {
		if size := kv.Cost(value); !c.needsKey(key[len(prefix):]) {
			others += size
		} else if size > most {
			largest, most = key, size
		}
	}
	return largest, most, others
}

// fits says whether each cluster has room for what a change adds to it. What does not grow always fits.
func (s *State) fits(next *kv.Store, evs []kv.Event) bool {
	summed := ""
	for _, ev := range evs {
		if ev.Type == kv.Delete || ev.Prev != nil && kv.Cost(ev.KV) <= kv.Cost(ev.Prev) || !s.OwnRoom(ev.KV.Key) {
			continue
		}
		name, rest := s.bound(string(ev.KV.Key))
		used := kv.Cost(ev.KV)
		if spec := s.Cluster(name).Spec; !spec.needsKey(rest) && name != summed {
			_, _, used = roomUsed(next, spec)
			summed = name
		}
		if used > ClusterRoom {
			return false
		}
	}
	return true
}

// trimHistory keeps the history within its bound.
func (a *applier) trimHistory() {
	if a.s.Level >= roomLevel && a.s.KV.HistorySize() > maxHistory {
		a.s.KV = a.s.KV.Trim(maxHistory / 2)
	}
}
