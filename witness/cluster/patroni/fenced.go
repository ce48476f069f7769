package patroni

import (
	"encoding/json"
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/kv"
)

// This file replaces the member key of a fenced primary with a marker, to speed up the failover.
//
// Before it takes the leader key, a standby queries the REST API of every member that it knows, and
// waits 2 s for one that does not answer. Deleting the primary's member key does not help, because
// Patroni also remembers the members of its previous loop and those in /failsafe. A current member
// key replaces both, and a member with the tag nofailover is not queried (ha.py,
// is_healthiest_node, 3.0 to 4.1). So the witnesses leave such a key in place until the next
// primary is elected.
//
// That query also stops a standby from replacing a primary that is still running. It is therefore
// skipped only after a power-off that a tested fence device has confirmed.

// fencedTag marks a member key that the witnesses wrote.
const fencedTag = "quorate_fenced"

// maxMarkerSize is the largest marker in bytes. It keeps a marker far below the cluster's quota,
// which writes by the witnesses bypass.
const maxMarkerSize = 2048

// OnFenceConfirmed handles the confirmed fencing of a member. If the member was the primary, its
// leader key is deleted, which ends its epoch (its time as the primary). If the power-off is
// certain, the member key is first replaced with a marker, so that the standbys skip their query to
// the member.
func (k Kind) OnFenceConfirmed(tx cluster.Tx, c *cluster.Cluster, member string, how cluster.Release) {
	wasPrimary := c.Primary == member && c.ProtectsLeaderKey()
	isCertain := how.Evidence.ConfirmsPowerOff() && !how.ByHypervisor && hasOnlyTestedDevices(tx.State, c.PrimaryHost)
	// With quorum commit, Patroni queries every member named in /sync, whatever its tags are.
	if wasPrimary && isCertain && !StateOf(c).QuorumCommit {
		// This must precede the deletion of the leader key, which wakes the standbys.
		markFenced(tx, c, member)
	}
	k.LeaseBase.OnFenceConfirmed(tx, tx.State.Cluster(c.Name), member, how)
}

// hasOnlyTestedDevices reports whether every fencing level of a host is tested. Any of them may
// have confirmed a power-off. The levels that power off a hypervisor are left out. They are never
// tested, and Release.ByHypervisor shows whether one of them was used. A storage fence device is
// also left out, because it never confirms a power-off.
func hasOnlyTestedDevices(s *cluster.Registry, name string) bool {
	spec := s.HostSpec(name)
	if spec == nil || len(spec.FenceLevels()) == 0 {
		return false
	}
	return !slices.ContainsFunc(spec.FenceLevels(), func(level int) bool {
		switchesHost := spec.LevelHypervisor(s.Config, level) == "" && !spec.IsStorageLevel(s.Config, level)
		return switchesHost && !s.IsLevelTested(spec, level)
	})
}

// markFenced replaces a member key with a marker that shows the member as stopped and tagged
// nofailover. It does nothing unless the key uses the primary's lease. The marker keeps the
// addresses, because templates for load balancers expect them in every member key.
func markFenced(tx cluster.Tx, c *cluster.Cluster, member string) {
	m := c.MemberNamed(member)
	if m == nil || m.Lease != c.PrimaryLease {
		return
	}
	value, err := json.Marshal(map[string]any{
		"api_url":  m.APIURL,
		"conn_url": m.ConnURL,
		"version":  m.Version,
		"role":     "demoted",
		"state":    "stopped",
		"tags":     map[string]bool{"nofailover": true, fencedTag: true},
	})
	if err != nil || len(value) > maxMarkerSize {
		return
	}
	tx.PutKey(c, "members/"+member, value)
}

// isFencedMarker reports whether markFenced wrote a member key. key may be nil.
func isFencedMarker(key *kv.KeyValue) bool {
	if key == nil || key.Lease != 0 {
		return false
	}
	var doc struct {
		Tags map[string]any `json:"tags"`
	}
	return json.Unmarshal(key.Value, &doc) == nil && doc.Tags[fencedTag] == true
}

// IsMarkedFenced reports whether standbys skip their query to a member, because it is fenced.
func IsMarkedFenced(s *cluster.Registry, c *cluster.Cluster, member string) bool {
	return isFencedMarker(s.KV.Get(c.Spec.Prefix() + "members/" + member))
}

// deleteFencedMarkers removes the keys that markFenced wrote. They have no lease that would end
// them.
func deleteFencedMarkers(tx cluster.Tx, c *cluster.Cluster) {
	prefix := c.Spec.Prefix()
	for name, key := range tx.State.KV.WithPrefix(prefix + "members/") { // The member may no longer be configured.
		if isFencedMarker(key) {
			tx.DeleteKey(c, name[len(prefix):])
		}
	}
}
